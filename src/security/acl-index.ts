/**
 * All ACLs, indexed by resource. The cost of an authorization check depends on the number of ACLs for that resource,
 * not on the total. A deny overrides every allow. An allow for Read, Write, Delete or Alter implies Describe.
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

export class AclIndex {
  /** Incremented whenever an ACL is added or removed. */
  version = 0
  readonly #all = new Map<string, Acl>()
  readonly #byResource = new Map<string, Acl[]>()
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
    const before = this.#byResource.get(key)
    if (before === undefined) {
      this.#byResource.set(key, [acl])
      this.#countPrefix(acl, 1)
    } else before.push(acl)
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
    const rest = (this.#byResource.get(key) ?? []).filter(one => one !== known)
    if (rest.length > 0) this.#byResource.set(key, rest)
    else {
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
      for (const acl of rules) {
        if (found === 'silent') found = 'unmatched'
        if (!concerns(acl, question) || !covers(acl, question.operation)) continue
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
    const concerned = [...this.#all.values()].filter(
      acl => acl.resourceType === resourceType && concerns(acl, client) && covers(acl, operation),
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

  *#rulesFor(type: number, name: string): Iterable<readonly Acl[]> {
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

const concerns = (acl: Acl, { principal, alias, host }: Pick<AuthorizationRequest, 'principal' | 'alias' | 'host'>) =>
  (acl.principal === principal || acl.principal === alias || acl.principal === everyone) &&
  (acl.host === host || acl.host === everywhere)

function covers({ operation: ruled, permission }: Acl, asked: number): boolean {
  if (ruled === asked || ruled === operations.ALL) return true
  return permission === permissions.ALLOW && implying.get(asked)?.has(ruled) === true
}
