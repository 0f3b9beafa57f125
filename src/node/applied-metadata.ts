/**
 * This node's metadata state. It applies Raft's committed entries or a snapshot, and notifies the node's hooks of the
 * changes.
 */
import type { DiskId, LogIndex, TopicId } from '../base/ids.ts'
import type { PartitionId } from '../chain/segment.ts'
import { decodeCommand } from '../cluster/commands.ts'
import { lossesBy } from '../cluster/cuts.ts'
import { Metadata } from '../cluster/metadata.ts'
import type { Outcome } from '../cluster/outcome.ts'
import { noDisk } from '../cluster/peer-records.ts'
import { decodeMetadata } from '../cluster/snapshot.ts'
import { entryTypes, type RaftEntry } from '../raft/storage.ts'
import type { NodePorts } from './ports.ts'

interface Saved {
  readonly index: number
  readonly data: Buffer
}

/** Raft keeps its log in memory, and a start reads all of it. A command with a schema can have 512 KiB. */
const logBytesMax = 8 << 20

export class AppliedMetadata {
  readonly #ports: NodePorts
  #state: Metadata
  #snapshotIndex: number
  #logBytes = 0
  /** The count of deleted users that the hooks were last notified of. */
  #departures = 0
  #groupConfigChanges = 0
  #bareVersions = 0
  readonly #replaced = new Set<DiskId>()

  constructor(ports: NodePorts, snapshot: Saved | null) {
    this.#ports = ports
    this.#state = snapshot === null ? new Metadata() : decodeMetadata(snapshot.data)
    this.#snapshotIndex = snapshot?.index ?? 0
  }

  /** The current metadata. Do not cache it, because installing a snapshot replaces the object. */
  get state(): Metadata {
    return this.#state
  }

  /**
   * Disks that may never rejoin the cluster. The metadata does not list replaced disks, and refuses them only when they
   * register. A frozen process on such a disk resumes without registering, so each node remembers the replacements that
   * it has seen.
   */
  get refusedDisks(): ReadonlySet<DiskId> {
    const { lostDisks, isStateless } = this.#state
    return this.#replaced.size === 0 || isStateless ? lostDisks : new Set([...lostDisks, ...this.#replaced])
  }

  /** Applies an entry and returns its outcome. Returns null for an entry that is not a command. */
  apply(entry: RaftEntry): { readonly requestId: TopicId; readonly outcome: Outcome } | null {
    this.#ports.observer?.onEntry(entry)
    if (entry.type !== entryTypes.command) return null
    this.#logBytes += entry.data.length
    const decoded = decodeCommand(entry.data)
    const command = 'command' in decoded ? decoded.command : null
    const boot = command?.do === 'registerNode' || command?.do === 'registerWithRole' ? command : null
    const before = boot === null ? noDisk : (this.#state.nodes.get(boot.nodeId)?.diskId ?? noDisk)
    const isNew = command !== null && !this.#state.outcomes.has(decoded.requestId)
    const losses = isNew ? lossesBy(this.#state, command) : []
    const outcome =
      'command' in decoded
        ? this.#state.apply(decoded.command, decoded.requestId, decoded.seen)
        : this.#state.applyEncoded(entry.data)
    if (boot !== null && outcome.ok && before !== noDisk) {
      this.#replaced.add(before)
      this.#replaced.delete(boot.diskId)
    }
    if (outcome.ok && losses.length > 0) this.#ports.hooks.onLosses?.(losses)
    if (outcome.ok && command?.do === 'restoreChain')
      this.#ports.hooks.onChainRestored?.({ topicId: command.topicId, index: command.partition })
    return { requestId: decoded.requestId, outcome }
  }

  /**
   * Installs the leader's snapshot in place of log entries that are no longer available. Returns the partitions that
   * were deleted meanwhile.
   */
  restore(snapshot: Saved): PartitionId[] {
    const before = this.#state
    this.#state = decodeMetadata(snapshot.data)
    this.#snapshotIndex = snapshot.index
    // The snapshot may come from a different metadata history, as after a restore, in which these disks were not
    // replaced.
    for (const { diskId } of this.#state.nodes.values()) this.#replaced.delete(diskId)
    this.#ports.observer?.onRestore()
    return [...before.allPartitions()].filter(partition => this.#state.partition(partition) === null)
  }

  /**
   * Notifies the hooks of changed topics or group configs, of deleted users, and of a long log. `touched` is null after
   * a snapshot, when anything may have changed.
   */
  announce(touched: readonly PartitionId[] | null): void {
    const { hooks } = this.#ports
    const { changes } = this.#state.groupConfigs
    const hasNewGroupConfigs = changes !== this.#groupConfigChanges
    this.#groupConfigChanges = changes
    const hasBareVersions = this.#state.bareVersions !== this.#bareVersions
    this.#bareVersions = this.#state.bareVersions
    const { departures } = this.#state.security
    const areUsersGone = touched === null || departures !== this.#departures
    this.#departures = departures
    if (touched === null || hasBareVersions) hooks.onTopics?.(null)
    else if (touched.length > 0 || hasNewGroupConfigs || areUsersGone)
      hooks.onTopics?.(new Set(touched.map(({ topicId }) => topicId)))
    if (areUsersGone) hooks.onUsersGone?.()
    if (this.#logBytes < logBytesMax) return
    this.#logBytes = 0
    hooks.onLongLog?.()
  }

  /**
   * Returns true once every `entries` applied entries, so that the caller saves a snapshot. Always false if `entries`
   * is 0.
   */
  takeSnapshotDue(applied: LogIndex, entries: number): boolean {
    if (entries === 0 || applied - this.#snapshotIndex < entries) return false
    this.#snapshotIndex = applied
    return true
  }
}
