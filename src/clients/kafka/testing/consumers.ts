/** For tests of readers and consumers: members that record what they get, and the broker's side of their topic and group. */
import assert from 'node:assert/strict'
import type { AssembledBroker } from '../../../assembly/broker.ts'
import type { Offset } from '../../../base/ids.ts'
import { ropeOf } from '../../../base/rope.ts'
import { clientOf } from '../../../broker/testing/test-broker.ts'
import { TestStorage } from '../../../broker/testing/test-storage.ts'
import { apis } from '../../../wire/api-keys.ts'
import { type BatchOptions, buildBatch, type RecordDraft } from '../../../wire/build-batch.ts'
import { readBatchHeader } from '../../../wire/record-batch.ts'
import type { KafkaError } from '../api/errors.ts'
import type { ConsumeOptions, Delivery, ReadOptions, RecordPlace, TopicOptions } from '../api/types.ts'
import { unlessAborted } from '../core/waits.ts'
import type { Rig } from './rig.ts'

export const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at)
export const sorted = (values: readonly unknown[]): number[] => (values as number[]).toSorted((a, b) => a - b)
export const never = (): Promise<never> => new Promise(() => {})

/** A handler that runs until its signal aborts. */
export const untilAborted = ({ signal }: { readonly signal: AbortSignal }): Promise<never> =>
  unlessAborted(never(), signal)

export interface MemberOptions extends Partial<ConsumeOptions> {
  readonly topics?: readonly (string | RegExp)[]
  readonly format?: TopicOptions<unknown, unknown>
  readonly clientId?: string
}

/** A client of its own that consumes the topic `t` in the group `g`. `handled` has the values whose handler returned. */
export function member(
  rig: Rig,
  { topics = ['t'], format = {}, clientId = 'member', ...options }: MemberOptions = {},
  handler: (record: Delivery<unknown, unknown>) => unknown = () => {},
) {
  const started: { readonly record: Delivery<unknown, unknown>; readonly atMs: number }[] = []
  const handled: unknown[] = []
  const { errors, places, codes, onError } = errorLog()
  const kafka = rig.connect({ clientId, onError })
  const consumer = kafka.consume(
    topics.map(name => kafka.topic(name as string, format)),
    async record => {
      started.push({ record, atMs: rig.nowMs })
      await handler(record)
      handled.push(record.value)
    },
    { group: 'g', ...options },
  )
  const share = () => consumer.status.partitions.map(({ topic, partition }) => `${topic}-${partition}`)
  const joined = () => rig.until(() => consumer.status.partitions.some(({ fetchedAtMs }) => fetchedAtMs !== null))
  const has = (count: number) => rig.until(() => handled.length >= count)
  return { kafka, consumer, started, handled, errors, places, codes, share, joined, has }
}

export async function collect<T, R = T>(
  items: AsyncIterable<T>,
  map = (item: T): R | Promise<R> => item as unknown as R,
) {
  const all: R[] = []
  for await (const item of items) all.push(await map(item))
  return all
}

/** The values that a new client reads from the topic `t`. */
export const read = (rig: Rig, options?: ReadOptions): Promise<unknown[]> =>
  collect(rig.connect().topic('t').read(options), ({ value }) => value)

/** The committed values of a topic up to its first open transaction, once the markers of the others are written. */
export async function visibleIn(rig: Rig, name: string): Promise<unknown[]> {
  await rig.sleep(500)
  const values: unknown[] = []
  const records = rig.connect({ timeoutMs: 1000 }).topic(name).read()
  await collect(records, ({ value }) => values.push(value)).catch(error =>
    assert.match(error.message, /transaction is still open/),
  )
  return values
}

export function errorLog() {
  const errors: KafkaError[] = []
  const places: (RecordPlace | undefined)[] = []
  const onError = (error: unknown, place?: RecordPlace) => {
    errors.push(error as KafkaError)
    places.push(place)
  }
  return { errors, places, codes: () => [...new Set(errors.map(({ code }) => code))], onError }
}

/** Appends one batch without the client. A number becomes a JSON value. */
export async function append(
  rig: Rig,
  records: readonly (number | RecordDraft)[],
  { topic = 't', partition = 0, ...options }: BatchOptions & { topic?: string; partition?: number } = {},
): Promise<void> {
  const drafts = records.map(record => (typeof record === 'number' ? { value: String(record) } : record))
  const target = rig.cluster.partition(topic, partition)
  const bytes = buildBatch(drafts, { baseTimestamp: rig.clock.nowMs(), ...options })
  assert.equal((await target.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)).error, 'NONE')
}

/** Gives partition `p` the values from `1000 * p` on. */
export async function fill(rig: Rig, partitions: number, each: number): Promise<number[]> {
  const all = range(0, partitions).map(partition => range(1000 * partition, 1000 * partition + each))
  for (const [partition, values] of all.entries()) await append(rig, values, { partition })
  return all.flat()
}

/** The offsets of the group `g` by partition, with -1 for none. */
export async function committed(rig: Rig, name = 't'): Promise<number[]> {
  const partitionIndexes = range(0, rig.cluster.shared.topicByName(name)?.partitions.length ?? 0)
  for (const server of rig.network.servers.values()) {
    const asked = { groupId: 'g', topics: [{ name, partitionIndexes }] }
    const { errorCode, topics } = await clientOf(server as AssembledBroker).ask(apis.offsetFetch, 7, asked)
    if (errorCode === 0) return topics.flatMap(({ partitions }) => partitions.map(one => one.committedOffset))
  }
  assert.fail('no broker is the coordinator')
}

/** The OffsetCommit requests for the topic `t`. */
export const commitsOf = (rig: Rig) =>
  rig.network
    .sent(apis.offsetCommit)
    .filter(({ body }) => body.topics[0]?.topicId === rig.cluster.shared.topicByName('t')?.id)

/** The newest generation that a member has reached. */
export const generationOf = (rig: Rig): number | undefined => rig.network.sent(apis.syncGroup).at(-1)?.body.generationId

/** No request of this client is answered, until the test calls the returned function. */
export const cutOff = (rig: Rig, clientId = 'member'): (() => void) =>
  rig.network.onAny(request => (request.clientId === clientId ? 'silence' : undefined))

export async function addPartitions(rig: Rig, count: number, name = 't'): Promise<void> {
  const asked = { topics: [{ name, count, assignments: null }], timeoutMs: 1000, validateOnly: false }
  assert.equal((await rig.admin.ask(apis.createPartitions, 3, asked)).results[0]?.errorCode, 0)
}

export async function deleteTopic(rig: Rig, name = 't'): Promise<void> {
  const { responses } = await rig.admin.ask(apis.deleteTopics, 5, { topicNames: [name], timeoutMs: 1000 })
  assert.equal(responses[0]?.errorCode, 0)
}

export async function deleteRecords(rig: Rig, before: number): Promise<void> {
  assert.equal((await rig.cluster.partition('t', 0).deleteRecords(before as Offset)).error, 'NONE')
}

/** Node 2 becomes the leader of `t-0` without the batches from this offset on, as in an unclean election. */
export async function truncate(rig: Rig, from: number): Promise<void> {
  const { partitions } = await (await TestStorage.open(rig.clock, rig.cluster.configs)).add('t')
  await rig.cluster.partition('t', 0).loseFrom(from, partitions[0]!)
  rig.cluster.lead('t', 0, 2)
}
