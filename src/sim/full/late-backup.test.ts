/** The node with the newest backup starts late, so the cluster's older metadata replaces what it has already opened. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId, Offset } from '../../base/ids.ts'
import { offsetsTopicName } from '../../cluster/commands.ts'
import { takeBackup } from './restore.ts'
import { NodesRun } from './run.ts'
import { allServe } from './scenarios/losses.ts'
import { finisherOf } from './testing/finish.ts'

const late = 3 as NodeId

// Without a snapshot the others replay their log from its start, and the late node loses and regains every topic.
for (const hasSnapshot of [false, true]) {
  test(`a node that starts late from a newer backup serves committed offsets (the others have ${hasSnapshot ? 'a' : 'no'} snapshot)`, async () => {
    const run = new NodesRun(1, { isUnhurried: true, storeShare: 0 })
    const finish = finisherOf(run)
    const engine = (nodeId: number) => run.machine(nodeId).incarnation!.engine!
    const gateway = () => run.machine(late).incarnation!.broker!.gateway('User:test')
    const backUp = async (nodeId: number, savesFirst: boolean) => {
      if (savesFirst) await finish(engine(nodeId).saveMetadata())
      const files = await finish(takeBackup(engine(nodeId).backups))
      return typeof files === 'string' ? assert.fail(files) : files
    }
    await run.begin(true)
    await finish(engine(late).createTopic({ name: 't', partitions: 1, replicationFactor: 3, configs: new Map() }))
    assert.equal((await finish(gateway().commit('g', 't', 0, 0 as Offset))).error, 'NONE')
    await run.pass(500)
    const backups = [await backUp(1, hasSnapshot), await backUp(2, hasSnapshot)]
    const { id } = engine(late).topicByName('t')!
    await finish(engine(late).createPartitions(id, 2))
    assert.equal(engine(late).topicByName('t')?.partitions.length, 2)
    backups.push(await backUp(late, true))

    for (const nodeId of run.nodeIds) run.kill(nodeId)
    run.forgetMetadata()
    for (const [i, files] of backups.entries()) await run.machine(i + 1).restore(files)
    for (const nodeId of [1, 2]) run.start(nodeId)
    await run.until(() => run.engines.length === 2, 60_000)
    run.start(late)
    await allServe(run)
    await run.pass(3000)
    const offsets = engine(late).topicByName(offsetsTopicName)!
    const elections = offsets.partitions.map(({ index }) => ({ partition: index, leader: late }))
    await finish(engine(late).electLeaders(offsets.id, elections))
    assert.ok(await run.until(() => offsets.partitions.every(one => one.leader === late && one.isReady), 60_000))

    assert.deepEqual(await finish(gateway().committed('g', 't')), { error: 'NONE', offsets: [0] })
    assert.deepEqual(run.anomalies, [])
    run.end()
  })
}
