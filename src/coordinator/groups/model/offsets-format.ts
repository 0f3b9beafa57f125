/**
 * The record formats of `__consumer_offsets`. They are Kafka's own, so Kafka's tools can read this log and tidelog can
 * read Kafka's. The key starts with an int16 record type, and the value with an int16 schema version. Records are
 * written in the versions that Kafka 4.3 writes, and all versions are read.
 *
 * `offsets-format.test.ts` checks the schemas against Kafka's and the bytes against Kafka's output.
 */
import { noTopicId } from '../../../base/ids.ts'
import { ownCopy } from '../../../base/own-copy.ts'
import { flattenRope, ropeOf } from '../../../base/rope.ts'
import { readBody, supportsVersion, writeBody } from '../../../wire/compile.ts'
import {
  array,
  type Body,
  between,
  bool,
  bytes,
  type Draft,
  int32,
  int64,
  type Message,
  message,
  nullableString,
  since,
  string,
  struct,
  tagged,
  uuid,
} from '../../../wire/messages/schema.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import { WireReader } from '../../../wire/reader.ts'
import { WireWriter } from '../../../wire/writer.ts'
import type { KeyAndValue, UnknownRecord } from '../../state/state-record.ts'
import type { CommittedOffset, GroupRecord, KindRecord, StoredGroup } from './group-record.ts'

/** The record type with which a key starts. Higher types belong to groups of other protocols. */
export const keyKinds = { legacyOffset: 0, offset: 1, group: 2 } as const

const never = Number.POSITIVE_INFINITY

export const offsetCommitKey = message({
  name: 'OffsetCommitKey',
  apiKey: keyKinds.offset,
  versions: [0, 0],
  flexibleSince: never,
  body: { group: string, topic: string, partition: int32 },
})

/** Only version 1 has the expiry time. Version 3 adds the leader epoch, and version 4 the topic id. */
const offsetValueSchema = {
  name: 'OffsetCommitValue',
  apiKey: keyKinds.offset,
  versions: [0, 4],
  flexibleSince: 4,
  body: {
    offset: int64,
    leaderEpoch: since(3, int32, -1),
    metadata: string,
    commitTimestamp: int64,
    expireTimestamp: between(1, 1, int64, -1),
    topicId: tagged(0, 4, uuid, noTopicId),
  },
} as const
export const offsetCommitValue = message(offsetValueSchema)
/** Kafka's offset value plus tidelog's tagged fields. Their tags are far above Kafka's, and its readers skip them. */
export const storedOffsetValue = message({
  ...offsetValueSchema,
  body: {
    ...offsetValueSchema.body,
    isCopied: tagged(10_000, 4, bool, false),
    cutEpoch: tagged(10_001, 4, int32, -1),
    ownExpiry: tagged(10_002, 4, int64, -1),
  },
})

export const groupMetadataKey = message({
  name: 'GroupMetadataKey',
  apiKey: keyKinds.group,
  versions: [0, 0],
  flexibleSince: never,
  body: { group: string },
})

export const groupMetadataValue = message({
  name: 'GroupMetadataValue',
  apiKey: keyKinds.group,
  versions: [0, 4],
  flexibleSince: 4,
  body: {
    protocolType: string,
    generation: int32,
    protocol: nullableString,
    leader: nullableString,
    currentStateTimestamp: since(2, int64, -1),
    members: array(
      struct({
        memberId: string,
        groupInstanceId: since(3, nullableString, null),
        clientId: string,
        clientHost: string,
        rebalanceTimeout: since(1, int32, -1),
        sessionTimeout: int32,
        subscription: bytes,
        assignment: bytes,
      }),
    ),
  },
})

/** The value versions that are written. An offset with its own expiry time needs version 1, unless it names a cut. */
export const writtenVersions = { offset: 4, offsetWithExpiry: 1, group: 3 } as const

export function encodeGroupRecord(record: GroupRecord): KeyAndValue {
  const { groupId } = record
  switch (record.of) {
    case 'offset': {
      const { topic, partition, value } = record
      const key = encodeRecordPart(offsetCommitKey, 0, keyKinds.offset, { group: groupId, topic, partition })
      return { key, value: value === null ? null : encodeOffset(value) }
    }
    case 'group': {
      const key = encodeRecordPart(groupMetadataKey, 0, keyKinds.group, { group: groupId })
      return { key, value: record.value === null ? null : encodeGroup(record.value) }
    }
    case 'kind':
      return record
  }
}

/** Decodes a record. The result shares no memory with the input. Malformed input gives an `UnknownRecord`. */
export function decodeGroupRecord(key: Buffer | null, value: Buffer | null): GroupRecord | UnknownRecord {
  if (key === null) return unknown('a record has no key')
  try {
    return decodeKnown(key, value)
  } catch (error) {
    if (error instanceof ProtocolError) return unknown(error.message)
    throw error
  }
}

