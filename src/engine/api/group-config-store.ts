/**
 * Group configs, as handlers, coordinators and partition leaders read and change them, and the feature level of everything that new
 * kinds of groups store. Configs are metadata, so every node has those of all groups.
 */
import { type Command, queues } from '../../cluster/commands.ts'
import { StoredGroupConfigs } from '../../cluster/group-configs.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import { isUndecided } from './faults.ts'
import { outdatedNodes } from './propose-at-level.ts'

type Configs = ReadonlyMap<string, string>

/** Every node keeps them in memory, and every snapshot of the metadata has them. */
export const configuredGroupsMax = 10_000
const groupIdCharsMax = 1000
/** How often a change is made again because another one came first. */
const attemptsMax = 100
/** Each takes a second, so this outlasts an election. */
const catchUpMissesMax = 10

export interface LevelRefusal {
  /** `UNSUPPORTED_VERSION` until all nodes are upgraded; `COORDINATOR_NOT_AVAILABLE`, which clients retry, without a controller. */
  readonly error: 'UNSUPPORTED_VERSION' | 'COORDINATOR_NOT_AVAILABLE'
  readonly message: string
}

export interface GroupConfigRefusal {
  readonly error: 'INVALID_CONFIG' | 'INVALID_REQUEST' | 'POLICY_VIOLATION' | 'REQUEST_TIMED_OUT'
  readonly message: string
}

export interface GroupConfigChange<Refusal> {
  /** What the change makes of the group's overrides, validated. It is called again if another change came first. */
  readonly apply: (before: Configs) => Configs | Refusal
  readonly validateOnly?: boolean
  readonly onChanged?: (before: Configs, after: Configs) => void
}

export interface GroupConfigStoreParts {
  /** Null while the disk is recovered. */
  readonly metadata: () => Metadata | null
  readonly propose: (command: Command) => Promise<Outcome>
  readonly catchUp: () => Promise<boolean>
}

const nothingStored = new StoredGroupConfigs(() => {})

export class GroupConfigStore {
  readonly #parts: GroupConfigStoreParts
  readonly #listeners = new Set<() => void>()
  #followed = { stored: nothingStored, changes: 0 }
  #raising: Promise<LevelRefusal | null> | null = null

  constructor(parts: GroupConfigStoreParts) {
    this.#parts = parts
  }

  /** What was set for the group, as far as this node's metadata has come. The same object until it changes. */
  overrides(groupId: string): Configs {
    return this.#stored.of(groupId).configs
  }

