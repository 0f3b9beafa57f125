/** Each way in which a partition loses its tail, with a group whose committed offset is beyond the cut. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId, Offset } from '../../src/base/ids.ts'
import { ropeOf } from '../../src/base/rope.ts'
import { beginGenerationCommand } from '../../src/cluster/generations.ts'
import { loadIdentity, type NodeIdentity } from '../../src/cluster/identity.ts'
import { viewCluster } from '../../src/engine/health/cluster-view.ts'
import { MemoryDisk } from '../../src/io/testing/disk.ts'
import { FileSystem } from '../../src/io/testing/file-system.ts'
import { restoreDisk } from '../../src/restore/from-store/restoring.ts'
import { leftOverFolder } from '../../src/restore/rejoin/take-back.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import { startLimitMs } from './cluster.ts'
import type { ScenarioOptions } from './plan.ts'
import { type Backup, takeBackup } from './restore.ts'
import { NodesRun } from './run.ts'
import { allServe, recoverCluster, recoverPartitions } from './scenarios/losses.ts'
import { rejoinRefused } from './scenarios/refused-disks.ts'
import { finisherOf } from './testing/finish.ts'

async function begin(replicationFactor: number, configs: Record<string, string> = {}, wishes: ScenarioOptions = {}) {
  const run = new NodesRun(1, { isUnhurried: true, ...wishes })
  const finish = finisherOf(run)
  const news: unknown[] = []
  run.eventListeners.push((_, event) => {
    if (event.event === 'group' && event.news.of === 'fell back') news.push(...event.news.offsets)
  })
  await run.begin(true)
  const topic = { name: 't', partitions: 1, replicationFactor, configs: new Map(Object.entries(configs)) }
  await finish(run.engines[0]!.createTopic(topic))
  await run.pass(500)
  const gateway = () => run.machine(run.engines[0]!.nodeId).incarnation!.broker!.gateway('User:test')
  const leader = () => run.engines.map(engine => engine.topicByName('t')?.partitions[0]).find(one => one?.isReady)
  /** Repeats a request until it succeeds, as a client does. */
  const retried = async <T extends { error: string }>(ask: () => Promise<T>) => {
    for (let attempts = 0; ; attempts++) {
      const result = await finish(ask())
      if (result.error === 'NONE') return result as Extract<T, { error: 'NONE' }>
      assert.ok(attempts < 100, result.error)
      await run.pass(200)
    }
  }
  const write = async (count: number) => {
    assert.ok(await run.until(() => leader() !== undefined, startLimitMs))
    const bytes = () => buildBatch(Array(count).fill({ value: 'a' }), { baseTimestamp: run.scheduler.wallMs })
    const append = (batch: Buffer) => leader()!.append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)
    await retried(async () => append(bytes()))
    return leader()!.highWatermark
  }
  const commit = (group: string, offset: number) => retried(() => gateway().commit(group, 't', 0, offset as Offset))
  const committed = async (group: string) => (await retried(() => gateway().committed(group, 't'))).offsets[0]
  await commit('behind', await write(10))
  /** Writes new records at the lost offsets, and then checks that committed offsets have fallen back to `cut`. */
  const expectCut = async (from: number, cut: number) => {
    assert.equal(await write(50), cut + 50)
    await commit('later', cut + 1000)
    const expected = { ahead: cut, behind: Math.min(10, cut), later: cut + 1000 }
    for (let round = 0; round < 2; round++) {
      for (const [group, offset] of Object.entries(expected)) assert.equal(await committed(group), offset, group)
      await run.pass(1000)
      for (const nodeId of run.nodeIds) await run.stop(nodeId)
      for (const nodeId of run.nodeIds) run.start(nodeId)
      await allServe(run)
    }
    const fallen = cut < 10 ? [from, 10] : [from]
    assert.deepEqual(
      news,
      fallen.map(from => ({ topic: 't', partition: 0, from, to: cut })),
    )
    run.end()
    assert.deepEqual(run.anomalies, [])
  }
  return { run, finish, leader, write, commit, committed, expectCut }
}

