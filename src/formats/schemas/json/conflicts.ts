/**
 * Proves that a reader's JSON Schema accepts every value that a writer's allows. What it cannot prove is a conflict.
 * A property with a default counts as present, because the libraries that generate such schemas fill it in.
 */
import { conflictsMax } from '../limits.ts'
import { type Case, casesOf, isRuledOut, isWithin, itemRule, propertyRules, requires } from './cases.ts'
import { anything, hasDefault, isSame, opaqueKeywords, Rule } from './rules.ts'

/** Each is the rest of a path, a colon and the rule. */
type Conflicts = readonly string[]

/** How many levels of properties are searched for one that tells the branches of a `oneOf` apart. */
const discriminatorDepthMax = 3

const anyName = Object.assign(new Rule(), { kinds: ['string'] })

const openWriter =
  ': the reader restricts this property, but the writer allows additional properties, so its records may have any value ' +
  'under this name. A property can be added only if the writer has "additionalProperties": false'

export const jsonConflicts = (reader: Rule, writer: Rule): string[] =>
  under('$', new Comparison().compare(reader, [writer]))

class Comparison {
  readonly #ids = new Map<Rule, number>()
  readonly #results = new Map<string, Conflicts>()
  /** Pairs that are being compared count as compatible, which ends a recursion. If one is not, all results since are void. */
  readonly #assumed: string[] = []

