/**
 * The production implementation of a node's disk. It routes Raft's state and entries, the node's identity and the
 * segment replicas to where each is kept.
 */
import { isTransient, systemCode } from '../base/errors.ts'
import type { Offset, SegmentId, TopicId } from '../base/ids.ts'
import type { ChainRecord, RestoredSegment } from '../chain/events.ts'
import type { Partition, PartitionId } from '../chain/segment.ts'
import { inGeneration, type NodeIdentity, saveIdentity, spareTerms } from '../cluster/identity.ts'
import type { RaftStorage } from '../cluster/raft-storage.ts'
import type { RefusedDiskError } from '../cluster/refused-disk.ts'
import { sleep } from '../io/clock.ts'
import type { LogManager } from '../log/log-manager.ts'
import type { LocalReplicas } from './local-replicas.ts'
import type { Node } from './node.ts'
import type { DiskStorage, IncarnationIdentity, RaftSave } from './ports.ts'

export interface NodeDiskDeps {
  readonly logManager: LogManager
  readonly replicas: LocalReplicas
  readonly raft: RaftStorage
  readonly identity: NodeIdentity
  readonly wasClean: boolean
  /** The highest term that Raft may write without raising the identity's `termLimit`. -1 if no limit is kept. */
  readonly termLimit: number
  /** Returns the node, which is created after this object but before anything is saved. */
  readonly node: () => Node
  readonly fail: (error: unknown) => void
}

const retryMs = 100
const ioErrorsMax = 10

export class NodeDisk implements DiskStorage {
  readonly #deps: NodeDiskDeps
  /** The identity as last saved, or as it is about to be saved. */
  #identity: Promise<NodeIdentity>
  #termLimit: number
  /** Raft's writes that wait until the identity has a higher `termLimit`. */
  readonly #heldSaves: RaftSave[] = []

