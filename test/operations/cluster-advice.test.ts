/** Node 1 of a real cluster has one mishap after another, and follows the advice that it gets. The cluster is healthy after each. */
import assert from 'node:assert/strict'
import { cp, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { NodeId } from '../../src/base/ids.ts'
import { readCommitted } from '../../src/broker/testing/committed-reader.ts'
import { proposeAtLevel } from '../../src/engine/api/propose-at-level.ts'
import { OperatedCluster } from '../../src/engine/testing/health.ts'
import {
  accept,
  append,
  create,
  healthyValues,
  lastWords,
  offline,
  reportOf,
  small,
  untilFlushed,
  untilHealthy,
} from '../support/advice.ts'
import { destroyGroup, findInJournal, moveFiles, zeroSector } from '../support/damaged-journal.ts'
import { cliAt, ready, site, waitMs } from '../support/stateless-site.ts'
import { steadyPort, type Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

/** Three nodes. `orders` has three replicas. `sole` is only on node 1, with the record `sealed` in a segment file. */
async function threeNodes() {
  const at = await site(small)
  const spawn = await at.founders('node', 3)
  const first = spawn(1)
  const second = spawn(2)
  spawn(3)
  const values: string[] = []
  const cluster = {
    ...at,
    peers: spawn.peers,
    dir: first.dataDir,
    first,
    second,
    spawnFirst(...flags: string[]): Tidelog {
      cluster.first = spawn(1, ...flags)
      return cluster.first
    },
    async produce(value: string): Promise<void> {
      await cliAt(second).text(['produce', 'orders'], `${value}\n`)
      values.push(value)
      await untilHealthy(second)
    },
    async hasAll(): Promise<void> {
      await cluster.first.ready()
      assert.deepEqual(await healthyValues(cluster.first), values)
    },
    async fill(): Promise<void> {
      await ready(first, second)
      await untilHealthy(first)
      await create(first, 'orders')
      await create(first, 'sole', 1, [1])
      await append(first, 'sole', 'sealed')
      await untilFlushed(first.dataDir)
      await cluster.produce('first')
    },
  }
  return cluster
}

describe('a node of a cluster', () => {
  let at: Awaited<ReturnType<typeof threeNodes>>
  before(async () => {
    at = await threeNodes()
    await at.fill()
  })
  after(() => at[Symbol.asyncDispose]())

  const moveJournal = /in a cluster, move the files in journal\/ elsewhere and start with --accept-data-loss/
  for (const [name, what, damage, said] of [
    [
      'header',
      'has a corrupt header',
      async (dir, name) => zeroSector((await findInJournal(dir, name)).path, 0),
      moveJournal,
    ],
    ['entries', 'lacks metadata entries', destroyGroup, moveJournal],
    [
      'absent',
      'is gone',
      dir => rm(join(dir, 'journal'), { recursive: true }),
      /has no journal, .* --accept-data-loss/,
    ],
  ] as [string, string, (dir: string, topic: string) => Promise<void>, RegExp][]) {
    it(`whose journal ${what} rejoins with its segment files, and no record is lost`, async () => {
      for (const topic of [`topic-${name}`, `later-than-${name}`]) await create(at.first, topic)
      await at.produce(name)
      await at.first.kill()
      await damage(at.dir, `topic-${name}`)
      assert.match(await lastWords(at.spawnFirst()), said)
      if (said === moveJournal) await moveFiles(join(at.dir, 'journal'), at.pathOf(`aside-${name}`))
      await at.spawnFirst(accept).ready()
      await reportOf(at.first, ({ problems }) => problems.some(one => /cluster recover --topic sole/.test(one.message)))
      await cliAt(at.first).text(['cluster', 'recover', '--topic', 'sole', '--partition', '0', accept])
      await at.hasAll()
      assert.deepEqual(await healthyValues(at.first, 'sole'), ['sealed'])
    })
  }

  it('whose directory is an incomplete copy is refused, and starts from a complete copy', async () => {
    await at.produce('copied')
    await at.first.stop()
    await cp(at.dir, at.pathOf('complete'), { recursive: true })
    await rm(join(at.dir, 'identity'))
    assert.match(await lastWords(at.spawnFirst()), /no file identity; restore a complete copy into an empty directory/)
    await rename(at.dir, at.pathOf('partial'))
    await cp(at.pathOf('complete'), at.dir, { recursive: true })
    at.spawnFirst()
    await at.hasAll()
    assert.deepEqual(await healthyValues(at.first, 'sole'), ['sealed'])
  })

  it('that cannot be restored from its backup starts with an empty disk, and catches up from the others', async () => {
    await cliAt(at.first).text(['topic', 'delete', 'sole', '--yes'])
    await cliAt(at.first).text(['backup', at.pathOf('backups')])
    await at.produce('after the backup')
    await at.wipe(at.first)
    const { stderr } = await offline.run(['restore', at.pathOf('backups'), '--data-dir', at.dir])
    assert.match(stderr, /if its data directory is lost, start that node with an empty one.*do not delete a directory/)
    at.spawnFirst()
    await at.hasAll()
  })

  it('that is removed as dead loses only the offsets that the command names, and is replaced', async () => {
    await create(at.first, 'frail', 1000, [1])
    await append(at.first, 'frail', 'lost')
    await at.wipe(at.first)
    const cli = cliAt(at.second)
    const remove = ['cluster', 'remove', '1', '--dead']
    const said = await eventually(waitMs, 'the advice', async () =>
      /only node 1 .*/.exec((await cli.run(remove)).stderr),
    )
    assert.match(said[0], /has offsets from 0 on of frail-0; --accept-data-loss gives them up/)
    await cli.text([...remove, accept])
    at.spawnFirst()
    await at.hasAll()
    await cli.text(['produce', 'frail'], 'new\n')
    assert.deepEqual(await healthyValues(at.second, 'frail'), ['new'])
  })

  it('that is contacted by a node of another cluster is named in the health reports', async () => {
    const own = await steadyPort()
    await (await at.start('foreign')).stop()
    const called = (at.peers[1] as string).replace('2@', '5@')
    await using _foreign = at.spawn('foreign', '--node-id', '1', '--peers', `1@127.0.0.1:${own},${called}`)
    for (const node of [at.second, at.first]) {
      const { status, notes } = await reportOf(node, ({ notes }) => notes.some(one => one.code === 'FOREIGN_CLUSTER'))
      assert.equal(status, 'healthy')
      assert.match(JSON.stringify(notes), /node 2 is called by node 1 of another cluster/)
    }
  })
})

it('a stateless node refuses an outdated data directory, and starts with an empty one as advised', async () => {
  await using at = await site(small)
  const founder = await at.founders('node', 3, ...at.stateless())
  const [first, , third] = await ready(founder(1), founder(2), founder(3))
  await create(first, 'orders')
  await cliAt(first).text(['produce', 'orders'], 'one\n')
  await third.stop()
  await rename(third.dataDir, at.pathOf('old'))
  const [replacement] = await ready(founder(3))
  await untilHealthy(first)
  await at.wipe(replacement)
  await rename(at.pathOf('old'), third.dataDir)
  assert.match(await lastWords(founder(3)), /The object store has all its records, .* with an empty data directory/)
  await rm(third.dataDir, { recursive: true })
  assert.deepEqual(await healthyValues((await ready(founder(3)))[0]), ['one'])
})

it('deleting the data directory of a drained and removed node, as advised, loses no record', async () => {
  await using at = await site(small)
  await writeFile(at.pathOf('secret'), 'a secret of sixteen bytes and more\n')
  const firstPort = await steadyPort()
  const secondPort = await steadyPort()
  const spawn = (name: string, port: number, ...flags: string[]) =>
    at.spawn(name, '--peer-port', `${port}`, '--cluster-secret-file', at.pathOf('secret'), ...flags)
  const [first] = await ready(spawn('first', firstPort))
  await create(first, 'orders', 2)
  for (const value of ['one', 'two', 'three']) await append(first, 'orders', value)
  const [second] = await ready(spawn('second', secondPort, '--join', `localhost:${firstPort}`))
  await cliAt(second).text(['cluster', 'drain', '1', '--wait'])
  await cliAt(second).text(['cluster', 'remove', '1'])
  const advice = /drained on this directory and then removed, .* can be deleted once `tidelog cluster health` says/
  assert.match(await lastWords(first), advice)
  const atRestart = await lastWords(spawn('first', firstPort))
  assert.match(atRestart, advice)
  assert.match(atRestart, /this node was removed .* Do not delete the directory in any other case/)
  await untilHealthy(second)
  await rm(first.dataDir, { recursive: true })
  assert.deepEqual(await healthyValues(second), ['one', 'two', 'three'])
})

describe('a dead node whose removal was interrupted', () => {
  const nodeId = 3 as NodeId
  async function follow(count: number, advice: (world: OperatedCluster) => Promise<void>): Promise<void> {
    await using world = await OperatedCluster.start(count)
    await world.create('orders', [3, 1, 2])
    await world.write('orders', ['one'], ['two'])
    await world.untilHealthy()
    await world.cluster.stop(nodeId)
    const { node, health } = world.any.engine
    await world.until('node 3 is down', () => node.metadata.nodes.get(nodeId)?.isUp === false)
    // The first of the two commands of `cluster remove --dead`.
    assert.ok((await proposeAtLevel(node, { do: 'setNodeState', nodeId, state: 'lost', nowMs: 0 })).ok)
    for (const action of ['drain', 'undrain'] as const) {
      const { message } = await health.departures.change({ nodeId, action })
      assert.equal(message, 'node 3 is lost: remove it, or start a replacement')
    }
    await advice(world)
    await world.untilHealthy()
    assert.equal(await world.produce('orders', ['three']), 'NONE')
    assert.deepEqual((await readCommitted(await world.leaderOf('orders'), 'orders', 0)).values, ['one', 'two', 'three'])
  }

  it('cannot be drained, but can be removed', () =>
    follow(4, async ({ any: { engine } }) => {
      assert.equal((await engine.health.departures.change({ nodeId, action: 'remove' })).error, 'NONE')
      assert.equal(engine.health.departures.stateOf(nodeId), 'removed')
    }))

  it('cannot be drained, but can be replaced', () => follow(3, world => world.cluster.replaceDisk(nodeId)))
})
