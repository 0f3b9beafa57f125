/**
 * A million jobs that all fail, or are all due in the same millisecond, on the real engine. The queue must stay within its memory, and a
 * producer of another topic must not wait for more than a small share of the CPU time that the queue takes.
 */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { groupId, ok, topic } from '../../src/broker/queues/testing/queue-world.ts'
import { machineClock, startNode, type TestNode } from '../../src/broker/testing/engine-broker.ts'
import { brokerConfigs } from '../../src/config/configs.ts'
import { type GroupConfigValues, setGroupConfigs } from '../../src/engine/api/group-configs.ts'
import { MemoryDisk } from '../../src/io/testing/disk.ts'
import type { Acknowledgement } from '../../src/services/queues/model/api.ts'
import { queuesOf } from '../../src/services/queues/service.ts'
import { delayHeader } from '../../src/wire/queue-frames.ts'

const million = 1_000_000
const perRequest = 2_000
const hourMs = 3_600_000
const memoryBytesMax = 32 << 20
const set = { 'offsets.topic.num.partitions': '1' }

const gatewayOf = ({ broker }: TestNode) => broker.ownGateway('User:ada')

async function fill(node: TestNode, group: GroupConfigValues, dueMs?: number): Promise<void> {
  const gateway = gatewayOf(node)
  ok(await gateway.createTopic('other'))
  ok(await gateway.createTopic(topic, { configs: { 'tidelog.share.delay.enable': String(dueMs !== undefined) } }))
  assert.equal(await setGroupConfigs({ storage: node.engine, configs: brokerConfigs(set) }, groupId, group), null)
  const headers = dueMs === undefined ? [] : [[delayHeader, Buffer.from(String(dueMs))] as const]
  const records = Array(perRequest).fill({ value: Buffer.from('job'), headers })
  for (let added = 0; added < million; added += perRequest) ok(await gateway.produce(topic, 0, records))
}

async function failAll(node: TestNode, type: Acknowledgement['type']): Promise<void> {
  const queues = queuesOf(gatewayOf(node))
  for (let failed = 0; failed < million; await setImmediate()) {
    const { records } = ok(await queues.take({ groupId, topic, recordsMax: perRequest, waitMs: 10_000 }))
    assert.equal(records[0]?.offset, failed)
    const all = records.map(({ receipt }) => ({ receipt, type }))
    assert.ok(ok(await queues.acknowledge(groupId, topic, all)).results.every(({ error }) => error === 'NONE'))
    failed += records.length
  }
}

async function counts(node: TestNode) {
  return ok(await queuesOf(gatewayOf(node)).describe(groupId, topic)).partitions[0]?.counts
}

async function besideProducer(t: TestContext, node: TestNode, work: () => Promise<void>): Promise<void> {
  const cpuMs = () => Object.values(process.threadCpuUsage()).reduce((sum, part) => sum + part) / 1000
  const beganMs = cpuMs()
  let isOver = false
  let longestMs = 0
  let bytes = 0
  const produce = async () => {
    for (let lastMs = beganMs; !isOver; lastMs = cpuMs()) {
      await new Promise(resolve => setTimeout(resolve, 2))
      ok(await gatewayOf(node).produce('other', 0, [{ value: null }]))
      longestMs = Math.max(longestMs, cpuMs() - lastMs)
      bytes = Math.max(bytes, node.broker.queues.loaded.memoryBytes)
    }
  }
  await Promise.all([produce(), work().finally(() => (isOver = true))])
  const totalMs = cpuMs() - beganMs
  t.diagnostic(`a producer waited for ${Math.round(longestMs)} of ${Math.round(totalMs)} ms of CPU; ${bytes} bytes`)
  assert.ok(longestMs < totalMs / 25)
  assert.ok(bytes > million && bytes < memoryBytesMax)
}

test('a million failed jobs wait for their backoff in bounded memory, also after a restart', async t => {
  const disk = new MemoryDisk({})
  {
    await using node = await startNode(disk, { set })
    await fill(node, { 'tidelog.share.retry.backoff.ms': hourMs, 'tidelog.share.retry.backoff.max.ms': 2 * hourMs })
    await besideProducer(t, node, () => failAll(node, 'release'))
  }
  await using node = await startNode(disk, { set })
  assert.partialDeepStrictEqual(await counts(node), { ready: 0, locked: 0, delayed: million })
  assert.ok(node.broker.queues.loaded.memoryBytes < memoryBytesMax)
})

test("the broker's memory stays bounded when a million jobs are rejected and their dead-letter topic is missing", async t => {
  let aheadMs = 0
  const clock = { ...machineClock, nowMs: () => Date.now() + aheadMs }
  await using node = await startNode(new MemoryDisk({}), { set, clock })
  await fill(node, { 'errors.deadletterqueue.topic.name': 'dlq.missing' }, clock.nowMs() + hourMs)
  await besideProducer(t, node, async () => {
    do assert.deepEqual(ok(await queuesOf(gatewayOf(node)).take({ groupId, topic })).records, [])
    while ((await counts(node))?.delayed !== million)
    aheadMs = hourMs
    await failAll(node, 'reject')
  })
  assert.partialDeepStrictEqual(await counts(node), { ready: 0, delayed: 0, deadLettersWaiting: million })
})
