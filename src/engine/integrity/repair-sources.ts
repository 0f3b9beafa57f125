/** The sources from which the repair of a replica fetches lost data: other replicas and the object store. */
import { TidelogError } from '../../base/errors.ts'
import type { NodeId, Offset } from '../../base/ids.ts'
import { flattenRope } from '../../base/rope.ts'
import { isUploaded, type PartitionId, predecessor, type Segment } from '../../chain/segment.ts'
import type { ServiceLifetime } from '../../io/lifetime.ts'
import { pieceBytes } from '../../log/disk/background-throttle.ts'
import { decodeOrThrowCorrupt } from '../../log/disk/whole-file.ts'
import type { PartitionLog } from '../../log/partition-log.ts'
import { toProducers } from '../../log/producers/producer-schema.ts'
import { type RebuildOptions, readValid, SegmentChecksummer } from '../../log/repair/rebuild-replica.ts'
import { endOf } from '../../log/segments/scan.ts'
import { type SealBody, sealBody } from '../../log/segments/seal-file.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { otherReplicas } from '../api/segment-place.ts'
import type { RepairService } from '../api/services.ts'
import { readRemote } from '../partition/remote-reads.ts'
import type { IntegrityDeps } from './deps.ts'
import { readSealApi, rollSegmentApi } from './repair-requests.ts'

/** No other source supplied the batch at `offset`. `isFinal` is true if all sources responded. */
export class BatchUnavailable extends TidelogError {
  readonly offset: Offset
  readonly isFinal: boolean

  constructor(offset: Offset, isFinal: boolean) {
    const what = isFinal ? 'no other replica has a valid' : 'no replica that responds has the'
    super('OVERLOADED', `${what} batch at offset ${offset}`)
    this.offset = offset
    this.isFinal = isFinal
  }
}

const callMs = 2000

export class RepairSources {
  readonly #deps: IntegrityDeps
  readonly #lifetime: ServiceLifetime
  readonly #own: RepairService
  readonly #partition: PartitionId
  readonly #segment: Segment

  constructor(
    deps: IntegrityDeps,
    lifetime: ServiceLifetime,
    own: RepairService,
    partition: PartitionId,
    segment: Segment,
  ) {
    this.#deps = deps
    this.#lifetime = lifetime
    this.#own = own
    this.#partition = { topicId: partition.topicId, index: partition.index }
    this.#segment = segment
  }

  /** Whether the segment has another replica or is in the object store. */
  get exist(): boolean {
    return this.#replicas.length > 0 || isUploaded(this.#segment)
  }

  get #replicas(): NodeId[] {
    return otherReplicas(this.#deps.node(), this.#segment)
  }

  async fetch(from: Offset): Promise<Buffer> {
    const { node, others, tieredReads } = this.#deps
    const id = this.#partition
    const sources = { id, node: node(), others, tieredReads: tieredReads(id) }
    const request = { from, bytesMax: pieceBytes, minOne: true }
    const read = await this.#lifetime.within(() => readRemote(sources, request, 'corrupt'))
    const records = Buffer.from(flattenRope(read.records))
    read.release?.()
    if (records.length === 0) throw new BatchUnavailable(from, read.error === 'CORRUPT_MESSAGE')
    return records
  }

  /** Reads the whole segment from the other complete replicas, and rejects if they cannot supply it. */
  async proveComplete(afterPiece: (bytes: number) => Promise<void>): Promise<void> {
    const segment = { ...this.#segment, end: this.#segment.end as Offset }
    const holders = this.#replicas.filter(nodeId => segment.complete?.includes(nodeId))
    const sum = new SegmentChecksummer(segment)
    while (sum.end < segment.end) {
      const request = { from: sum.end, bytesMax: pieceBytes, minOne: true }
      const read = await this.#lifetime.within(async () => {
        return this.#deps.others()?.read(this.#partition, holders, request, () => {})
      })
      if (read == null) throw new BatchUnavailable(sum.end, false)
      await afterPiece(sum.take(flattenRope(read.records)).length)
    }
  }

  /**
   * Finds a valid seal file for the rebuilt replica, or else the producer state at the segment's base offset. Rejects
   * if neither is available now, because a seal file without producer state would hide aborted transactions.
   */
  async known(): Promise<RebuildOptions['known']> {
    const segment = this.#segment
    const isValid = (seal: SealBody | null): seal is SealBody =>
      seal?.end === segment.end && seal.holes.length === 0 && [0, seal.checksum].includes(segment.checksum)
    const own = await this.#own.sealOf(segment.id)
    if (isValid(own)) return { seal: own }
    for (const nodeId of this.#replicas) {
      const response = await this.#ask(nodeId, readSealApi)
      const seal =
        response?.errorCode === 0 ? decodeOrThrowCorrupt(sealBody, response.seal, `the seal from node ${nodeId}`) : null
      if (isValid(seal) && seal.knowsProducers) return { seal }
    }
    // The producer state of a compacted segment cannot be rebuilt from its batches, because compaction has removed some
    // of them.
    if (segment.sealReason !== 'compaction') {
      if (segment.base === 0) return { producersAtBase: [] }
      const before = predecessor(this.#deps.node().metadata.partition(this.#partition) ?? { chain: [] }, segment.id)
      // As in Kafka, producers whose records were all deleted are forgotten, unless another replica may still know them.
      if (before === undefined && !this.exist) return { producersAtBase: [] }
      const seal = before === undefined ? null : await this.#own.sealOf(before.id)
      if (seal?.knowsProducers === true) return { producersAtBase: toProducers(seal.producers) }
    }
    throw new TidelogError('OVERLOADED', 'no replica that responds has a valid seal file')
  }

  async askForRoll(): Promise<void> {
    const { writer, id } = this.#segment
    if (writer === this.#deps.node().peer.nodeId) this.#own.roll(this.#partition, id)
    else await this.#ask(writer, rollSegmentApi)
  }

  async #ask<A extends typeof readSealApi | typeof rollSegmentApi>(nodeId: NodeId, api: A) {
    const ask = this.#deps.others()?.ask
    if (ask === undefined) return null
    const body = { ...this.#partition, segment: this.#segment.id }
    return this.#lifetime.within(() => ask(nodeId, api, body as never, callMs))
  }
}

interface Own {
  readonly log: PartitionLog
  readonly replica: SegmentReplica
}

export interface Search {
  readonly from: Offset
  readonly end: Offset
  /** Undefined if this node has no files of the segment. */
  readonly own: Own | undefined
  readonly sources: Pick<RepairSources, 'fetch'>
  readonly afterPiece: (bytes: number) => Promise<void>
}

/**
 * The first offset of a segment that no source can supply, found by reading as a consumer would; null if all offsets
 * can be read. Rejects if a source that may have a batch does not respond.
 */
export async function firstUnreadable({ from, end, own, sources, afterPiece }: Search): Promise<Offset | null> {
  for (let next = from; next < end; ) {
    let piece: Buffer
    try {
      const isInFile = own !== undefined && next < own.replica.progress.flushedEnd
      piece = (isInFile ? await readValid(own.log, own.replica, next) : null) ?? (await sources.fetch(next))
    } catch (error) {
      if (error instanceof BatchUnavailable && error.isFinal) return next
      throw error
    }
    for (let at = 0; at < piece.length; ) {
      const header = readBatchHeader(piece, at)
      next = endOf(header)
      at += header.bytes
    }
    await afterPiece(piece.length)
  }
  return null
}