test("a group's offset beyond the log end is rewound after a restore from backups that are seconds apart", async () => {
  const { run, finish, leader, write, commit, expectCut } = await begin(1)
  const backUp = async (nodeId: number) => {
    const files = await finish(takeBackup(run.machine(nodeId).incarnation!.engine!.backups))
    return [nodeId, typeof files === 'string' ? assert.fail(files) : files] as const
  }
  const backups = new Map([await backUp(leader()!.leader)])
  await commit('ahead', await write(10))
  for (const nodeId of run.nodeIds) if (!backups.has(nodeId)) backups.set(...(await backUp(nodeId)))
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  run.forgetMetadata()
  for (const [nodeId, files] of backups) await run.machine(nodeId).restore(files)
  for (const nodeId of run.nodeIds) run.start(nodeId)
  await allServe(run)
  await expectCut(20, 10)
})

for (const isSealed of [false, true]) {
  test(`a disk from before a restore saves the extra records of its ${isSealed ? 'sealed' : 'open'} segment when it rejoins`, async () => {
    const { run, finish, leader, write } = await begin(1)
    const { nodeId } = run.machine(leader()!.leader)
    const backups = await finish(Promise.all(run.engines.map(({ backups }) => takeBackup(backups))))
    await write(10)
    const { node } = run.machine(nodeId).incarnation!.engine!
    if (isSealed) node.partitions.roll({ topicId: run.metadata!.topicNamed('t')!.id, index: 0 }, 'age')
    await run.pass(isSealed ? 5000 : 0)
    for (const nodeId of run.nodeIds) run.kill(nodeId)
    const old = run.machine(nodeId).files.copy()
    run.forgetMetadata()
    for (const [at, files] of backups.entries()) await run.machine(at + 1).restore(files as Backup)
    for (const nodeId of run.nodeIds) run.start(nodeId)
    await allServe(run)
    assert.equal(await write(5), 15)
    const events: string[] = []
    run.eventListeners.push((_, { event }) => void events.push(event))
    run.kill(nodeId)
    await rejoinRefused(run, nodeId, old)
    await run.pass(5000)
    const saved = run.machine(nodeId).files.walk(leftOverFolder)
    const firstOffsets = saved.flatMap(path => /\/t-0\.(\d+)\./.exec(path)?.[1] ?? [])
    // An open replica is truncated and taken back. A sealed one cannot be truncated.
    assert.deepEqual([firstOffsets, events.includes('replica corrupt')], [[isSealed ? '0' : '10'], false])
    run.end()
  })
}

test("a group's offset beyond the log end is rewound after a restore from the object store", async () => {
  const { run, finish, write, commit, expectCut } = await begin(
    3,
    { 'remote.storage.enable': 'false' },
    { storeShare: 1 },
  )
  await commit('ahead', await write(10))
  const offsets = { topicId: run.metadata!.topicNamed('__consumer_offsets')!.id, index: 0 }
  const coordinator = run.engines.find(engine => engine.topicById(offsets.topicId)!.partitions[0]!.isReady)!
  assert.ok(await finish(coordinator.history.whenStored(offsets)))
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  const files = new FileSystem()
  const disk = new MemoryDisk({ files, schedule: (_operation, _stallMs, task) => void run.scheduler.after(1, task) })
  const io = { store: run.bucket!.connect(), disk, random: run.prng, nowMs: run.scheduler.wallMs, warn: () => {} }
  await finish(restoreDisk(io, run.clusterId, 1 as NodeId))
  run.forgetMetadata()
  run.machine(1).adopt(files, (await finish(loadIdentity(disk))) as NodeIdentity)
  for (const nodeId of [2, 3]) await run.format(nodeId, 'joins')
  for (const nodeId of run.nodeIds) run.start(nodeId)
  await allServe(run)
  await expectCut(20, 0)
})

test("a group's offset beyond the log end is rewound after `cluster recover`", async () => {
  const { run, leader, write, commit, expectCut } = await begin(1)
  await commit('ahead', await write(10))
  await run.pass(1000)
  const survivor = run.nodeIds.find(nodeId => nodeId !== leader()!.leader)!
  const lost = run.nodeIds.filter(nodeId => nodeId !== survivor)
  for (const nodeId of lost) run.kill(nodeId)
  await run.pass(20_000)
  await recoverCluster(run, [survivor], lost)
  for (const nodeId of lost) await run.format(nodeId, 'joins')
  for (const nodeId of lost) run.start(nodeId)
  await allServe(run)
  await expectCut(20, 0)
})

