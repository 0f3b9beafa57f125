/** Implements a queue's calls as requests to the HTTP API (docs/http.md). */

import { type ErrorCode, TidelogError } from '../../base/errors.ts'
import { copyJobOptions } from '../../wire/job-options.ts'
import { bodyBytesMax, type JsonBytes } from '../../wire/json-bytes.ts'
import type { ResultOf } from '../../wire/queue-operations.ts'
import { type HttpClient, type Problem, RequestTooLarge } from './http-client.ts'
import type { JsonRequest, JsonResponse } from './json-request.ts'
import {
  type AcknowledgeDetails,
  type Acknowledgement,
  type AcknowledgeResult,
  type Added,
  type AddOutcome,
  type AddRequestId,
  type Bytes,
  bufferOf,
  confirmationOf,
  contentFromJson,
  type Delivery,
  type OutgoingRecord,
  type QueueName,
  type RecordContent,
  type RequestIdBasis,
  type Schedule,
  type Scheduled,
  type ScheduledRecord,
  type SentTiming,
  type Transport,
} from './transport.ts'

/**
 * Maps the HTTP API's error codes to the client's. Other codes become `REFUSED`, or `OVERLOADED` if the status is above
 * 500.
 */
const errorCodes: Readonly<Record<string, ErrorCode>> = {
  UNKNOWN_TOPIC: 'NOT_FOUND',
  UNKNOWN_GROUP: 'NOT_FOUND',
  LOCK_LOST: 'LOCK_LOST',
  BODY_TOO_LARGE: 'TOO_LARGE',
  RECORD_TOO_LARGE: 'TOO_LARGE',
  TOO_SLOW: 'OVERLOADED',
  TOO_MANY: 'OVERLOADED',
  NOT_READY: 'OVERLOADED',
  BUSY: 'OVERLOADED',
  STALE_BASIS: 'OVERLOADED',
  UNAVAILABLE: 'OVERLOADED',
}

/** A stray 413 for a small request must not make the client send each item alone from then on. */
const listBytesMin = 4_096

/** Sends an add immediately, because `JobBatcher` has already waited for the end of the event loop iteration. */
const urgent = { isUrgent: true }

const earlierRelease = 'the node runs an earlier release, which lacks this feature; upgrade it'
/** The client sends only valid fields and values of `type` and `ifUnfinished`, so a node that refuses one is older. */
const unknownField = / has no field '|(\.type|ifUnfinished) must be /
const unknownRouteAdvice = `either the URL of connect() leads to another port or path than the HTTP API's, or ${earlierRelease}`

export class HttpTransport implements Transport {
  readonly #client: HttpClient
  readonly #report: (error: unknown) => void
  /** The timeout of one request: half of the queue's timeout, which leaves time to try another node if one hangs. */
  readonly #timeoutMs: number
  /**
   * The size limit for a request with several items. It starts below nginx's default limit, and is lowered when a proxy
   * refuses a smaller request.
   */
  #listBytesMax = 999_999
  #hasTestClock = false

  constructor(client: HttpClient, timeoutMs: number, report: (error: unknown) => void) {
    this.#client = client
    this.#report = report
    this.#timeoutMs = timeoutMs / 2
  }

