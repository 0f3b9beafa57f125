import assert from 'node:assert/strict'
import { test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { ropeOf } from '../../base/rope.ts'
import { startNode } from '../../broker/testing/engine-broker.ts'
import { inlineCompute } from '../../broker/testing/inline-compute.ts'
import { errorIn } from '../../broker/testing/test-broker.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { listLimits } from '../../security/tenants.ts'
import { apis } from '../../wire/api-keys.ts'
import { type BatchOptions, buildBatch } from '../../wire/build-batch.ts'

const mebibyte = 1 << 20

/** The compacted topic of a tenant that has one partition. */
async function table(bytes: number, more: Record<string, string> = {}) {
  const clock = new ManualClock()
  const until = async <T>(work: PromiseLike<T>): Promise<T> => {
    const over = Promise.allSettled([work])
    while (!(await Promise.race([over, null]))) await clock.run(1)
    return work
  }
  const disk = new MemoryDisk({ schedule: (_operation, _stallMs, task) => queueMicrotask(task) })
  const node = await until(startNode(disk, { clock, compute: inlineCompute }))
  const limits = listLimits({ partitions: 1, bytes })
  await until(node.engine.security.change({ do: 'changeTenant', name: 'acme', action: 'add', limits, adopts: false }))
  const configs = new Map(Object.entries({ 'cleanup.policy': 'compact', ...more }))
  await until(node.engine.createTopic({ name: 'acme.table', partitions: 1, replicationFactor: 1, configs }))
  const write = async (key: string, values: (Buffer | null)[], options: BatchOptions = {}) => {
    const drafts = values.map(value => ({ key, value, timestampMs: clock.nowMs() }))
    const partitionData = [{ index: 0, records: ropeOf(buildBatch(drafts, options)) }]
    const request = { acks: -1, timeoutMs: 1000, topicData: [{ name: 'acme.table', partitionData }] }
    const { responses } = await until(node.ask(apis.produce, 9, request))
    return errorIn(responses[0]?.partitionResponses[0])
  }
  return {
    write,
    pass: (seconds: number) => clock.run(1000 * seconds),
    close: () => until(node[Symbol.asyncDispose]()),
  }
}

const quarter = Buffer.alloc(mebibyte / 4)

test("a tenant's topic is compacted before its storage quota is reached, whatever the dirty ratio", async () => {
  const { write, pass, close } = await table(8 * mebibyte, { 'min.cleanable.dirty.ratio': '1' })
  for (let i = 0; i < 70; i++) {
    assert.equal(await write(`key ${i % 4}`, [quarter]), 'NONE', `record ${i}`)
    await pass(3)
  }
  await close()
})

test('a tenant at its storage quota can still write tombstones, which free space', async () => {
  const { write, pass, close } = await table(2 * mebibyte)
  let keys = 0
  while (keys < 50 && (await write(`key ${keys}`, [quarter])) === 'NONE') keys++
  await pass(30)
  for (const options of [{}, { compression: { codec: 'gzip', compress: gzipSync } } as const]) {
    assert.equal(await write('mixed', [null, Buffer.alloc(0)], options), 'POLICY_VIOLATION')
    for (let i = 0; i < 3; i++) assert.equal(await write(`key ${--keys}`, [null], options), 'NONE')
  }
  await pass(10)
  assert.equal(await write('next', [quarter]), 'NONE')
  await close()
})

test('a tenant over its storage quota can write only a limited amount of tombstones, which expire', async () => {
  const { write, pass, close } = await table(2 * mebibyte, { 'delete.retention.ms': '40000' })
  let count = 0
  while (count < 50 && (await write(String(count).padEnd(quarter.length), [null])) === 'NONE') count++
  // Seven segments of three tombstones use up 5 MiB. The one that began the eighth is the last.
  assert.equal(count, 22)
  await pass(30)
  assert.equal(await write('key', [null]), 'POLICY_VIOLATION')
  await pass(40)
  assert.equal(await write('key', [quarter]), 'NONE')
  await close()
})
