/** Whole nodes in simulated time lose a part of a transaction, in each of the ways in which an operator can accept a loss. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { DisklessFixture } from '../../sim/full/diskless/fixture.ts'
import { engineOf } from '../../sim/full/diskless/testing/steps.ts'
import { KafkaClient, orNull } from '../../sim/full/kafka-client.ts'
import { takeBackup } from '../../sim/full/restore.ts'
import { giveVolumes, newVolume, restart } from '../../sim/full/scenarios/volumes.ts'
import { KafkaServer } from '../../sim/full/transactions.ts'
import type { ProducerIdentity } from '../../sim/transactions/env.ts'
import { committedValues, valueBatch } from '../../sim/transactions/records.ts'
import type { NodeId } from '../../src/base/ids.ts'
import { flattenRope, ropeOf, sliceRope } from '../../src/base/rope.ts'
import { tieringSettings } from '../../src/config/tiering-settings.ts'
import { viewCurrentCluster } from '../../src/engine/health/cluster-view.ts'
import { recoverClusterApi } from '../../src/restore/requests.ts'
import { decodeResponse, encodeRequest } from '../../src/wire/exchange.ts'
import { frameLengthBytes } from '../../src/wire/frame.ts'

const timeoutMs = 30_000

/** The topic `t` is at another node than the coordinator, and neither has a second replica. */
async function scene(context: TestContext, isStateless: boolean, version: 1 | 2 = 1) {
  const configs = { 'transaction.state.log.num.partitions': '1', 'transaction.state.log.replication.factor': '1' }
  const tuning = () => ({ tiering: { ...tieringSettings, sharedMs: 10_000 }, isStoredByDefault: true })
  const wishes = { isStateless, configs, ...(isStateless && { tuning }) }
  const ground = await DisklessFixture.start({}, 1 << 20, wishes)
  context.after(() => ground[Symbol.dispose]())
  const { run } = ground
  if (isStateless) await giveVolumes(run, false)
  const server = new KafkaServer(new KafkaClient(run))
  async function retried<T extends string | { error: string }>(request: () => Promise<T>): Promise<T> {
    for (let attempts = 0; ; attempts++) {
      const response = await ground.finish(orNull(request()))
      if (response !== null && (typeof response === 'string' ? response : response.error) === 'NONE') return response
      assert.ok(attempts < 100, JSON.stringify(response))
      await run.pass(300)
    }
  }
  const { producerId, producerEpoch } = await retried(() => server.init('tx', timeoutMs))
  const who: ProducerIdentity = { transactionalId: 'tx', self: { producerId, producerEpoch }, version }
  const coordinator = ground.partition('__transaction_state')?.leader as NodeId
  const [leader, third] = run.nodeIds.filter(nodeId => nodeId !== coordinator) as [NodeId, NodeId]
  const spec = { name: 't', partitions: 1, replicationFactor: 1, configs: new Map(), assignments: [[leader]] }
  await ground.finish(engineOf(ground, leader).createTopic(spec))
  await ground.finish(ground.append('t', 0, 'before'))
  const health = () => {
    const engine = engineOf(ground, third)
    return ground.finish(viewCurrentCluster(engine, () => engine.topics(), 10))
  }
  return {
    ground,
    run,
    coordinator,
    leader,
    third,
    health,
    commit: () => retried(() => server.end(who, true)),
    async begin() {
      if (version === 1) await retried(() => server.add(who, 't', 0))
      await retried(() => server.produce(who, 't', 0, valueBatch(['open'], who.self, 0, run.scheduler.wallMs)))
    },
    /** What a `read_committed` consumer gets, once it can read to the end and the cluster is healthy. */
    async committed() {
      await ground.finish(ground.append('t', 0, 'after'), 120_000)
      let end = -1
      const isStable = () => {
        end = ground.partition('t')?.highWatermark ?? -1
        return ground.partition('t')?.lastStableOffset === end
      }
      assert.ok(await run.poll(isStable, 500, 20_000), 'the transaction is ended')
      await run.mustBeHealthy(leader)
      assert.deepEqual(run.anomalies, [])
      const values: string[] = []
      for (let from = 0; from < end; ) {
        const { bytes, aborted } = await retried(() => server.read('t', 0, from, 1 << 20))
        const { found, next } = committedValues(bytes, aborted, from)
        values.push(...found.map(({ value }) => value))
        from = next
      }
      return values
    },
    /** As the message of the waiting takeover says. */
    async loseVolumeOf(nodeId: NodeId) {
      await restart(run, nodeId, newVolume(run))
      await run.pass(7000)
      assert.match(engineOf(ground, nodeId).tiering?.warning ?? '', /--accept-data-loss if the volume is lost for good/)
      run.machine(nodeId).acceptsDataLoss = true
      await restart(run, nodeId, run.machine(nodeId).volume)
      const isTakenOver = () =>
        [...(run.metadata?.journals.records.values() ?? [])].every(one => one.state !== 'closed')
      assert.ok(await run.poll(isTakenOver, 500, 60_000))
    },
  }
}

