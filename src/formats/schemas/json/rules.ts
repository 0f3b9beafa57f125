/** A JSON Schema as a graph of rules, in the same terms for every draft, and without what does not validate. */
import { isObject, type JsonObject, member, sortedJson } from '../json-text.ts'
import { checkNesting } from '../limits.ts'
import { type Documents, schemaKeywords, tableKeywords } from './documents.ts'

/** Every value is of one kind, so `number` is a number that is no integer. */
export const kinds = ['null', 'boolean', 'integer', 'number', 'string', 'array', 'object'] as const
export type Kind = (typeof kinds)[number]

export interface Bound {
  readonly keyword: string
  readonly kinds: readonly Kind[]
  readonly limit: number | bigint
  readonly isUpper: boolean
  readonly isExclusive: boolean
}

export class Rule {
  kinds: readonly Kind[] = kinds
  /** Those of `enum` and `const`, as sorted JSON. */
  values?: ReadonlySet<string>
  bounds?: readonly Bound[]
  required?: ReadonlySet<string>
  properties?: ReadonlyMap<string, Rule>
  patternProperties?: ReadonlyMap<string, Rule>
  additionalProperties?: Rule
  propertyNames?: Rule
  prefixItems?: readonly Rule[]
  items?: Rule
  /** It includes the target of `$ref`. */
  allOf?: readonly Rule[]
  anyOf?: readonly Rule[]
  oneOf?: readonly Rule[]
  /** The keywords of `opaqueKeywords`, each with all that its meaning depends on. */
  opaque?: Map<string, unknown[]>
}

export const anything = new Rule()
const nothing = Object.assign(new Rule(), { kinds: [] })

/** Not a field of a rule, because rules that differ only in a default are the same. */
const withDefault = new WeakSet<Rule>()
export const hasDefault = (rule: Rule | undefined): boolean =>
  rule !== undefined && (withDefault.has(rule) || rule.allOf?.some(hasDefault) === true)

const numbers: readonly Kind[] = ['integer', 'number']

/** Keywords that are only compared for equality: the kinds that each restricts, and the keywords that belong to it. */
export const opaqueKeywords: Readonly<Record<string, readonly [readonly Kind[], ...string[]]>> = {
  pattern: [['string']],
  format: [['string', ...numbers]],
  multipleOf: [numbers],
  uniqueItems: [['array']],
  contains: [['array'], 'minContains', 'maxContains'],
  // Only where the schema names a draft before 2020. Validators disagree on it there.
  prefixItems: [['array'], 'items', 'additionalItems'],
  unevaluatedItems: [['array']],
  dependencies: [['object']],
  dependentRequired: [['object']],
  dependentSchemas: [['object']],
  unevaluatedProperties: [['object']],
  not: [kinds],
  if: [kinds, 'then', 'else'],
  $dynamicRef: [kinds],
  $recursiveRef: [kinds],
  // Only where it names a meta-schema, which validators have built in.
  $ref: [kinds],
}

const bounded: Readonly<Record<string, readonly Kind[]>> = {
  imum: numbers,
  Length: ['string'],
  Items: ['array'],
  Properties: ['object'],
}

