/** The routes that read records: pages and searches, one record, and exports. `services/gateway/browse/` does the work. */

import type { AssembledBroker } from '../../../assembly/broker.ts'
import { array, integer, nullable, object, oneOf, string } from '../../../base/json-schema.ts'
import type { Done, Refused } from '../../../engine/api/refusals.ts'
import { exportFormats, type ScanOutput, type Search, searchFields } from '../../../io/record-scan.ts'
import { exportHead } from '../../../platform/compute/record-lines.ts'
import { Leftovers } from '../../../services/gateway/browse/leftovers.ts'
import { errorMessageOf, readPage } from '../../../services/gateway/browse/pages.ts'
import type { PageRecord } from '../../../services/gateway/browse/types.ts'
import * as schemas from '../../../services/gateway/browse/types.ts'
import { beginExport, readOne } from '../../../services/gateway/browse/whole-records.ts'
import type { Gateway } from '../../../services/gateway/gateway.ts'
import { kindOfRefusal } from '../../../services/gateway/refusal-kinds.ts'
import { keyOfCaller } from '../../auth/caller.ts'
import { HttpProblem } from '../problem.ts'
import { choiceIn, integerIn, parametersIn } from '../query.ts'
import { type ReadCall, type Routes, read, StreamedResponse } from '../route.ts'
import type { CallerView } from '../subject.ts'
import { columnsIn, placeMax, searchCharsMax, selectionIn, selectionParameters } from './query.ts'
import { ConcurrentReadLimiter } from './read-slots.ts'

const pageLimit = { byDefault: 50, max: 500 }
const recordPreviewBytes = 256 * 1024
const quotaWaitMsMax = 5_000
/** The limit on concurrent downloads. Each holds a few MiB, or one large record, until its client has read it. */
const downloadsMax = 8

const selectionQuery = {
  partitions: string('Numbers and ranges, as in `0,2,5-9`. All by default.'),
  order: { ...oneOf(['newest', 'oldest']), default: 'newest' },
  cursor: string('Of a page with the same partitions: `older` with the order newest, `newer` with the order oldest.'),
  offset: integer('Begin with this offset in each partition.'),
  timeMs: integer('Begin with this time. An export takes it as `untilMs`, or with the order oldest as `sinceMs`.'),
  sinceMs: integer('Only records with this timestamp or a later one.'),
  untilMs: integer('Only records with this timestamp or an earlier one.'),
  search: { ...string('Only records that contain this.'), maxLength: searchCharsMax },
  match: { ...oneOf(['text', 'pattern'], 'Patterns have the syntax of RE2.'), default: 'text' },
  case: { ...oneOf(['ignore', 'match']), default: 'ignore' },
  in: { ...string('The fields to search.'), default: searchFields.join(',') },
  aborted: { ...oneOf(['show', 'hide'], 'Records of aborted transactions.'), default: 'show' },
  where: string(
    'Conditions on fields of a JSON or decoded value, one on each line: a path, one of `=`, `~` (contains), `>` and `<`, and a text, as in `total>100`.',
  ),
}

const value = { value: nullable(string()), valueBase64: string() }
const line = object(
  { topic: string(), partition: integer(), offset: integer(), timestampMs: integer() },
  {
    key: nullable(string()),
    keyBase64: string(),
    ...value,
    keyDecoded: schemas.decoded,
    valueDecoded: schemas.decoded,
    headers: array(object({ key: string() }, value)),
    transaction: schemas.transaction,
    end: schemas.unreadable.end,
    problem: string('The line stands for a batch that cannot be decoded.'),
  },
)

const needs = 'Needs Read on the topic. All bytes that are read count against the fetch quota.'
const oneRecord = 'GET /api/v1/topics/:name/partitions/:partition/records/:offset'

const access = { rule: { open: 'it needs Read on the topic' }, showsRecords: true } as const

const fieldRoute = (id: string, field: 'key' | 'value') =>
  read({
    id,
    summary: `Download the whole ${field} of a record`,
    description: `${needs} A null ${field} is a 404.`,
    content: { 'application/octet-stream': string() },
    ...access,
    run: (seen, call) => downloadField(seen, call, field),
  })