for (const version of [1, 2] as const) {
  test(`an open transaction (version ${version}) is aborted when the volume with its coordinator's state is lost`, async context => {
    const at = await scene(context, true, version)
    await at.run.pass(12_000)
    await at.begin()
    await at.loseVolumeOf(at.coordinator)
    assert.deepEqual(await at.committed(), ['before', 'after'])
  })

  test(`a committed transaction (version ${version}) stays committed when the volume with its commit marker is lost`, async context => {
    const at = await scene(context, true, version)
    await at.begin()
    await at.run.pass(12_000)
    await at.commit()
    await at.run.pass(200)
    await at.loseVolumeOf(at.leader)
    assert.deepEqual(await at.committed(), ['before', 'open', 'after'])
  })
}

test("an open transaction is aborted when `cluster recover` accepts the loss of its coordinator's log", async context => {
  const at = await scene(context, false)
  const { run, ground } = at
  await at.begin()
  const missingNodes = [at.coordinator, at.third].sort()
  for (const nodeId of missingNodes) run.wipe(nodeId)
  await run.pass(15_000)
  const { broker, connection } = run.machine(at.leader).incarnation ?? assert.fail()
  const body = { topic: null, partition: -1, isAccepted: true, missingNodes }
  const frame = encodeRequest(recoverClusterApi, 0, { correlationId: 1, clientId: 'operator' }, body)
  const request = sliceRope(frame, frameLengthBytes, frame.length)
  const answer = (await ground.finish(Promise.resolve(broker?.handle(request, connection)))) ?? assert.fail()
  const response = decodeResponse(recoverClusterApi, 0, ropeOf(flattenRope(answer).subarray(frameLengthBytes)))
  assert.equal(response.body.refusal, null)
  for (const nodeId of missingNodes) {
    await run.format(nodeId, 'joins')
    run.start(nodeId)
  }
  assert.deepEqual(await at.committed(), ['before', 'after'])
})

test("an open transaction is aborted after a restore if its coordinator's backup is older than the transaction", async context => {
  const at = await scene(context, false)
  const { run, ground } = at
  const backUp = async (nodeId: NodeId) =>
    [nodeId, await ground.finish(takeBackup(engineOf(ground, nodeId).backups))] as const
  const backups = [await backUp(at.coordinator)]
  await at.begin()
  backups.push(await backUp(at.leader), await backUp(at.third))
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  run.forgetMetadata()
  for (const [nodeId, backup] of backups) await run.machine(nodeId).restore(backup as ReadonlyMap<string, Buffer>)
  for (const nodeId of run.nodeIds) run.start(nodeId)
  assert.deepEqual(await at.committed(), ['before', 'after'])
})

test('health reports a stuck transaction while its coordinator is down, and it is aborted after the restart', async context => {
  const at = await scene(context, false)
  const stuck = async () => (await at.health()).problems.find(({ code }) => code === 'TRANSACTION_STUCK')?.message
  await at.begin()
  await at.run.pass(15_000)
  at.run.kill(at.coordinator)
  await at.run.pass(timeoutMs)
  assert.equal(await stuck(), undefined)
  await at.run.pass(60_000)
  assert.match((await stuck()) ?? '', /1 transaction is open .*\(producer \d+ at offset 1 of t-0\)/)
  const engine = engineOf(at.ground, at.third)
  const ofStranger = await at.ground.finish(viewCurrentCluster(engine, () => [], 10))
  assert.doesNotMatch(JSON.stringify(ofStranger.problems), /t-0/)
  at.run.start(at.coordinator)
  assert.deepEqual(await at.committed(), ['before', 'after'])
})
