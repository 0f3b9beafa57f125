/**
 * Types and helpers that all assignors share. An assignor is a pure function, and its result does not depend on the
 * order of members or topics.
 */

/** Partition numbers by topic. The caller chooses the key of a topic; normally it is the topic's id. */
export type Assignment = ReadonlyMap<string, ReadonlySet<number>>

export interface AssignorMember {
  readonly memberId: string
  /** Set for a static member. */
  readonly instanceId?: string | null
  /** The keys (normally ids) of the subscribed topics. A topic that has no entry in `partitionCounts` is ignored. */
  readonly topics: ReadonlySet<string> | readonly string[]
  /**
   * The member's target assignment from the previous run. It may include partitions that no longer exist or are no
   * longer subscribed.
   */
  readonly previous: Assignment
}

/** The target assignments by member id. Every member has an entry, and no topic in an entry has an empty set. */
export type Targets = Map<string, Map<string, Set<number>>>

export type Assignor = (members: readonly AssignorMember[], partitionCounts: ReadonlyMap<string, number>) => Targets

export const compareText = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0)

export function emptyTargets(members: readonly AssignorMember[]): Targets {
  return new Map(members.map(({ memberId }) => [memberId, new Map()]))
}

export function assign(targets: Targets, { memberId }: AssignorMember, topic: string, partition: number): void {
  const target = targets.get(memberId)!
  target.set(topic, (target.get(topic) ?? new Set<number>()).add(partition))
}

/**
 * Maps each topic that has partitions to its subscribers, as ascending indexes into `members`. The map is sorted by
 * topic key.
 */
export function subscribersByTopic(
  members: readonly AssignorMember[],
  partitionCounts: ReadonlyMap<string, number>,
): Map<string, number[]> {
  const subscribers = new Map<string, number[]>()
  members.forEach((member, position) => {
    for (const topic of member.topics) {
      const known = subscribers.get(topic)
      if (known === undefined && (partitionCounts.get(topic) ?? 0) > 0) subscribers.set(topic, [position])
      else if (known !== undefined && known.at(-1) !== position) known.push(position)
    }
  })
  return new Map([...subscribers].sort(([a], [b]) => compareText(a, b)))
}
