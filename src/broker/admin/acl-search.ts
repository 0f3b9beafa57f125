/**
 * Finds the ACLs that match the filters of a request, in turns. All filters see the ACLs of one moment, and a filter
 * that names a resource, a principal or a host examines only the ACLs that have it.
 */

import { index } from '../../base/list-index.ts'
import type { Turns } from '../../io/turns.ts'
import { type Acl, type AclFilter, everyResource, matches, patternTypes } from '../../security/acl.ts'
import type { AclIndex } from '../../security/acl-index.ts'

/** Up to this many filters, the ACLs are not grouped, because that would cost more than it saves. */
const scansMax = 8
/** The cost of matching one ACL against a filter, in the items of a turn. */
const matchItems = 0.05

/** Returns the matches of each filter, in the order of `acls`. */
export async function searchAcls(
  acls: AclIndex,
  filters: readonly AclFilter[],
  isWanted: (acl: Acl) => boolean,
  turns: Turns,
): Promise<Acl[][]> {
  // The index may change between turns, so what the filters need of it is copied now.
  const all = [...acls.all()]
  const ofPrincipals = new Map<string | null, readonly Acl[]>([[null, all]])
  for (const { principal } of filters)
    if (principal !== null && !ofPrincipals.has(principal)) ofPrincipals.set(principal, [...acls.of(principal)])
  const groups = filters.length > scansMax ? new AclGroups() : null
  for (let at = 0; groups !== null && at < all.length; at++) {
    if (turns.isOver(0.5)) await turns.next()
    groups.add(all[at] as Acl, at)
  }
  const results: Acl[][] = []
  for (const filter of filters) {
    if (turns.isOver()) await turns.next()
    const found: Acl[] = []
    const own = ofPrincipals.get(filter.principal) as readonly Acl[]
    for (const acl of groups?.candidatesOf(filter, own.length)?.map(at => all[at] as Acl) ?? own) {
      if (turns.isOver(matchItems)) await turns.next()
      if (matches(filter, acl) && isWanted(acl)) found.push(acl)
    }
    results.push(found)
  }
  return results
}

/** The positions of ACLs, by resource name and by host. */
class AclGroups {
  readonly #byName = new Map<string, number[]>()
  readonly #byHost = new Map<string, number[]>()
  readonly #prefixLengths = new Set<number>()

  add({ resourceName, patternType, host }: Acl, at: number): void {
    index(this.#byName, resourceName, at)
    index(this.#byHost, host, at)
    if (patternType === patternTypes.PREFIXED) this.#prefixLengths.add(resourceName.length)
  }

  /** The shortest list of positions that includes every match, ascending. Null if none is shorter than `limit`. */
  candidatesOf({ resourceName, patternType, host }: AclFilter, limit: number): readonly number[] | null {
    const choices: number[][][] = []
    if (host !== null) choices.push([this.#byHost.get(host) ?? []])
    if (resourceName !== null) {
      const names = patternType === patternTypes.MATCH ? this.#patternsOf(resourceName) : [resourceName]
      choices.push(names.map(name => this.#byName.get(name) ?? []))
    }
    const sizeOf = (lists: number[][]) => lists.reduce((sum, { length }) => sum + length, 0)
    const [fewest] = choices.sort((a, b) => sizeOf(a) - sizeOf(b))
    if (fewest === undefined || sizeOf(fewest) >= limit) return null
    return fewest.length === 1 ? (fewest[0] as number[]) : fewest.flat().sort((a, b) => a - b)
  }

  #patternsOf(name: string): string[] {
    return [...new Set([name, everyResource, ...Array.from(this.#prefixLengths, length => name.slice(0, length))])]
  }
}
