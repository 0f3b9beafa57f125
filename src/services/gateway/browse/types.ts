/**
 * Response types of the routes that read records. This file imports nothing from Node, because the browser console uses
 * it too.
 */

import {
  array,
  boolean,
  either,
  integer,
  named,
  nullable,
  type ObjectOf,
  object,
  oneOf,
  type Schema,
  string,
  type TypeOf,
} from '../../../base/json-schema.ts'
import { type BytesPreview, type RecordPreview, searchFields } from '../../../io/record-scan.ts'
import { schemaTypes } from '../../../io/schemas.ts'

const size = { bytes: integer('The whole length.'), cut: boolean('Only the beginning is here.') }
const id = integer('The id of the schema. 0 if its GUID is unknown.')
const byGuid = { guid: string('If a header names the schema by its GUID.') }
const readable = { id, type: oneOf(schemaTypes), json: string('64-bit numbers have all their digits.') }
const unfit = { id, problem: string('Why the bytes could not be decoded.') }
export const decoded = named('Decoded', either(object(readable, byGuid), object(unfit, byGuid)))
const withSchema = {
  decoded: either(object({ ...readable, cut: size.cut }, byGuid), object({ ...unfit, cut: size.cut }, byGuid)),
}
const preview: Schema<BytesPreview | null> = nullable(
  named(
    'BytesPreview',
    either(object({ text: string(), ...size }, withSchema), object({ base64: string(), ...size }, withSchema)),
    'A key or a value: `text` if it is UTF-8, else `base64`.',
  ),
)
export const transaction = oneOf(
  ['committed', 'aborted', 'open', 'unknown'],
  '`unknown` behind an open transaction, if the marker is more than 1 MiB ahead.',
)

/** A record on a page. The search worker defines this type, and the compiler checks the schema below against it. */
export type PageRecord = RecordPreview & { readonly partition: number }
export const record: Schema<PageRecord> = named(
  'RecordPreview',
  object(
    {
      partition: integer(),
      offset: integer(),
      timestampMs: integer('-1 if the producer set none.'),
      key: preview,
      value: preview,
      headers: array(object({ key: string(), value: preview })),
      headersLeftOut: integer(),
      transaction: nullable(transaction),
      compression: string("The codec of the record's batch."),
      match: nullable(object({ field: oneOf(searchFields), before: string(), text: string(), after: string() })),
    },
    { columns: array(nullable(string()), 'The beginning of each field in `columns`. Null if the value lacks it.') },
  ),
)

export type PageGap = ObjectOf<typeof unreadable>
export const unreadable = {
  partition: integer(),
  offset: integer(),
  end: integer(),
  timestampMs: integer(),
  problem: string(),
}

export type PageSide = TypeOf<typeof side>
const side = named(
  'PageSide',
  object({ cursor: string(), offsets: integer('How many offsets lie beyond the cursor.') }),
)

export type RecordsPage = TypeOf<typeof page>
export const page = object({
  /** In the requested direction. Within a partition the order is by offset; partitions are merged by time. */
  records: array(record),
  unreadable: array(object(unreadable), 'Batches that cannot be decoded; `end` is exclusive.'),
  /** Partitions that could not be read. The cursors do not advance in them. */
  unavailable: array(object({ partition: integer(), message: string() }), 'Partitions that could not be read.'),
  older: side,
  newer: side,
  done: boolean('No available partition has more in this order. Until then a page may be short or empty.'),
  scanned: integer('The records that were compared with the filter.'),
})
