/**
 * All ACLs, indexed by resource and principal. The cost of an authorization check depends on the number of ACLs for
 * both, not on the total. A deny overrides every allow. An allow for Read, Write, Delete or Alter implies Describe.
 */
import { type Acl, everyResource, everywhere, operations, patternTypes, permissions, textOfAcl } from './acl.ts'
import { bitsOf, subnetOf } from './addresses.ts'
import { everyGroup, everyone, type Identity } from './principal.ts'

export interface AuthorizationRequest extends Identity {
  /** The client's address. */
  readonly host: string
  readonly operation: number
  readonly resourceType: number
  readonly resourceName: string
}

type Question = Omit<AuthorizationRequest, 'resourceName'>

/** `silent` means that no ACL exists for the resource, for any principal. */
export type Verdict = 'allowed' | 'denied' | 'silent'

/** Maps an operation to the operations that imply it. This applies only to allow ACLs, never to deny ACLs. */
const implying: ReadonlyMap<number, ReadonlySet<number>> = new Map<number, ReadonlySet<number>>([
  [operations.DESCRIBE, new Set([operations.READ, operations.WRITE, operations.DELETE, operations.ALTER])],
  [operations.DESCRIBE_CONFIGS, new Set([operations.ALTER_CONFIGS])],
])

/** Of two ACLs that match, the one with the lower rank decides: a deny before an allow, and then the older one. */
interface Ranked {
  readonly acl: Acl
  readonly rank: number
  /** The ACL's subnet, from `subnetOf`. Null if it names none, or if that is ignored. */
  readonly subnet: string | null
}

type ByPrincipal = Map<string, Map<Acl, Ranked>>

export class AclIndex {
  /** Incremented whenever an ACL is added or removed. */
  version = 0
  readonly #all = new Map<string, Acl>()
  readonly #ignoredSubnets = new Set<string>()
  readonly #byResource = new Map<string, ByPrincipal>()
  readonly #byPrincipal: ByPrincipal = new Map()
  /** For each resource type, the number of prefixed patterns of each length. */
  readonly #prefixLengths = new Map<number, Map<number, number>>()

  get size(): number {
    return this.#all.size
  }

  /** All ACLs, in insertion order. */
  all(): Iterable<Acl> {
    return this.#all.values()
  }

  /** The ACLs that name exactly this principal, in insertion order. */
  of(principal: string): Iterable<Acl> {
    return this.#byPrincipal.get(principal)?.keys() ?? []
  }

  /** Whether the ACL is stored with a subnet that matches no client. */
  ignoresSubnet(acl: Acl): boolean {
    return this.#ignoredSubnets.size > 0 && this.#ignoredSubnets.has(textOfAcl(acl))
  }

  matchesSubnet(acl: Acl): boolean {
    return subnetOf(acl.host) !== null && !this.ignoresSubnet(acl)
  }