export const recordRoutes: Routes = {
  'GET /api/v1/topics/:name/records': read({
    id: 'listRecords',
    summary: 'Read or search a page of records',
    description: `${needs} A request scans for about a quarter of a second; continue with a cursor until \`done\`.`,
    query: {
      ...selectionQuery,
      columns: string(
        'Fields of a JSON or decoded value to return, as in `city,items.0.sku`. With `a|b`, the first that a value has.',
      ),
      limit: { ...integer(), minimum: 1, maximum: pageLimit.max, default: pageLimit.byDefault },
    },
    response: schemas.page,
    ...access,
    run: listRecords,
  }),
  'GET /api/v1/topics/:name/export': read({
    id: 'exportRecords',
    summary: 'Download all selected records',
    description: `${needs} Records come partition by partition, oldest first. On a failure the broker closes the connection.`,
    query: {
      ...selectionQuery,
      format: { ...oneOf(exportFormats), default: 'jsonl' },
      columns: string('Fields of a JSON or decoded value, which a CSV file has before the value.'),
    },
    content: { 'application/x-ndjson': line, 'text/csv': string() },
    ...access,
    run: exportRecords,
  }),
  [oneRecord]: read({
    id: 'describeRecord',
    summary: 'Read one record',
    description: `${needs} The value is cut after ${recordPreviewBytes / 1024} KiB.`,
    response: schemas.record,
    ...access,
    run: describeRecord,
  }),
  [`${oneRecord}/key`]: fieldRoute('downloadRecordKey', 'key'),
  [`${oneRecord}/value`]: fieldRoute('downloadRecordValue', 'value'),
}

async function listRecords(seen: CallerView, { params, query, signal }: ReadCall) {
  const given = parametersIn(query, [...selectionParameters, 'limit', 'columns'])
  const selection = selectionIn(params.name, given)
  const limit = integerIn(given.limit ?? String(pageLimit.byDefault), 'limit', 1, pageLimit.max)
  const columns = columnsIn(given.columns)
  const kept = { leftovers: limitsOf(seen).leftovers, caller: keyOfCaller(seen.caller) }
  const { page } = await inTurn(seen, async gateway => {
    const refusal = await searchRefusal(gateway, selection.topic, selection.filter.search)
    return refusal ?? readPage({ gateway, clock: seen.clock, signal: signal(), selection, limit, columns, kept })
  })
  // A read that shutdown interrupted would wrongly report its partitions as unavailable, so fail the request instead.
  if (signal().aborted) throw new HttpProblem('UNAVAILABLE', 'the node is stopping', 'try again, at any node')
  return page
}

async function describeRecord(seen: CallerView, call: ReadCall): Promise<PageRecord> {
  const { partition, record } = await recordAt(seen, call, { as: 'previews', fieldBytesMax: recordPreviewBytes })
  return { partition, ...record }
}

async function downloadField(seen: CallerView, call: ReadCall, field: 'key' | 'value'): Promise<StreamedResponse> {
  const { partition, record, bytes } = await recordAt(seen, call, { as: field })
  if (record[field] === null)
    throw new HttpProblem('UNKNOWN_RECORD', `the record's ${field} is null`, 'see docs/http.md')
  const name = `${call.params.name}-${partition}-${record.offset}.${field}`
  return download(seen, call.params.name, 'application/octet-stream', name, [bytes])
}

async function recordAt(seen: CallerView, { params, query, signal }: ReadCall, output: ScanOutput) {
  parametersIn(query, [])
  const partition = integerIn(params['partition'], 'the partition')
  const offset = integerIn(params['offset'], 'the offset', 0, placeMax)
  const found = await inTurn(seen, gateway =>
    readOne(gateway, { topic: params.name, partition, offset }, output, signal()),
  )
  if (found.record !== null) return { partition, ...found }
  throw new HttpProblem('UNKNOWN_RECORD', `there is no record at offset ${offset} of partition ${partition}`, found.why)
}

