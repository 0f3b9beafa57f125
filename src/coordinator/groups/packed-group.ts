/**
 * Packs the durable records of an idle group (`state/packed-map.ts`). Unpacking loads them as a new coordinator
 * would. A summary comes first and the offsets second, so that lists, sweeps and lag read no more than they need.
 */

import { flattenRope, ropeOf } from '../../base/rope.ts'
import { readBody, writeBody } from '../../wire/compile.ts'
import {
  array,
  bool,
  bytes,
  type Fields,
  float64,
  int16,
  int32,
  message,
  string,
  struct,
  tagged,
  uuid,
} from '../../wire/messages/schema.ts'
import { WireReader } from '../../wire/reader.ts'
import { WireWriter } from '../../wire/writer.ts'
import type { DeletedTopics } from './classic/events.ts'
import { nextExpiryMs } from './classic/expiry.ts'
import type { Group, Offsets } from './classic/state.ts'
import { decodeRecord } from './kinds.ts'
import type { GroupRecord } from './model/group-record.ts'
import type { WatchedQueue } from './model/membership.ts'
import { encodeGroupRecord } from './model/offsets-format.ts'
import type { GroupType } from './model/requests.ts'

const part = <const T extends Fields>(name: string, body: T) =>
  message({ name, apiKey: 0, versions: [0, 0], flexibleSince: 0, body })

const summaryPart = part('PackedGroupSummary', {
  type: string,
  protocolType: string,
  expiryMs: float64,
  queues: array(struct({ topicId: uuid, partition: int32, idleThrough: float64 })),
})
const value = struct({
  offset: float64,
  leaderEpoch: int32,
  metadata: string,
  commitMs: float64,
  topicId: uuid,
  expireMs: tagged(0, 0, float64, -1),
  isCopied: tagged(1, 0, bool, false),
  cutEpoch: tagged(2, 0, int32, -1),
})
const offsetsPart = part('PackedGroupOffsets', {
  topics: array(struct({ topic: string, partitions: array(struct({ partition: int32, value })) })),
})
/** Every key begins with its type and the group id. The group id is left out. */
const othersPart = part('PackedGroupRecords', { others: array(struct({ type: int16, keyEnd: bytes, value: bytes })) })

/** Whether the group's records say all that it knows. During a load, its members are still only records. */
export function isPackable(group: Group, isLoaded: boolean): boolean {
  const { membership, stored } = group
  if (group.state !== 'Empty' || group.pending.size + group.writes.size + group.staged.size > 0) return false
  if (membership !== null) {
    const isConverting = stored !== null || group.converting !== null
    return !isConverting && !membership.hasMembers && !membership.isWriting && (membership.isPackable ?? true)
  }
  if (!isLoaded) return true
  // After a failed write, the stored generation may be an earlier one, from which the offsets would expire too soon.
  if (stored === null) return group.protocolType === null
  return stored.members.length === 0 && stored.generation === group.generation
}

export function packGroup(group: Group): string {
  const { groupId, membership, stored } = group
  const to = new WireWriter()
  writeBody(summaryPart, 0, to, {
    type: membership?.type ?? 'classic',
    protocolType: (membership ?? group).protocolType ?? '',
    expiryMs: nextExpiryMs(group) ?? Number.POSITIVE_INFINITY,
    queues: membership?.watchedQueues?.() ?? [],
  })
  const topics = Array.from(group.offsets, ([topic, values]) => ({
    topic,
    partitions: Array.from(values, ([partition, value]) => ({ partition, value })),
  }))
  writeBody(offsetsPart, 0, to, { topics })
  const records = stored === null ? membership?.records() : [encodeGroupRecord({ of: 'group', groupId, value: stored })]
  const others = (records ?? []).map(({ key, value }) => ({
    type: key.readInt16BE(0),
    keyEnd: key.subarray(4 + key.readUInt16BE(2)),
    value: value as Buffer,
  }))
  writeBody(othersPart, 0, to, { others })
  return flattenRope(to.finish()).toString('latin1')
}

export function summaryOf(packed: string): {
  type: GroupType
  protocolType: string
  expiryMs: number
  queues: readonly WatchedQueue[]
} {
  return readBody(summaryPart, 0, readerOf(packed)) as ReturnType<typeof summaryOf>
}

export function unpackOffsets(packed: string): Offsets {
  const offsets: Offsets = new Map()
  for (const { topic, partitions } of readTopics(readerOf(packed)))
    offsets.set(topic, new Map(partitions.map(({ partition, value }) => [partition, value])))
  return offsets
}

export function unpackRecords(groupId: string, packed: string): GroupRecord[] {
  const from = readerOf(packed)
  const topics = readTopics(from)
  const records = readBody(othersPart, 0, from).others.map(({ type, keyEnd, value }) => {
    const key = new WireWriter()
    key.int16(type)
    key.string(groupId, false)
    key.bytes(keyEnd)
    return decodeRecord(flattenRope(key.finish()), value) as GroupRecord
  })
  for (const { topic, partitions } of topics)
    for (const { partition, value } of partitions) records.push({ of: 'offset', groupId, topic, partition, value })
  return records
}

/** Up to so many topics, a search for their names is quicker than decoding a group. */
const searchedTopicsMax = 8

/** Returns a quick test that holds for every packed group with offsets or queues of the topics, and for few others. */
export function mayUseTopics(topics: DeletedTopics): (packed: string) => boolean {
  if (topics.size > searchedTopicsMax)
    return packed =>
      summaryOf(packed).type === 'share' || readTopics(readerOf(packed)).some(({ topic }) => topics.has(topic))
  const marks = [...topics].flatMap(([topic, ids]) => {
    const name = new WireWriter()
    name.string(topic, true)
    return [flattenRope(name.finish()), ...ids.map(id => Buffer.from(id, 'hex'))].map(mark => mark.toString('latin1'))
  })
  return packed => marks.some(mark => packed.includes(mark))
}

function readTopics(from: WireReader) {
  readBody(summaryPart, 0, from)
  return readBody(offsetsPart, 0, from).topics
}

function readerOf(packed: string): WireReader {
  return new WireReader(ropeOf(Buffer.from(packed, 'latin1')), Number.POSITIVE_INFINITY)
}
