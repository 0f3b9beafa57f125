/**
 * Reads and verifies every object in the store once per `tidelog.store.scrub.days`, so that corruption is found and
 * repaired while a replica still exists. The Raft leader checks one object at a time, spread evenly over the period.
 * Metadata snapshots record its progress, so that the next incarnation resumes there.
 *
 * Objects that other code has marked as suspect are checked first.
 */

import { canWait } from '../../base/faults.ts'
import type { Offset } from '../../base/ids.ts'
import { flattenRope } from '../../base/rope.ts'
import type { UploadedRange } from '../../chain/segment.ts'
import { isStoreError } from '../../io/object-store.ts'
import { isOfObject } from '../../objects/directory.ts'
import type { ObjectPart } from '../../objects/object-format.ts'
import { isValidBlock, type PlacedBlock, type TieredPart, tieredPart } from '../../objects/object-part.ts'
import { confirmMetadata, type TieringDeps, type TieringTask } from './deps.ts'
import type { MetadataSnapshots } from './metadata-snapshots.ts'
import { ObjectUploader } from './object-uploader.ts'
import { directoryOf, type ReferencedObject } from './referenced-object.ts'
import { repairObject } from './repair.ts'

/** An object that seems corrupt is read a second time before it is reported. */
const readsMax = 2
/**
 * Time limit of one `check`. The scrubber then checks whether it should still run, and reports if verifying all objects
 * will take longer than `tidelog.store.scrub.days`.
 */
const checkMsMax = 600_000

interface CorruptRange {
  readonly from: Offset
  readonly to: Offset
}

export type ScrubberSnapshots = Pick<MetadataSnapshots, 'isOpen' | 'scrubbed' | 'checkAgain'>

export class ObjectScrubber implements TieringTask {
  readonly name = 'verifying the object store'
  readonly #deps: TieringDeps
  readonly #snapshots: ScrubberSnapshots
  checked = 0
  readonly #puts: ObjectUploader
  /** The directory (index of contents) of the object being verified, or null if it could not be read. */
  #directory: ObjectPart | null = null
  #isLate = false
  /**
   * The objects suspected of corruption. Keyed by object, so the map never holds more entries than the metadata has
   * objects.
   */
  readonly #suspects = new Map<string, ReferencedObject>()

  constructor(deps: TieringDeps, snapshots: ScrubberSnapshots) {
    this.#deps = deps
    this.#snapshots = snapshots
    this.#puts = new ObjectUploader(deps, 'scrub')
  }

  /** Queues a possibly corrupt object. The next `check` verifies it if this node is the Raft leader. */
  suspect(named: ReferencedObject): void {
    this.#suspects.set(named.range.object, named)
  }

  /** Marks as suspect every object that can be uploaded again from a local replica on some node. */
  suspectAllOnDisks(): void {
    const { metadata } = this.#deps.node()
    for (const partition of metadata.allPartitions()) {
      for (const { archive, replicas } of metadata.partition(partition)?.chain ?? []) {
        if (replicas.length > 0) for (const range of archive) this.suspect({ partition, range })
      }
    }
  }

  async check(): Promise<void> {
    await this.#checkSuspects()
    await this.#checkDue()
  }

  async #checkSuspects(): Promise<void> {
    if (!this.#deps.node().isLeader) this.#suspects.clear()
    for (const [object, named] of this.#suspects) {
      if (!this.#snapshots.isOpen || (this.#isNamed(named) && !(await this.#check(named)))) return
      this.#suspects.delete(object)
    }
  }

  async #checkDue(): Promise<void> {
    const { settings, clock, random } = this.#deps
    const snapshots = this.#snapshots
    const count = this.#isWanted ? this.#count() : 0
    if (count === 0) return
    const nowMs = clock.nowMs()
    // Start at a random object, so that objects that were created together are not verified on the same day in every
    // cluster.
    snapshots.scrubbed ??= { next: Math.floor((random.bytes(4).readUInt32BE() / 2 ** 32) * count), atMs: nowMs }
    const { next, atMs } = snapshots.scrubbed
    const everyMs = settings.scrubMs / count
    // If the clock was set back, continue now instead of pausing for that long. Catch up on objects that the previous
    // `check` did not reach, but not on all that became due during a long pause of the scrubber.
    const dueMs = nowMs < atMs ? nowMs : Math.max(atMs + everyMs, nowMs - checkMsMax - settings.taskIntervalMs)
    const due = this.#from(next % count, Math.min(Math.floor((nowMs - dueMs) / everyMs) + 1, count))
    const beganMs = clock.monotonicMs()
    for (const [i, named] of due.entries()) {
      const tookMs = clock.monotonicMs() - beganMs
      if (tookMs >= checkMsMax) return this.#tellPace((tookMs + settings.taskIntervalMs) / i, count)
      if (!this.#isWanted) return
      snapshots.scrubbed = { next: (next + i + 1) % count, atMs: Math.floor(dueMs + i * everyMs) }
      // If the store is unreachable, leave the remaining objects for later.
      if (this.#isNamed(named) && !(await this.#check(named))) return
    }
    this.#isLate = false
  }

  get #isWanted(): boolean {
    const { settings, node } = this.#deps
    return settings.scrubMs !== Number.POSITIVE_INFINITY && node().isLeader && this.#snapshots.isOpen
  }

  #tellPace(eachMs: number, count: number): void {
    const times = (eachMs * count) / this.#deps.settings.scrubMs
    if (this.#isLate || times <= 1) return
    this.#isLate = true
    const what = `verifying all ${count} objects in the object store takes ${times.toFixed(1)} times as long as tidelog.store.scrub.days allows`
    this.#deps.report({ event: 'archive problem', what })
  }

  #count(): number {
    let count = 0
    for (const { partitions } of this.#deps.node().metadata.topics.values()) {
      for (const { chain } of partitions) for (const { archive } of chain) count += archive.length
    }
    return count
  }

