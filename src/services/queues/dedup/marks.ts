/**
 * The record headers by which a leader recognizes, in its log, what was added before (docs/formats/added-records.md).
 * The first record of a batch names the request that the batch came from, and each record may have its user's id.
 */

import type { TopicId } from '../../../base/ids.ts'
import { digestOf } from '../../../security/digest.ts'
import { buildBatch } from '../../../wire/build-batch.ts'
import { idHeader } from '../../../wire/queue-frames.ts'
import { idRules } from '../../../wire/queue-operations.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import type { RecordPlace } from '../../gateway/add-records.ts'
import { bytesToJson } from '../../gateway/json-bytes.ts'
import type { NewRecord } from '../../gateway/new-records.ts'
import type { IdRule } from '../model/found-job.ts'
import { idKeyBytes } from './id-map.ts'

export const addHeader = 'tidelog-add'
export { idHeader }
/** With this header, the id is taken while the job is unfinished, and not for the topic's window. */
export const ruleHeader = 'tidelog-if-unfinished'
const idBytesMax = 256
/** An upper bound on the size of `addHeader`, apart from a few bytes for each record. */
export const markBytes = 64

const replacesPrefix = 'replaces '

type Header = NonNullable<NewRecord['headers']>[number]

export interface Mark {
  /** Names the request. */
  readonly token: string
  /** The position in that request of each record of the batch, as in `0-499,502`. */
  readonly indexes: string
}

export const tokenOf = (name: string): string => digestOf(name, 'base64url', 22)

export function markedBatch(topicId: TopicId, records: readonly NewRecord[], mark: Mark, timestampMs: number): Buffer {
  const first = records[0] as NewRecord
  const value = Buffer.from(`${tagOf(topicId)} ${mark.token} ${mark.indexes}`, 'latin1')
  const isKept = ([name, content]: Header) => name !== addHeader || content?.toString().startsWith(replacesPrefix)
  const headers = [...(first.headers ?? []).filter(isKept), [addHeader, value] as const]
  return buildBatch(records.with(0, { ...first, headers }), { baseTimestamp: timestampMs })
}

/** Returns null without a mark, and for a mark that was copied from another topic along with its record. */
export function markIn(topicId: TopicId, first: KafkaRecord | null): Mark | null {
  const value = first?.headers.findLast(({ key }) => key === addHeader)?.value
  const [, tag, token = '', indexes = ''] = /^(\S+) ([\w-]{22}) ([\d,-]+)$/.exec(value?.toString('latin1') ?? '') ?? []
  return tag === tagOf(topicId) ? { token, indexes } : null
}

/** Names the jobs in other partitions that a replacement found before it was stored. Nothing else shows that they are older. */
export const replacesHeader = (older: readonly RecordPlace[]): Header => [
  addHeader,
  Buffer.from(replacesPrefix + older.map(placeText).join()),
]

export const isReplacedBy = (job: RecordPlace, record: KafkaRecord | null | undefined): boolean =>
  record?.headers.some(({ key, value }) => {
    const text = key === addHeader ? String(value) : ''
    return text.startsWith(replacesPrefix) && text.slice(replacesPrefix.length).split(',').includes(placeText(job))
  }) === true

const placeText = ({ partition, offset }: RecordPlace) => `${partition}@${offset}`

/** A job's record as clients get it, without the mark. */
export function contentToJson({ key, value, headers }: Pick<KafkaRecord, 'key' | 'value' | 'headers'>) {
  const own = headers.filter(header => header.key !== addHeader)
  return {
    key: bytesToJson(key),
    value: bytesToJson(value),
    headers: own.map(one => [one.key, bytesToJson(one.value)] as const),
  }
}

/** Returns the key in the `IdMap` of the record's id, or null if it has none. */
export function idKeyIn(topicId: TopicId, record: Pick<KafkaRecord, 'headers'> | null): string | null {
  const id = idIn(record)
  return id === null ? null : idKeyOf(topicId, id)
}

export const idIn = (record: Pick<KafkaRecord, 'headers'> | null): Buffer | null =>
  record?.headers.findLast(({ key }) => key === idHeader)?.value ?? null

export const idKeyOf = (topicId: TopicId, id: Buffer): string =>
  digestOf(`${topicId} ${id.toString('latin1')}`, 'binary', idKeyBytes)

/** Splits the keys that a request has one after another. */
export function idKeysIn(bytes: Buffer): string[] {
  return Array.from({ length: bytes.length / idKeyBytes }, (_, i) =>
    bytes.toString('latin1', i * idKeyBytes, (i + 1) * idKeyBytes),
  )
}

export function ruleIn(record: Pick<KafkaRecord, 'headers'> | null): IdRule | undefined {
  const text = record?.headers.findLast(({ key }) => key === ruleHeader)?.value?.toString()
  return idRules.find(rule => rule === text)
}

export function idProblem(id: string): string | null {
  const bytes = Buffer.byteLength(id)
  if (bytes < 1 || bytes > idBytesMax) return `An id must have 1 to ${idBytesMax} bytes, and this one has ${bytes}.`
  return id.isWellFormed() ? null : 'An id has half of a surrogate pair, which UTF-8 cannot store.'
}

export function indexesText(ascending: readonly number[]): string {
  const ranges: string[] = []
  for (let from = 0, to = 0; from < ascending.length; from = ++to) {
    while (ascending[to + 1] === (ascending[to] as number) + 1) to++
    ranges.push(to === from ? `${ascending[from]}` : `${ascending[from]}-${ascending[to]}`)
  }
  return ranges.join(',')
}

/** Returns an empty list unless the text has exactly `count` indexes. Any producer can write the header. */
export function indexesIn(text: string, count: number): number[] {
  const indexes: number[] = []
  for (const range of text.split(',')) {
    const [from = 0, to = from] = range.split('-').map(Number)
    if (!Number.isSafeInteger(to) || indexes.length + to - from >= count) return []
    for (let index = from; index <= to; index++) indexes.push(index)
  }
  return indexes.length === count ? indexes : []
}

const tagOf = (topicId: TopicId) => topicId.slice(-8)
