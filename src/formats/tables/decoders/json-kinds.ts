/** Which kinds of values the parts of a JSON Schema allow, alone and together. */
import { type Kind, kinds, type Rule } from '../../schemas/json/rules.ts'

export type KnownKinds = Map<Rule, readonly Kind[]>

export function kindsOf(rule: Rule, known: KnownKinds): readonly Kind[] {
  if (known.has(rule)) return known.get(rule)!
  const of = (other: Rule) => kindsOf(other, known)
  const constraints = [
    ...(rule.allOf ?? []).map(of),
    ...[rule.anyOf, rule.oneOf].flatMap(branches => (branches ? [branches.flatMap(of)] : [])),
    ...(rule.values ? [[...rule.values].map(kindOfConstant)] : []),
  ]
  // Authors often leave out the type of an object that has properties.
  const own = rule.kinds.length === kinds.length && rule.properties ? (['object'] as const) : rule.kinds
  const found = own.filter(kind => constraints.every(allowed => allowed.includes(kind)))
  known.set(rule, found)
  return found
}

function kindOfConstant(json: string): Kind {
  const starts: Record<string, Kind> = { n: 'null', t: 'boolean', f: 'boolean', '"': 'string', '[': 'array' }
  return starts[json[0]!] ?? (json[0] === '{' ? 'object' : /^-?\d+$/.test(json) ? 'integer' : 'number')
}

/** Whether every string that a rule allows has the format `date-time`. */
export function isDateTime(rule: Rule, known: KnownKinds, seen = new Map<Rule, boolean>()): boolean {
  const is = (part: Rule) => seen.get(part) ?? isDateTime(part, known, seen)
  const found =
    rule.opaque?.get('format')?.[0] === 'date-time' ||
    !kindsOf(rule, known).includes('string') ||
    [rule.allOf?.some(is), rule.anyOf?.every(is), rule.oneOf?.every(is)].includes(true)
  seen.set(rule, found)
  return found
}

/** The rules, and all that they combine. */
export function partsOf(rules: readonly Rule[]): Rule[] {
  const parts = new Set(rules)
  // The loop also reaches the rules that it adds.
  for (const { allOf = [], anyOf = [], oneOf = [] } of parts)
    for (const part of [...allOf, ...anyOf, ...oneOf]) parts.add(part)
  return [...parts]
}

/** The way from an object or an array to one of its members. */
export interface Step {
  readonly from: 'object' | 'array'
  memberOf(rule: Rule): Rule | undefined
}

/** When a rule's declarations of a member pass a test. `open` means that one which fails may be the only one that applies. */
type Coverage = 'always' | 'open' | 'where declared' | 'undeclared'

const strongestFirst: readonly Coverage[] = ['always', 'open', 'where declared']

/**
 * Whether the declarations of the member at `path` that fail `test` only refine others: wherever one of them applies,
 * one that passes applies too.
 */
export function isOnlyRefined(root: Rule, path: readonly Step[], test: (rule: Rule) => boolean, known: KnownKinds) {
  const seen = path.map(() => new Map<Rule, Coverage>())

  function coverageOf(rule: Rule | undefined, depth: number): Coverage {
    if (rule === undefined) return 'undeclared'
    const step = path[depth]
    if (step === undefined) return test(rule) ? 'always' : 'open'
    if (!kindsOf(rule, known).includes(step.from)) return 'always'
    if (seen[depth]!.has(rule)) return seen[depth]!.get(rule)!
    const { allOf = [], anyOf, oneOf } = rule
    const of = (part: Rule) => coverageOf(part, depth)
    const choices = [anyOf, oneOf].flatMap(branches => (branches ? ofChoice(branches.map(of)) : []))
    const all = [coverageOf(step.memberOf(rule), depth + 1), ...allOf.map(of), ...choices]
    const found = strongestFirst.find(coverage => all.includes(coverage)) ?? 'undeclared'
    seen[depth]!.set(rule, found)
    return found
  }

  return coverageOf(root, 0) !== 'open'
}

function ofChoice(branches: readonly Coverage[]): Coverage {
  if (branches.includes('open')) return 'open'
  return new Set(branches).size === 1 ? branches[0]! : 'where declared'
}