  constructor(deps: NodeDiskDeps) {
    this.#deps = deps
    this.#termLimit = deps.termLimit
    // The registration saves the identity, and with it a limit that it did not have yet.
    this.#identity = Promise.resolve(
      deps.termLimit < 0 ? deps.identity : { ...deps.identity, termLimit: deps.termLimit },
    )
  }

  /** Resolves when no save of the identity is in flight. */
  async settled(): Promise<void> {
    await this.#identity
  }

  /**
   * Records a clean shutdown: everything is durable and nothing more will be written. The next incarnation may rely on
   * that.
   */
  async noteStop(): Promise<void> {
    await saveIdentity(this.#deps.logManager.io.disk, { ...(await this.#identity), wasStopped: true })
  }

  /** Records that this data directory is stale: the object store has a later state of its cluster. */
  noteOlder(): void {
    this.#note({ isOlder: true })
  }

  /** Records that the new cluster generation, which was pending after a restore or takeover, has begun. */
  noteBegun(): void {
    this.#note(inGeneration)
  }

  /** Records that the cluster has refused this disk. Resolves when that is durable. */
  async noteRefusal({ hasLostState }: RefusedDiskError): Promise<void> {
    this.#note({ wasRefused: true, ...(hasLostState && { hasLostState }) })
    await this.#identity
  }

  /**
   * Records that the cluster has accepted this disk after a refusal or rejoin, and has recovered the records that only
   * this disk had.
   */
  noteAccepted(): void {
    const { wasRefused, takesBack } = this.#deps.identity
    if (wasRefused || takesBack >= 0) this.#note({ wasRefused: false, takesBack: -1 })
  }

  #note(change: Partial<NodeIdentity>): void {
    this.#identity = this.#identity.then(before => this.#untilSaved({ ...before, ...change }))
    this.#identity.catch(this.#deps.fail)
  }

  saveRaft(save: RaftSave): void {
    const term = save.hardState?.term ?? 0
    if (this.#heldSaves.length > 0) this.#heldSaves.push(save)
    else if (this.#termLimit >= 0 && term > this.#termLimit) this.#raiseTermLimit(term + spareTerms, save)
    else this.#deps.raft.save(save, write => this.#deps.node().raftSaved(write))
  }

  #raiseTermLimit(termLimit: number, first: RaftSave): void {
    this.#heldSaves.push(first)
    this.#note({ termLimit })
    const release = () => {
      this.#termLimit = termLimit
      for (const save of this.#heldSaves.splice(0)) this.saveRaft(save)
    }
    // `#note` reports a failure.
    this.#identity.then(release, () => {})
  }

  saveIdentity(boot: IncarnationIdentity): void {
    const { node, fail } = this.#deps
    this.#identity = this.#identity.then(async before => {
      const { nodeId, diskId, confirmed, attempted } = boot
      const next = { ...before, nodeId, diskId, confirmed, attempted, wasStopped: false }
      const saved = await this.#untilSaved(next)
      node().identitySaved(boot)
      return saved
    })
    this.#identity.catch(fail)
  }

  /**
   * Retries on a full disk or a lack of file descriptors. A repeated I/O error means a broken disk, and must fail the
   * start.
   */
  async #untilSaved(identity: NodeIdentity): Promise<NodeIdentity> {
    const { logManager } = this.#deps
    for (let ioErrors = 0; ; ) {
      try {
        return await logManager.whenRoom(() => saveIdentity(logManager.io.disk, identity))
      } catch (error) {
        if (!isTransient(error) || (systemCode(error) === 'EIO' && ++ioErrors === ioErrorsMax)) throw error
        await sleep(logManager.io.clock, retryMs)
      }
    }
  }

  write(write: number, record: ChainRecord): void {
    this.#deps.replicas.write(write, record)
  }

  adopt(partition: PartitionId, record: Partition | null): readonly RestoredSegment[] {
    return this.#deps.replicas.adopt(partition, record)
  }

  restored(): readonly RestoredSegment[] {
    return this.#deps.replicas.restored(this.#deps.wasClean)
  }

  hasFiles(segment: SegmentId): boolean {
    return this.#deps.replicas.hasFiles(segment)
  }

  hasFilesOf(topicId: TopicId): boolean {
    return this.#deps.replicas.hasFilesOf(topicId)
  }

  read(segment: SegmentId, from: Offset, bytesMax: number) {
    return this.#deps.replicas.read(segment, from, bytesMax)
  }

  summary(segment: SegmentId, end: Offset) {
    return this.#deps.replicas.summary(segment, end)
  }

  mayEnd(segment: SegmentId, end: Offset) {
    return this.#deps.replicas.mayEnd(segment, end)
  }

  hasRoom(partition: PartitionId, bytes: number) {
    return this.#deps.replicas.hasRoom(partition, bytes)
  }

  get checks() {
    return this.#deps.replicas.checks
  }

  get isFull(): boolean {
    // A hung disk counts as full. If only the data disk hangs, nothing else would move the node's partitions.
    return this.#deps.logManager.room.isFull || this.#deps.logManager.hungDisks.length > 0
  }

  get durableGroup(): number {
    return this.#deps.logManager.journal.durableThrough
  }

  get isLoaded(): boolean {
    return this.#deps.logManager.journal.isLoaded
  }

  get isPaced(): boolean {
    return this.#deps.logManager.journal.isPaced
  }

  get space() {
    return this.#deps.logManager.spaceMonitor.space
  }

  get stuckBytesMax() {
    return this.#deps.replicas.stuckBytesMax
  }

  get repairBytesMax() {
    return this.#deps.replicas.repairBytesMax
  }

  get isFlusherBehind() {
    return this.#deps.replicas.isFlusherBehind
  }

  noteDiscarded(partition: PartitionId, from: Offset, to: Offset) {
    this.#deps.replicas.noteDiscarded(partition, from, to)
  }

  hurryFlush(partition: PartitionId) {
    this.#deps.replicas.hurryFlush(partition)
  }

  producersAtBase(segment: SegmentId) {
    return this.#deps.replicas.producersAtBase(segment)
  }

  producersAtEnd(segment: SegmentId, end: Offset) {
    return this.#deps.replicas.producersAtEnd(segment, end)
  }

  producersRebuilt(partition: PartitionId, segment: SegmentId) {
    return this.#deps.replicas.producersRebuilt(partition, segment)
  }

  producersInStore(partition: PartitionId, segment: SegmentId) {
    return this.#deps.replicas.producersInStore(partition, segment)
  }
}
