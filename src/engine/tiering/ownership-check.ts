/**
 * Checks whether this cluster instance owns the object store, for `metadata-snapshots.ts`. It applies the rule in
 * `objects/store-ownership.ts` to a listing of the store. A new Raft leader also reads the newest snapshot, to detect a
 * stale data directory, and claims a new era after a disaster recovery or if the operator has accepted that directory.
 */

import { TidelogError } from '../../base/errors.ts'
import type { DiskId } from '../../base/ids.ts'
import type { Command } from '../../cluster/commands.ts'
import { disksLostInRecoveries } from '../../cluster/departures.ts'
import { beginGenerationCommand, hasBegunSince } from '../../cluster/generations.ts'
import { type Metadata, rememberedOutcomesMax } from '../../cluster/metadata.ts'
import { decodeMetadata, lastRequestIn } from '../../cluster/snapshot.ts'
import { mayHaveObjects } from '../../cluster/uploaded-segments.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import type { Node } from '../../node/node.ts'
import { listMetadata } from '../../objects/metadata-folder.ts'
import { type ClusterSnapshot, decodeClusterSnapshot, type ScrubPosition } from '../../objects/metadata-snapshot.ts'
import {
  type MetadataListing,
  newestEra,
  olderDirectory,
  type SnapshotKey,
  type Stopped,
  type StoreOwnership,
  storeOwnershipOf,
} from '../../objects/store-ownership.ts'
import { claimEra } from '../../restore/from-store/restoring.ts'
import type { TieringDeps } from './deps.ts'
import type { MetadataLogUploader } from './metadata-log.ts'

export interface OwnershipCheckDeps extends Pick<TieringDeps, 'clock' | 'clusterId' | 'propose' | 'report'> {
  readonly store: ObjectStore
  /** The store's URL without secrets, because it is recorded in the metadata. */
  readonly storeUrl: string
  readonly node: () => SnapshotSourceNode
  /** Writes the metadata snapshot file in the data directory. */
  readonly saveMetadata: () => Promise<void>
  readonly older: StaleDirectory
  /** Called when the store has lost all its objects and the operator has accepted that loss. */
  readonly onEmptied: () => void
}

/** State for detecting a stale data directory, such as one restored from an older backup. */
interface StaleDirectory {
  /** An earlier incarnation of this node found the directory to be stale. */
  readonly isKnown: boolean
  /** Persists that the data directory is stale, for later starts of this node. */
  readonly note: () => void
  /** The operator lets this incarnation continue from a stale directory, or with a store that was emptied. */
  readonly isAccepted: boolean
}

/** The parts of the node from which snapshots are built. */
export type SnapshotSourceNode = Pick<
  Node,
  'isRegistered' | 'isLeader' | 'leader' | 'metadata' | 'raft' | 'peer' | 'stored' | 'catchUp'
>

interface OwnershipHooks {
  /** Called when `mayBegin` finds that this cluster may not use the store. */
  readonly onStopped: (ownership: Stopped) => void
  /** Receives the scrubber's position from the newest snapshot. */
  readonly onScrubbed: (position: ScrubPosition | null) => void
}

export class OwnershipCheck {
  /** True once this incarnation has begun to upload a snapshot. */
  hasPut = false
  readonly #deps: OwnershipCheckDeps
  readonly #log: MetadataLogUploader
  readonly #hooks: OwnershipHooks

  constructor(deps: OwnershipCheckDeps, log: MetadataLogUploader, hooks: OwnershipHooks) {
    this.#deps = deps
    this.#log = log
    this.#hooks = hooks
  }

