/** Divides the values that a writer's JSON Schema allows into cases without unions. A case may have more values, never fewer. */
import { RE2JS } from 're2js'
import { anything, type Bound, type Kind, kinds, type Rule } from './rules.ts'

interface Choice {
  /** The values satisfy all of these. */
  readonly rules: readonly Rule[]
  /** They satisfy none of these: the other branches of a `oneOf`. */
  readonly excluded: readonly Rule[]
}

export interface Case extends Choice {
  readonly kind: Kind
  /** As sorted JSON, if the case has only one. */
  readonly value?: string
}

/** Unions under `allOf` multiply. One that would exceed this is ignored, which only adds values. */
const choicesMax = 2000

export function casesOf(writer: readonly Rule[]): Case[] {
  return writer.reduce(narrow, [{ rules: [], excluded: [] }]).flatMap(choice => {
    const values = choice.rules.find(rule => rule.values)?.values
    const cases: Case[] = [...(values ?? ['null', 'true', 'false'])].map(value => ({
      ...choice,
      kind: kindOf(value),
      value,
    }))
    if (values === undefined) cases.push(...kinds.slice(2).map(kind => ({ ...choice, kind })))
    return cases.filter(each => !choice.rules.some(rule => isRuledOut(rule, each)))
  })
}

function narrow(before: Choice[], rule: Rule): Choice[] {
  if (before.every(each => each.rules.includes(rule))) return before
  let choices = (rule.allOf ?? []).reduce(
    narrow,
    before.map((each): Choice => ({ ...each, rules: [...each.rules, rule] })),
  )
  for (const union of [rule.anyOf, rule.oneOf]) {
    if (union === undefined || choices.length * union.length > choicesMax) continue
    choices = union.flatMap((branch, index) => {
      const others = union === rule.oneOf ? union.toSpliced(index, 1) : []
      return narrow(choices, branch).map(each => ({ ...each, excluded: [...each.excluded, ...others] }))
    })
  }
  return choices
}

function kindOf(json: string): Kind {
  const value: unknown = JSON.parse(json)
  return value === null
    ? 'null'
    : Array.isArray(value)
      ? 'array'
      : Number.isInteger(value)
        ? 'integer'
        : (typeof value as Kind)
}

/** Whether the rule's type or enum refuses the whole case. */
export const isRuledOut = (rule: Rule, { kind, value }: Case) =>
  !rule.kinds.includes(kind) || (value !== undefined && rule.values?.has(value) === false)

export const requires = ({ rules }: Case, name: string) => rules.some(rule => rule.required?.has(name))

/** Whether every value of the case is known to be within the bound. */
export function isWithin(written: Case, bound: Omit<Bound, 'keyword' | 'kinds'>): boolean {
  const { kind, value, rules } = written
  const known: (typeof bound)[] = rules.flatMap(rule => rule.bounds ?? []).filter(each => each.kinds.includes(kind))
  if (value !== undefined) known.push({ limit: measureOf(value), isUpper: bound.isUpper, isExclusive: false })
  if (kind !== 'integer' && kind !== 'number') known.push({ limit: 0, isUpper: false, isExclusive: false })
  return known.some(({ limit, isUpper, isExclusive }) => {
    if (isUpper !== bound.isUpper) return false
    const steps = isExclusive && kind === 'integer' && Number.isSafeInteger(limit)
    const last = steps ? Number(limit) + (isUpper ? -1 : 1) : limit
    const [low, high] = isUpper ? [last, bound.limit] : [bound.limit, last]
    return bound.isExclusive && (steps || !isExclusive) ? low < high : low <= high
  })
}

function measureOf(json: string): number | bigint {
  if (/^-?\d+$/.test(json)) return BigInt(json)
  const value = JSON.parse(json) as number | string | object
  return typeof value === 'number' ? value : typeof value === 'string' ? [...value].length : Object.keys(value).length
}

export const itemRule = (rule: Rule, index: number): Rule => rule.prefixItems?.[index] ?? rule.items ?? anything

/** The rules for a property. Where it is not known whether a pattern matches, they apply `possibly`, but not `certainly`. */
export function propertyRules(rule: Rule, name: string, applying: 'certainly' | 'possibly'): Rule[] {
  const inDoubt = applying === 'possibly'
  const patterns = [...(rule.patternProperties ?? [])].map(([pattern, each]) => ({
    each,
    isMatch: matches(pattern, name),
  }))
  const isAdditional = !patterns.some(({ isMatch }) => isMatch ?? !inDoubt)
  const own = rule.properties?.get(name) ?? (isAdditional ? rule.additionalProperties : undefined)
  return [...(own ? [own] : []), ...patterns.filter(({ isMatch }) => isMatch ?? inDoubt).map(({ each }) => each)]
}

/** RE2 takes linear time. Undefined for what it lacks, or may read unlike a validator. */
function matches(pattern: string, name: string): boolean | undefined {
  try {
    return /[^ -~]/.test(name) || /\[[:\]]|\[\^\]/.test(pattern)
      ? undefined
      : RE2JS.compile(pattern).matcher(name).find()
  } catch {
    return undefined
  }
}