  /**
   * Returns false if the ACL already exists. Release 0.7.0 stored subnets and never matched them, and its log must
   * replay as it did. Such an ACL is added without `matchesSubnet`.
   */
  add(acl: Acl, matchesSubnet = true): boolean {
    const text = textOfAcl(acl)
    if (this.#all.has(text)) return false
    this.version++
    const subnet = subnetOf(acl.host)
    if (subnet !== null && !matchesSubnet) this.#ignoredSubnets.add(text)
    this.#all.set(text, acl)
    const key = keyOf(acl.resourceType, acl.patternType, acl.resourceName)
    const rules = this.#byResource.get(key) ?? new Map()
    if (rules.size === 0) this.#countPrefix(acl, 1)
    this.#byResource.set(key, rules)
    const rank = this.version - (acl.permission === permissions.DENY ? Number.MAX_SAFE_INTEGER : 0)
    const ranked = { acl, rank, subnet: matchesSubnet ? subnet : null }
    for (const index of [rules, this.#byPrincipal])
      index.set(acl.principal, (index.get(acl.principal) ?? new Map()).set(acl, ranked))
    return true
  }

  /** Returns false if the ACL does not exist. */
  remove(acl: Acl): boolean {
    const text = textOfAcl(acl)
    const known = this.#all.get(text)
    if (known === undefined) return false
    this.version++
    this.#all.delete(text)
    this.#ignoredSubnets.delete(text)
    const key = keyOf(acl.resourceType, acl.patternType, acl.resourceName)
    const rules = this.#byResource.get(key) as ByPrincipal
    for (const index of [rules, this.#byPrincipal]) {
      const own = index.get(acl.principal)
      own?.delete(known)
      if (own?.size === 0) index.delete(acl.principal)
    }
    if (rules.size === 0) {
      this.#byResource.delete(key)
      this.#countPrefix(acl, -1)
    }
    return true
  }

  decide(question: AuthorizationRequest): Verdict {
    const found = this.deciding(question)
    if (typeof found === 'string') return found === 'silent' ? 'silent' : 'denied'
    return found.permission === permissions.DENY ? 'denied' : 'allowed'
  }

  /**
   * Returns a matching deny ACL, or else the first matching allow. `unmatched` means that the resource has ACLs, but
   * none matches.
   */
  deciding(question: AuthorizationRequest): Acl | 'unmatched' | 'silent' {
    let found: Acl | 'unmatched' | 'silent' = 'silent'
    for (const rules of this.#rulesFor(question.resourceType, question.resourceName)) {
      const acl = overOwn(rules, question, strongest, undefined)?.acl
      if (acl?.permission === permissions.DENY) return acl
      if (typeof found === 'string') found = acl ?? 'unmatched'
    }
    return found
  }

  /**
   * Whether the ACLs allow the principal this operation on at least one resource of the type, existing or not. Only
   * allow ACLs that are in reach count.
   */
  allowsAny(question: Question, isInReach: (acl: Acl) => boolean = () => true): boolean {
    const concerned = overOwn(this.#byPrincipal, question, collect, [])
    const denied = concerned.filter(({ permission }) => permission === permissions.DENY)
    const isDenied = ({ patternType, resourceName }: Acl) =>
      denied.some(deny =>
        deny.patternType === patternTypes.PREFIXED
          ? resourceName.startsWith(deny.resourceName)
          : deny.resourceName === everyResource ||
            (patternType === patternTypes.LITERAL && deny.resourceName === resourceName),
      )
    return concerned.some(acl => acl.permission === permissions.ALLOW && isInReach(acl) && !isDenied(acl))
  }

  *#rulesFor(type: number, name: string): Iterable<ByPrincipal> {
    const literal = this.#byResource.get(keyOf(type, patternTypes.LITERAL, name))
    if (literal !== undefined) yield literal
    const forAll =
      name === everyResource ? undefined : this.#byResource.get(keyOf(type, patternTypes.LITERAL, everyResource))
    if (forAll !== undefined) yield forAll
    for (const length of this.#prefixLengths.get(type)?.keys() ?? []) {
      if (length > name.length) continue
      const prefixed = this.#byResource.get(keyOf(type, patternTypes.PREFIXED, name.slice(0, length)))
      if (prefixed !== undefined) yield prefixed
    }
  }

  #countPrefix({ patternType, resourceType, resourceName }: Acl, change: 1 | -1): void {
    if (patternType !== patternTypes.PREFIXED) return
    const lengths = this.#prefixLengths.get(resourceType) ?? new Map<number, number>()
    this.#prefixLengths.set(resourceType, lengths)
    const count = (lengths.get(resourceName.length) ?? 0) + change
    if (count === 0) lengths.delete(resourceName.length)
    else lengths.set(resourceName.length, count)
  }
}

const keyOf = (type: number, patternType: number, name: string) => `${type} ${patternType} ${name}`

/** Folds the ACLs for the client's names that match the question. Every check runs this, so it builds no list. */
function overOwn<T>(rules: ByPrincipal, question: Question, step: (before: T, one: Ranked) => T, start: T): T {
  const { principal, alias, groups } = question
  let result = over(rules.get(principal), question, step, start)
  result = over(rules.get(everyone), question, step, result)
  if (alias !== undefined) result = over(rules.get(alias), question, step, result)
  if (groups === undefined || groups.length === 0) return result
  for (const group of groups) result = over(rules.get(group), question, step, result)
  return over(rules.get(everyGroup), question, step, result)
}

function over<T>(
  own: Map<Acl, Ranked> | undefined,
  question: Question,
  step: (before: T, one: Ranked) => T,
  start: T,
): T {
  if (own === undefined) return start
  let result = start
  let bits: string | undefined
  for (const one of own.values()) {
    const { acl, subnet } = one
    if (subnet !== null) bits ??= bitsOf(question.host)
    const isFromHost =
      subnet === null ? acl.host === question.host || acl.host === everywhere : bits?.startsWith(subnet)
    if (isFromHost && acl.resourceType === question.resourceType && covers(acl, question.operation))
      result = step(result, one)
  }
  return result
}

const strongest = (before: Ranked | undefined, one: Ranked): Ranked | undefined =>
  before !== undefined && before.rank < one.rank ? before : one

function collect(found: Acl[], { acl }: Ranked): Acl[] {
  found.push(acl)
  return found
}

function covers({ operation: ruled, permission }: Acl, asked: number): boolean {
  if (ruled === asked || ruled === operations.ALL) return true
  return permission === permissions.ALLOW && implying.get(asked)?.has(ruled) === true
}
