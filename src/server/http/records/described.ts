/** The routes of `routes.ts` for the OpenAPI file. */
import { array, integer, nullable, object, oneOf, string } from '../../../base/json-schema.ts'
import * as schemas from '../../../broker/gateway/browse/types.ts'
import { exportFormats, searchFields } from '../../../io/record-scan.ts'
import type { Operation, Operations } from '../openapi/operation.ts'
import { searchCharsMax } from './query.ts'
import { pageLimit, recordPreviewBytes } from './routes.ts'

const selection = {
  partitions: string('Numbers and ranges, as in `0,2,5-9`. All by default.'),
  order: { ...oneOf(['newest', 'oldest']), default: 'newest' },
  cursor: string('Of a page with the same partitions: `older` with the order newest, `newer` with the order oldest.'),
  offset: integer('Begin with this offset in each partition.'),
  timeMs: integer('Begin with this time.'),
  search: { ...string('Only records that contain this.'), maxLength: searchCharsMax },
  match: { ...oneOf(['text', 'pattern'], 'Patterns have the syntax of RE2.'), default: 'text' },
  case: { ...oneOf(['ignore', 'match']), default: 'ignore' },
  in: { ...string('The fields to search.'), default: searchFields.join(',') },
  aborted: { ...oneOf(['show', 'hide'], 'Records of aborted transactions.'), default: 'show' },
}

const value = { value: nullable(string()), valueBase64: string() }
const line = object(
  { topic: string(), partition: integer(), offset: integer(), timestampMs: integer() },
  {
    key: nullable(string()),
    keyBase64: string(),
    ...value,
    headers: array(object({ key: string() }, value)),
    transaction: schemas.transaction,
    end: schemas.unreadable.end,
    problem: string('The line stands for a batch that cannot be decoded.'),
  },
)

const needs = 'Needs Read on the topic. All bytes that are read count against the fetch quota.'
const oneRecord = 'GET /api/v1/topics/:name/partitions/:partition/records/:offset'

const download = (id: string, field: string): Operation => ({
  id,
  summary: `Download the whole ${field} of a record`,
  description: `${needs} A null ${field} is a 404.`,
  content: { 'application/octet-stream': string() },
})

export const recordOperations: Operations = {
  'GET /api/v1/topics/:name/records': {
    id: 'listRecords',
    summary: 'Read or search a page of records',
    description: `${needs} A request scans for about a quarter of a second; continue with a cursor until \`done\`.`,
    query: { ...selection, limit: { ...integer(), minimum: 1, maximum: pageLimit.max, default: pageLimit.byDefault } },
    response: schemas.page,
  },
  'GET /api/v1/topics/:name/export': {
    id: 'exportRecords',
    summary: 'Download all selected records',
    description: `${needs} Records come partition by partition, oldest first. On a failure the broker closes the connection.`,
    query: { ...selection, format: { ...oneOf(exportFormats), default: 'jsonl' } },
    content: { 'application/x-ndjson': line, 'text/csv': string() },
  },
  [oneRecord]: {
    id: 'describeRecord',
    summary: 'Read one record',
    description: `${needs} The value is cut after ${recordPreviewBytes / 1024} KiB.`,
    response: schemas.record,
  },
  [`${oneRecord}/key`]: download('downloadRecordKey', 'key'),
  [`${oneRecord}/value`]: download('downloadRecordValue', 'value'),
}
