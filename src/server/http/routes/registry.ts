/** The schema registry's operations as HTTP routes. They follow Confluent's API, so the OpenAPI file leaves them out. */
import type { IncomingHttpHeaders } from 'node:http'
import type { Gateway } from '../../../services/gateway/gateway.ts'
import { RegistryError } from '../../../services/registry/errors.ts'
import { chunkChars, chunksOf, type List } from '../../../services/registry/lists.ts'
import { restOperations, serveRegistry } from '../../../services/registry/operations.ts'
import { HttpProblem, type ProblemCode, statusOfRegistryCode } from '../problem.ts'
import { EncodedResponse, type ReadRoute, StreamedResponse, type WriteRoute } from '../route.ts'

/** The other routes that are not a GET change nothing. */
const changes: Partial<Record<keyof typeof restOperations, Pick<WriteRoute, 'action' | 'isOfProducers'>>> = {
  'POST /subjects/:subject/versions': { action: 'register schema', isOfProducers: true },
  'DELETE /subjects/:subject': { action: 'delete subject' },
  'DELETE /subjects/:subject/versions/:version': { action: 'delete schema version' },
  'PUT /config': { action: 'set compatibility level' },
  'PUT /config/:subject': { action: 'set compatibility level', isOfProducers: true },
  'DELETE /config': { action: 'remove compatibility level' },
  'DELETE /config/:subject': { action: 'remove compatibility level' },
  'PUT /mode': { action: 'set registry mode' },
  'PUT /mode/:subject': { action: 'set registry mode' },
  'DELETE /mode/:subject': { action: 'remove registry mode' },
}

const codesByStatus: Readonly<Record<number, ProblemCode>> = {
  403: 'NOT_ALLOWED',
  404: 'UNKNOWN_SUBJECT',
  409: 'CONFLICT',
  422: 'BAD_REQUEST',
  503: 'UNAVAILABLE',
}

/** With `field`, a list becomes that field of an object. */
export async function resultOf(
  gateway: Gateway,
  key: string,
  given: object,
  body?: unknown,
  field?: string,
): Promise<unknown> {
  const response = await serveRegistry(gateway, key, given, body, list => responseOf(list, field))
  if ('result' in response) return response.result
  const { code, message } = response
  throw new HttpProblem(codesByStatus[statusOfRegistryCode(code)] ?? 'FAILED', message, 'see docs/schemas.md', code)
}

/** A short list takes none of the node's streams. */
async function responseOf(list: List, field?: string): Promise<unknown> {
  const chunks = field ? chunksOf(list, `{"${field}":`, '}') : chunksOf(list)
  const first = (await chunks.next()).value ?? ''
  if (first.length < chunkChars) return JSON.parse(first)
  async function* all() {
    try {
      yield first
      yield* chunks
    } catch (error) {
      throw error instanceof RegistryError ? new HttpProblem('UNAVAILABLE', error.message, 'try again') : error
    }
  }
  return new StreamedResponse('application/json; charset=utf-8', all())
}

/** Runs an operation for one of the clients, which differ in how they count messages and in what they can parse. */
async function resultFor(headers: IncomingHttpHeaders, gateway: Gateway, key: string, given: object, body?: unknown) {
  // Before Confluent's clients named themselves, their HTTP libraries did.
  const [agent = ''] = String(headers['confluent-client-version'] ?? headers['user-agent'])
    .toLowerCase()
    .split('/')
  const client = agent === 'axios' ? 'javascript' : agent
  const result = await resultOf(gateway, key, { ...given, client }, body)
  const parameter = sentByNewerJava[key as keyof typeof restOperations]
  const isOldJava =
    client === 'java' && parameter && !(parameter in given || 'confluent-accept-unknown-properties' in headers)
  return isOldJava ? { ...(result as object), guid: undefined } : result
}

/** Java clients from before 2021 fail on an unknown field. Those that use GUIDs also send these parameters. */
const sentByNewerJava: Partial<Record<keyof typeof restOperations, string>> = {
  'GET /schemas/ids/:id': 'subject',
  'POST /subjects/:subject': 'normalize',
  'POST /subjects/:subject/versions': 'normalize',
}

const readRoute = (key: string): ReadRoute => ({
  rule: { open: 'it needs Describe on the topic of each subject' },
  async run(seen, { params, query, headers }) {
    const result = await resultFor(headers, seen.gateway(), key, { ...query, ...params })
    if (typeof result !== 'string') return result
    return new EncodedResponse('text/plain; charset=utf-8', Buffer.from(result), false)
  },
})

const writeRoute = (key: string): WriteRoute => ({
  action: null,
  ...changes[key as keyof typeof changes],
  quotas: ['request_percentage'],
  async run({ gateway, params, url = '', headers, body }) {
    const query = Object.fromEntries(new URLSearchParams(/\?.*/.exec(url)?.[0]))
    const result = await resultFor(headers, gateway, key, { ...query, ...params }, body)
    const { permanent } = query
    return {
      status: 200,
      body: result as object,
      logged: { result: JSON.stringify(result), ...(permanent && { permanent }) },
    }
  },
})

export const registryRoutes = Object.fromEntries(
  Object.keys(restOperations).map(key => [key, key.startsWith('GET ') ? readRoute(key) : writeRoute(key)]),
)
