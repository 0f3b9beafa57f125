/** For tests of reading: a log that lies in a store, and a store that does what a test wants of it. */
import { TidelogError } from '../../base/errors.ts'
import type { LeaderEpoch, NodeId, Offset, SegmentId, TopicId } from '../../base/ids.ts'
import { flattenRope, type Rope, ropeOf } from '../../base/rope.ts'
import type { PartitionId, UploadedRange } from '../../chain/segment.ts'
import type { ObjectRange } from '../../io/object-store.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { partitionObjectKey, partitionRef } from '../keys.ts'
import { PartitionObjectWriter, rangeOf } from '../object-format.ts'
import { type ObjectCorruption, ObjectReader, type TieredSegments } from '../object-reader.ts'

export const clusterId = '00001111222233334444555566667777'
export const partition: PartitionId = { topicId: '11112222333344445555666677778888' as TopicId, index: 0 }

type Answer = { readonly bytes: Rope; readonly size: number }

/** Answers at once, or after `latencyMs` of a clock; `fault` may do something else. */
export class ObjectsInMemory {
  readonly objects = new Map<string, Buffer>()
  readonly asked: { readonly key: string; readonly range: ObjectRange }[] = []
  latencyMs = 0
  fault: (key: string, answer: Answer) => Answer = (_key, answer) => answer
  readonly #clock: ManualClock

  constructor(clock: ManualClock) {
    this.#clock = clock
  }

  async get(key: string, range: ObjectRange): Promise<Answer> {
    this.asked.push({ key, range })
    if (this.latencyMs > 0) await new Promise<void>(resolve => this.#clock.setTimer(this.latencyMs, resolve))
    const object = this.objects.get(key)
    if (object === undefined) throw new TidelogError('STORE_MISSING', 'no such key')
    const bytes =
      'last' in range ? object.subarray(-range.last) : object.subarray(range.from, range.from + range.length)
    return this.fault(key, { bytes: ropeOf(Buffer.from(bytes)), size: object.length })
  }
}

export interface LogDraft {
  /** Of each object, its batches; each is of so many bytes at least. */
  readonly objects: readonly { readonly batches: number; readonly batchBytes: number }[]
  readonly cacheBytes?: number
  /** How many partitions of the topic have these same batches. */
  readonly partitions?: number
  readonly clock?: ManualClock
}

export interface TieredLog {
  readonly clock: ManualClock
  readonly store: ObjectsInMemory
  readonly reader: ObjectReader
  readonly segments: TieredSegments
  readonly ranges: readonly UploadedRange[]
  readonly damage: readonly ObjectCorruption[]
  /** A test replaces `confirm` to make the metadata stale. */
  readonly metadata: { confirm: () => Promise<boolean> }
  /** As acknowledged, one behind the other. */
  readonly batches: readonly Buffer[]
  readonly end: Offset
}

/** Each object is a segment; each batch has two records, and its number times 1000 as their time. */
export function tieredLog({
  objects,
  cacheBytes = 64 << 20,
  partitions = 1,
  clock = new ManualClock(),
}: LogDraft): TieredLog {
  const store = new ObjectsInMemory(clock)
  const damage: ObjectCorruption[] = []
  const batches: Buffer[] = []
  const ranges = objects.map((draft, number) => {
    const base = (batches.length * 2) as Offset
    const name = { nodeId: 1 as NodeId, incarnation: 2, number }
    const segment = { id: (number + 1) as SegmentId, leaderEpoch: 3 as LeaderEpoch }
    const ids = Array.from({ length: partitions }, (_, index) => ({ ...partition, index }))
    const writers = ids.map(id => new PartitionObjectWriter(clusterId, name, { ...segment, partition: id, base }))
    for (let i = 0; i < draft.batches; i++) {
      const values = [{ value: Buffer.alloc(draft.batchBytes, batches.length) }, { value: 'second' }]
      const times = { baseOffset: batches.length * 2, leaderEpoch: 3, baseTimestamp: batches.length * 1000 }
      const batch = buildBatch(values, times)
      batches.push(batch)
      for (const writer of writers) writer.add(batch, 0)
    }
    const [range] = writers.map((writer, index) => {
      const { body, part } = writer.finish(null, true)
      const range = rangeOf(partitionRef(name), part)
      store.objects.set(keyOf(range, index), flattenRope(body))
      return range
    })
    return range as UploadedRange
  })
  const metadata = { confirm: async () => true }
  const reader = new ObjectReader({
    store,
    clock,
    clusterId,
    cacheBytes,
    wipesMemory: true,
    onDamage: one => damage.push(one),
    confirmMetadata: () => metadata.confirm(),
  })
  const segments: TieredSegments = offset => {
    const range = ranges.find(({ base, end }) => base <= offset && offset < end)
    return range === undefined ? null : { archive: [range] }
  }
  return { clock, store, reader, segments, ranges, damage, batches, metadata, end: (batches.length * 2) as Offset }
}

export function keyOf({ base, object }: UploadedRange, index = 0): string {
  return partitionObjectKey({ clusterId, partition: { ...partition, index }, base, object })
}

/** Reads on from `from` as a consumer does, until there is nothing more or `untilBytes` came; what it got, if that is `kept`. */
export async function readOn(
  log: TieredLog,
  { from = 0, to = log.end as number, bytesMax = 1 << 20, untilBytes = Number.POSITIVE_INFINITY, kept = true } = {},
): Promise<{ readonly bytes: Buffer; readonly next: Offset }> {
  const chunks: Buffer[] = []
  let next = from as Offset
  for (let bytes = 0; next < to && bytes < untilBytes; ) {
    const read = await log.reader.read(partition, log.segments, { from: next, bytesMax, minOne: true, waitMs: 500 })
    if (read.kind !== 'records') throw new Error(`offset ${next}: ${read.kind}`)
    // Blocks have whole batches.
    for (const chunk of read.records.chunks) {
      for (let at = 0; at < chunk.length; ) {
        const header = readBatchHeader(chunk, at)
        next = (header.baseOffset + header.lastOffsetDelta + 1) as Offset
        at += header.bytes
      }
      if (kept) chunks.push(Buffer.from(chunk))
    }
    bytes += read.records.length
    read.release()
  }
  return { bytes: Buffer.concat(chunks), next }
}
