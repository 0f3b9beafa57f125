/**
 * The production implementation of a node's disk. It routes Raft's records, the identity and the segment replicas to
 * their stores.
 */
import { isTransient, systemCode } from '../base/errors.ts'
import type { Offset, SegmentId, TopicId } from '../base/ids.ts'
import type { ChainRecord, RestoredSegment } from '../chain/events.ts'
import type { Partition, PartitionId } from '../chain/segment.ts'
import { inLife, type NodeIdentity, saveIdentity } from '../cluster/identity.ts'
import type { RaftStore } from '../cluster/raft-store.ts'
import type { RefusedDiskError } from '../cluster/refused-disk.ts'
import { sleep } from '../io/clock.ts'
import type { LogStore } from '../log/log-store.ts'
import type { Node } from './node.ts'
import type { IncarnationIdentity, NodeStore, RaftSave } from './ports.ts'
import type { LocalReplicas } from './stored-copies.ts'

export interface NodeDiskDeps {
  readonly store: LogStore
  readonly copies: LocalReplicas
  readonly raft: RaftStore
  readonly identity: NodeIdentity
  readonly wasClean: boolean
  /** Available by the time anything is saved. */
  readonly node: () => Node
  readonly fail: (error: unknown) => void
}

const retryMs = 100
const ioErrorsMax = 10

export class NodeDisk implements NodeStore {
  readonly #parts: NodeDiskDeps
  /** The identity as last saved, or as it is about to be saved. */
  #identity: Promise<NodeIdentity>

  constructor(parts: NodeDiskDeps) {
    this.#parts = parts
    this.#identity = Promise.resolve(parts.identity)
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
    await saveIdentity(this.#parts.store.io.disk, { ...(await this.#identity), wasStopped: true })
  }

  /** Records that this directory is stale: the object store has a later state of it. */
  noteOlder(): void {
    this.#note({ isOlder: true })
  }

  /** Records that the cluster has begun the new generation that this directory was meant to begin. */
  noteBegun(): void {
    this.#note(inLife)
  }

  /** Records that the cluster has refused this disk. Resolves when that is durable. */
  async noteRefusal({ hasLostState }: RefusedDiskError): Promise<void> {
    this.#note({ wasRefused: true, ...(hasLostState && { hasLostState }) })
    await this.#identity
  }

  /** Records that the cluster has accepted this disk, and has taken back the data that it wanted from it. */
  noteAccepted(): void {
    const { wasRefused, takesBack } = this.#parts.identity
    if (wasRefused || takesBack >= 0) this.#note({ wasRefused: false, takesBack: -1 })
  }

  #note(change: Partial<NodeIdentity>): void {
    this.#identity = this.#identity.then(before => this.#untilSaved({ ...before, ...change }))
    this.#identity.catch(this.#parts.fail)
  }

  saveRaft(save: RaftSave): void {
    this.#parts.raft.save(save, write => this.#parts.node().raftSaved(write))
  }

  saveIdentity(boot: IncarnationIdentity): void {
    const { node, fail } = this.#parts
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
    const { store } = this.#parts
    for (let ioErrors = 0; ; ) {
      try {
        return await store.whenRoom(() => saveIdentity(store.io.disk, identity))
      } catch (error) {
        if (!isTransient(error) || (systemCode(error) === 'EIO' && ++ioErrors === ioErrorsMax)) throw error
        await sleep(store.io.clock, retryMs)
      }
    }
  }

  write(write: number, record: ChainRecord): void {
    this.#parts.copies.write(write, record)
  }

  adopt(partition: PartitionId, record: Partition | null): readonly RestoredSegment[] {
    return this.#parts.copies.adopt(partition, record)
  }

  restored(): readonly RestoredSegment[] {
    return this.#parts.copies.restored(this.#parts.wasClean)
  }

  hasFiles(segment: SegmentId): boolean {
    return this.#parts.copies.hasFiles(segment)
  }

  hasFilesOf(topicId: TopicId): boolean {
    return this.#parts.copies.hasFilesOf(topicId)
  }

  read(segment: SegmentId, from: Offset, bytesMax: number) {
    return this.#parts.copies.read(segment, from, bytesMax)
  }

  summary(segment: SegmentId, end: Offset) {
    return this.#parts.copies.summary(segment, end)
  }

  mayEnd(segment: SegmentId, end: Offset) {
    return this.#parts.copies.mayEnd(segment, end)
  }

  hasRoom(partition: PartitionId, bytes: number) {
    return this.#parts.copies.hasRoom(partition, bytes)
  }

  get checks() {
    return this.#parts.copies.checks
  }

  get isFull(): boolean {
    return this.#parts.store.room.isFull
  }

  get durableGroup(): number {
    return this.#parts.store.journal.durableThrough
  }

  get isPaced(): boolean {
    return this.#parts.store.journal.isPaced
  }

  get space() {
    return this.#parts.store.roomWatch.space
  }

  get stuckBytesMax() {
    return this.#parts.copies.stuckBytesMax
  }

  producersAtBase(segment: SegmentId) {
    return this.#parts.copies.producersAtBase(segment)
  }

  producersAtEnd(segment: SegmentId, end: Offset) {
    return this.#parts.copies.producersAtEnd(segment, end)
  }

  producersRebuilt(partition: PartitionId, segment: SegmentId) {
    return this.#parts.copies.producersRebuilt(partition, segment)
  }

  producersInArchive(partition: PartitionId, segment: SegmentId) {
    return this.#parts.copies.producersInArchive(partition, segment)
  }
}
