/**
 * Encodes and decodes whole requests and responses: frame, header and body. The broker decodes requests and encodes
 * responses. The other two functions are for tests, tools and the simulator's clients.
 */
import type { Rope } from '../base/rope.ts'
import { type Api, requestHeaderVersion, responseHeaderVersion } from './api-keys.ts'
import { readBody, writeBody } from './compile.ts'
import { writeFrame } from './frame.ts'
import {
  type RequestHeader,
  readRequestHeader,
  readResponseHeader,
  writeRequestHeader,
  writeResponseHeader,
} from './headers.ts'
import type { Body, Draft } from './messages/schema.ts'
import { WireReader } from './reader.ts'

/**
 * A response may have far more array elements than any request, such as every partition of a cluster with its replicas.
 */
const responseElementsMax = 1 << 24

export interface DecodedRequest<A extends Api> {
  readonly header: RequestHeader
  readonly body: Body<A['request']>
}

/**
 * Decodes a request from its frame, without the length prefix. The caller has identified the API with `peekRequest` and
 * checked the version with `servesVersion`. Throws `ProtocolError` if the request is malformed. Trailing bytes are
 * ignored, as in Apache Kafka: librdkafka 2.0 sends one extra byte with ListGroups 4.
 */
export function decodeRequest<A extends Api>(api: A, version: number, frame: Rope): DecodedRequest<A> {
  const from = new WireReader(frame)
  const header = readRequestHeader(from, requestHeaderVersion(api, version))
  const body = readBody<A['request']>(api.request, version, from)
  return { header, body }
}

/** Encodes a response for the wire, including the length prefix. */
export function encodeResponse<A extends Api>(
  api: A,
  version: number,
  correlationId: number,
  body: Draft<A['response']>,
): Rope {
  return writeFrame(to => {
    writeResponseHeader(to, responseHeaderVersion(api, version), correlationId)
    writeBody<A['response']>(api.response, version, to, body)
  })
}

/** Encodes a request for the wire, including the length prefix. */
export function encodeRequest<A extends Api>(
  api: A,
  version: number,
  from: { readonly correlationId: number; readonly clientId: string | null },
  body: Draft<A['request']>,
): Rope {
  return writeFrame(to => {
    const header = { apiKey: api.key, apiVersion: version, ...from }
    writeRequestHeader(to, requestHeaderVersion(api, version), header)
    writeBody<A['request']>(api.request, version, to, body)
  })
}

/** Decodes a response from its frame, without the length prefix. */
export function decodeResponse<A extends Api>(
  api: A,
  version: number,
  frame: Rope,
): { readonly correlationId: number; readonly body: Body<A['response']> } {
  const from = new WireReader(frame, responseElementsMax)
  const correlationId = readResponseHeader(from, responseHeaderVersion(api, version))
  const body = readBody<A['response']>(api.response, version, from)
  from.finish()
  return { correlationId, body }
}