  /** The groups that have overrides. */
  groupIds(): string[] {
    return [...this.#stored.records.keys()]
  }

  /** Calls back after the configs of any group may have changed. Returns the unsubscriber. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /** To be called after the metadata has changed. */
  follow(): void {
    const stored = this.#stored
    if (stored === this.#followed.stored && stored.changes === this.#followed.changes) return
    this.#followed = { stored, changes: stored.changes }
    for (const listener of [...this.#listeners]) listener()
  }

  /** Whether the cluster is at the feature level of consumer, share and streams groups. It never goes back. */
  get hasLevel(): boolean {
    return (this.#parts.metadata()?.featureLevel ?? 0) >= queues
  }

  /**
   * To be awaited before anything of a consumer, share or streams group is stored: earlier releases would drop such records. It raises
   * the feature level if all nodes know it, which rules out a downgrade. Null when the cluster is at that level.
   */
  async requireLevel(): Promise<LevelRefusal | null> {
    if (this.hasLevel) return null
    this.#raising ??= this.#raiseLevel().finally(() => {
      this.#raising = null
    })
    return this.#raising
  }

  /** Null when the overrides are as asked for, durable and known to this node. A change that changes nothing raises no feature level. */
  async change<Refusal extends { readonly error: string }>(
    groupId: string,
    { apply, validateOnly = false, onChanged }: GroupConfigChange<Refusal>,
  ): Promise<Refusal | GroupConfigRefusal | null> {
    if (groupId === '') return { error: 'INVALID_REQUEST', message: 'The group id is empty.' }
    for (let attempt = 0, misses = 0; attempt < attemptsMax; attempt++) {
      // A node that lags would take the removal of a config that it has not heard of for done.
      if (!(await this.#parts.catchUp())) {
        if (++misses === catchUpMissesMax) return undecided
        continue
      }
      const { version, configs: before } = this.#stored.of(groupId)
      const after = apply(before)
      if ('error' in after) return after
      if (before.size === after.size && [...before].every(([name, value]) => after.get(name) === value)) return null
      const refusal = (before.size === 0 ? this.#whyNoNewGroup(groupId) : null) ?? asConfigRefusal(this.#whyOutdated())
      if (refusal !== null || validateOnly) return refusal
      const withoutLevel = asConfigRefusal(await this.requireLevel())
      if (withoutLevel !== null) return withoutLevel
      const configs = [...after].map(([name, value]) => ({ name, value }))
      const command = { do: 'configureGroup', groupId, version, configs, groupsMax: configuredGroupsMax } as const
      const outcome = await this.#decide(command)
      if (outcome === null) return undecided
      if (outcome.ok) {
        onChanged?.(before, after)
        return null
      }
      if (outcome.error === 'INVALID') return tooMany
    }
    return { error: 'REQUEST_TIMED_OUT', message: "The group's configs were changed concurrently; try again." }
  }

  get #stored(): StoredGroupConfigs {
    return this.#parts.metadata()?.groupConfigs ?? nothingStored
  }

  async #raiseLevel(): Promise<LevelRefusal | null> {
    // The last node may just have been upgraded. Asking first also keeps clients that retry from filling the metadata log.
    if (this.#parts.metadata() === null || !(await this.#parts.catchUp())) return noController
    if (this.hasLevel) return null
    const outdated = this.#whyOutdated()
    if (outdated !== null) return outdated
    await this.#decide({ do: 'setFeatureLevel', level: queues })
    return this.hasLevel ? null : (this.#whyOutdated() ?? noController)
  }

  #whyOutdated(): LevelRefusal | null {
    const metadata = this.#parts.metadata()
    const outdated = metadata === null ? [] : outdatedNodes(metadata, queues)
    if (outdated.length === 0) return null
    const nodes = outdated.length === 1 ? `node ${outdated[0]} runs` : `nodes ${outdated.join(', ')} run`
    return {
      error: 'UNSUPPORTED_VERSION',
      message: `Queues, group configs and the consumer, share and streams group protocols are not available while ${nodes} an earlier release of tidelog. Finish the upgrade of all nodes first.`,
    }
  }

  #whyNoNewGroup(groupId: string): GroupConfigRefusal | null {
    if (groupId.length <= groupIdCharsMax) return this.#stored.records.size >= configuredGroupsMax ? tooMany : null
    const message = `The id of a group with configs has at most ${groupIdCharsMax} characters.`
    return { error: 'INVALID_REQUEST', message }
  }

  /** Null if it is not known what became of the command. */
  async #decide(command: Command): Promise<Outcome | null> {
    try {
      const outcome = await this.#parts.propose(command)
      this.follow()
      return outcome
    } catch (error) {
      if (isUndecided(error)) return null
      throw error
    }
  }
}

/** Not UNSUPPORTED_VERSION: kafka-configs would replace the message by one about the API. */
function asConfigRefusal(refusal: LevelRefusal | null): GroupConfigRefusal | null {
  if (refusal === null) return null
  return refusal.error === 'UNSUPPORTED_VERSION' ? { error: 'INVALID_REQUEST', message: refusal.message } : undecided
}

const noController: LevelRefusal = {
  error: 'COORDINATOR_NOT_AVAILABLE',
  message: 'The controller did not respond; try again.',
}

const undecided: GroupConfigRefusal = {
  error: 'REQUEST_TIMED_OUT',
  message: 'The controller did not respond; the change may still be applied.',
}

const tooMany: GroupConfigRefusal = {
  error: 'POLICY_VIOLATION',
  message: `At most ${configuredGroupsMax} groups can have configs. Delete the configs of groups that are no longer used.`,
}
