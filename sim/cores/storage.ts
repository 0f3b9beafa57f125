/**
 * A `DiskStorage` on the simulated disk. It imitates a storage that keeps recent bytes in memory and the rest on disk:
 * a read of a segment occasionally returns `later`, and a few milliseconds afterwards the whole segment is cached for a
 * while. Durability is reported separately for each kind of record, and occasionally late for one kind.
 */
import type { Offset, SegmentId } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import type { ChainRecord, RestoredSegment } from '../../src/chain/events.ts'
import { type Later, later } from '../../src/chain/storage.ts'
import { recordKept } from '../../src/chain/testing/lent-batches.ts'
import type { Node } from '../../src/node/node.ts'
import type { DiskStorage, IncarnationIdentity, RaftSave } from '../../src/node/ports.ts'
import type { DiskRecord } from '../../src/node/testing/disk-image.ts'
import type { Host } from './host.ts'
import type { Owner } from './timeline.ts'

const laterChance = 0.03
const fetchMsMax = 5
const keptMsMax = 300
/** The probability that the durability of one kind of record is reported late, and the longest such delay. */
const lateChance = 0.1
const lateMsMax = 10
/** A minimal gap that keeps two notifications in order when they are due at the same time. */
const leastMs = 1e-6

type Kind = DiskRecord['kind']

export class SimStorage implements DiskStorage {
  readonly #host: Host
  readonly #owner: Owner
  readonly #prng: Prng
  readonly #commitOf: (segment: SegmentId) => Offset | null
  readonly #fetching = new Set<SegmentId>()
  readonly #keptUntilMs = new Map<SegmentId, number>()
  /** When the latest durability notification of each kind is due. Notifications of one kind stay in order. */
  readonly #newsMs = new Map<Kind, number>()
  readonly stuckBytesMax: number
  onLoaded: (segment: SegmentId) => void = () => {}

  /** `commitOf` returns the commit offset of a segment that this node writes, and null for any other segment. */
  constructor(
    host: Host,
    owner: Owner,
    prng: Prng,
    stuckBytesMax: number,
    commitOf: (segment: SegmentId) => Offset | null,
  ) {
    this.#host = host
    this.stuckBytesMax = stuckBytesMax
    this.#owner = owner
    this.#prng = prng
    this.#commitOf = commitOf
  }

  saveRaft(save: RaftSave): void {
    this.#host.disk.write({ kind: 'raft', save })
  }

  write(write: number, record: ChainRecord): void {
    this.#host.disk.write({ kind: 'chain', write, record: recordKept(record) })
  }

  saveIdentity(identity: IncarnationIdentity): void {
    this.#host.disk.write({ kind: 'identity', identity })
  }

  /** Always false, because a dropped segment leaves no files on the simulated disk. */
  hasFiles(): boolean {
    return false
  }

  hasFilesOf(): boolean {
    return false
  }

  restored(): readonly RestoredSegment[] {
    return this.#image.restored(this.#host.standing)
  }

  /** Notifies the node that these records are durable. */
  onSynced(node: Node, records: readonly DiskRecord[]): void {
    const raft = records.findLast(record => record.kind === 'raft')
    const chain = records.findLast(record => record.kind === 'chain')
    if (raft !== undefined) this.#tell('raft', () => node.raftSaved(raft.save.write))
    if (chain !== undefined) this.#tell('chain', () => node.written(chain.write))
    for (const record of records) {
      if (record.kind === 'identity') this.#tell('identity', () => node.identitySaved(record.identity))
    }
  }

  read(segment: SegmentId, from: Offset, bytesMax: number): ReturnType<DiskStorage['read']> {
    const commit = this.#commitOf(segment)
    const isRecent = commit !== null && from >= commit
    return isRecent
      ? this.#image.read(segment, from, bytesMax)
      : this.#ask(segment, i => i.read(segment, from, bytesMax))
  }

  summary(segment: SegmentId, end: Offset): ReturnType<DiskStorage['summary']> {
    return this.#ask(segment, image => image.summary(segment, end))
  }

  mayEnd(): boolean {
    return true
  }

  get isFull(): boolean {
    return this.#host.isFull
  }

  hasRoom(): boolean {
    return !this.#host.isFull
  }

  producersAtBase(segment: SegmentId): ReturnType<DiskStorage['producersAtBase']> {
    return this.#ask(segment, image => image.segments.get(segment)?.producersAtBase ?? null)
  }

  producersAtEnd(segment: SegmentId, end: Offset, nowMs: number): ReturnType<DiskStorage['producersAtEnd']> {
    return this.#ask(segment, image => image.producersAtEnd(segment, end, nowMs))
  }

  get #image() {
    return this.#host.disk.written
  }

  #tell(kind: Kind, run: () => void): void {
    const { nowMs } = this.#host.timeline
    const lateMs = this.#prng.chance(lateChance) ? this.#prng.float() * lateMsMax : 0
    const lastMs = this.#newsMs.get(kind) ?? 0
    const atMs = Math.max(nowMs + lateMs, lastMs > nowMs ? lastMs + leastMs : 0)
    this.#newsMs.set(kind, atMs)
    if (atMs === nowMs) this.#host.whenAwake(this.#owner, run)
    else this.#host.timeline.after(atMs - nowMs, this.#owner, () => this.#host.whenAwake(this.#owner, run))
  }

  #ask<T>(segment: SegmentId, question: (image: Host['disk']['written']) => T): T | Later {
    if (this.#fetching.has(segment)) return later
    const { nowMs } = this.#host.timeline
    const isKept = (this.#keptUntilMs.get(segment) ?? -1) >= nowMs
    if (isKept || !this.#prng.chance(laterChance)) return question(this.#image)
    this.#fetching.add(segment)
    this.#host.timeline.after(this.#prng.between(0, fetchMsMax), this.#owner, () => this.#fetched(segment))
    return later
  }

  #fetched(segment: SegmentId): void {
    this.#host.whenAwake(this.#owner, () => {
      this.#fetching.delete(segment)
      this.#keptUntilMs.set(segment, this.#host.timeline.nowMs + this.#prng.between(1, keptMsMax))
      this.onLoaded(segment)
    })
  }
}
