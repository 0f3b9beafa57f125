/**
 * What a cluster node records on disk about each of its replicas (docs/formats/journal.md). A starting node thus knows
 * its replicas without asking other nodes, however stale its metadata is. Journal entries and the checkpoint table hold
 * this state until the replica has a seal file, which then takes over.
 */
import type { LeaderEpoch, Offset, SegmentId, TopicId } from '../../base/ids.ts'
import { type Rope, ropeOf } from '../../base/rope.ts'
import { array, type Body, bool, int32, int64, message, struct, tagged, uuid } from '../../wire/messages/schema.ts'
import { encodeRecord, onDisk } from '../../wire/on-disk.ts'
import type { JournalEntry } from '../journal/journal-entry.ts'
import type { JournalFile } from '../journal/journal-files.ts'
import type { EntryKind } from '../journal/journal-format.ts'
import { producerSchema, toProducers } from '../producers/producer-schema.ts'
import type { ProducerState } from '../producers/producers.ts'

export interface ReplicaFacts {
  readonly topicId: TopicId
  readonly partition: number
  /** The segment's write epoch; 0 while this node does not know it. */
  readonly epoch: number
  /** The replica rejects writes with a lower epoch. */
  readonly fenceEpoch: number
  /** The leader epoch of all its batches; -1 while it has none. */
  readonly leaderEpoch: LeaderEpoch | -1
  /** The replica's final end offset. Null until it is complete and sealed. */
  readonly sealedEnd: Offset | null
  /** The producer state at the segment's base offset. Null if this node has not received it. */
  readonly producersAtBase: readonly ProducerState[] | null
  /** True while the replica may acknowledge batches before their sync. */
  readonly isRelaxed?: boolean
  /**
   * True if these facts are recorded in the journal or checkpoint table. A standalone broker derives them from the
   * metadata instead.
   */
  readonly isOnDisk: boolean
}

const facts = {
  topicId: uuid,
  partition: int32,
  epoch: int64,
  fenceEpoch: int64,
  leaderEpoch: int32,
  /** -1 if the replica is not sealed. */
  sealedEnd: int64,
  /** True if `producersAtBase` is complete. Otherwise the producer state is unknown, or an earlier entry has it. */
  knowsProducers: bool,
  producersAtBase: array(producerSchema),
  isRelaxed: tagged(0, 0, bool, false),
}

/** The body of a journal entry that records a new replica or updates one. */
export const replicaEntry = message({ name: 'CopyEntry', versions: [0, 0], ...onDisk, body: facts })

/** The body of a journal entry that drops a replica. */
export const dropEntry = message({
  name: 'DropEntry',
  versions: [0, 0],
  ...onDisk,
  body: { topicId: uuid, partition: int32 },
})

/** A replica's row in the checkpoint table. */
export const replicaRow = struct({ segmentId: int64, base: int64, ...facts })

export function rowOf(replica: ReplicaFacts): Body<typeof replicaEntry> {
  const { sealedEnd, producersAtBase, isRelaxed = false, isOnDisk: _, ...rest } = replica
  return {
    ...rest,
    isRelaxed,
    sealedEnd: sealedEnd ?? -1,
    knowsProducers: producersAtBase !== null,
    producersAtBase: producersAtBase ?? [],
  }
}

/** Decodes a row. `before` is the earlier state of the same replica; its producer state is kept if the row has none. */
export function factsOf(row: Body<typeof replicaEntry>, before: ReplicaFacts | null): ReplicaFacts {
  return {
    topicId: row.topicId,
    partition: row.partition,
    epoch: row.epoch,
    fenceEpoch: row.fenceEpoch,
    leaderEpoch: row.leaderEpoch as LeaderEpoch | -1,
    sealedEnd: row.sealedEnd < 0 ? null : (row.sealedEnd as Offset),
    producersAtBase: row.knowsProducers ? toProducers(row.producersAtBase) : (before?.producersAtBase ?? null),
    isRelaxed: row.isRelaxed,
    isOnDisk: true,
  }
}

/** A journal entry about a replica, queued for writing. */
export class ReplicaJournalEntry implements JournalEntry {
  readonly kind: EntryKind
  readonly segmentId: SegmentId
  readonly base: Offset
  readonly end: Offset
  readonly body: Rope
  readonly isBehindBatches: boolean
  readonly isCommit: boolean
  readonly placed: (file: JournalFile) => void
  readonly durable: () => void

  constructor(options: {
    kind: EntryKind
    replica: { readonly id: SegmentId; readonly base: Offset }
    end: Offset
    body?: Buffer
    isBehindBatches: boolean
    isCommit: boolean
    placed?: (file: JournalFile) => void
    durable: () => void
  }) {
    this.kind = options.kind
    this.segmentId = options.replica.id
    this.base = options.replica.base
    this.end = options.end
    this.body = ropeOf(options.body ?? Buffer.alloc(0))
    this.isBehindBatches = options.isBehindBatches
    this.isCommit = options.isCommit
    this.placed = options.placed ?? nothing
    this.durable = options.durable
  }

  written(): void {}
}

function nothing(): void {}

export const encodeReplica = (replica: ReplicaFacts): Buffer => encodeRecord(replicaEntry, rowOf(replica))
export const encodeDrop = ({ topicId, partition }: Pick<ReplicaFacts, 'topicId' | 'partition'>): Buffer =>
  encodeRecord(dropEntry, { topicId, partition })
