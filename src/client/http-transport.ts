/** Implements a queue's calls as requests to the HTTP API (docs/http.md). */
import { type ErrorCode, TidelogError } from '../base/errors.ts'
import { bodyBytesMax, type JsonBytes } from '../wire/json-bytes.ts'
import type { HttpClient, JsonRequest, JsonResponse } from './http-client.ts'
import {
  type Acknowledgement,
  type AcknowledgeResult,
  type Added,
  type AddOutcome,
  type Bytes,
  bufferOf,
  type Delivery,
  type OutgoingRecord,
  type QueueInfo,
  type QueueName,
  type QueueSettings,
  type RetriedJobs,
  type Transport,
} from './transport.ts'

interface Problem {
  readonly code?: string
  readonly message?: string
  readonly hint?: string
}

interface JsonDelivery extends Omit<Delivery, 'key' | 'value' | 'headers'> {
  readonly key: JsonBytes
  readonly value: JsonBytes
  readonly headers: readonly (readonly [string, JsonBytes])[]
}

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
  UNAVAILABLE: 'OVERLOADED',
}

export class HttpTransport implements Transport {
  readonly #client: HttpClient
  /** The timeout of one request: half of the queue's timeout, which leaves time to try another node if one hangs. */
  readonly #timeoutMs: number

  constructor(client: HttpClient, timeoutMs: number) {
    this.#client = client
    this.#timeoutMs = timeoutMs / 2
  }

  async setUp({ topic, group }: QueueName, settings: QueueSettings): Promise<void> {
    bodyOf(await this.#post(groupPath(group, 'setup'), { topic, ...settings }))
  }

  async add(topic: string, records: readonly OutgoingRecord[]): Promise<AddOutcome> {
    const path = `api/v1/topics/${encodeURIComponent(topic)}/records`
    const response = await this.#post(path, { records: records.map(recordToJson) })
    const places = (response.body as { records?: readonly (Added | null)[] } | null)?.records
    if (response.status === 200 && places?.length === records.length) return { places, error: null }
    return { places: places?.length === records.length ? places : [], error: errorOf(response) }
  }

  async take({ topic, group }: QueueName, max: number, waitMs: number, signal: AbortSignal): Promise<Delivery[]> {
    const timeoutMs = this.#timeoutMs + waitMs
    const response = await this.#post(groupPath(group, 'take'), { topic, max, waitMs }, { timeoutMs, signal })
    return bodyOf<{ records: readonly JsonDelivery[] }>(response).records.map(record => ({
      ...record,
      key: bytesFromJson(record.key),
      value: bytesFromJson(record.value),
      headers: record.headers.map(([name, value]) => [name, bytesFromJson(value)]),
    }))
  }

  async acknowledge(
    { topic, group }: QueueName,
    acknowledgements: readonly Acknowledgement[],
  ): Promise<AcknowledgeResult[]> {
    const response = await this.#post(groupPath(group, 'acknowledge'), { topic, acknowledgements })
    const results = (response.body as { results?: readonly (Problem & { lockMs?: number })[] } | null)?.results
    if (results?.length !== acknowledgements.length) throw errorOf(response)
    return results.map(result => (result.code === 'OK' ? (result.lockMs ?? 0) : errorOf({ status: 0, body: result })))
  }

  async info({ topic, group }: QueueName): Promise<QueueInfo> {
    return bodyOf(await this.#post(groupPath(group, 'info'), { topic }))
  }

  async retryDead({ group }: QueueName): Promise<RetriedJobs> {
    return bodyOf(await this.#post(groupPath(group, 'retry'), {}))
  }

  async #post(path: string, value: object, more?: Partial<JsonRequest>): Promise<JsonResponse> {
    const body = JSON.stringify(value)
    // Check the size here. The broker would close the connection during the upload, which the client would mistake for
    // an outage.
    if (body.length > bodyBytesMax / 3 && Buffer.byteLength(body) > bodyBytesMax) {
      throw new TidelogError('TOO_LARGE', `The job does not fit into a request of ${bodyBytesMax} bytes.`)
    }
    return this.#client.send({ path, body, timeoutMs: this.#timeoutMs, ...more })
  }
}

const groupPath = (group: string, action: string) => `api/v1/groups/${encodeURIComponent(group)}/${action}`

function bodyOf<T>(response: JsonResponse): T {
  if (response.status !== 200) throw errorOf(response)
  return response.body as T
}

function errorOf({ status, body }: JsonResponse): TidelogError {
  const { code = `status ${status}`, message = 'The response is not from tidelog.', hint } = (body ?? {}) as Problem
  const advice = code === 'METHOD_NOT_ALLOWED' ? 'the node runs a release without queues' : hint
  const text = `${message.replace(/\.$/, '')}${advice === undefined ? '' : `; ${advice}`} (${code})`
  return new TidelogError(errorCodes[code] ?? (status > 500 ? 'OVERLOADED' : 'REFUSED'), text)
}

function recordToJson({ key, value, headers, delayMs }: OutgoingRecord) {
  return {
    key: key === null ? undefined : bytesToJson(key),
    value: bytesToJson(value),
    headers: headers.length === 0 ? undefined : headers.map(([name, bytes]) => [name, bytesToJson(bytes)]),
    delayMs: delayMs === 0 ? undefined : delayMs,
  }
}

function bytesToJson(bytes: Bytes | null): JsonBytes {
  return bytes === null || typeof bytes === 'string' ? bytes : { base64: bufferOf(bytes).toString('base64') }
}

function bytesFromJson(bytes: JsonBytes): Bytes | null {
  return bytes === null || typeof bytes === 'string' ? bytes : Buffer.from(bytes.base64, 'base64')
}
