/**
 * The records of `__queue_schedules` (docs/formats/schedules.md). A schedule has two keys, so that a tick does not
 * write the job's bytes again.
 */
import type { TopicId } from '../../../base/ids.ts'
import { ownCopy } from '../../../base/own-copy.ts'
import type { KeyAndValue, UnknownRecord } from '../../../coordinator/state/state-record.ts'
import {
  array,
  type Body,
  bool,
  type Fields,
  int16,
  int32,
  int64,
  message,
  nullableBytes,
  nullableSince,
  nullableString,
  string,
  struct,
  tagged,
  uuid,
} from '../../../wire/messages/schema.ts'
import { decodeRecord, encodeRecord } from '../../../wire/on-disk.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import type { StoredTiming } from './timing.ts'

export interface ScheduleId {
  readonly topicId: TopicId
  readonly name: string
}

/** `everyMs` is 0 with a cron line. */
export const timingFields = {
  cron: nullableString,
  timeZone: nullableString,
  everyMs: int64,
  skipWhileUnfinishedIn: tagged(0, 0, nullableString, null),
}
export const jobField = struct({
  key: nullableBytes,
  value: nullableBytes,
  headers: array(struct({ key: string, value: nullableBytes })),
})
/** `setBy` is the user whose password the client used. It is null for any other client, and from earlier releases. */
export const definitionFields = { ...timingFields, job: jobField, setBy: tagged(1, 0, nullableString, null) }
export const lastField = nullableSince(0, struct({ tickMs: int64, partition: int32, offset: int64 }))

const schemaOf = <const T extends Fields>(name: string, body: T) =>
  message({ name, apiKey: -1, versions: [0, 0], flexibleSince: 0, body })

const keySchema = schemaOf('ScheduleKey', { type: int16, topicId: uuid, name: string })
const definitionSchema = schemaOf('ScheduleDefinition', { version: int16, ...definitionFields })
const progressSchema = schemaOf('ScheduleProgress', {
  version: int16,
  afterMs: int64,
  nextMs: int64,
  claim: nullableSince(0, struct({ partition: int32, fromOffset: int64, leaderEpoch: int32 })),
  last: lastField,
  isPaused: tagged(0, 0, bool, false),
})

export type Definition = Omit<Body<typeof definitionSchema>, 'version'>

/**
 * No tick up to `afterMs` needs a job, except `nextMs`. A `claim` means that the job of `nextMs` may have been added
 * already, and if so, to that partition, at or after that offset. `isPaused` is stored, so that a later user with the
 * name of `setBy` does not revive the schedule.
 */
export type Progress = Omit<Body<typeof progressSchema>, 'version' | 'isPaused'> & { readonly isPaused?: boolean }
export type Claim = NonNullable<Progress['claim']>

export type ScheduleRecord = ScheduleId &
  (
    | { readonly of: 'definition'; readonly value: Definition | null }
    | { readonly of: 'progress'; readonly value: Progress | null }
  )

const types = ['definition', 'progress'] as const
const version = 0

export function encodeScheduleRecord(record: ScheduleRecord): KeyAndValue {
  const key = encodeRecord(keySchema, { type: types.indexOf(record.of), topicId: record.topicId, name: record.name })
  if (record.value === null) return { key, value: null }
  if (record.of === 'definition') return { key, value: encodeDefinition(record.value) }
  return { key, value: encodeRecord(progressSchema, { ...record.value, version }) }
}

export function decodeScheduleRecord(key: Buffer | null, value: Buffer | null): ScheduleRecord | UnknownRecord {
  if (key === null || key.length < 2 || (value !== null && value.length < 2)) return unknown('a record is too short')
  const of = types[key.readInt16BE(0)]
  if (of === undefined || (value !== null && value.readInt16BE(0) !== version))
    return { ...unknown('a record has a type or version that this release does not know'), isKept: true }
  try {
    const { topicId, name } = decodeRecord(keySchema, key)
    if (value === null) return { topicId, name, of, value }
    if (of === 'definition') return { topicId, name, of, value: decodeDefinition(value) }
    return { topicId, name, of, value: decodeRecord(progressSchema, value) }
  } catch (error) {
    if (error instanceof ProtocolError) return unknown(error.message)
    throw error
  }
}

export const isDefinition = ({ key, value }: KeyAndValue): boolean =>
  value !== null && key.length >= 2 && types[key.readInt16BE(0)] === 'definition'

export const encodeDefinition = (definition: Definition) => encodeRecord(definitionSchema, { ...definition, version })

/** The result has its own memory, so it keeps no request or batch alive. */
export function decodeDefinition(bytes: Buffer): Definition {
  return decodeRecord(definitionSchema, ownCopy(bytes))
}

export function timingOf({ cron, timeZone, everyMs }: Omit<Definition, 'job' | 'setBy'>): StoredTiming {
  return { cron, timeZone, everyMs: cron === null ? everyMs : null }
}

const unknown = (why: string): UnknownRecord => ({ of: 'unknown', why })
