/**
 * A client gets damaged responses while it produces, reads, consumes, runs transactions and creates topics. The rig fails a test that hangs,
 * spins or leaves something behind, and the runner one with an uncaught error or an unhandled rejection.
 */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { TidelogError } from '../../../base/errors.ts'
import type { LeaderEpoch } from '../../../base/ids.ts'
import { Prng } from '../../../base/prng.ts'
import { ropeOf } from '../../../base/rope.ts'
import fc from '../../../base/testing/fast-check.ts'
import type { TestPartition } from '../../../broker/testing/test-storage.ts'
import { type Api, apis } from '../../../wire/api-keys.ts'
import { readBatchBytes, readBatchHeader, stampBatch } from '../../../wire/record-batch.ts'
import type { Consumer } from '../api/types.ts'
import { collect } from '../testing/consumers.ts'
import { damaged } from '../testing/damage.ts'
import { account, requireLogins } from '../testing/logins.ts'
import { range } from '../testing/produce.ts'
import { type Rig, rigged } from '../testing/rig.ts'
import { throttleMsMax } from './connection.ts'
import { requests } from './requests.ts'

const timeoutMs = 3000
const rounds = 8
const requestsPerSecondMax = 400
const set = { 'offsets.topic.num.partitions': '1', 'group.initial.rebalance.delay.ms': '0' }

/** The client's own errors are fine. Any other, such as a `TypeError`, is a bug, also as the cause of one of its own. */
function checkError(error: unknown): void {
  assert.ok(error instanceof TidelogError, error as Error)
  // A damaged assignment can name a topic as a misconfigured member would. Nothing else is the program's fault.
  assert.ok(error.code !== 'USAGE' || /Give all members the same topics/.test(error.message), error)
  assert.ok(!(error.cause instanceof TypeError || error.cause instanceof RangeError), error)
}

/** The engine knows nothing of scripted leader changes. A reader would take its batches' old epoch for a truncation. */
function stampEpochs(partition: TestPartition): void {
  const read = partition.read.bind(partition)
  partition.read = async request => {
    const outcome = await read(request)
    const bytes = Buffer.concat(outcome.records.chunks)
    for (let at = 0; at < bytes.length; at += readBatchBytes(bytes, at)) {
      const { baseOffset } = readBatchHeader(bytes, at)
      stampBatch(ropeOf(bytes.subarray(at)), baseOffset, partition.epochOf(baseOffset) as LeaderEpoch)
    }
    return { ...outcome, records: ropeOf(bytes) }
  }
}

