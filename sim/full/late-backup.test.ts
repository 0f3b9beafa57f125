/**
 * Which backup's metadata a restored cluster continues from. If the node with the newest one starts late, the cluster's
 * older metadata replaces what it has already opened.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId, Offset } from '../../src/base/ids.ts'
import { type Command, offsetsTopicName } from '../../src/cluster/commands.ts'
import { backupsMs } from '../../src/node/settings.ts'
import { operations, patternTypes, permissions, resourceTypes } from '../../src/security/acl.ts'
import { type Backup, takeBackup } from './restore.ts'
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

const aclOf = (user: string) => ({
  resourceType: resourceTypes.TOPIC,
  patternType: patternTypes.LITERAL,
  resourceName: 'kept',
  principal: `User:${user}`,
  host: '*',
  operation: operations.READ,
  permission: permissions.ALLOW,
})

function credentialOf(user: string, fill = 1) {
  const key = Buffer.alloc(32, fill)
  return { user, mechanism: 1, salt: key, iterations: 4096, storedKey: key, serverKey: key }
}

/** Restores four nodes, which do not run yet. The learner was backed up last, after topics, users and ACLs had changed. */
async function restoreFour({ joinsBetween = false, hasSnapshots = false } = {}) {
  const run = new NodesRun(1, { isUnhurried: true, storeShare: 0 })
  const finish = finisherOf(run)
  const engine = (nodeId = 1) => run.machine(nodeId).incarnation!.engine!
  const propose = async (command: Command) => assert.ok((await finish(engine().metadata.propose(command))).ok)
  const create = (name: string) =>
    finish(engine().createTopic({ name, partitions: 1, replicationFactor: 3, configs: new Map() }))
  const backups = new Map<number, Backup>()
  const backUp = async (nodeId: number) => {
    await run.pass(500)
    if (hasSnapshots) await finish(engine(nodeId).saveMetadata())
    const files = await finish(takeBackup(engine(nodeId).backups))
    backups.set(nodeId, typeof files === 'string' ? assert.fail(files) : files)
  }
  const users = { do: 'changeUsers', removals: [], isFirst: false, isOfJaasFile: false } as const
  const acls = { do: 'changeAcls', matchesSubnets: false } as const
  await run.begin(true)
  if (!joinsBetween) await run.add()
  for (const name of ['kept', 'deleted']) await create(name)
  await propose({ ...users, credentials: ['admin', 'ann', 'bob'].map(user => credentialOf(user)) })
  await propose({ ...acls, removals: [], additions: ['ann', 'bob'].map(aclOf) })
  for (const nodeId of [1, 2, 3]) await backUp(nodeId)
  if (joinsBetween) await run.add()
  // Its segment shows node 3 that the cluster's backup is newer. An empty one lasts only while it waits for that node.
  const assignments = [[4, 1, 3] as NodeId[]]
  await finish(
    engine().createTopic({ name: 'later', partitions: 1, replicationFactor: 3, assignments, configs: new Map() }),
  )
  await finish(engine().deleteTopic(engine().topicByName('deleted')!.id))
  const credentials = [credentialOf('ann', 2), credentialOf('eve')]
  await propose({ ...users, removals: [{ user: 'bob', mechanism: 1 }], credentials })
  await propose({ ...acls, removals: [aclOf('bob')], additions: [aclOf('eve')] })
  await backUp(4)
  assert.equal(engine().raft.membership.find(({ nodeId }) => nodeId === 4)?.role, 'learner')

  for (const nodeId of run.nodeIds) run.kill(nodeId)
  run.forgetMetadata()
  for (const [nodeId, files] of backups) await run.machine(nodeId).restore(files)
  // As the manual says, `--peers` now lists all restored nodes.
  Object.assign(run.network, { founders: run.nodeIds })
  run.machine(4).hasJoined = false
  const start = async (nodeIds: number[], gapMs = 0) => {
    const count = run.engines.length + nodeIds.length
    for (const nodeId of nodeIds) {
      run.start(nodeId)
      await run.pass(gapMs)
    }
    assert.ok(await run.until(() => run.engines.length === count, 60_000), run.state)
  }
  const end = (expected: typeof older, warnings: string[] = []) => {
    for (const { node } of run.engines) {
      const { byName, security } = node.metadata
      const topics = ['kept', 'deleted'].filter(name => byName.has(name))
      const readers = [...security.acls.all()].map(({ principal }) => principal).sort()
      assert.deepEqual({ topics, users: [...security.users.keys()].sort(), readers }, expected)
    }
    const logged = [...run.machines.values()].flatMap(machine => machine.warnings)
    assert.deepEqual(
      logged.flatMap(text => /differs in these ways: (.*)\. Repeat/.exec(text)?.[1]?.split('; ') ?? []),
      warnings,
    )
    assert.deepEqual(run.anomalies, [])
    run.end()
  }
  /** Afterwards no running node's log shows where the new generation began. */
  const compact = async () => {
    const { trailingEntries } = engine().node.settings.raft
    for (let i = 0; i <= trailingEntries; i++) await propose({ ...acls, removals: [], additions: [] })
    for (const one of run.engines) await finish(one.saveMetadata())
  }
  return { run, start, create, compact, end }
}

const older = { topics: ['kept', 'deleted'], users: ['admin', 'ann', 'bob'], readers: ['User:ann', 'User:bob'] }
const newest = { topics: ['kept'], users: ['admin', 'ann', 'eve'], readers: ['User:ann', 'User:eve'] }

for (const joinsBetween of [false, true]) {
  test(`the newest metadata holds if only a learner has it, which joined ${joinsBetween ? 'after' : 'before'} the other backups`, async () => {
    const { run, start, end } = await restoreFour({ joinsBetween, hasSnapshots: joinsBetween })
    const startMs = run.scheduler.nowMs
    await start([1, 2, 3, 4], 1500)
    assert.ok(run.scheduler.nowMs - startMs < backupsMs, 'nothing waits once all nodes run')
    await run.mustBeHealthy(4)
    end(newest)
  })
}

for (const isCompacted of [false, true]) {
  const log = isCompacted ? 'a compacted log' : 'the whole log'

  test(`a learner's newest metadata holds while a voter is missing, which later gets ${log} and reports nothing`, async () => {
    const { start, compact, end } = await restoreFour()
    await start([1, 2, 4], 4000)
    if (isCompacted) await compact()
    await start([3])
    end(newest)
  })

  test(`a learner that starts late and gets ${log} names the changes that are lost`, async () => {
    const { start, create, compact, end } = await restoreFour({ hasSnapshots: isCompacted })
    await start([1, 2, 3])
    await create('new')
    if (isCompacted) await compact()
    await start([4])
    end(older, [
      'it has deleted the topics deleted',
      'it lacks the users bob',
      'it also has the users eve',
      'it has other passwords for the users ann',
      'it lacks the ACLs [ALLOW User:bob READ on LITERAL TOPIC kept from *]',
      'it also has the ACLs [ALLOW User:eve READ on LITERAL TOPIC kept from *]',
    ])
  })
}
