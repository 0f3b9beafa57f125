/**
 * Reads and changes group configs for handlers, coordinators and partition leaders. The configs are part of the cluster
 * metadata, so every node has the configs of all groups.
 */

import type { TopicId } from '../../base/ids.ts'
import { type GroupConfigRecord, StoredGroupConfigs } from '../../cluster/group-configs.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import { queueMark } from '../../config/queue-defaults.ts'
import type { MetadataApi } from './metadata-api.ts'

type Configs = ReadonlyMap<string, string>

/**
 * The maximum number of groups with config overrides. Every node keeps these configs in memory, and every metadata
 * snapshot contains them.
 */
export const configuredGroupsMax = 10_000
/** The same, including the queues that have only their mark. */
const markedGroupsMax = 200_000
const groupIdCharsMax = 1000
/** The maximum number of attempts for a change that conflicts with concurrent changes. */
const attemptsMax = 100
/**
 * A config change gives up after this many failed attempts to catch up with the cluster metadata. Each takes a second,
 * so together they outlast a controller election.
 */
const catchUpMissesMax = 10

export interface GroupConfigRefusal {
  readonly error: 'INVALID_CONFIG' | 'INVALID_REQUEST' | 'POLICY_VIOLATION' | 'REQUEST_TIMED_OUT'
  readonly message: string
}

export interface GroupConfigChange<Refusal> {
  /** Computes and validates the group's new overrides. Called again after a conflict with a concurrent change. */
  readonly apply: (before: Configs) => Configs | Refusal
  readonly validateOnly?: boolean
  readonly onChanged?: (before: Configs, after: Configs) => void
}

/** The entry among a group's configs that says when its queue was deleted. Clients can neither see nor set it. */
const deletedMark = 'tidelog.deleted.ms'

export interface MarkedConfigs extends GroupConfigRecord {
  readonly groupId: string
  readonly deletedMs: number
}

/** Implemented by `broker/queues/deleted-queues.ts`. */
export interface DeletedQueueHooks {
  /** Runs `remove`, which deletes a share group with queues on these topics, unless the group has active workers. */
  delete<T extends { readonly error: string }>(
    groupId: string,
    topicIds: readonly TopicId[],
    remove: () => Promise<T>,
  ): Promise<T | { readonly error: 'NON_EMPTY_GROUP' | 'COORDINATOR_NOT_AVAILABLE' }>
  /** Called when a share group's last queue has been deleted. Never rejects. */
  note(groupId: string): Promise<void>
  /** Frees the configs of the queues that were deleted first. Returns false if their coordinators do not respond. */
  makeRoom(): Promise<boolean>
}

const nothingStored = new StoredGroupConfigs(() => {})

export class GroupConfigApi {
  deletedQueues: DeletedQueueHooks | null = null
  /** Called when this node creates or loads a share group. */
  readonly shareGroupListeners = new Set<() => void>()
  readonly #metadata: MetadataApi

  constructor(metadata: MetadataApi) {
    this.#metadata = metadata
  }

  /** The group's config overrides according to this node's metadata. Returns the same object until they change. */
  overrides(groupId: string): Configs {
    return this.#stored.of(groupId).configs
  }

  /** The groups that have overrides. `withQueues` adds the queues that have none. */
  groupIds(withQueues = false): string[] {
    return [...this.#stored.records.keys()].filter(groupId => withQueues || this.isConfigured(groupId))
  }

  /** Whether a client has set one of the group's configs. */
  isConfigured(groupId: string): boolean {
    return this.overrides(groupId)
      .keys()
      .some(name => !isMark(name))
  }

  /** Whether the group was opened as a queue, and so has the defaults of queues. */
  isQueue(groupId: string): boolean {
    return this.overrides(groupId).has(queueMark)
  }

  /** Whether a client has deleted the queue, and none has opened it since. */
  isDeletedQueue(groupId: string): boolean {
    return this.overrides(groupId).get(queueMark) === 'deleted'
  }

  /** Returns null once the new overrides are durable and applied on this node. */
  async change<Refusal extends { readonly error: string }>(
    groupId: string,
    { apply, validateOnly = false, onChanged }: GroupConfigChange<Refusal>,
  ): Promise<Refusal | GroupConfigRefusal | null> {
    if (groupId === '') return { error: 'INVALID_REQUEST', message: 'The group id is empty.' }
    for (let attempt = 0, misses = 0; attempt < attemptsMax; attempt++) {
      // Catch up with the cluster metadata first. Otherwise a lagging node that has not seen a config yet would treat
      // its removal as already done.
      if (!(await this.#metadata.catchUp())) {
        if (++misses === catchUpMissesMax) return undecided
        continue
      }
      const { version, configs: stored } = this.#stored.of(groupId)
      const before: Configs = new Map([...stored].filter(([name]) => !isMark(name)))
      const after = apply(before)
      if ('error' in after) return after
      const next = withMarksOf(stored, after)
      if (areEqual(stored, next)) return null
      const refusal = before.size === 0 ? this.#whyNoNewGroup(groupId) : null
      if (refusal !== null || validateOnly) return refusal
      if (before.size === 0 && this.#isFull) {
        if (await this.deletedQueues?.makeRoom()) continue
        return noRoomYet
      }
      const outcome = await this.#replace(groupId, version, next)
      if (outcome === null) return undecided
      if (outcome.ok) {
        onChanged?.(before, after)
        return null
      }
    }
    return { error: 'REQUEST_TIMED_OUT', message: "The group's configs were changed concurrently; try again." }
  }

  /** Marks a group's configs, if it has any, as those of a deleted queue. With `endsWorkers`, no take starts it anew. */
  markDeleted(groupId: string, deletedMs: number, endsWorkers: boolean): Promise<GroupConfigRefusal | null> {
    return this.#mark(groupId, configs => {
      if (configs.size === 0) return configs
      const after = new Map(configs).set(deletedMark, String(deletedMs))
      return endsWorkers && configs.has(queueMark) ? after.set(queueMark, 'deleted') : after
    })
  }

