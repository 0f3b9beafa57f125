/** The bytes of an internal request, of its response and of its failures, for comparison with a release's. */
import { flattenRope, type Rope, ropeOf } from '../../base/rope.ts'
import { encodeRequest, encodeResponse } from '../../wire/exchange.ts'
import { type TypeNode, zeroOf } from '../../wire/messages/schema.ts'
import type { Handler } from '../request/handler.ts'

export function samplesOf(handler: Handler) {
  const { api } = handler
  const text = (frame: Rope) => flattenRope(frame).toString('base64')
  const response = (body: unknown) => (body === null ? null : text(encodeResponse(api, 0, 0, body as never)))
  const request = sampleOf(api.request.body, '') as never
  return {
    request: text(encodeRequest(api, 0, { correlationId: 0, clientId: null }, request)),
    response: response(sampleOf(api.response.body, '')),
    failed: response(handler.failed(request, 'UNKNOWN_SERVER_ERROR', undefined as never)),
    timedOut: response(handler.failed(request, 'REQUEST_TIMED_OUT', undefined as never)),
  }
}

/** Values follow from the fields' names, so that swapped fields show. Tagged fields are left out: a release may add some. */
function sampleOf(type: TypeNode, name: string): unknown {
  const number = Buffer.from(name).reduce((sum, byte) => sum + byte, 0) % 100
  switch (type.kind) {
    case 'struct':
      return Object.fromEntries(
        type.fields.map(field => [field.name, field.tag === null ? sampleOf(field.type, field.name) : field.default]),
      )
    case 'array':
      return [sampleOf(type.element, name)]
    case 'string':
      return String(number)
    case 'bytes':
      return Buffer.of(number)
    case 'records':
      return ropeOf(Buffer.of(number))
    case 'bool':
      return number % 2 === 0
    case 'uuid':
      return zeroOf(type)
    default:
      return number
  }
}
