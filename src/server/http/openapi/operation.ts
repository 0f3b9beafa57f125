/** How a subject describes its routes for the OpenAPI file, and the schemas that several subjects share. */

import { either, integer, named, nullable, object, type Schema, string } from '../../../base/json-schema.ts'
import type { JsonBytes } from '../../../wire/json-bytes.ts'

export interface Operation {
  /** The name that generated clients give it, as in `listTopics`. */
  readonly id: string
  readonly summary: string
  /** The ACLs that it needs, and whatever else the schemas do not say. */
  readonly description?: string
  /** Parameters of the query; none is required unless `requiredQuery` names it. */
  readonly query?: Readonly<Record<string, Schema>>
  readonly requiredQuery?: readonly string[]
  readonly body?: Schema
  /** Of a success; 200 when left out. */
  readonly status?: number
  /** The JSON of a success. */
  readonly response?: Schema
  /** Successes that are not one JSON value, by media type. For `application/x-ndjson` the schema is that of a line. */
  readonly content?: Readonly<Record<string, Schema>>
  /** The JSON of a health check that fails, by status. */
  readonly otherResponses?: Readonly<Record<number, Schema>>
  /** Fields that a refusal may have besides `code`, `message` and `hint`. */
  readonly refusalFields?: Readonly<Record<string, Schema>>
}

/** By method and path, as in `GET /api/v1/topics/:name`. */
export type Operations = Readonly<Record<string, Operation>>

export const pageQuery: { readonly limit: Schema<number>; readonly after: Schema<string> } = {
  limit: { ...integer('The number of entries on the page.'), minimum: 1, maximum: 10_000, default: 1_000 },
  after: string('The `next` of the previous page.'),
}

export const bytes: Schema<JsonBytes> = named(
  'Bytes',
  either(nullable(string()), object({ base64: string() })),
  'A string for valid UTF-8, base64 for other bytes, or null.',
)