/** `wholeText` is that of the schema and its references, any part of which a dynamic reference may mean. */
export function rulesOf(root: unknown, documents: Documents, wholeText: string): Rule {
  const rules = new Map<JsonObject, Rule>()
  function ruleOf(schema: unknown): Rule {
    if (!isObject(schema)) return schema === false ? nothing : anything
    if (!rules.has(schema)) rules.set(schema, new Rule())
    return rules.get(schema)!
  }

  function fill(rule: Rule, schema: JsonObject): void {
    const part = (keyword: string): unknown => {
      const value = schema[keyword]
      if (value === undefined) return undefined
      if (schemaKeywords.includes(keyword)) return Array.isArray(value) ? value.map(ruleOf) : ruleOf(value)
      if (!tableKeywords.includes(keyword)) return isObject(value) ? sortedJson(value) : value
      return new Map(
        Object.entries(value ?? {}).map(([name, each]) => [
          name,
          Array.isArray(each) ? sortedJson(each) : ruleOf(each),
        ]),
      )
    }
    const { type, nullable, required, items, $ref } = schema
    const rest = new Set(Object.keys(schema))
    if (type !== undefined) {
      const types = [type, nullable === true && 'null'].flat()
      rule.kinds = kinds.filter(kind => types.includes(kind) || (kind === 'integer' && types.includes('number')))
    }
    if (Array.isArray(schema['enum'])) rule.values = new Set(schema['enum'].map(sortedJson))
    if ('const' in schema)
      rule.values = new Set([sortedJson(schema['const'])].filter(value => rule.values?.has(value) ?? true))
    if (Array.isArray(required)) rule.required = new Set(required)
    if ('default' in schema) withDefault.add(rule)
    rule.bounds = boundsOf(schema)
    for (const keyword of [
      'properties',
      'patternProperties',
      'additionalProperties',
      'propertyNames',
      'allOf',
      'anyOf',
      'oneOf',
    ]) {
      Object.assign(rule, { [keyword]: part(keyword) })
    }
    // pydantic writes draft 2020 without saying so.
    const isUnnamed = member(root, '$schema') === undefined && !Array.isArray(items)
    if (isUnnamed || documents.draftAt(schema) === 2020) rest.delete('prefixItems')
    if (!rest.has('prefixItems')) {
      const [first, others] = Array.isArray(items) ? ['items', 'additionalItems'] : ['prefixItems', 'items']
      Object.assign(rule, { prefixItems: part(first), items: part(others) })
    }
    if (typeof $ref === 'string' && !/^https?:\/\/json-schema\.org\/draft/.test($ref)) {
      rule.allOf = [...(rule.allOf ?? []), ruleOf(documents.resolve($ref, schema))]
      rest.delete('$ref')
    }
    if (schema['uniqueItems'] === false) rest.delete('uniqueItems')
    for (const keyword of rest) {
      if (!Object.hasOwn(opaqueKeywords, keyword)) continue
      const [, ...companions] = opaqueKeywords[keyword]!
      const context = keyword.startsWith('unevaluated') ? rule : keyword.endsWith('Ref') && wholeText
      rule.opaque = (rule.opaque ?? new Map()).set(keyword, [part(keyword), ...companions.map(part), context])
    }
  }

  const top = ruleOf(root)
  // The loop also reaches the rules that it adds.
  for (const [schema, rule] of rules) fill(rule, schema)
  refuseLoops(rules.values())
  return top
}

function boundsOf(schema: JsonObject): Bound[] {
  return Object.keys(schema)
    .sort()
    .flatMap(keyword => {
      const [, start, side, what] =
        /^(m|exclusiveM(?=..imum))(in|ax)(imum|Length|Items|Properties)$/.exec(keyword) ?? []
      const limit = schema[keyword]
      if (what === undefined || (typeof limit !== 'number' && typeof limit !== 'bigint')) return []
      // In draft 4, a flag makes a bound exclusive.
      const isExclusive = start !== 'm' || (what === 'imum' && schema[`exclusiveM${side}imum`] === true)
      return { keyword, kinds: bounded[what]!, limit, isUpper: side === 'ax', isExclusive }
    })
}

/** No validator ends on a schema that applies itself to the same value again. */
function refuseLoops(rules: Iterable<Rule>): void {
  const isDone = new Map<Rule, boolean>()
  function visit(rule: Rule, depth: number): void {
    if (isDone.get(rule)) return
    if (isDone.has(rule)) throw new Error('a "$ref" leads back to itself without a property or an item in between')
    checkNesting(depth)
    isDone.set(rule, false)
    for (const part of [rule.allOf ?? [], rule.anyOf ?? [], rule.oneOf ?? []].flat()) visit(part, depth + 1)
    isDone.set(rule, true)
  }
  for (const rule of rules) visit(rule, 0)
}

/** Whether rules, or parts of them, are equal. Unlike `isDeepStrictEqual`, it visits a shared definition once. */
export function isSame(first: unknown, second: unknown): boolean {
  const seen = new Map<Rule, Set<unknown>>()
  const pairs = [[first, second]]
  for (const [a, b] of pairs) {
    if (a === b) continue
    if (typeof a !== 'object' || typeof b !== 'object' || !a || !b || a.constructor !== b.constructor) return false
    if (a instanceof Rule) {
      if (seen.get(a)?.has(b)) continue
      seen.set(a, (seen.get(a) ?? new Set()).add(b))
    }
    const left = entriesOf(a)
    const right = entriesOf(b)
    if (left.size !== right.size) return false
    for (const [key, value] of left) if (value !== right.get(key)) pairs.push([value, right.get(key)])
  }
  return true
}

const entriesOf = (value: object): ReadonlyMap<unknown, unknown> =>
  value instanceof Map ? value : new Map(value instanceof Set ? value.entries() : Object.entries(value))