  async control<Result>(group: string, name: string, body: object, signal?: AbortSignal): Promise<Result> {
    return bodyOf(await this.#post(groupPath(group, name), body, signal && { signal }))
  }

  async add(queue: QueueName, records: readonly OutgoingRecord[], once: AddRequestId): Promise<AddOutcome> {
    const group = records.some(({ ifUnfinished = 'add' }) => ifUnfinished !== 'add') ? queue.group : undefined
    const sent = { records: records.map(record => recordToJson(record, this.#hasTestClock)), once, group }
    const response = await this.#postList(topicPath(queue.topic, 'records'), sent, records.length, urgent)
    if (response === null) return this.#addInHalves(queue, records, once)
    const body = response.body as Partial<Problem> & {
      records?: readonly (Added | null)[]
      stored?: boolean[]
      basis?: RequestIdBasis
    }
    if (body.basis !== undefined) this.#hasTestClock = body.basis.hasTestClock === true
    const positions = body.records?.length === records.length ? body.records : []
    const error = response.status === 200 && positions.length > 0 ? null : errorOf(response)
    return { positions, stored: body.stored, error, basis: body.basis, isStale: body.code === 'STALE_BASIS' }
  }

  async #addInHalves(queue: QueueName, records: readonly OutgoingRecord[], once: AddRequestId): Promise<AddOutcome> {
    const [first, second] = halvesOf(records.map((record, at) => ({ ...record, index: record.index ?? at })))
    const before = await this.add(queue, first, once)
    if (before.error !== null) return before
    const after = await this.add(queue, second, once).catch((error): AddOutcome => ({ positions: [], error }))
    const stored = [...(before.stored ?? first.map(() => null)), ...(after.stored ?? [])]
    return { ...after, stored, positions: [...before.positions, ...after.positions] }
  }

  async take({ topic, group }: QueueName, max: number, waitMs: number, signal: AbortSignal): Promise<Delivery[]> {
    const timeoutMs = this.#timeoutMs + waitMs
    const response = await this.#post(groupPath(group, 'take'), { topic, max, waitMs }, { timeoutMs, signal })
    const { records, keepsResults, keepsHistory } = bodyOf<ResultOf<'take'>>(response)
    return records.map(record => contentFromJson(keepsResults ? { ...record, keepsResults, keepsHistory } : record))
  }

  async acknowledge(
    queue: QueueName,
    acknowledgements: readonly Acknowledgement[],
    failOverMs: number,
    mayWait = false,
  ): Promise<AcknowledgeResult[]> {
    const { length } = acknowledgements
    const body = { topic: queue.topic, acknowledgements, mayWait: mayWait || undefined }
    const timeoutMs = this.#client.canFailOver ? Math.min(failOverMs, this.#timeoutMs) : this.#timeoutMs
    const response = await this.#postList(groupPath(queue.group, 'acknowledge'), body, length, { timeoutMs })
    if (response === null) {
      const send = (half: readonly Acknowledgement[]) =>
        this.acknowledge(queue, half, failOverMs).catch(error => half.map(() => error))
      return (await Promise.all(halvesOf(acknowledgements).map(send))).flat()
    }
    const { results } = response.body as { results?: readonly (Problem & Partial<AcknowledgeDetails>)[] }
    if (results?.length !== length) throw errorOf(response)
    return results.map(resultOf)
  }

  canShareSyncs(): boolean {
    return this.#client.hasSpareFrames
  }

  async releaseUncounted({ topic, group }: QueueName, receipts: readonly string[]): Promise<void> {
    const acknowledgements = receipts.map(receipt => ({ receipt, type: 'giveBack' }))
    bodyOf(await this.#post(groupPath(group, 'acknowledge'), { topic, acknowledgements }))
  }

  async schedule(topic: string, name: string, timing: SentTiming, job: ScheduledRecord): Promise<Scheduled> {
    return bodyOf(
      await this.#post(topicPath(topic, 'schedule'), { name, ...timing, job: copyJobOptions(job, contentToJson(job)) }),
    )
  }

  async schedules(topic: string): Promise<Schedule[]> {
    return [...bodyOf<ResultOf<'schedules'>>(await this.#post(topicPath(topic, 'schedules'), {})).schedules]
  }

  async unschedule(topic: string, name: string): Promise<boolean> {
    return bodyOf<ResultOf<'unschedule'>>(await this.#post(topicPath(topic, 'unschedule'), { name })).removed
  }

  #post(path: string, value: object, overrides?: Partial<JsonRequest>): Promise<JsonResponse> {
    return this.#send(path, JSON.stringify(value), overrides)
  }

  /** Posts a body that lists `count` items. Returns null if it is too large, and the caller must split the list. */
  #postList(
    path: string,
    value: object,
    count: number,
    overrides?: Partial<JsonRequest>,
  ): Promise<JsonResponse | null> {
    return count === 1 ? this.#post(path, value, overrides) : this.#postSeveral(path, value, overrides)
  }

  async #postSeveral(path: string, value: object, overrides?: Partial<JsonRequest>): Promise<JsonResponse | null> {
    const body = JSON.stringify(value)
    const bytes = Buffer.byteLength(body)
    if (bytes > this.#listBytesMax) return null
    try {
      return await this.#send(path, body, overrides)
    } catch (error) {
      if (!(error instanceof RequestTooLarge)) throw error
      this.#listBytesMax = Math.min(this.#listBytesMax, Math.max(bytes / 2, listBytesMin))
      return null
    }
  }

  #send(path: string, body: string, overrides?: Partial<JsonRequest>): Promise<JsonResponse> {
    // Check the size here. The broker would close the connection during the upload, which the client would mistake for
    // an outage.
    if (body.length > bodyBytesMax / 3 && Buffer.byteLength(body) > bodyBytesMax) {
      return Promise.reject(
        new TidelogError('TOO_LARGE', `The job does not fit into a request of ${bodyBytesMax} bytes.`),
      )
    }
    return this.#client.send({ path, body, timeoutMs: this.#timeoutMs, ...overrides }, this.#report)
  }
}

const topicPath = (topic: string, action: string) => `api/v1/topics/${encodeURIComponent(topic)}/${action}`
const groupPath = (group: string, action: string) => `api/v1/groups/${encodeURIComponent(group)}/${action}`

function halvesOf<T>(items: readonly T[]): [T[], T[]] {
  return [items.slice(0, items.length >> 1), items.slice(items.length >> 1)]
}

function resultOf(result: Problem & Partial<AcknowledgeDetails>): AcknowledgeResult {
  return result.code === 'OK' ? confirmationOf(result) : errorOf({ status: 0, body: result })
}

function bodyOf<T>(response: JsonResponse): T {
  if (response.status !== 200) throw errorOf(response)
  return response.body as T
}

function errorOf({ status, body }: JsonResponse): TidelogError {
  const { code = `status ${status}`, message = 'The response is not from tidelog.', hint } = body as Partial<Problem>
  const isUnknownRoute = code === 'METHOD_NOT_ALLOWED' || code === 'UNKNOWN_PATH'
  const isUnknownField = status === 400 && unknownField.test(message)
  const advice = isUnknownRoute ? unknownRouteAdvice : isUnknownField ? earlierRelease : hint
  const text = `${message.replace(/\.$/, '')}${advice === undefined ? '' : `; ${advice}`} (${code})`
  return new TidelogError(errorCodes[code] ?? (status > 500 ? 'OVERLOADED' : 'REFUSED'), text)
}

function contentToJson({ key, value, headers }: RecordContent) {
  return {
    key: key === null ? undefined : bytesToJson(key),
    value: bytesToJson(value),
    headers: headers.length === 0 ? undefined : headers.map(([name, bytes]) => [name, bytesToJson(bytes)]),
  }
}

function recordToJson(record: OutgoingRecord, hasTestClock: boolean) {
  const { key, value, headers } = contentToJson(record)
  const { delayMs, id, index, ifUnfinished } = record
  const atMs = hasTestClock ? record.atMs : undefined
  return copyJobOptions(record, { key, value, headers, atMs, delayMs: delayMs || undefined, id, index, ifUnfinished })
}

function bytesToJson(bytes: Bytes | null): JsonBytes {
  return bytes === null || typeof bytes === 'string' ? bytes : { base64: bufferOf(bytes).toString('base64') }
}