test("a group's offset beyond the log end is rewound after `cluster recover --topic`", async () => {
  const { run, leader, write, commit, expectCut } = await begin(1)
  await commit('ahead', await write(10))
  const lost = leader()!.leader
  run.kill(lost)
  await run.format(lost, 'joins')
  run.start(lost)
  await allServe(run)
  await run.pass(4000)
  await recoverPartitions(run, run.nodeIds)
  await expectCut(20, 0)
})

const unclean = { 'unclean.leader.election.enable': 'true' }
const lossesIn = (run: NodesRun, nodeId: number) =>
  run.machine(nodeId).warnings.flatMap(text => /^records may be lost.*: (.*)/.exec(text)?.[1] ?? [])

for (const fault of ['stop', 'kill'] as const) {
  test(`a partition waits for its only replica after a ${fault}, even with unclean leader election`, async () => {
    const { run, leader, write } = await begin(1, unclean)
    const away = leader()!.leader
    await run[fault](away)
    await run.pass(25_000)
    const [engine] = run.engines
    const problem = viewCluster(engine!, engine!.topics(), 10).problems.find(({ code }) => code === 'NO_LEADER')
    assert.match(problem?.message ?? 'none', RegExp(`; start node ${away}, .*lost for good.*cluster remove`))
    run.start(away)
    assert.equal(await write(10), 20)
    run.end()
    assert.deepEqual(run.anomalies, [])
  })
}

test("a group's offset beyond the log end is rewound after an unclean election of a node with an empty disk", async () => {
  const { run, leader, write, commit, committed, expectCut } = await begin(1, unclean)
  await commit('ahead', await write(10))
  const lost = leader()!.leader
  run.kill(lost)
  await run.format(lost, 'joins')
  run.start(lost)
  const segment = () => run.metadata?.topicNamed('t')?.partitions[0]?.chain.at(-1)
  assert.ok(await run.until(() => segment()?.state === 'sealing', startLimitMs))
  assert.equal(await committed('ahead'), 0)
  await allServe(run)
  await expectCut(20, 0)
  assert.deepEqual(lossesIn(run, lost), ['offsets from 0 on of t-0'])
})

for (const sealed of [0, 20]) {
  test(`a group's offset is rewound to ${sealed} after \`cluster remove --dead --accept-data-loss\``, async () => {
    const { run, finish, leader, write, commit, expectCut } = await begin(1)
    const nodeId = leader()!.leader
    await write(10)
    if (sealed > 0) await finish(run.machine(nodeId).incarnation!.engine!.seal(run.metadata!.topicNamed('t')!.id, 0))
    await commit('ahead', await write(10))
    run.takeAway(nodeId)
    await run.pass(8000)
    const request = { nodeId, action: 'remove dead', acceptsDataLoss: true } as const
    assert.equal((await finish(run.engines[0]!.health.departures.change(request))).error, 'NONE')
    await expectCut(30, sealed)
    for (const other of run.nodeIds) assert.deepEqual(lossesIn(run, other), ['offsets from 0 on of t-0'])
  })
}

test('the simulator reports offsets that are reused without a recorded truncation', async () => {
  const { run, leader } = await begin(1)
  const lost = leader()!.leader
  run.takeAway(lost)
  await run.pass(8000)
  // At so low a feature level, the metadata records no cuts.
  for (const { node } of run.engines) node.metadata.featureLevel = 10
  const { node } = run.engines[0]!
  const command = { do: 'setNodeState', nodeId: lost, state: 'lost', acceptsDataLoss: true } as const
  await run.complete(node.propose(command), startLimitMs)
  await run.pass(5000)
  run.end()
  assert.deepEqual(
    run.anomalies.map(({ text }) => text),
    ['offsets 0 to 9 of t-0'],
  )
})

