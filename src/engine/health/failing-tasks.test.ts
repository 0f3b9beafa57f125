/** Health reports a recurring task that fails with an unexpected error, whichever service runs it. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import { Prng } from '../../base/prng.ts'
import { alterConfigs } from '../../broker/testing/config-client.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { SimulatedBucket } from '../../io/testing/object-store.ts'
import { ClusterRouting } from '../../services/gateway/cluster-routing.ts'
import { RowCopier } from '../../services/tables/row-copier.ts'
import { TenantPressure } from '../compaction/tenant-pressure.ts'
import { viewCluster } from './cluster-view.ts'

function bug(): never {
  throw new RangeError('a bug')
}

/** Starts one node with an object store, in virtual time. */
async function startNode(t: TestContext, set: Record<string, string> = {}) {
  const clock = new ManualClock()
  const time = { stepMs: 50, isOver: false }
  const passing = (async () => {
    while (!time.isOver) await clock.run(time.stepMs)
  })()
  const bucket = new SimulatedBucket(clock, new Prng(1))
  bucket.latencyMs = [0, 0]
  const cluster = await EngineCluster.start(1, { store: bucket.connect(), set, clockOf: () => clock, onFault() {} })
  t.after(async () => {
    await cluster[Symbol.asyncDispose]()
    time.isOver = true
    await passing
  })
  const node = cluster.node(1)
  const { engine, broker } = node
  const reported = () =>
    viewCluster(engine, engine.topics(), 0).problems.flatMap(one => (one.code === 'SERVICE_FAILING' ? one.message : []))
  return {
    ...node,
    cluster,
    time,
    reported,
    async createTopic(configs: Record<string, string>) {
      assert.equal((await broker.ownGateway('User:a').createTopic('t', { configs })).error, 'NONE')
    },
    async untilFailing(task: string) {
      await cluster.until(`health reports "${task}"`, () => reported().length > 0)
      assert.deepEqual(reported(), [`node 1: the task "${task}" fails: RangeError: a bug`])
    },
    untilRecovered: () => cluster.until('health reports no task', () => reported().length === 0),
  }
}

test('health reports a failing Iceberg table writer until it succeeds or its table is turned off', async t => {
  const node = await startNode(t)
  const copy = t.mock.method(RowCopier.prototype, 'copy', bug)
  await node.createTopic({ 'tidelog.table': 'true' })
  await node.untilFailing('table writer')
  copy.mock.restore()
  await node.untilRecovered()
  t.mock.method(RowCopier.prototype, 'copy', bug)
  await node.untilFailing('table writer')
  await alterConfigs(node, { topic: 't' }, { 'tidelog.table': 'false' })
  await node.untilRecovered()
})

test('health does not report an Iceberg table writer that only waits for the object store', async t => {
  const node = await startNode(t)
  const copy = t.mock.method(RowCopier.prototype, 'copy', () => Promise.reject(new TidelogError('STORE_BUSY', 'busy')))
  await node.createTopic({ 'tidelog.table': 'true' })
  await node.cluster.until('the writer has retried', () => copy.mock.callCount() > 1)
  assert.deepEqual(node.reported(), [])
})

test('health reports a failing writer of the audit topic until it succeeds', async t => {
  const node = await startNode(t, { 'tidelog.audit.topic.enable': 'true' })
  const append = t.mock.method(ClusterRouting.prototype, 'append', bug)
  node.broker.audit.start()
  await node.untilFailing('audit topic writer')
  append.mock.restore()
  await node.untilRecovered()
})

test('health reports failing compaction until it succeeds', async t => {
  const node = await startNode(t)
  const planning = t.mock.method(TenantPressure.prototype, 'on', bug)
  await node.createTopic({ 'cleanup.policy': 'compact' })
  await node.untilFailing('compaction')
  planning.mock.restore()
  node.time.stepMs = 1000
  await node.untilRecovered()
})

test('health reports that the recording of activity history fails, until it succeeds', async t => {
  const node = await startNode(t)
  node.broker.activity.start(node.engine, { version: () => '', memoryBytes: () => 0 })
  const figures = t.mock.method(node.engine, 'figures', bug)
  await node.untilFailing('activity recorder')
  figures.mock.restore()
  await node.untilRecovered()
})
