/** A node's disk in production: Raft's records, the identity and the segments' copies, each in its place. */
import { isPassing, systemCode } from '../base/errors.ts'
import type { Offset, SegmentId, TopicId } from '../base/ids.ts'
import type { ChainRecord, RestoredSegment } from '../chain/events.ts'
import type { Partition, PartitionId } from '../chain/segment.ts'
import { inLife, type NodeIdentity, saveIdentity } from '../cluster/identity.ts'
import type { RaftStore } from '../cluster/raft-store.ts'
import type { RefusedDisk } from '../cluster/refused-disk.ts'
import { sleep } from '../io/clock.ts'
import type { LogStore } from '../log/log-store.ts'
import type { Node } from './node.ts'
import type { BootIdentity, NodeStore, RaftSave } from './ports.ts'
import type { StoredCopies } from './stored-copies.ts'

export interface NodeDiskParts {
  readonly store: LogStore
  readonly copies: StoredCopies
  readonly raft: RaftStore
  readonly identity: NodeIdentity
  readonly wasClean: boolean
  /** There once something is saved. */
  readonly node: () => Node
  readonly fail: (error: unknown) => void
}

const retryMs = 100
const ioErrorsMax = 10

export class NodeDisk implements NodeStore {
  readonly #parts: NodeDiskParts
  /** As it was saved last, or is about to be. */
  #identity: Promise<NodeIdentity>

  constructor(parts: NodeDiskParts) {
    this.#parts = parts
    this.#identity = Promise.resolve(parts.identity)
  }

  /** Nothing is under way any more. */
  async settled(): Promise<void> {
    await this.#identity
  }

  /** Everything is stored, and nothing more will be: the next life may rely on it. */
  async noteStop(): Promise<void> {
    await saveIdentity(this.#parts.store.io.disk, { ...(await this.#identity), wasStopped: true })
  }

  /** The object store has a later life of this directory. */
  noteOlder(): void {
    this.#note({ isOlder: true })
  }

  /** The cluster has begun the new life that this directory was to begin. */
  noteBegun(): void {
    this.#note(inLife)
  }

  /** Resolves when it is durable. */
  async noteRefusal({ hasLostState }: RefusedDisk): Promise<void> {
    this.#note({ wasRefused: true, ...(hasLostState && { hasLostState }) })
    await this.#identity
  }

  /** The cluster has accepted this disk, and taken back what it wanted of it. */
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

  saveIdentity(boot: BootIdentity): void {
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

  /** A full disk and missing descriptors pass. An I/O error that keeps coming is a broken disk, and must end the start. */
  async #untilSaved(identity: NodeIdentity): Promise<NodeIdentity> {
    const { store } = this.#parts
    for (let ioErrors = 0; ; ) {
      try {
        return await store.whenRoom(() => saveIdentity(store.io.disk, identity))
      } catch (error) {
        if (!isPassing(error) || (systemCode(error) === 'EIO' && ++ioErrors === ioErrorsMax)) throw error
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
