/** Sets of partitions. The key is a topic id, or for streams groups a role and a subtopology. No key has an empty set. */

export type Assignment = ReadonlyMap<string, ReadonlySet<number>>

/** Each partition with the member epoch in which it was assigned (KIP-1251). */
export type HeldAssignment = ReadonlyMap<string, ReadonlyMap<number, number>>

type Either = Assignment | HeldAssignment

export const nothing: ReadonlyMap<string, never> = new Map<string, never>()

export function has(assignment: Either, key: string, index: number): boolean {
  return assignment.get(key)?.has(index) ?? false
}

export function* eachPartition(assignment: Either): Generator<readonly [key: string, index: number]> {
  for (const [key, indexes] of assignment) for (const index of indexes.keys()) yield [key, index]
}

export function isSame(a: Either, b: Either): boolean {
  if (a === b) return true
  if (a.size !== b.size) return false
  for (const [key, indexes] of a) if (b.get(key)?.size !== indexes.size) return false
  return [...eachPartition(a)].every(([key, index]) => has(b, key, index))
}

/**
 * Builds an assignment from the (topic, partitions) pairs of a request or a stored record. A topic may be repeated or
 * have no partitions.
 */
export function assignmentOf(lists: Iterable<readonly [key: string, indexes: Iterable<number>]>): Assignment {
  const assignment = new Map<string, Set<number>>()
  for (const [key, indexes] of lists)
    for (const index of indexes) assignment.set(key, (assignment.get(key) ?? new Set<number>()).add(index))
  return assignment
}

export const unionOf = (a: Either, b: Either): Assignment =>
  assignmentOf([...a, ...b].map(([key, indexes]) => [key, indexes.keys()]))

export function hold(held: Map<string, Map<number, number>>, key: string, index: number, epoch: number): void {
  held.set(key, (held.get(key) ?? new Map<number, number>()).set(index, epoch))
}

/** The partition indexes in ascending order. */
export function indexesOf(indexes: ReadonlySet<number> | ReadonlyMap<number, number>): number[] {
  return [...indexes.keys()].sort((a, b) => a - b)
}
