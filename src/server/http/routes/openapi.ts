/** Assembles the OpenAPI 3.1 document from the route descriptions of each API area. */
import { isDeepStrictEqual } from 'node:util'
import { invariant } from '../../../base/invariant.ts'
import { named, object, oneOf, type Schema, string } from '../../../base/json-schema.ts'
import { problemStatus } from '../problem.ts'
import type { Operation, Routes } from '../route.ts'

const problemFields = {
  code: named('ProblemCode', oneOf(Object.keys(problemStatus)), 'For programs. Later releases may add codes.'),
  message: string('What is wrong.'),
  hint: string('What to do about it.'),
}
const problem = named('Problem', object(problemFields))

const securitySchemes = {
  password: { type: 'http', scheme: 'basic', description: 'A SCRAM or PLAIN user.' },
  token: { type: 'http', scheme: 'bearer', description: 'An OAuth token.' },
  session: {
    type: 'apiKey',
    in: 'header',
    name: 'Authorization',
    description: 'The word `Session`, a space, and the `session` from `POST /api/v1/session`.',
  },
  certificate: { type: 'mutualTLS' },
}

/** The keys of `subjects` become the tags of their operations. */
export function openApiDocument(subjects: Readonly<Record<string, Routes>>): Readonly<Record<string, unknown>> {
  const paths: Record<string, Record<string, object>> = {}
  for (const [tag, operations] of Object.entries(subjects)) {
    for (const [key, operation] of Object.entries(operations)) {
      const [method = '', path = ''] = key.split(' ')
      const template = path.replace(/:(\w+)/g, '{$1}')
      paths[template] = { ...paths[template], [method.toLowerCase()]: operationObject(tag, path, operation) }
    }
  }
  const schemas = new Map<string, unknown>()
  return {
    openapi: '3.1.0',
    info: {
      title: 'tidelog',
      version: '1',
      description: 'The HTTP API of a tidelog node. Later releases may add routes and fields. See docs/http.md.',
      license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
    },
    // The empty security requirement covers a node without users.
    security: [{}, ...Object.keys(securitySchemes).map(name => ({ [name]: [] }))],
    tags: Object.keys(subjects).map(name => ({ name })),
    paths: withReferences(paths, schemas),
    components: { securitySchemes, schemas: Object.fromEntries([...schemas].sort(([a], [b]) => (a < b ? -1 : 1))) },
  }
}

function operationObject(tag: string, path: string, operation: Operation): object {
  const { id, summary, description, query = {}, requiredQuery = [], body, status = 200, response } = operation
  const { content, otherResponses = {}, refusalFields } = operation
  const parameters = [
    ...[...path.matchAll(/:(\w+)/g)].map(([, name]) => ({ name, in: 'path', required: true, schema: string() })),
    ...Object.entries(query).map(([name, { description, ...schema }]) => ({
      name,
      in: 'query',
      description,
      required: requiredQuery.includes(name) || undefined,
      schema,
    })),
  ]
  const refusal = refusalFields === undefined ? problem : object(problemFields, refusalFields)
  return {
    operationId: id,
    tags: [tag],
    summary,
    description,
    parameters: parameters.length > 0 ? parameters : undefined,
    requestBody: body && { required: true, content: contentOf({ 'application/json': body }) },
    responses: {
      [status]: {
        description: 'Success.',
        content: contentOf({ ...(response && { 'application/json': response }), ...content }),
      },
      ...Object.fromEntries(
        Object.entries(otherResponses).map(([other, schema]) => [
          other,
          { description: 'The check has failed.', content: contentOf({ 'application/json': schema }) },
        ]),
      ),
      default: {
        description: 'The request was refused, or failed.',
        content: contentOf({ 'application/json': refusal }),
      },
    },
  }
}

function contentOf(schemas: Readonly<Record<string, Schema>>): object {
  return Object.fromEntries(Object.entries(schemas).map(([type, schema]) => [type, { schema }]))
}

/** Moves named schemas to `schemas`, and drops undefined fields. */
function withReferences(value: unknown, schemas: Map<string, unknown>): unknown {
  if (Array.isArray(value)) return value.map(item => withReferences(item, schemas))
  if (typeof value !== 'object' || value === null) return value
  const given = Object.entries(value).filter(([, field]) => field !== undefined)
  const copy = Object.fromEntries(given.map(([name, field]) => [name, withReferences(field, schemas)]))
  const { title } = copy
  if (typeof title !== 'string') return copy
  invariant(isDeepStrictEqual(schemas.get(title) ?? copy, copy), `only one schema is named ${title}`)
  schemas.set(title, copy)
  return { $ref: `#/components/schemas/${title}` }
}
