/**
 * All ACLs, indexed by resource and principal. The cost of an authorization check depends on the number of ACLs for
 * both, not on the total. A deny overrides every allow. An allow for Read, Write, Delete or Alter implies Describe.
 */
import { type Acl, everyResource, everywhere, operations, patternTypes, permissions, textOfAcl } from './acl.ts'
import { everyone, type Identity } from './principal.ts'

export interface AuthorizationRequest extends Identity {
  /** The client's address. */
  readonly host: string
  readonly operation: number
  readonly resourceType: number
  readonly resourceName: string
}

/** `silent` means that no ACL exists for the resource, for any principal. */
export type Verdict = 'allowed' | 'denied' | 'silent'

/** Maps an operation to the operations that imply it. This applies only to allow ACLs, never to deny ACLs. */
const implying: ReadonlyMap<number, ReadonlySet<number>> = new Map<number, ReadonlySet<number>>([
  [operations.DESCRIBE, new Set([operations.READ, operations.WRITE, operations.DELETE, operations.ALTER])],
  [operations.DESCRIBE_CONFIGS, new Set([operations.ALTER_CONFIGS])],
])

/** For each principal, its ACLs, each with a number that gives the order of insertion. */
type ByPrincipal = Map<string, Map<Acl, number>>

export class AclIndex {
  /** Incremented whenever an ACL is added or removed. */
  version = 0
  readonly #all = new Map<string, Acl>()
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

  /** Returns false if the ACL already exists. */
  add(acl: Acl): boolean {
    const text = textOfAcl(acl)
    if (this.#all.has(text)) return false
    this.version++
    this.#all.set(text, acl)
    const key = keyOf(acl.resourceType, acl.patternType, acl.resourceName)
    const rules = this.#byResource.get(key) ?? new Map()
    if (rules.size === 0) this.#countPrefix(acl, 1)
    this.#byResource.set(key, rules)
    for (const index of [rules, this.#byPrincipal])
      index.set(acl.principal, (index.get(acl.principal) ?? new Map()).set(acl, this.version))
    return true
  }

  /** Returns false if the ACL does not exist. */
  remove(acl: Acl): boolean {
    const text = textOfAcl(acl)
    const known = this.#all.get(text)
    if (known === undefined) return false
    this.version++
    this.#all.delete(text)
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
      if (found === 'silent') found = 'unmatched'
      for (const acl of concerning(rules, question)) {
        if (!covers(acl, question.operation)) continue
        if (acl.permission === permissions.DENY) return acl
        if (found === 'unmatched') found = acl
      }
    }
    return found
  }

  /**
   * Whether the ACLs allow the principal this operation on at least one resource of the type, existing or not. Only
   * allow ACLs that are in reach count.
   */
  allowsAny(
    { operation, resourceType, ...client }: Omit<AuthorizationRequest, 'resourceName'>,
    isInReach: (acl: Acl) => boolean = () => true,
  ): boolean {
    const concerned = concerning(this.#byPrincipal, client).filter(
      acl => acl.resourceType === resourceType && covers(acl, operation),
    )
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

/** The ACLs that apply to a client, in insertion order. */
function concerning(
  rules: ByPrincipal,
  { principal, alias, host }: Pick<AuthorizationRequest, 'principal' | 'alias' | 'host'>,
): Acl[] {
  const found: [Acl, number][] = []
  for (const name of alias === undefined ? [principal, everyone] : [principal, alias, everyone]) {
    for (const entry of rules.get(name) ?? [])
      if (entry[0].host === host || entry[0].host === everywhere) found.push(entry)
  }
  return found.sort((a, b) => a[1] - b[1]).map(([acl]) => acl)
}

function covers({ operation: ruled, permission }: Acl, asked: number): boolean {
  if (ruled === asked || ruled === operations.ALL) return true
  return permission === permissions.ALLOW && implying.get(asked)?.has(ruled) === true
}