  /**
   * The first ownership check after a start or after becoming leader. Returns false if this cluster may not use the
   * store.
   */
  async mayBegin(): Promise<boolean> {
    const { node, storeUrl } = this.#deps
    const found = await this.list()
    await this.#confirmLead()
    let ownership = (await this.#predatesRecovery(found)) ? await this.#claim() : this.ownership(found)
    if (ownership.kind === 'stopped' && ownership.isEmptied === true && this.#deps.older.isAccepted)
      ownership = this.#acceptEmptied()
    if (ownership.kind === 'sound' && (await this.#isOfAnotherGeneration(found))) ownership = olderDirectory
    if (ownership.kind === 'sound' && (await this.isBackupWithTables(found))) ownership = olderDirectory
    if (ownership.kind === 'stopped' && ownership.isOlder === true && this.#mayAccept(found))
      ownership = await this.#claim()
    if (ownership.kind === 'stopped') {
      this.#hooks.onStopped(ownership)
      return false
    }
    const { metadata } = node()
    const era = ownership.kind === 'claimed' ? ownership.era : metadata.era
    if (era !== metadata.era) {
      await this.#propose(beginGenerationCommand(metadata, era, this.#deps.clock.nowMs()))
      // Save the metadata locally before uploading a snapshot of the new era. If a starting node finds an era in the
      // store that its metadata file lacks, the node assumes that another cluster instance began it.
      await this.#deps.saveMetadata()
    }
    if (storeUrl !== metadata.storeUrl) await this.#propose({ do: 'setStore', url: storeUrl, era })
    return true
  }

  /**
   * Confirms that this node is still the Raft leader. A new leader writes to the store at once,
   * and a deposed leader must not conclude from those writes that its own data directory is stale.
   */
  async #confirmLead(): Promise<void> {
    if (await this.#deps.node().catchUp()) return
    throw new TidelogError('TIMED_OUT', 'no majority confirms this controller')
  }

  async #propose(command: Command): Promise<void> {
    const outcome = await this.#deps.propose(command)
    // Another node may be leader by now.
    if (!outcome.ok) throw new TidelogError('REFUSED', outcome.message)
  }

  /**
   * Whether a node with a stale data directory may take over the store now. If the operator has accepted a stale
   * directory, the takeover normally happens early in the start (`restore/from-store/restoring.ts`). But a backup of a
   * node that kept running is recognized as stale only here. No snapshot in the store may be named with this
   * incarnation or a later one; otherwise the next start takes over.
   */
  #mayAccept({ snapshots }: MetadataListing): boolean {
    const { node, older } = this.#deps
    const { nodeId, incarnation } = node().peer
    const isNamed = snapshots.some(snapshot => snapshot.nodeId === nodeId && snapshot.incarnation >= incarnation)
    return older.isAccepted && !older.isKnown && !this.hasPut && !isNamed
  }

  /**
   * Whether an operator has run a disaster recovery since the newest snapshot was made. The store may then have newer
   * metadata than the cluster, and the lost nodes may return and write to the store. Claiming a new era solves both
   * problems.
   */
  async #predatesRecovery(found: MetadataListing): Promise<boolean> {
    const { metadata } = this.#deps.node()
    const era = metadata.era
    const lost = disksLostInRecoveries(metadata)
    const newest = found.snapshots.at(-1)
    if (lost === 0 || newest?.era !== era || newestEra(found) > era) return false
    return disksLostInRecoveries(metadataOf(await readSnapshot(this.#deps, newest))) < lost
  }

  #acceptEmptied(): StoreOwnership {
    const what =
      'the object store was emptied: records on disk are uploaded again, and records that were only in the store are lost'
    this.#deps.report({ event: 'archive problem', what })
    this.#deps.onEmptied()
    return { kind: 'sound' }
  }

  async #claim(): Promise<StoreOwnership> {
    const { store, clusterId, node, report } = this.#deps
    const era = await claimEra(store, clusterId, { diskId: node().peer.diskId, isOurs: this.#isOurs })
    const what = 'took over the object store; other instances of this cluster are fenced'
    report({ event: 'archive', what })
    return { kind: 'claimed', era }
  }

  list(): Promise<MetadataListing> {
    return listMetadata(this.#deps.store, this.#deps.clusterId)
  }

  ownership(found: MetadataListing): StoreOwnership {
    const { node, older } = this.#deps
    const { metadata, peer } = node()
    return storeOwnershipOf(found, {
      nodeId: peer.nodeId,
      incarnation: peer.incarnation,
      isOurs: this.#isOurs,
      era: metadata.era,
      isOlder: older.isKnown,
      applied: hasCaughtUp(node()) ? metadata.applied : null,
      isFirst: !this.hasPut,
      isStateless: metadata.isStateless,
      hasObjects:
        metadata.tables.records.size > 0 ||
        [...metadata.topics.values()].some(topic => topic.partitions.some(mayHaveObjects)),
    })
  }

  /** Whether the disk belongs to this cluster, according to this node's metadata. */
  readonly #isOurs = (diskId: DiskId): boolean => {
    const { nodes } = this.#deps.node().metadata
    return [...nodes.values()].some(node => node.diskId === diskId)
  }

  /**
   * Whether the newest snapshot has commands that this cluster never applied. That happens when the cluster resumed
   * from an older state and has since applied at least as many commands as the snapshot has. The check looks for the
   * snapshot's last command among the remembered command outcomes, so it works only if that command is recent enough.
   */
  async #isOfAnotherGeneration({ snapshots }: MetadataListing): Promise<boolean> {
    const { node } = this.#deps
    const newest = snapshots.at(-1)
    if (newest === undefined || newest.era !== node().metadata.era) return false
    const snapshot = await readSnapshot(this.#deps, newest)
    this.#hooks.onScrubbed(snapshot.scrubbed)
    const inLog = await this.#log.lastCommand(newest)
    if (inLog !== null) await this.#confirmLead()
    const last = inLog?.requestId ?? lastRequestIn(snapshot.saved.state)
    const { applied, outcomes } = node().metadata
    return last !== undefined && applied - (inLog ?? newest).applied < rememberedOutcomesMax && !outcomes.has(last)
  }

  /**
   * Whether a cluster with tables was restored from a backup, and has not claimed an era since. A table grows without
   * a change of the metadata, so the store may be newer than the backup although no snapshot shows it.
   */
  async isBackupWithTables(found: MetadataListing): Promise<boolean> {
    const { metadata } = this.#deps.node()
    const newest = found.snapshots.at(-1)
    if (metadata.tables.records.size === 0 || !hasBegunSince(0, metadata)) return false
    if (newest?.era !== metadata.era || newestEra(found) > metadata.era) return false
    const stored = metadataOf(await readSnapshot(this.#deps, newest))
    // The controller claims an era by itself after a disaster recovery.
    return (
      disksLostInRecoveries(stored) === disksLostInRecoveries(metadata) && hasBegunSince(stored.nextSegmentId, metadata)
    )
  }
}

export async function readSnapshot(
  { store, clusterId }: OwnershipCheckDeps,
  { key, size }: SnapshotKey,
): Promise<ClusterSnapshot> {
  const { bytes } = await store.get(key, { from: 0, length: size })
  return decodeClusterSnapshot(bytes, key, clusterId)
}

const metadataOf = ({ saved }: ClusterSnapshot): Metadata => decodeMetadata(saved.state)

/** Whether this node is the leader and has applied everything that was committed before its term. */
export function hasCaughtUp({ isLeader, raft }: SnapshotSourceNode): boolean {
  const { applied, snapshot, term } = raft
  const termApplied = snapshot?.index === applied ? snapshot.term : raft.termOf(applied)
  return isLeader && termApplied === term
}