/** Decodes a record of a non-classic group, whose key starts with the record type and the group id. */
export function decodeKindRecord(key: Buffer, value: Buffer | null): KindRecord | UnknownRecord {
  const end = key.length < 4 ? Number.POSITIVE_INFINITY : 4 + key.readUInt16BE(2)
  if (end > key.length) return unknown('a key is too short for its group id')
  const groupId = key.toString('utf8', 4, end)
  return { of: 'kind', groupId, type: versionOf(key), key: Buffer.from(key), value: value && Buffer.from(value) }
}

function decodeKnown(key: Buffer, value: Buffer | null): GroupRecord | UnknownRecord {
  const kind = versionOf(key)
  switch (kind) {
    case keyKinds.legacyOffset:
    case keyKinds.offset: {
      const { group, topic, partition } = decodeRecordPart(offsetCommitKey, 0, key)
      const stored = value === null ? null : decodeOffset(value)
      return { of: 'offset', groupId: group, topic, partition, value: stored }
    }
    case keyKinds.group: {
      const { group } = decodeRecordPart(groupMetadataKey, 0, key)
      return { of: 'group', groupId: group, value: value === null ? null : decodeGroup(value) }
    }
    default:
      return { ...unknown(`a record is of kind ${kind}, which is not known here`), isKept: true }
  }
}

function encodeOffset({
  offset,
  leaderEpoch,
  metadata,
  commitMs,
  expireMs,
  topicId,
  isCopied = false,
  cutEpoch = -1,
}: CommittedOffset): Buffer {
  const version = expireMs >= 0 && cutEpoch < 0 ? writtenVersions.offsetWithExpiry : writtenVersions.offset
  const commitTimestamp = commitMs
  // An absurdly long retention is clamped to the largest safe integer.
  const expireTimestamp = Math.min(expireMs, Number.MAX_SAFE_INTEGER)
  return encodeRecordPart(storedOffsetValue, version, version, {
    offset,
    leaderEpoch,
    metadata,
    commitTimestamp,
    expireTimestamp,
    topicId,
    isCopied,
    cutEpoch,
    ownExpiry: Math.max(expireTimestamp, -1),
  })
}

function decodeOffset(value: Buffer): CommittedOffset {
  const body = decodeRecordPart(storedOffsetValue, versionOf(value), value)
  const { offset, leaderEpoch, metadata, commitTimestamp, topicId, cutEpoch } = body
  const expireMs = body.ownExpiry >= 0 ? body.ownExpiry : body.expireTimestamp
  const plain = { offset, leaderEpoch, metadata, commitMs: commitTimestamp, expireMs, topicId }
  const committed = cutEpoch < 0 ? plain : { ...plain, cutEpoch }
  return body.isCopied ? { ...committed, isCopied: true } : committed
}

function encodeGroup({ stateSinceMs, members, ...group }: StoredGroup): Buffer {
  return encodeRecordPart(groupMetadataValue, writtenVersions.group, writtenVersions.group, {
    ...group,
    currentStateTimestamp: stateSinceMs,
    members: members.map(({ instanceId, rebalanceTimeoutMs, sessionTimeoutMs, ...member }) => ({
      ...member,
      groupInstanceId: instanceId,
      rebalanceTimeout: rebalanceTimeoutMs,
      sessionTimeout: sessionTimeoutMs,
    })),
  })
}

function decodeGroup(value: Buffer): StoredGroup {
  const { currentStateTimestamp, members, ...group } = decodeRecordPart(groupMetadataValue, versionOf(value), value)
  return {
    ...group,
    stateSinceMs: currentStateTimestamp,
    members: members.map(
      ({ groupInstanceId, rebalanceTimeout, sessionTimeout, subscription, assignment, ...member }) => ({
        ...member,
        instanceId: groupInstanceId,
        // Version 0 has no rebalance timeout; the session timeout applies instead.
        rebalanceTimeoutMs: rebalanceTimeout === -1 ? sessionTimeout : rebalanceTimeout,
        sessionTimeoutMs: sessionTimeout,
        subscription: ownCopy(subscription),
        assignment: ownCopy(assignment),
      }),
    ),
  }
}

const versionBytes = 2

/**
 * Encodes a record's key or value. `first` is the leading int16: the record type for a key, the schema version for a
 * value.
 */
export function encodeRecordPart<M extends Message>(schema: M, version: number, first: number, body: Draft<M>): Buffer {
  const to = new WireWriter()
  to.int16(first)
  writeBody(schema, version, to, body)
  return flattenRope(to.finish())
}

function versionOf(bytes: Buffer): number {
  if (bytes.length < versionBytes) throw new ProtocolError('a key or value is too short for its version')
  return bytes.readInt16BE(0)
}

/** Decodes a record's key or value, skipping its leading int16. Throws a `ProtocolError` if it is malformed. */
export function decodeRecordPart<M extends Message>(schema: M, version: number, bytes: Buffer): Body<M> {
  if (!supportsVersion(schema, version)) throw new ProtocolError(`a ${schema.name} has the unknown version ${version}`)
  const from = new WireReader(ropeOf(bytes.subarray(versionBytes)), never)
  const body = readBody(schema, version, from)
  from.finish()
  return body
}

function unknown(why: string): UnknownRecord {
  return { of: 'unknown', why }
}