  /** Returns `count` objects, starting at index `place` and wrapping around after the last one. */
  #from(place: number, count: number): ReferencedObject[] {
    const found: ReferencedObject[] = []
    for (const from of count > 0 ? [place, 0] : []) {
      let before = 0
      for (const { id: topicId, partitions } of this.#deps.node().metadata.topics.values()) {
        for (const [index, { chain }] of partitions.entries()) {
          for (const { archive } of chain) {
            for (let i = Math.max(from - before, 0); i < archive.length; i++) {
              found.push({ partition: { topicId, index }, range: archive[i] as UploadedRange })
              if (found.length === count) return found
            }
            before += archive.length
          }
        }
      }
    }
    return found
  }

  /**
   * Verifies one object and repairs it if needed. Returns false if the store or the quorum did not respond, or the store
   * no longer belongs to this cluster.
   */
  async #check(named: ReferencedObject): Promise<boolean> {
    let damaged: readonly CorruptRange[] = []
    this.#directory = null
    for (let reads = 0; reads < readsMax; reads++) {
      try {
        damaged = await this.#read(named)
      } catch (error) {
        if (isOfObject(error)) damaged = [{ from: named.range.base, to: named.range.end }]
        // Other code reports an unreachable store. This object is checked again later.
        else if (isStoreError(error)) return false
        else throw error
      }
      if (damaged.length === 0) break
    }
    this.checked++
    if (damaged.length === 0) return true
    // The next pass is months away, so ask again. A controller without a quorum soon steps down.
    while (!(await confirmMetadata(this.#deps))) {
      await this.#deps.lifetime.sleep(0)
      if (!this.#isWanted) return false
    }
    if (!this.#isNamed(named)) return true
    // The store may have been emptied, or taken over by another cluster instance. Upload nothing in that case.
    if (!(await this.#snapshots.checkAgain())) return false
    this.#tell(named, damaged, await this.#repair(named))
    return true
  }

  /** Tries to repair the object, and returns the result in words for the operator. */
  async #repair(named: ReferencedObject): Promise<string> {
    try {
      const isRepaired = await repairObject(this.#deps, this.#puts, named, this.#directory)
      return isRepaired ? 'they were repaired from a replica' : 'no replica is left to repair them from'
    } catch (error) {
      if (!canWait(error)) throw error
      return `they were not repaired: ${(error as Error).message}`
    }
  }

  /** Verifies one block at a time, which bounds memory use and the time for which the event loop is blocked. */
  async #read(named: ReferencedObject): Promise<readonly CorruptRange[]> {
    const store = this.#deps.storeFor('scrub')
    const { key, part: found } = await directoryOf(this.#deps, named)
    this.#directory = found
    const part = tieredPart(key, found)
    const damaged: CorruptRange[] = []
    for (const run of runsOf(part)) {
      const from = (run[0] as PlacedBlock).position
      const last = run.at(-1) as PlacedBlock
      const bytes = flattenRope((await store.get(key, { from, length: last.position + last.length - from })).bytes)
      for (const block of run) {
        const at = block.position - from
        if (!isValidBlock(bytes.subarray(at, at + block.length), part, block))
          damaged.push({ from: block.offset, to: block.end })
        await this.#deps.lifetime.sleep(0)
      }
    }
    return damaged
  }

  /** Whether the metadata still references the object. Retention may have removed it meanwhile. */
  #isNamed({ partition, range }: ReferencedObject): boolean {
    const { chain = [] } = this.#deps.node().metadata.partition(partition) ?? {}
    return chain.some(({ archive }) => archive.some(({ object }) => object === range.object))
  }

  #tell({ partition: { topicId, index } }: ReferencedObject, damaged: readonly CorruptRange[], then: string): void {
    const name = this.#deps.topics().find(({ id }) => id === topicId)?.name ?? topicId
    const offsets = damaged.map(({ from, to }) => `${from} to ${to - 1}`).join(', ')
    const what = `offsets ${offsets} of ${name}-${index} were corrupt in the object store; ${then}`
    this.#deps.report({ event: 'archive problem', what })
  }
}

const runBytesMax = 8 << 20

/** Groups adjacent blocks so that each group is fetched with one request. */
function runsOf({ blocks }: TieredPart): PlacedBlock[][] {
  const runs: PlacedBlock[][] = []
  for (const block of blocks) {
    const run = runs.at(-1)
    const first = run?.[0]
    if (run !== undefined && first !== undefined && block.position + block.length - first.position <= runBytesMax)
      run.push(block)
    else runs.push([block])
  }
  return runs
}
