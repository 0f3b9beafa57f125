/**
 * A restored node that starts after the others have elected a controller loses its metadata, even if its backup is the
 * newest. Deleted topics and revoked access are then back, so the node names the differences for the operator.
 */
import { leaderEpochsPerGeneration } from '../../chain/segment.ts'
import { hasBegunSince } from '../../cluster/generations.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { User } from '../../cluster/security-state.ts'
import type { Node } from '../../node/node.ts'
import { generationOf } from '../../raft/generations.ts'
import { type Acl, nameOfCode, operations, patternTypes, permissions, resourceTypes } from '../../security/acl.ts'
import { listOf } from '../missing-records.ts'

export interface DiscardedMetadataDeps {
  readonly node: () => Pick<Node, 'metadata' | 'log'>
  readonly warn: (message: string) => void
}

/**
 * Call before the node starts, with the metadata of its backup. Call the result when the node has registered, and so
 * has the cluster's metadata.
 */
export function watchDiscardedMetadata({ node, warn }: DiscardedMetadataDeps, own: Metadata): () => void {
  const { entries, snapshot } = node().log
  const { index, term } = entries.at(-1) ?? snapshot ?? { index: 0, term: 0 }
  return () => {
    const { log, metadata } = node()
    if (index === 0 || reachesInGeneration(log, index, term) || hasLaterSegment(metadata, own)) return
    const differences = differencesOf(own, metadata)
    if (differences.length === 0) return
    warn(
      `the cluster has continued from another backup, which may be older than this node's. The backup of this node differs in these ways: ${differences.join('; ')}. Repeat those of these changes that you made before the restore and still want`,
    )
  }
}

/**
 * Whether the cluster's log reaches `index` before a generation after that of `term` begins. False if a snapshot hides
 * where it began.
 */
function reachesInGeneration({ entries, snapshot }: Node['log'], index: number, term: number): boolean {
  return [...(snapshot === null ? [] : [snapshot]), ...entries].some(
    one => one.index >= index && generationOf(one.term) <= generationOf(term),
  )
}

/** Whether the cluster has a segment from between the backup and the restore, which shows that its backup was newer. */
function hasLaterSegment(cluster: Metadata, own: Metadata): boolean {
  const isLater = ({ id }: { readonly id: number }) =>
    id >= own.nextSegmentId && !hasBegunSince(own.nextSegmentId, { nextSegmentId: id })
  return cluster.allPartitions().some(id => cluster.partition(id)?.chain.some(isLater))
}

function differencesOf(own: Metadata, cluster: Metadata): string[] {
  const ownUsers = own.security.users
  const users = cluster.security.users
  const ownAcls = aclsOf(own)
  const acls = aclsOf(cluster)
  const changed = [...ownUsers].filter(([name, user]) => keysOf(user) !== keysOf(users.get(name) ?? user))
  return Object.entries({
    'has deleted the topics': deletedTopics(own, cluster),
    'lacks the users': onlyIn(users, ownUsers),
    'also has the users': onlyIn(ownUsers, users),
    'has other passwords for the users': changed.map(([name]) => name),
    'lacks the ACLs': onlyIn(acls, ownAcls),
    'also has the ACLs': onlyIn(ownAcls, acls),
  }).flatMap(([what, names]) => (names.length === 0 ? [] : `it ${what} ${listOf(names)}`))
}

/** Leaves out the topics that were created after the restore: the new generation has raised the others' leader epochs. */
function deletedTopics(own: Metadata, cluster: Metadata): string[] {
  const leastEpoch = hasBegunSince(own.nextSegmentId, cluster) ? leaderEpochsPerGeneration : 0
  return [...cluster.byName]
    .filter(([name, id]) => own.byName.get(name) !== id)
    .filter(([, topicId]) => (cluster.partition({ topicId, index: 0 })?.leaderEpoch ?? 0) >= leastEpoch)
    .map(([name]) => name)
}

type Keyed = Pick<ReadonlySet<string>, 'keys' | 'has'>

const onlyIn = (one: Keyed, other: Keyed) => [...one.keys()].filter(key => !other.has(key))

const keysOf = ({ credentials }: User) =>
  Object.values(credentials)
    .map(({ storedKey }) => storedKey.toString('hex'))
    .sort()
    .join()

const aclsOf = ({ security }: Metadata) => new Set([...security.acls.all()].map(describe))

function describe({ permission, principal, operation, patternType, resourceType, resourceName, host }: Acl): string {
  const resource = `${nameOfCode(patternTypes, patternType)} ${nameOfCode(resourceTypes, resourceType)} ${resourceName}`
  return `[${nameOfCode(permissions, permission)} ${principal} ${nameOfCode(operations, operation)} on ${resource} from ${host}]`
}
