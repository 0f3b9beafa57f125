/** The requests that check records and produce them. */
import type { RecordsCheck } from '../../server/http/records/check-types.ts'
import { ApiProblem, apiPath, post, problemOf } from '../core/api.ts'
import { bytes, sentence } from '../core/format.ts'
import type { RecordPlace } from './filter.ts'
import type { FileRecord } from './record-file.ts'

export interface Produced {
  readonly records: readonly (RecordPlace | null)[]
}

/** The schema with which values are encoded. Empty for plain values. */
export interface Encoding {
  readonly subject?: string
  readonly message?: string
}

export interface Checked {
  readonly topicId: string
  /** With their encoded values. */
  readonly records: readonly FileRecord[]
  /** How many of them retention would soon delete. */
  readonly expiring: number
}

/** The error for one record that the topic would not take. */
export class RecordProblem extends ApiProblem {
  readonly line: number

  constructor({ line }: FileRecord, message: string) {
    super('BAD_REQUEST', sentence(message))
    this.line = line
  }
}

/** Has the node check and encode all records, and stores none. Throws a `RecordProblem` for the first that is refused. */
export async function check(
  topic: string,
  all: readonly FileRecord[],
  encoding: Encoding,
  signal?: AbortSignal,
): Promise<Checked> {
  const records: FileRecord[] = []
  let topicId = ''
  let expiring = 0
  for (const some of requestsOf(all)) {
    const body = { records: some.map(toSend), ...encoding }
    const found = await post<RecordsCheck>(apiPath(['topics', topic, 'records', 'check']), body, { signal })
    if (found.refused !== null) throw new RecordProblem(some[found.refused.index] as FileRecord, found.refused.message)
    for (const [index, record] of some.entries()) {
      const value = found.values?.[index]
      records.push(value ? { ...record, value } : record)
    }
    topicId = found.id
    expiring += found.expiring
  }
  // An encoded value may have outgrown a request.
  if (encoding.subject !== undefined) requestsOf(records)
  return { topicId, records, expiring }
}

export function send(topic: string, records: readonly FileRecord[]): Promise<Produced> {
  return post<Produced>(apiPath(['topics', topic, 'records']), { records: records.map(toSend) }).catch(error => {
    const { code, message, hint, status, body } = problemOf(error)
    // The route also serves queues, and its hints that point to the docs are about those.
    throw new ApiProblem(code, message, hint.includes('docs/') ? '' : hint, status, body)
  })
}

const toSend = ({ key, value, headers, partition, timestampMs }: FileRecord) => ({
  key,
  value,
  headers,
  partition,
  timestampMs,
})

/** The API's limit on a request body. */
const bodyBytesMax = 8 << 20
/** The limits on one produce request, in JSON characters and in records. Both are far below the API's limits. */
const requestCharsMax = 500_000
const requestRecordsMax = 5_000

/** Splits the records into requests. Throws if a record is too large for any request. */
export function requestsOf<R extends FileRecord>(records: readonly R[]): R[][] {
  const requests: R[][] = []
  let chars = 0
  for (const record of records) {
    const json = JSON.stringify(record)
    if (json.length > requestCharsMax && new Blob([json]).size > bodyBytesMax - 1_000) {
      const limit = bytes(bodyBytesMax)
      throw new RecordProblem(record, `the record exceeds the ${limit} that a request may have; use a Kafka client`)
    }
    chars += json.length
    const last = requests.at(-1)
    if (last !== undefined && chars <= requestCharsMax && last.length < requestRecordsMax) last.push(record)
    else {
      requests.push([record])
      chars = json.length
    }
  }
  return requests
}
