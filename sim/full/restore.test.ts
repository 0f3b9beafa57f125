import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isGivenUp } from '../../src/chain/segment.ts'
import { type Backup, restoreAll, takeBackup } from './restore.ts'
import { type NodesScenario, topicName } from './run.ts'
import { runUntil } from './testing/seeds.ts'

/** In the brokers' backups, a segment is sealed. Node 4's backup has a part of it, and those of 3 and 5 have less. */
const skewedBackups = (late?: number): NodesScenario => ({
  name: 'skewed-backups',
  title: 'the metadata is newer than every replica',
  trims: false,
  storeShare: 0,
  roles: () => ['broker', 'broker', 'storage', 'storage', 'storage'],
  run: async run => {
    const engine = (nodeId: number) => run.machine(nodeId).incarnation!.engine!
    const backups = new Map<number, Backup>()
    const backUp = async (...nodeIds: number[]) => {
      for (const nodeId of nodeIds) {
        const backup = (await run.complete(takeBackup(engine(nodeId).backups), 30_000))?.value
        assert.ok(backup instanceof Map)
        backups.set(nodeId, backup)
      }
    }
    await run.pauseClients()
    await run.pass(1000)
    const { node } = engine(4)
    const newest = () => node.metadata.topicNamed(topicName)!.partitions.map(({ chain }) => chain.at(-1)!)
    const committed = () =>
      newest().map(({ id, base }) => {
        const { commit = base, durableEnd = base } = node.chain?.segments.get(id) ?? {}
        return Math.min(commit, durableEnd)
      })
    const safe = committed()
    await backUp(3, 5)
    await run.pass(700)
    const longest = committed()
    await backUp(4)
    await run.pass(500)
    const { id: topicId } = node.metadata.topicNamed(topicName)!
    for (const [index, { writer }] of newest().entries())
      engine(writer).node.partitions.roll({ topicId, index }, 'replicas wanted')
    await run.pass(500)
    await backUp(1, 2)
    await restoreAll(run, backups, safe, late)
    await run.pass(1000)
    for (const [index, { chain }] of engine(4).node.metadata.topicNamed(topicName)!.partitions.entries()) {
      const gap = chain.find(isGivenUp)
      if (gap === undefined) continue
      run.count('gaps')
      assert.ok(gap.base >= longest[index]!, `a backup has offsets ${gap.base} to ${longest[index]! - 1}`)
    }
  },
})

for (const late of [undefined, 5])
  test(`a restore from backups keeps the longest replica ${late ? 'even if a shorter one starts late' : 'when all nodes start together'}`, async () => {
    await runUntil(skewedBackups(late), ['gaps'], 4)
  })
