/**
 * Trims this node's journal, to limit how much a takeover has to read. It gathers the committed batches of many small,
 * numbered journal objects into one large "shared object":
 *
 *     committed ranges, read from the cache copies ──► put as a shared object ──► trimJournal ──► stored ──► delete what was trimmed
 *
 * A shared object is deleted when all of its segments are fully uploaded. Segments that keep the oldest shared object
 * in use for too long are rolled, so that they get uploaded.
 */
import { backoffMs } from '../../base/backoff.ts'
import { TidelogError } from '../../base/errors.ts'
import type { SegmentId } from '../../base/ids.ts'
import { commitAsWriter } from '../../chain/queries.ts'
import { isInDisklessJournal } from '../../chain/segment.ts'
import { sharedObjectsMax } from '../../cluster/diskless-journal-changes.ts'
import type { DisklessJournalSegment } from '../../cluster/diskless-journals.ts'
import { isStoreError, type ObjectStore } from '../../io/object-store.ts'
import { endOf } from '../../log/segments/scan.ts'
import { type CommitOf, type Gathered, SharedObjectPlanner } from '../../objects/diskless/ledger.ts'
import type { SentObject } from '../../objects/diskless/queue.ts'
import { putShared, SharedObjectWriter } from '../../objects/diskless/shared-object.ts'
import { journalObjectKey, type ObjectRef, sharedObjectKey } from '../../objects/keys.ts'
import { withRetries } from '../../objects/retry.ts'
import { UploadMemory } from '../../objects/upload-memory.ts'
import { batchesIn } from '../../wire/batches-in-chunks.ts'
import { proposeOrNull } from '../tiering/deps.ts'
import { type DisklessDeps, whenStored } from './deps.ts'

export interface GathererHooks {
  readonly isStopped: () => boolean
  readonly onTrimmed: () => void
  /** Called on an error after which the journal cannot continue. */
  readonly onError: (error: unknown) => void
}

/** The location of a journal's numbered objects: a volume or the object store. */
export interface DisklessJournalPlace {
  /** The volume's id as in the journal's metadata, or empty for the object store. */
  readonly id: string
  readonly store: ObjectStore
}

interface Shared {
  readonly ref: ObjectRef
  readonly segments: readonly SegmentId[]
  readonly madeMs: number
}

/**
 * At this many shared objects, the segments in the oldest ones are rolled. The remainder up to `sharedObjectsMax` is
 * headroom while the rolled segments are uploaded.
 */
const rollFromCount = 48
/** How many times its own size a shared object may hold of the log cache's buffers, which its batches do not quite fill. */
const heldTimesMax = 1.25
const rollsMax = 256
const pieceBytes = 2 << 20
/** Building a shared object yields to the event loop after this many batch ranges. */
const rangesPerStep = 200
const retryMs = 1000
const keysMax = 1000
/**
 * A shared object is also built once this many journal objects have accumulated. A volume receives hundreds of small
 * objects a second; a takeover reads each of them, and each occupies a file system block.
 */
const gatherFromCount = 4096
const untrimmedCountMax = 65_536
const moveCheckMs = 50

export class DisklessJournalTrimmer {
  readonly #deps: DisklessDeps
  readonly #journal: number
  readonly #hooks: GathererHooks
  readonly #ledger = new SharedObjectPlanner()
  /** The shared objects that the journal's metadata lists. */
  #shared: readonly Shared[] = []
  #from = 0
  #place: DisklessJournalPlace
  /** Where the journal moves once all of its batches are in shared objects; null if no move is pending. */
  #nextPlace: DisklessJournalPlace | null = null
  #acknowledgedBelow = 0
  #newestHasRecords = false
  #gatheredBelow = 0
  /** Since when an acknowledged journal object has been waiting to be copied into a shared object. */
  #sinceMs: number | null = null
  #isWorking = false

  constructor(deps: DisklessDeps, journal: number, place: DisklessJournalPlace, hooks: GathererHooks) {
    this.#deps = deps
    this.#journal = journal
    this.#place = place
    this.#hooks = hooks
  }

  get untrimmedBytes(): number {
    return this.#ledger.untrimmedBytes
  }

