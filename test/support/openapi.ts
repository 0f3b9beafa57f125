/** Holds real responses against the OpenAPI description. Unlike a client, it also refuses fields that are not described. */
import assert from 'node:assert/strict'
import { Ajv2020 } from 'ajv/dist/2020.js'
import { openApi } from '../../src/server/http/routes/all.ts'
import { ask, type HttpAnswer } from './http.ts'

type Content = Readonly<Record<string, { readonly schema: object }>>

export interface DescribedOperation {
  readonly operationId: string
  readonly tags: readonly string[]
  readonly parameters?: readonly { readonly name: string; readonly in: string; readonly required?: boolean }[]
  readonly requestBody?: { readonly content: Content }
  readonly responses: Readonly<Record<string, { readonly content: Content }>>
}

const closed = JSON.parse(JSON.stringify(await openApi()), (_, value) =>
  typeof value?.properties === 'object' && value.type !== undefined ? { additionalProperties: false, ...value } : value,
) as { paths: Record<string, Record<string, DescribedOperation>>; components: object }

/** By method and path, as in `GET /api/v1/topics/{name}`. */
export const describedOperations: ReadonlyMap<string, DescribedOperation> = new Map(
  Object.entries(closed.paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, operation]) => [`${method.toUpperCase()} ${path}`, operation] as const),
  ),
)

const ajv = new Ajv2020({ strict: false, validateSchema: false, code: { optimize: false } })
const validators = new Map<object, ReturnType<typeof ajv.compile>>()

function assertValid(schema: object, value: unknown, what: string): void {
  const validate = validators.get(schema) ?? ajv.compile({ ...schema, components: closed.components })
  validators.set(schema, validate)
  if (validate(value)) return
  const errors = validate.errors?.map(error => `${error.instancePath} ${error.message} ${JSON.stringify(error.params)}`)
  assert.fail(`${what} is not as described:\n${errors?.join('\n')}\n${JSON.stringify(value).slice(0, 2_000)}`)
}

/** A path without parameters goes before one that has them. */
function operationAt(method: string, url: string): DescribedOperation {
  const asked = `${method} ${url.split('?', 1)[0]}`
  const matches = (key: string) => new RegExp(`^${key.replace(/\{\w+\}/g, '[^/]+')}$`).test(asked)
  const found = describedOperations.get(asked) ?? [...describedOperations].find(([key]) => matches(key))?.[1]
  return found ?? assert.fail(`${asked} is not described`)
}

/** Fails unless the response is as described. For a success, the query and `sent`, the request's body, must be as described too. */
export function assertDescribed(method: string, url: string, answer: HttpAnswer, sent?: unknown): void {
  const { responses, parameters = [], requestBody } = operationAt(method, url)
  const { status, headers, text } = answer
  const what = `${method} ${url}`
  const type = headers['content-type']?.split(';', 1)[0] ?? ''
  const schema = (responses[status] ?? (status >= 400 ? responses['default'] : undefined))?.content[type]?.schema
  assert.ok(schema !== undefined, `${what}: the status ${status} with ${type} is not described: ${text.slice(0, 500)}`)
  const lines = type === 'application/x-ndjson' ? text.split('\n').filter(line => line !== '') : [text]
  for (const line of lines)
    assertValid(schema, type.endsWith('json') ? JSON.parse(line) : line, `the response to ${what}`)
  if (status >= 400) return
  for (const name of new URL(url, 'http://localhost').searchParams.keys()) {
    const isDescribed = parameters.some(parameter => parameter.in === 'query' && parameter.name === name)
    assert.ok(isDescribed, `${what}: the parameter ${name} is not described`)
  }
  if (sent !== undefined)
    assertValid(requestBody?.content['application/json']?.schema ?? { not: {} }, sent, `the body of ${what}`)
}

export interface ApiAnswer<T> extends HttpAnswer {
  /** Undefined unless the response is one JSON value. */
  readonly body: T
}

export type Api = <T = Record<string, unknown>>(method: string, url: string, body?: unknown) => Promise<ApiAnswer<T>>

/** A client for the HTTP port that checks each response with `assertDescribed`. */
export function apiAt(port: number, headers: Readonly<Record<string, string>> = {}): Api {
  return async (method, url, sent) => {
    const body = sent === undefined ? '' : JSON.stringify(sent)
    const ofBody = { 'content-type': 'application/json', 'content-length': String(Buffer.byteLength(body)) }
    const answer = await ask(
      port,
      url,
      method === 'GET' ? { headers } : { method, headers: { ...ofBody, ...headers }, body },
    )
    assertDescribed(method, url, answer, sent)
    const isJson = answer.headers['content-type']?.startsWith('application/json')
    return { ...answer, body: isJson ? JSON.parse(answer.text) : undefined }
  }
}

export const basic = (user: string, password: string) => ({
  authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`,
})