async function run(rig: Rig, random: Prng, target: Api | null): Promise<number> {
  for (const partition of range(2)) stampEpochs(rig.cluster.partition('t', partition))
  const hasLogin = target?.name.startsWith('Sasl') ?? random.chance(0.2)
  if (hasLogin) requireLogins(rig, ['SCRAM-SHA-256'], 2000)
  rig.network.chunkBytes = random.pick([7, 1000])
  const compression = random.pick(['none', 'none', 'gzip', 'snappy', 'lz4', 'zstd'] as const)
  const errors: unknown[] = []
  const onError = (error: unknown) => errors.push(error)
  const login = hasLogin && { ...account, mechanism: 'SCRAM-SHA-256' as const }
  const transactional =
    target !== null && /Txn|InitProducerId/.test(target.name) && (target !== apis.initProducerId || random.chance(0.5))
  const transactions = transactional && { transactionalId: 'x', transactionTimeoutMs: 2000 }
  const group = target?.name.startsWith('ConsumerGroup')
    ? { protocol: 'consumer' as const }
    : { sessionTimeoutMs: 6000 }
  const kafka = rig.connect({ timeoutMs, requestTimeoutMs: 1000, compression, onError, ...login, ...transactions })
  const topic = kafka.topic<string>('t')
  const toEach = (value: string) => range(2).map(partition => ({ value, partition }))
  const rate = target === null ? 0.15 : random.pick([0.3, 1])
  let count = 0
  const heal = rig.network.onAny(exchange => {
    if (exchange.api !== (target ?? exchange.api) || (count > 0 && !random.chance(rate))) return undefined
    count++
    return damaged(exchange, random)
  })
  const inTime = async (call: Promise<unknown>) => {
    const beganMs = rig.nowMs
    await call.catch(onError)
    assert.ok(rig.nowMs - beganMs <= timeoutMs + 20, `a call took ${rig.nowMs - beganMs} ms`)
  }
  const handled = new Set<string | null>()
  const consume = (instanceId?: string) =>
    topic.consume(({ value }) => handled.add(value), {
      group: 'g',
      ...(instanceId && { instanceId }),
      ...group,
      transactional,
      graceMs: 1000,
      from: random.pick(['earliest', 'earliest', 'latest'] as const),
    })
  const consumers: Consumer[] = [consume()]
  const calls: Promise<unknown>[] = []
  for (const round of range(rounds)) {
    const reading = new AbortController()
    rig.clock.setTimer(timeoutMs, () => reading.abort())
    calls.push(inTime(topic.produce(toEach('early'))))
    // Its turn, its callback and its commit each have a deadline of their own.
    if (transactional) calls.push(kafka.transaction(tx => tx.produce(topic, toEach('early'))).catch(onError))
    if (round % 3 === 1) calls.push(inTime(collect(topic.read({ signal: reading.signal }), String)))
    if (round % 4 === 1) calls.push(inTime(kafka.createTopic(`new-${round}`)))
    if (round % 4 === 2) calls.push(inTime(kafka.deleteTopic(`new-${round - 1}`)))
    if (round === 6) calls.push(inTime(kafka.lag('g')), inTime(topic.partitions()))
    if (round === 2) consumers.push(consume('static'))
    // A static member that comes back asks for the group's description.
    if (round === 4)
      calls.push(
        inTime(consumers[1]!.stop({ timeoutMs }))
          .then(() => consumers.push(consume('static')))
          .catch(onError),
      )
    if (round === 7) calls.push(inTime(consumers[0]!.stop({ timeoutMs })))
    if (round % 2 === 1) rig.cluster.lead('t', random.between(0, 2), random.between(1, 3))
    await rig.sleep(700)
  }
  if (random.chance(0.3)) calls.push(inTime(kafka.close({ timeoutMs })))
  else {
    heal()
    await Promise.all(calls)
    // A response may have asked the client to wait this long.
    await topic.produce(toEach('late'), { timeoutMs: throttleMsMax + 60_000 })
    const values = await collect(topic.read(), ({ value }) => value)
    assert.equal(values.filter(value => value === 'late').length, 2)
    // No client can tell that a well-formed response has left partitions out of its share. The next rebalance mends that.
    await rig.sleep(3000)
    const { state, partitions } = consumers.at(-1)!.status
    const share = partitions.map(one => `${one.topic}-${one.partition}`)
    if (state === 'consuming' && !(share.includes('t-0') && share.includes('t-1'))) {
      await using _visitor = consume()
      await rig.sleep(10_000)
    }
    const isOver = () => handled.has('last') || consumers.at(-1)?.status.state === 'stopped'
    for (const untilMs = rig.nowMs + throttleMsMax + 60_000; !isOver(); await rig.sleep(2000)) {
      assert.ok(rig.nowMs < untilMs, `the consumer is stuck: ${errors.at(-1)}`)
      await topic.produce(toEach('last'))
    }
  }
  await Promise.all(calls)
  await inTime(kafka.close({ timeoutMs }))
  for (const { done } of consumers) await done.catch(onError)
  for (const error of errors) checkError(error)
  for (const [second, { length }] of Map.groupBy(rig.network.requests, ({ atMs }) => Math.floor(atMs / 1000)))
    assert.ok(length < requestsPerSecondMax, `${length} requests in second ${second}`)
  return count
}

for (const target of [null, ...new Set(Object.values(requests).map(({ api }) => api))]) {
  it(`a client keeps its deadlines, recovers and closes after damaged responses to ${target?.name ?? 'all requests'}`, async () => {
    let count = 0
    const property = fc.asyncProperty(fc.noBias(fc.nat()), seed =>
      rigged({ nodes: 2, topics: { t: 2 }, set, seed }, async rig => {
        count += await run(rig, new Prng(seed + (target?.key ?? -1) + 1), target)
      })(),
    )
    await fc.assert(property, { numRuns: 10, endOnFailure: true })
    assert.ok(count > 0, 'the client has met a damaged response')
  })
}

it(
  'a consumer joins again after an assignment that is cut off',
  rigged({ topics: { t: 1 }, set }, async rig => {
    void rig.network.once(apis.syncGroup, async ({ forward }) => {
      const response = await forward()
      return { ...response, assignment: response.assignment.subarray(0, 6) }
    })
    const consumer = rig
      .connect()
      .topic('t')
      .consume(() => {}, { group: 'g' })
    await rig.until(() => consumer.status.partitions.length === 1)
  }),
)