async function exportRecords(seen: CallerView, { params, query, signal }: ReadCall): Promise<StreamedResponse> {
  const given = parametersIn(query, [...selectionParameters, 'format', 'columns'])
  const selection = selectionIn(params.name, given)
  const format = choiceIn(given.format, 'format', exportFormats)
  const columns = columnsIn(given.columns)
  const steps = await inTurn(seen, async gateway => {
    const refusal = await searchRefusal(gateway, selection.topic, selection.filter.search)
    return refusal ?? beginExport(gateway, selection, { format, columns }, signal())
  })
  const { turns } = limitsOf(seen)
  async function* chunks() {
    yield exportHead(format, columns)
    for (;;) {
      const { lines } = succeeded(await turns.run(() => steps.next(), true))
      if (lines === null) return
      yield lines
    }
  }
  const [type, ending] = format === 'jsonl' ? ['application/x-ndjson', 'jsonl'] : ['text/csv; charset=utf-8', 'csv']
  return download(seen, params.name, type, `${params.name}.${ending}`, chunks())
}

/**
 * Validates a search pattern by scanning zero records. An invalid pattern is then rejected even if there are no
 * records, and before an export begins.
 */
async function searchRefusal(gateway: Gateway, topic: string, search: Search | null): Promise<Refused | null> {
  if (search?.isPattern !== true || gateway.readable(topic).error !== 'NONE') return null
  const done = await gateway.scanRecords({
    batches: new Uint8Array(),
    transactions: new Map(),
    from: 0,
    to: 0,
    isBackward: false,
    filter: { search, hidesAborted: false },
    output: { as: 'key' },
    recordsMax: 1,
    bytesMax: 1,
  })
  if (done.error !== 'NONE') return done
  return 'refusal' in done.scanned ? { error: 'INVALID_REGULAR_EXPRESSION', message: done.scanned.refusal } : null
}

interface ReadLimits {
  readonly turns: ConcurrentReadLimiter
  readonly leftovers: Leftovers
  downloads: number
}

const limits = new WeakMap<AssembledBroker, ReadLimits>()

function limitsOf(seen: CallerView) {
  const broker = seen.broker()
  const found = limits.get(broker) ?? {
    turns: new ConcurrentReadLimiter(4, 64),
    leftovers: new Leftovers(seen.clock),
    downloads: 0,
  }
  limits.set(broker, found)
  return found
}

/**
 * Runs `work` in one of the limited read slots. It waits for the client's fetch quota first, so that a throttled client
 * does not occupy a slot.
 */
async function inTurn<T>(seen: CallerView, work: (gateway: Gateway) => Promise<Done<T>>) {
  const gateway = seen.gateway()
  const owedMs = gateway.owedMs(['consumer_byte_rate'])
  if (owedMs > quotaWaitMsMax) {
    const hint = `try again in ${Math.ceil(owedMs / 1000)} seconds`
    throw new HttpProblem('TOO_MANY', `${seen.caller.principal} has exceeded a quota`, hint)
  }
  await gateway.quiet(['consumer_byte_rate'])
  return succeeded(await limitsOf(seen).turns.run(() => work(gateway)))
}

function download(
  seen: CallerView,
  topic: string,
  type: string,
  name: string,
  chunks: StreamedResponse['chunks'] | readonly Uint8Array[],
) {
  const shared = limitsOf(seen)
  if (shared.downloads >= downloadsMax) {
    throw new HttpProblem(
      'BUSY',
      `${downloadsMax} downloads of records are in progress`,
      'try again when one has ended',
    )
  }
  seen.gateway().audit({ event: 'records exported', topic })
  async function* counted() {
    shared.downloads++
    try {
      yield* chunks
    } finally {
      shared.downloads--
    }
  }
  return new StreamedResponse(type, counted(), name)
}

function succeeded<T>(done: Done<T>): T {
  if (done.error === 'NONE') return done
  const { error, message } = done
  if (error === 'INVALID_REGULAR_EXPRESSION') {
    throw new HttpProblem('BAD_REQUEST', message, 'patterns have the syntax of RE2; a plain text is faster')
  }
  if (error === 'INVALID_REQUEST') throw new HttpProblem('BAD_REQUEST', message, 'see docs/http.md')
  const kind = kindOfRefusal(error)
  if (kind === 'denied') throw new HttpProblem('NOT_ALLOWED', message, 'reading records needs Read on the topic')
  if (kind === 'unknownTopic') throw new HttpProblem('UNKNOWN_TOPIC', message, '/api/v1/topics lists the topics')
  if (kind === 'failed') throw new HttpProblem('FAILED', message, "see the broker's log")
  throw new HttpProblem('UNAVAILABLE', errorMessageOf(done), 'try again, at any node')
}
