/** The schema registry's operations as HTTP routes. They follow Confluent's API, so the OpenAPI file leaves them out. */
import type { Gateway } from '../../../services/gateway/gateway.ts'
import { restOperations, serveRegistry } from '../../../services/registry/operations.ts'
import { HttpProblem, type ProblemCode, statusOfRegistryCode } from '../problem.ts'
import { EncodedResponse, type ReadRoute, type WriteRoute } from '../route.ts'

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

export async function resultOf(gateway: Gateway, key: string, given: object, body?: unknown): Promise<unknown> {
  const response = await serveRegistry(gateway, key, given, body)
  if ('result' in response) return response.result
  const { code, message } = response
  throw new HttpProblem(codesByStatus[statusOfRegistryCode(code)] ?? 'FAILED', message, 'see docs/schemas.md', code)
}

const readRoute = (key: string): ReadRoute => ({
  rule: { open: 'it needs Describe on the topic of each subject' },
  async run(seen, { params, query }) {
    const result = await resultOf(seen.gateway(), key, { ...query, ...params })
    if (typeof result !== 'string') return result
    return new EncodedResponse('text/plain; charset=utf-8', Buffer.from(result), false)
  },
})

const writeRoute = (key: string): WriteRoute => ({
  action: null,
  ...changes[key as keyof typeof changes],
  quotas: ['request_percentage'],
  async run({ gateway, params, url = '', body }) {
    const query = Object.fromEntries(new URLSearchParams(/\?.*/.exec(url)?.[0]))
    const result = await resultOf(gateway, key, { ...query, ...params }, body)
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
