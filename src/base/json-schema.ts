/**
 * Builds the JSON Schemas of the HTTP API. Each carries the type that it describes, so a response is declared once: the OpenAPI file gets
 * the schema, and the broker and the console get `TypeOf<typeof schema>`.
 */

/** No schema has the field `~type`: it exists only for the compiler. */
export type Schema<T = unknown> = { readonly '~type'?: T } & Readonly<Record<string, unknown>>

export type TypeOf<S> = S extends { readonly '~type'?: infer T } ? T : never

type Fields = Readonly<Record<string, Schema>>

const leaf =
  <T>(base: object) =>
  (description?: string): Schema<T> => ({ ...base, ...(description !== undefined && { description }) })

export const string = leaf<string>({ type: 'string' })
export const integer = leaf<number>({ type: 'integer' })
export const number = leaf<number>({ type: 'number' })
export const boolean = leaf<boolean>({ type: 'boolean' })
export const anything = leaf<unknown>({})

export function oneOf<const T extends string | number | boolean>(
  values: readonly T[],
  description?: string,
): Schema<T> {
  return leaf<T>({ enum: values })(description)
}

export function nullable<T>(schema: Schema<T>): Schema<T | null> {
  const { type, title, description } = schema
  if (Array.isArray(type)) return schema
  if (typeof type === 'string' && title === undefined) return { ...schema, type: [type, 'null'] }
  if (title !== undefined || description === undefined) return { anyOf: [schema, { type: 'null' }] }
  return { anyOf: [{ ...schema, description: undefined }, { type: 'null' }], description }
}

export function either<const S extends readonly Schema[]>(...schemas: S): Schema<TypeOf<S[number]>> {
  return { anyOf: schemas }
}

export function array<T>(items: Schema<T>, description?: string): Schema<readonly T[]> {
  return leaf<readonly T[]>({ type: 'array', items })(description)
}

export function tuple<const S extends readonly Schema[]>(
  ...items: S
): Schema<{ readonly [K in keyof S]: TypeOf<S[K]> }> {
  return { type: 'array', prefixItems: items, minItems: items.length, maxItems: items.length }
}

/** An object with arbitrary keys. */
export function map<T>(values: Schema<T>, description?: string): Schema<Readonly<Record<string, T>>> {
  return leaf<Readonly<Record<string, T>>>({ type: 'object', additionalProperties: values })(description)
}

export type ObjectOf<Always, Sometimes = Record<never, Schema>> = {
  readonly [K in keyof Always]: TypeOf<Always[K]>
} & {
  readonly [K in keyof Sometimes]?: TypeOf<Sometimes[K]>
}

/** The fields of `optional` may be missing. */
export function object<Always extends Fields, Sometimes extends Fields = Record<never, Schema>>(
  required: Always,
  optional?: Sometimes,
): Schema<ObjectOf<Always, Sometimes>> {
  const names = Object.keys(required)
  return { type: 'object', properties: { ...required, ...optional }, ...(names.length > 0 && { required: names }) }
}

/** A named schema is defined once under `components`, and referenced wherever it is used. */
export function named<T>(title: string, schema: Schema<T>, description?: string): Schema<T> {
  return { title, ...(description !== undefined && { description }), ...schema }
}

export const nextPage = nullable(string('Pass it as `after` to get the next page. Null on the last page.'))