test("a group's offset beyond the log end is rewound after an old disk rejoins with fewer records", async () => {
  const { run, leader, commit, expectCut } = await begin(1)
  const { nodeId, files } = run.machine(leader()!.leader)
  // This leaves the disks as if the offset had been synced, and records 10 to 19 had not.
  await commit('ahead', 20)
  run.kill(nodeId)
  await run.format(nodeId, 'joins')
  run.start(nodeId)
  await allServe(run)
  run.kill(nodeId)
  await rejoinRefused(run, nodeId, files)
  await expectCut(20, 10)
})

test("a group's offset beyond the log end is rewound after a diskless failover that accepts data loss", async () => {
  const { run, leader, write, commit, expectCut } = await begin(3, { 'tidelog.flush': 'store' }, { storeShare: 1 })
  const journalKeys = () => [...run.bucket!.objects.keys()].filter(key => key.includes('/j/'))
  const before = journalKeys()
  await write(10)
  const lost = journalKeys().filter(key => !before.includes(key))
  await commit('ahead', await write(10))
  for (const key of lost) run.bucket!.lose(key)
  const nodeId = leader()!.leader
  run.kill(nodeId)
  await run.pass(8000)
  run.machine(nodeId).acceptsDataLoss = true
  run.start(nodeId)
  await allServe(run)
  await expectCut(30, 10)
})

for (const replicationFactor of [1, 3]) {
  test(`a group's offset is rewound after a power loss with tidelog.flush=relaxed and ${replicationFactor} replicas`, async () => {
    const { run, commit, expectCut } = await begin(replicationFactor, { 'tidelog.flush': 'relaxed' })
    await run.pass(3000)
    // This leaves the disks as if the offset had been synced, and records 10 to 19 had not.
    await commit('ahead', 20)
    for (const nodeId of run.nodeIds) run.losePower(nodeId)
    for (const nodeId of run.nodeIds) run.start(nodeId)
    await allServe(run)
    await expectCut(20, 10)
  })
}

test('an offset that a transaction sent before a data loss is rewound, but one sent after the loss is not', async () => {
  const { run, finish, write, commit, committed } = await begin(3)
  const producer = { producerId: 7, producerEpoch: 0 }
  const groups = () => {
    const { leader } = run.engines[0]!.topicByName('__consumer_offsets')!.partitions[0]!
    return run.machine(leader).incarnation!.broker!.groups
  }
  const stage = async (groupId: string, offset: number) => {
    const topicId = run.metadata!.topicNamed('t')!.id
    const offsets = [{ topic: 't', topicId, partition: 0, offset, leaderEpoch: 0, metadata: '' }]
    const request = { groupId, generation: -1, memberId: '', instanceId: null, retentionMs: -1, producer, offsets }
    assert.deepEqual(await finish(groups().stage(request, async () => 'NONE')), { errors: ['NONE'] })
  }
  await stage('before', 20)
  await commit('after', 20)
  await finish(run.engines[0]!.metadata.propose(beginGenerationCommand(run.metadata!, 0, run.scheduler.wallMs)))
  await run.pass(2000)
  await write(50)
  await stage('after', 30)
  const marking = groups().appendMarker(0, { ...producer, coordinatorEpoch: 0, isCommit: true })
  await run.pass(0)
  const fetching = groups().fetchOffsets({ groupId: 'after', memberId: null, memberEpoch: -1, partitions: null })
  assert.deepEqual([(await finish(fetching)).partitions[0]?.offset, await finish(marking)], [10, 'NONE'])
  await run.pass(1000)
  assert.deepEqual([await committed('before'), await committed('after')], [10, 30])
  run.end()
})

for (const flush of ['sync', 'relaxed']) {
  test(`an ordinary failover with tidelog.flush=${flush} rewinds no committed offset`, async () => {
    const { run, leader, write, commit, committed } = await begin(3, { 'tidelog.flush': flush })
    await commit('ahead', 1000)
    run.losePower(leader()!.leader)
    assert.equal(await write(10), 20)
    assert.equal(await committed('ahead'), 1000)
    run.end()
    assert.deepEqual(run.anomalies, [])
  })
}
