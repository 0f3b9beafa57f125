/**
 * Group configs are kept in the metadata, so that every partition leader has them. The metadata state machine only
 * stores the values as text. The node that proposed a value has validated it, and `config/group-configs.ts` interprets
 * it. As in Kafka, configs exist independently of their group.
 */
import type { CommandOf } from './commands.ts'
import { done, type Outcome, refused } from './outcome.ts'

/** Never changed in place, so a reader detects a change by comparing object identity. */
export interface GroupConfigRecord {
  /** The sequence number of the metadata command that last changed these configs. 0 for a group without configs. */
  readonly version: number
  readonly configs: ReadonlyMap<string, string>
}

const unconfigured: GroupConfigRecord = { version: 0, configs: new Map() }

export class StoredGroupConfigs {
  readonly #records = new Map<string, GroupConfigRecord>()
  readonly #account: (entry: string, sign: 1 | -1) => void
  #changes = 0

  /** `account` is called whenever a group's configs are added (1) or removed (-1), to update the metadata checksum. */
  constructor(account: (entry: string, sign: 1 | -1) => void) {
    this.#account = account
  }

  /** The configs by group id. Groups without configs are left out. */
  get records(): ReadonlyMap<string, GroupConfigRecord> {
    return this.#records
  }

  /** A counter that increases with every change of this object. It is not part of the replicated state. */
  get changes(): number {
    return this.#changes
  }

  of(groupId: string): GroupConfigRecord {
    return this.#records.get(groupId) ?? unconfigured
  }

  /**
   * Replaces a group's configs. `number` is this command's sequence number among all applied commands, and becomes the
   * configs' version.
   */
  configure({ groupId, version, configs, groupsMax }: CommandOf<'configureGroup'>, number: number): Outcome {
    const before = this.of(groupId)
    if (version !== before.version) return refused('STALE', `the group's configs are at version ${before.version}`)
    if (before === unconfigured && configs.length > 0 && this.#records.size >= groupsMax)
      return refused('INVALID', `${groupsMax} groups have configs`)
    this.put(groupId, { version: number, configs: new Map(configs.map(({ name, value }) => [name, value])) })
    return done()
  }

  put(groupId: string, record: GroupConfigRecord): void {
    const before = this.#records.get(groupId)
    if (before !== undefined) this.#account(entryOf(groupId, before), -1)
    this.#changes++
    if (record.configs.size === 0) {
      this.#records.delete(groupId)
      return
    }
    this.#records.set(groupId, record)
    this.#account(entryOf(groupId, record), 1)
  }
}

const entryOf = (groupId: string, { version, configs }: GroupConfigRecord) =>
  JSON.stringify([groupId, version, ...configs])
