/** This node's copy of the metadata: Raft's committed entries or a snapshot go in, and the node's hooks are told what changed. */
import type { DiskId, LogIndex, TopicId } from '../base/ids.ts'
import type { PartitionId } from '../chain/segment.ts'
import { decodeCommand } from '../cluster/commands.ts'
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

export class AppliedMetadata {
  readonly #ports: NodePorts
  #state: Metadata
  #snapshotIndex: number
  /** Deleted users that the hooks have been told of. */
  #departures = 0
  #groupConfigChanges = 0
  readonly #replaced = new Set<DiskId>()

  constructor(ports: NodePorts, snapshot: Saved | null) {
    this.#ports = ports
    this.#state = snapshot === null ? new Metadata() : decodeMetadata(snapshot.data)
    this.#snapshotIndex = snapshot?.index ?? 0
  }

  /** A snapshot replaces the object. */
  get state(): Metadata {
    return this.#state
  }

  /**
   * Disks that never take part again. The metadata does not keep those that were replaced, and refuses them when they register. A process
   * that was frozen on one does not register again, so the nodes that saw the replacement remember it.
   */
  get refusedDisks(): ReadonlySet<DiskId> {
    const { lostDisks, isStateless } = this.#state
    return this.#replaced.size === 0 || isStateless ? lostDisks : new Set([...lostDisks, ...this.#replaced])
  }

  /** Null for an entry that is not a command. */
  apply(entry: RaftEntry): { readonly requestId: TopicId; readonly outcome: Outcome } | null {
    this.#ports.observer?.onEntry(entry)
    if (entry.type !== entryTypes.command) return null
    const decoded = decodeCommand(entry.data)
    const command = 'command' in decoded ? decoded.command : null
    const boot = command?.do === 'registerNode' || command?.do === 'registerWithRole' ? command : null
    const before = boot === null ? noDisk : (this.#state.nodes.get(boot.nodeId)?.diskId ?? noDisk)
    const outcome =
      'command' in decoded
        ? this.#state.apply(decoded.command, decoded.requestId, decoded.seen)
        : this.#state.applyEncoded(entry.data)
    if (boot !== null && outcome.ok && before !== noDisk) {
      this.#replaced.add(before)
      this.#replaced.delete(boot.diskId)
    }
    return { requestId: decoded.requestId, outcome }
  }

  /** Takes the leader's whole state in place of entries that are gone. Returns the partitions that were deleted meanwhile. */
  restore(snapshot: Saved): PartitionId[] {
    const before = this.#state
    this.#state = decodeMetadata(snapshot.data)
    this.#snapshotIndex = snapshot.index
    // It may be of another history.
    for (const { diskId } of this.#state.nodes.values()) this.#replaced.delete(diskId)
    this.#ports.observer?.onRestore()
    return [...before.allPartitions()].filter(partition => this.#state.partition(partition) === null)
  }

  /** Tells the hooks of changed topics or group configs, and of deleted users; null after a snapshot, when anything may have changed. */
  announce(touched: readonly PartitionId[] | null): void {
    const { hooks } = this.#ports
    const { changes } = this.#state.groupConfigs
    const hasNewGroupConfigs = changes !== this.#groupConfigChanges
    this.#groupConfigChanges = changes
    if (touched === null) hooks.onTopics?.(null)
    else if (touched.length > 0 || hasNewGroupConfigs) hooks.onTopics?.(new Set(touched.map(({ topicId }) => topicId)))
    const { departures } = this.#state.security
    const areUsersGone = touched === null || departures !== this.#departures
    this.#departures = departures
    if (areUsersGone) hooks.onUsersGone?.()
  }

  /** True once every `entries` applied entries, for the caller to save a snapshot; never with 0. */
  takeSnapshotDue(applied: LogIndex, entries: number): boolean {
    if (entries === 0 || applied - this.#snapshotIndex < entries) return false
    this.#snapshotIndex = applied
    return true
  }
}
