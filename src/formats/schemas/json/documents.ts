/** Resolves `$ref` within a JSON Schema and its references. A URI is only a name here, and nothing is fetched. */
import { unescape as percentDecoded } from 'node:querystring'
import { isObject, type JsonObject, member } from '../json-text.ts'
import { checkNesting } from '../limits.ts'
import { checkAgainstDraft, type Draft, draftOf } from './drafts.ts'

/** Keywords whose value is a schema or a list of schemas. */
export const schemaKeywords: readonly string[] = [
  ...['allOf', 'anyOf', 'oneOf', 'not', 'if', 'then', 'else'],
  ...['items', 'prefixItems', 'additionalItems', 'contains', 'unevaluatedItems'],
  ...['additionalProperties', 'propertyNames', 'unevaluatedProperties'],
]

/** Keywords whose value has schemas by name. */
export const tableKeywords: readonly string[] = [
  'properties',
  'patternProperties',
  'dependencies',
  'dependentSchemas',
  'definitions',
  '$defs',
]

interface Place {
  readonly base: string
  readonly draft: Draft
  /** What `#` means. Copied schemas often share an `$id`, so the base does not tell. */
  readonly resource: unknown
}

const defaultBase = 'schema:/'

export class Documents {
  readonly #byName = new Map<string, unknown>()
  readonly #byUri = new Map<string, unknown>()
  readonly #places = new Map<unknown, Place>()

  add(name: string, schema: unknown): void {
    const place = { base: absolute(name, defaultBase), draft: draftOf(schema), resource: schema }
    checkAgainstDraft(schema, place.draft)
    this.#byName.set(name, schema)
    this.#byUri.set(place.base, schema)
    this.#index(schema, place, 0)
  }

  draftAt(schema: JsonObject): Draft {
    return this.#places.get(schema)!.draft
  }

  resolve(ref: string, from: JsonObject): unknown {
    const { base, resource } = this.#places.get(from)!
    const [name = '', fragment = ''] = ref.split('#')
    const uri = absolute(name, base)
    let target =
      (name === '' ? resource : undefined) ??
      this.#byUri.get(uri) ??
      this.#byName.get(name) ??
      this.#byName.get(ref) ??
      [...this.#byName].find(([other]) => absolute(other, base) === uri)?.[1]
    if (target === undefined) throw new Error(`the schema has "$ref": "${ref}", but no reference named "${name}"`)
    const place = this.#places.get(target)!
    if (/^[^/]/.test(fragment)) target = this.#byUri.get(`${place?.base}#${fragment}`)
    for (const step of fragment.split('/').slice(1)) {
      target = member(target, percentDecoded(step).replaceAll('~1', '/').replaceAll('~0', '~'))
    }
    if (typeof target === 'boolean' || this.#places.has(target)) return target
    if (!isObject(target)) throw new Error(`"$ref": "${ref}" points to no schema`)
    // It is under a keyword that no draft has, such as OpenAPI's `components`.
    checkAgainstDraft(target, place.draft)
    this.#index(target, place, 0)
    return target
  }

  #index(schema: unknown, { base: outer, draft, resource }: Place, depth: number): void {
    if (!isObject(schema)) return
    checkNesting(depth)
    const id = schema['$id'] ?? (draft === 4 ? schema['id'] : undefined)
    const [name = '', fragment] = typeof id === 'string' ? id.split('#') : []
    const place = { base: absolute(name, outer), draft, resource: name === '' ? resource : schema }
    this.#places.set(schema, place)
    if (place.base !== outer) this.#byUri.set(place.base, schema)
    for (const anchor of [fragment, schema['$anchor'], schema['$dynamicAnchor']]) {
      if (typeof anchor === 'string') this.#byUri.set(`${place.base}#${anchor}`, schema)
    }
    for (const [keyword, value] of Object.entries(schema)) {
      const parts = schemaKeywords.includes(keyword)
        ? [value]
        : tableKeywords.includes(keyword)
          ? Object.values(value ?? {})
          : []
      for (const part of parts.flat()) this.#index(part, place, depth + 1)
    }
  }
}

const absolute = (name: string, base: string) =>
  name === '' ? base : (URL.parse(name, base)?.href.replace(/#.*/, '') ?? name)
