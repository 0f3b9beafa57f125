/**
 * Groups that the broker itself uses. They have offsets but no members: clients cannot join them, and their offsets
 * never expire.
 */

/** The group whose offsets are the per-topic cursors of the text protocol's `GET`. */
export const textGroupId = 'text'

/**
 * This prefix plus a share group's id is the id of an internal share group, which tracks which dead letters of the
 * first group were retried. ListGroups omits the internal group.
 */
export const retryGroupPrefix = '__retry.'

const internal: ReadonlySet<string> = new Set([textGroupId])

export function isInternalGroup(groupId: string): boolean {
  return internal.has(groupId)
}