  /** The writer's values satisfy all of its rules. */
  compare(reader: Rule, writer: readonly Rule[]): Conflicts {
    if (reader === anything) return []
    const key = [reader, ...new Set(writer)].map(rule => this.#idOf(rule)).join()
    const known = this.#results.get(key)
    if (known) return known
    const start = this.#assumed.push(key)
    this.#results.set(key, [])
    if (writer.some(rule => isSame(reader, rule))) return []
    const found = distinct(casesOf(writer).flatMap(each => this.#accept(reader, each)))
    if (found.length > 0) for (const later of this.#assumed.splice(start - 1)) this.#results.delete(later)
    this.#results.set(key, found)
    return found
  }

  #idOf(rule: Rule): number {
    if (!this.#ids.has(rule)) this.#ids.set(rule, this.#ids.size)
    return this.#ids.get(rule)!
  }

  #accept(reader: Rule, written: Case): Conflicts {
    const { kind, value } = written
    if (reader.kinds.length === 0) return [': the writer allows a value here, and the reader allows none']
    if (!reader.kinds.includes(kind)) return [`: the writer allows the type ${kind}, and the reader does not`]
    if (reader.values && !reader.values.has(value!)) {
      return [
        value
          ? `: the reader's enum lacks the writer's ${describe(written)}`
          : ': the reader has an enum, and the writer has none',
      ]
    }
    const found = [
      ...(reader.bounds ?? [])
        .filter(bound => bound.kinds.includes(kind) && !isWithin(written, bound))
        .map(({ keyword, limit }) => `: the writer allows values beyond the reader's "${keyword}" of ${limit}`),
      ...opaqueConflicts(reader, written),
      ...(kind === 'object' ? this.#properties(reader, written) : kind === 'array' ? this.#items(reader, written) : []),
      ...(reader.allOf ?? []).flatMap(part => this.#accept(part, written)),
      ...this.#union(reader, 'anyOf', written),
      ...this.#union(reader, 'oneOf', written),
    ]
    return found.length > 0 && written.rules.some(rule => isSame(reader, rule)) ? [] : distinct(found)
  }

  #union(reader: Rule, keyword: 'anyOf' | 'oneOf', written: Case): Conflicts {
    const branches = reader[keyword]?.filter(branch => !isDisjoint(branch, written, 0))
    if (branches === undefined) return []
    const accepts = (branch: Rule) => this.#accept(branch, written).length === 0
    const isOnly = (branch: Rule) =>
      keyword === 'anyOf' ||
      branches.every((other, index) => index === branches.indexOf(branch) || this.#isExcluded(other, written))
    // A branch that requires what the writer never has is disjoint, and may still accept the case with a default.
    const possible = [...new Set([...branches, ...reader[keyword]!])]
    if (possible.some(branch => accepts(branch) && isOnly(branch))) return []
    if (written.rules.some(rule => isSame(reader[keyword], rule[keyword]))) return []
    if (branches.some(accepts)) {
      return [
        `: the writer's ${describe(written)} may match several branches of the reader's "oneOf". Use "anyOf", or a required property with a "const" in each branch`,
      ]
    }
    // The only branch of the right type tells more than the union does.
    const closest =
      branches.length > 0
        ? branches
        : reader[keyword]!.filter(branch => !isDisjoint(branch, written, discriminatorDepthMax))
    if (closest.length === 1) {
      const found = this.#accept(closest[0]!, written)
      if (found.length > 0) return found
    }
    return [`: no branch of the reader's "${keyword}" accepts the writer's ${describe(written)}`]
  }

  /** Whether the values that the case shares with `branch` match two branches of the writer's `oneOf`, and so are never written. */
  #isExcluded(branch: Rule, { rules, excluded, kind }: Case): boolean {
    if (excluded.some(rule => isSame(branch, rule))) return true
    return casesOf([...rules, branch])
      .filter(shared => shared.kind === kind)
      .every(shared => excluded.some(rule => this.#accept(rule, { ...shared, excluded: [] }).length === 0))
  }

  #properties(reader: Rule, written: Case): Conflicts {
    const found = [...(reader.required ?? [])]
      .filter(name => !requires(written, name) && !hasDefault(reader.properties?.get(name)))
      .map(name => `.${name}: the reader requires this property, and the writer does not`)
    for (const name of new Set([reader, ...written.rules].flatMap(rule => [...(rule.properties?.keys() ?? [])]))) {
      const writer = writtenProperty(written, name)
      const conflicts = propertyRules(reader, name, 'possibly').flatMap(rule => this.compare(rule, writer))
      const isOpen = writer.every(rule => rule === anything) && !written.rules.some(rule => rule.properties?.has(name))
      found.push(...under(`.${name}`, isOpen && conflicts.length > 0 ? [openWriter] : conflicts))
    }
    const names = [anyName, ...written.rules.flatMap(rule => rule.propertyNames ?? [])]
    found.push(...under('.(names)', this.compare(reader.propertyNames ?? anything, names)))
    // What is left are the names that neither lists. It is enough that one rule of the writer restricts them.
    const unlisted = (read: Rule, possible: (rule: Rule) => Rule[]) =>
      [...written.rules.toReversed(), anything]
        .map(rule => possible(rule).flatMap(each => this.compare(read, [each])))
        .reduce((best, each) => (each.length < best.length ? each : best))
    const others = (rule: Rule, except?: ReadonlyMap<string, Rule>) => [
      rule.additionalProperties ?? anything,
      ...[...(rule.patternProperties ?? [])].flatMap(([pattern, each]) => (except?.has(pattern) ? [] : each)),
    ]
    for (const [pattern, read] of reader.patternProperties ?? []) {
      found.push(
        ...under(
          `./${pattern}/`,
          unlisted(read, rule => [rule.patternProperties?.get(pattern) ?? others(rule)].flat()),
        ),
      )
    }
    const additional = unlisted(reader.additionalProperties ?? anything, rule => others(rule, reader.patternProperties))
    const isClosed = additional.length > 0 && reader.additionalProperties?.kinds.length === 0
    return found.concat(
      isClosed ? ': the writer allows additional properties, and the reader does not' : under('.*', additional),
    )
  }

  #items(reader: Rule, written: Case): Conflicts {
    const listed = Math.max(...[reader, ...written.rules].map(rule => rule.prefixItems?.length ?? 0))
    const found: string[] = []
    for (
      let index = 0;
      index <= listed && !isWithin(written, { limit: index, isUpper: true, isExclusive: false });
      index++
    ) {
      const writer = written.rules.map(rule => itemRule(rule, index))
      found.push(...under(index < listed ? `[${index}]` : '[]', this.compare(itemRule(reader, index), writer)))
    }
    return found
  }
}

function opaqueConflicts(reader: Rule, { kind, rules }: Case): Conflicts {
  return [...(reader.opaque ?? [])].flatMap(([keyword, read]) => {
    if (!opaqueKeywords[keyword]![0].includes(kind)) return []
    const written = rules.map(rule => rule.opaque?.get(keyword))
    if (written.some(each => isSame(read, each) || (keyword === 'multipleOf' && divides(read[0], each?.[0])))) return []
    return `: the reader's "${keyword}" is not the same as the writer's, and such a change could not be checked`
  })
}

const divides = (factor: unknown, multiple: unknown) =>
  Number.isSafeInteger(factor) && Number.isSafeInteger(multiple) && Number(multiple) % Number(factor) === 0

/** Whether the rule is known to accept no value of the case. */
function isDisjoint(rule: Rule, written: Case, depth: number): boolean {
  const refuses = (part: Rule) => isDisjoint(part, written, depth)
  if (
    isRuledOut(rule, written) ||
    rule.allOf?.some(refuses) ||
    rule.anyOf?.every(refuses) ||
    rule.oneOf?.every(refuses)
  )
    return true
  if (written.kind !== 'object' || depth === discriminatorDepthMax) return false
  const defaults = written.rules.flatMap(each => [...(each.properties ?? [])].filter(([, part]) => hasDefault(part)))
  return [rule, ...written.rules]
    .flatMap(each => [...(each.required ?? [])])
    .concat(defaults.map(([name]) => name))
    .some(name => {
      const read = propertyRules(rule, name, 'certainly')
      return casesOf(writtenProperty(written, name)).every(each => read.some(part => isDisjoint(part, each, depth + 1)))
    })
}

const writtenProperty = ({ rules }: Case, name: string) => rules.flatMap(rule => propertyRules(rule, name, 'certainly'))
const describe = ({ kind, value }: Case) => value?.slice(0, 100) ?? kind
const under = (step: string, found: Conflicts) => found.map(each => step + each)
const distinct = (found: Conflicts) => [...new Set(found)].slice(0, conflictsMax)