  /** Undoes `markDeleted`. With `isQueue`, the group also gets the defaults of queues. */
  markOpen(groupId: string, isQueue: boolean): Promise<GroupConfigRefusal | null> {
    return this.#mark(groupId, configs => (isQueue ? reopened(configs).set(queueMark, 'true') : reopened(configs)))
  }

  async #mark(groupId: string, apply: (before: Configs) => Configs): Promise<GroupConfigRefusal | null> {
    for (let attempt = 0; attempt < catchUpMissesMax; attempt++) {
      const isCurrent = await this.#metadata.catchUp()
      const { version, configs } = this.#stored.of(groupId)
      const after = apply(configs)
      // A queue that is marked already can be opened without a controller.
      if (areEqual(configs, after)) return null
      if (!isCurrent) continue
      if (configs.size === 0 && this.#stored.records.size >= markedGroupsMax) {
        if (this.marked().length === 0) return tooManyQueues
        await this.deletedQueues?.makeRoom()
      } else if ((await this.#replace(groupId, version, after, markedGroupsMax))?.ok) return null
    }
    return undecided
  }

  /** The configs of the queues that were deleted up to that time, oldest first. */
  marked(untilMs = Number.POSITIVE_INFINITY): MarkedConfigs[] {
    const found: MarkedConfigs[] = []
    for (const [groupId, { version, configs }] of this.#stored.records) {
      const deletedMs = Number(configs.get(deletedMark))
      if (deletedMs <= untilMs) found.push({ groupId, version, configs, deletedMs })
    }
    return found.sort((a, b) => a.version - b.version)
  }

  /** Removes marked configs, or only their mark. Returns false if they have changed since, or the outcome is unknown. */
  async settle({ groupId, version, configs }: MarkedConfigs, how: 'keep' | 'remove'): Promise<boolean> {
    return (await this.#replace(groupId, version, how === 'keep' ? reopened(configs) : new Map()))?.ok === true
  }

  #replace(groupId: string, version: number, after: Configs, max?: number): Promise<Outcome | null> {
    const configs = [...after].map(([name, value]) => ({ name, value }))
    const groupsMax = max ?? configuredGroupsMax + this.#stored.records.size - this.#configuredCount
    return this.#metadata.decide({ do: 'configureGroup', groupId, version, configs, groupsMax })
  }

  get #isFull(): boolean {
    return this.#configuredCount >= configuredGroupsMax
  }

  /** Exact only where it matters, because counting takes a scan. */
  get #configuredCount(): number {
    const { size } = this.#stored.records
    return size < configuredGroupsMax ? size : this.groupIds().length
  }

  get #stored(): StoredGroupConfigs {
    return this.#metadata.current?.groupConfigs ?? nothingStored
  }

  #whyNoNewGroup(groupId: string): GroupConfigRefusal | null {
    if (groupId.length <= groupIdCharsMax) return this.#isFull && this.marked().length === 0 ? tooMany : null
    const message = `The id of a group with configs has at most ${groupIdCharsMax} characters.`
    return { error: 'INVALID_REQUEST', message }
  }
}

const isMark = (name: string) => name === deletedMark || name === queueMark

const areEqual = (a: Configs, b: Configs) => a.size === b.size && [...a].every(([name, value]) => b.get(name) === value)

function reopened(configs: Configs): Map<string, string> {
  const after = new Map(configs)
  after.delete(deletedMark)
  return after.has(queueMark) ? after.set(queueMark, 'true') : after
}

/** A queue stays one. Configs that are set after its deletion are for a future group, and must not expire. */
function withMarksOf(stored: Configs, configs: Configs): Configs {
  if (!stored.has(queueMark)) return configs
  if (configs.size === 0) return new Map([...stored].filter(([name]) => isMark(name)))
  return new Map(configs).set(queueMark, 'true')
}

const undecided: GroupConfigRefusal = {
  error: 'REQUEST_TIMED_OUT',
  message: 'The controller did not respond; the change may still be applied.',
}

const noRoomYet: GroupConfigRefusal = {
  error: 'REQUEST_TIMED_OUT',
  message: 'The configs of deleted queues must make room first, and their coordinator did not respond; try again.',
}

const tooManyQueues: GroupConfigRefusal = {
  error: 'POLICY_VIOLATION',
  message: `At most ${markedGroupsMax} queues can exist. Delete unused ones.`,
}

const tooMany: GroupConfigRefusal = {
  error: 'POLICY_VIOLATION',
  message: `At most ${configuredGroupsMax} groups can have configs. Delete unused queues; 'tidelog group prune' lists the configs of groups that do not exist.`,
}