  /** Whether the untrimmed journal has reached its limit, so that producers must wait. */
  get isBehind(): boolean {
    if (this.#acknowledgedBelow - this.#from >= untrimmedCountMax) return true
    return this.#ledger.untrimmedBytes >= 2 * this.#deps.settings.sharedBytes
  }

  expireProducers(segment: SegmentId, beforeMs: number): void {
    this.#ledger.expireProducers(segment, beforeMs)
  }

  /**
   * True if the journal is fully trimmed, but its newest object still holds records. The newest object is always kept,
   * so it can be deleted only after a later one is written.
   */
  get keepsRecords(): boolean {
    return this.#newestHasRecords && this.#from === this.#acknowledgedBelow
  }

  acknowledged(object: SentObject): void {
    this.#sinceMs ??= this.#deps.clock.monotonicMs()
    this.#acknowledgedBelow = object.number + 1
    this.#newestHasRecords = object.bytes > 0
    this.#ledger.acknowledged(object)
    this.#ledger.settle(this.#commitOf)
    if (this.#isDue) this.#work()
  }

  check(): void {
    this.#ledger.settle(this.#commitOf)
    this.#rollOldest()
    if (this.#isDue || this.#needed().length < this.#shared.length) this.#work()
  }

  /**
   * Resolves when the journal's metadata names `place` as its location and needs no object in the former location. No
   * journal object may be acknowledged meanwhile.
   */
  async moveTo(place: DisklessJournalPlace): Promise<void> {
    this.#nextPlace = place
    while (this.#nextPlace !== null) {
      this.check()
      await this.#pause(moveCheckMs)
    }
  }

  get #isDue(): boolean {
    const { clock, settings, erasureWaitMs } = this.#deps
    if (this.#shared.length >= sharedObjectsMax) return false
    if (this.#nextPlace !== null) return true
    if (this.#sinceMs === null) return false
    if (this.#acknowledgedBelow - this.#gatheredBelow >= gatherFromCount) return true
    const waitMs = Math.min(settings.sharedMs, erasureWaitMs / 2)
    return this.#ledger.ungatheredBytes >= settings.sharedBytes || clock.monotonicMs() - this.#sinceMs >= waitMs
  }

  readonly #commitOf: CommitOf = id => {
    const segment = this.#pending(id)?.segment
    if (segment?.end !== null) return { end: segment?.end ?? -1, isFinal: true }
    const { chain } = this.#deps.node()
    return { end: (chain && commitAsWriter(chain, id)) ?? segment.base, isFinal: false }
  }

  /** Returns the segment if its records still depend on the journal. Null if the segment is uploaded or deleted. */
  #pending(id: SegmentId): DisklessJournalSegment | null {
    const { metadata } = this.#deps.node()
    const found = metadata.journals.segment(this.#journal, id)
    return found !== undefined && isInDisklessJournal(found.segment) && metadata.partition(found.partition) !== null
      ? found
      : null
  }

  #needed(): Shared[] {
    return this.#shared.filter(({ segments }) => segments.some(id => this.#pending(id) !== null))
  }

  /** The shared objects with records of a segment that is deleted, or is uploaded and so could be deleted unnoticed. */
  mixedObjects(): ObjectRef[] {
    return this.#shared.filter(one => this.#isMixed(one)).map(({ ref }) => ref)
  }

  #isMixed({ segments }: Shared): boolean {
    return segments.some(id => this.#pending(id) === null)
  }

  #rollOldest(): void {
    const { node, clock, erasureWaitMs } = this.#deps
    const { partitions } = node()
    const isToErase = (one: Shared) => clock.monotonicMs() - one.madeMs >= erasureWaitMs && this.#isMixed(one)
    const overdue = this.#shared.filter((one, i) => i <= this.#shared.length - rollFromCount || isToErase(one))
    let left = rollsMax
    for (const id of new Set(overdue.flatMap(({ segments }) => segments))) {
      const found = this.#pending(id)
      if (found?.segment.state === 'open' && partitions.roll(found.partition, 'age') && --left === 0) return
    }
  }

  #work(): void {
    if (this.#isWorking || this.#hooks.isStopped()) return
    this.#isWorking = true
    this.#gatherAndTrim().then(() => {
      this.#isWorking = false
      if (this.#isDue && this.#ledger.ungatheredBytes >= this.#deps.settings.sharedBytes) this.#work()
    }, this.#hooks.onError)
  }

  async #gatherAndTrim(): Promise<void> {
    let from = this.#from
    const before = this.#place
    let place = before
    const added: Shared[] = []
    if (this.#isDue) {
      const memory = new UploadMemory(this.#deps.logs.readBuffers, this.#ledger.ungatheredBytes * heldTimesMax)
      const gathered = this.#ledger.gather(id => this.#pending(id) !== null)
      from = gathered.from
      this.#gatheredBelow = this.#acknowledgedBelow
      if (gathered.isAll) place = this.#nextPlace ?? before
      this.#sinceMs = gathered.isAll ? null : this.#deps.clock.monotonicMs()
      added.push(...(await this.#put(gathered.stretches, memory).finally(() => memory.release())))
    }
    const shared = [...this.#needed(), ...added]
    const dropped = this.#shared.filter(one => !shared.includes(one))
    if (from === this.#from && place === before && added.length + dropped.length === 0) return
    await this.#trim(from, shared, place.id)
    // Keep the newest trimmed object. It proves to a node with outdated metadata that the objects before it existed.
    const numbers = Array.from({ length: from - this.#from }, (_, i) => this.#from + i - 1).filter(one => one >= 0)
    this.#shared = shared
    this.#from = from
    this.#place = place
    if (place === this.#nextPlace) this.#nextPlace = null
    this.#ledger.trimmed(from)
    this.#hooks.onTrimmed()
    this.#delete(before.store, numbers, dropped).catch(this.#hooks.onError)
  }

  async #put(stretches: readonly Gathered[], memory: UploadMemory): Promise<Shared[]> {
    const { clusterId, nextName, urgentStore, lifetime } = this.#deps
    const writer = new SharedObjectWriter(clusterId, this.#journal, nextName())
    for (const [i, stretch] of stretches.entries()) {
      const batches = await this.#read(stretch, memory)
      const found = this.#pending(stretch.segment)
      if (found !== null) writer.add(found.partition, found.segment, { ...stretch, batches })
      if ((i + 1) % rangesPerStep === 0) await this.#pause(0)
    }
    if (writer.isEmpty) return []
    const object = writer.finish()
    lifetime.check()
    await withRetries(
      () => putShared(urgentStore, object),
      waitMs => this.#pause(Math.min(waitMs, retryMs)),
    )
    const segments = object.stretches.map(({ segment }) => segment)
    return [{ ref: object.ref, segments, madeMs: this.#deps.clock.monotonicMs() }]
  }

  /**
   * Reads a batch range from the cache copy. Returns fewer batches if the copy is gone or corrupt, which is an error
   * only if the segment still needs the journal.
   */
  async #read({ segment, base, end }: Gathered, memory: UploadMemory): Promise<Buffer[]> {
    const batches: Buffer[] = []
    for (let from = base; from < end; ) {
      const found = this.#deps.replicas.find(segment)
      if (found === undefined) break
      const read = await found.log.readReplica(found.replica, { from, bytesMax: pieceBytes, minOne: true }, end)
      const piece = memory.keep(read.records.chunks)
      read.release?.()
      if (piece.length === 0) break
      batches.push(...piece)
      for (const { header } of batchesIn(piece)) from = endOf(header)
      if (from < end) await this.#pause(0)
    }
    return batches
  }

  /**
   * Proposes `trimJournal` until it is applied. The version of the journal's metadata shows whether an attempt without
   * a response was applied, and prevents a delayed duplicate from being applied.
   */
  async #trim(from: number, shared: readonly Shared[], store: string): Promise<void> {
    const record = () => this.#deps.node().metadata.journals.records.get(this.#journal)
    const version = record()?.version ?? 0
    const refs = shared.map(({ ref }) => ref)
    while (record()?.version !== version + 1) {
      if (record()?.state !== 'open') throw new TidelogError('CLOSED', 'the journal is closed')
      const outcome = await proposeOrNull(this.#deps, {
        do: 'trimJournal',
        journal: this.#journal,
        version,
        from,
        shared: refs,
        store,
      })
      if (outcome?.ok !== true) await this.#pause(retryMs)
    }
  }

  /** Deletes trimmed objects. Any that cannot be deleted here are removed later with the journal's folders. */
  async #delete(store: ObjectStore, numbers: readonly number[], shared: readonly Shared[]): Promise<void> {
    const { clusterId, storeFor } = this.#deps
    await whenStored(this.#deps)
    const numbered = numbers.map(number => journalObjectKey(clusterId, this.#journal, number))
    await this.#remove(store, numbered)
    await this.#remove(
      storeFor('delete'),
      shared.map(({ ref }) => sharedObjectKey(clusterId, ref)),
    )
  }

  async #remove(store: ObjectStore, keys: readonly string[]): Promise<void> {
    for (let from = 0; from < keys.length; from += keysMax) {
      let left: readonly string[] = keys.slice(from, from + keysMax)
      for (let attempt = 0; attempt < removalsMax && left.length > 0; attempt++) {
        if (attempt > 0) await this.#pause(backoffMs(attempt, retryMs))
        const asked = left
        left = await store.remove(asked).catch(error => {
          if (isStoreError(error)) return asked
          throw error
        })
      }
    }
  }

  async #pause(ms: number): Promise<void> {
    await this.#deps.lifetime.sleep(ms)
    if (this.#hooks.isStopped()) throw new TidelogError('CLOSED', 'the journal is closed')
  }
}

const removalsMax = 6
