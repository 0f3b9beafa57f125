/**
 * Applies the changes that the replication state machine requests (`ChainRecord` in `chain/events.ts`) to the segment
 * replicas in a partition's log. Each change takes effect in memory at once. In the journal it follows all earlier
 * entries of the same partition.
 */
import type { LeaderEpoch, Offset, SegmentId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import type { Rope } from '../base/rope.ts'
import { type BatchHeader, stampBatch } from '../wire/record-batch.ts'
import type { FoundReplica } from './crash-recovery/found-segment.ts'
import { DropJournalEntry } from './drop-entry.ts'
import { CheckpointJournalEntry } from './flushing/checkpoint-entry.ts'
import { entryKinds } from './journal/journal-format.ts'
import type { LogManager } from './log-manager.ts'
import type { PartitionLog } from './partition-log.ts'
import { byProducerId, type ProducerState } from './producers/producers.ts'
import { CachedBatch } from './segments/batches-in-memory.ts'
import { encodeDrop, encodeReplica, type ReplicaFacts, ReplicaJournalEntry } from './segments/replica-facts.ts'
import type { BatchInMemory, SegmentReplica } from './segments/segment-replica.ts'

export interface NewReplica {
  readonly id: SegmentId
  readonly base: Offset
  readonly epoch: number
  /** -1 to take the leader epoch from the replica's first batch. */
  readonly leaderEpoch: LeaderEpoch | -1
  readonly producers: readonly ProducerState[] | null
  readonly isCache?: boolean
}

/**
 * Creates a replica. `write` is the number that the replication state machine gave this change. It is reported to the
 * log's `DurableWriteTracker` once the change is durable.
 */
export function openReplica(log: PartitionLog, begun: NewReplica, write: number): SegmentReplica {
  const { id, base, epoch, leaderEpoch, producers, isCache = false } = begun
  const facts: ReplicaFacts = {
    topicId: log.topicId,
    partition: log.index,
    epoch,
    fenceEpoch: 0,
    leaderEpoch,
    sealedEnd: null,
    producersAtBase: producers,
    isOnDisk: log.logManager.recordsReplicas,
  }
  const record = {
    id,
    base,
    end: null,
    state: 'open' as const,
    leaderEpoch: leaderEpoch as LeaderEpoch,
    createdAtMs: log.logManager.io.clock.nowMs(),
    bytes: 0,
    maxTimestamp: -1,
    facts,
    isCache,
  }
  const replica = log.newReplica(record, producers === null ? null : byProducerId(producers))
  log.insert(replica)
  replica.isOpening = true
  replica.isBlank = true
  journalIfRecorded(log, replica, entryKinds.copy, base, write, encodeReplica(facts), false, () => {
    replica.isOpening = false
    if (log.logManager.straight.has(replica)) log.logManager.straight.check()
  })
  return replica
}

/** Records what was unknown when the replica was opened: its write epoch, and the producer state at its base offset. */
export function updateReplica(
  log: PartitionLog,
  replica: SegmentReplica,
  { epoch, producers }: Pick<NewReplica, 'epoch' | 'producers'>,
  write: number,
): void {
  const before = replica.facts
  if (producers !== null && replica.producers === null && replica.progress.flushedEnd === replica.base) {
    replica.producers = byProducerId(producers)
    replica.trackTransactions()
    // A node that does not record replicas in its journal writes the producer state as a checkpoint, before any batch.
    if (!log.logManager.recordsReplicas && !replica.isCache && producers.length > 0)
      log.logManager.journal.append(new CheckpointJournalEntry(replica, producers, { allProducers: true }))
  }
  // Do not record the producer state once the file has batches: the next start would assume that the replica has
  // tracked its aborted transactions.
  const producersAtBase = before.producersAtBase ?? (replica.producers === null ? null : producers)
  updateFacts(log, replica, { epoch: Math.max(before.epoch, epoch), producersAtBase }, write)
}

export interface ReplicaBatch {
  readonly header: BatchHeader
  /** The log takes ownership of these bytes. */
  readonly bytes: Rope
  readonly base: Offset
  /** True if a busy journal may wait for more batches before it writes this one, as in `JournalEntry.mayWait`. */
  readonly mayWait?: boolean
}

/**
 * Appends a batch to the replica. On the writer, this stamps the base offset and leader epoch; a batch from another
 * node has them already.
 */
export function appendToReplica(
  log: PartitionLog,
  replica: SegmentReplica,
  { header, bytes, base, mayWait = false }: ReplicaBatch,
  write: number,
): BatchInMemory {
  invariant(base === replica.nextOffset, 'a copy has no gaps')
  replica.isBlank = false
  if (replica.leaderEpoch < 0) replica.leaderEpoch = header.leaderEpoch as LeaderEpoch
  if (header.baseOffset !== base || header.leaderEpoch !== replica.leaderEpoch)
    stampBatch(bytes, base, replica.leaderEpoch)
  const batch = new CachedBatch(log, replica, header, base, log.logManager.cache.admit(bytes))
  batch.write = write
  batch.mayWait = mayWait
  replica.add(batch)
  if (replica.isCache) {
    log.logManager.cacheCopyBytes += bytes.length
    replica.settle(batch)
    replica.noteReadable(batch)
    // A cache copy is not a replica, so nothing waits for this write and no notification is needed.
    log.options.writes.done(write)
  } else if (!log.logManager.straight.take(log, replica, batch)) log.logManager.journal.append(batch)
  return batch
}

export function fenceReplica(log: PartitionLog, replica: SegmentReplica, epoch: number, write: number): void {
  updateFacts(log, replica, { fenceEpoch: epoch }, write)
}

export function markReplica(log: PartitionLog, replica: SegmentReplica, isRelaxed: boolean, write: number): void {
  updateFacts(log, replica, { isRelaxed }, write)
}

/** Truncates the replica to `end`. The removed batches are not committed. */
export function truncateReplica(log: PartitionLog, replica: SegmentReplica, end: Offset, write: number): void {
  const isBehindBatches = !isFullyDurable(replica)
  const durableEnd = replica.durableEnd
  const isInFile = replica.held.end > end || log.logManager.straight.has(replica)
  for (const batch of replica.cut(end)) {
    batch.isCut = true
    if (batch.end <= durableEnd) log.letGo(batch)
  }
  if (isInFile) replica.cutsUnderWay++
  journalIfRecorded(log, replica, entryKinds.cut, end, write, undefined, isBehindBatches, () => {
    if (!isInFile) return
    replica.cutsUnderWay--
    log.flush.request()
  })
}

/** Marks the replica as complete. It never changes again, and all of it is flushed to its file. */
export function sealReplica(log: PartitionLog, replica: SegmentReplica, end: Offset, write: number): void {
  invariant(replica.nextOffset === end, 'a copy is sealed where it ends')
  replica.end = end
  replica.isBlank = false
  updateFacts(log, replica, { sealedEnd: end }, write)
  log.logManager.flusher.add(log.flush)
}

/**
 * Drops the replica. If the journal records replicas, it keeps the drop entry until the files are deleted. A standalone
 * broker relies on the metadata instead, which must keep the segment until then. `isDurable` is called when the files
 * may be deleted, and gets the function that deletes them.
 */
export function dropReplica(
  log: PartitionLog,
  replica: SegmentReplica,
  write: number,
  isDurable: (remove: () => Promise<void>) => void,
): void {
  const isBehindBatches = !isFullyDurable(replica)
  log.forgetReplica(replica)
  if (replica.isCache) {
    log.options.writes.skip(write)
    isDurable(() => log.removeReplica(replica))
    return
  }
  if (!log.logManager.recordsReplicas) {
    log.options.writes.skip(write)
    log.inheritProducers(replica, () => isDurable(() => log.removeReplica(replica)))
    return
  }
  const dropped = new DropJournalEntry(log, replica)
  journalReplicaEntry(log, replica, {
    kind: dropped.kind,
    end: replica.nextOffset,
    body: dropped.bytes,
    isBehindBatches,
    placed: file => dropped.placed(file),
    durable: () => {
      log.options.writes.done(write)
      isDurable(async () => {
        await log.removeReplica(replica)
        dropped.gone()
      })
    },
  })
}

/**
 * Drops a replica that recovery found in the journal or checkpoint table but that has no files, so that later starts do
 * not find it again.
 */
export function dropFoundReplica(logManager: LogManager, { id, base, topicId, partition }: FoundReplica): void {
  logManager.findings.discardFound(id)
  logManager.journal.append(
    new ReplicaJournalEntry({
      kind: entryKinds.drop,
      replica: { id, base },
      end: base,
      body: encodeDrop({ topicId, partition }),
      isBehindBatches: false,
      isCommit: false,
      durable: () => {},
    }),
  )
}

const isFullyDurable = (replica: SegmentReplica): boolean => replica.nextOffset === replica.durableEnd

function updateFacts(log: PartitionLog, replica: SegmentReplica, changes: Partial<ReplicaFacts>, write: number): void {
  const before = replica.facts
  const leaderEpoch = replica.leaderEpoch
  replica.facts = { ...before, leaderEpoch, ...changes }
  const isNew = changes.producersAtBase !== undefined && before.producersAtBase === null
  // The producer state may be large, so it is written only once.
  const said = isNew ? replica.facts : { ...replica.facts, producersAtBase: null }
  journalIfRecorded(
    log,
    replica,
    entryKinds.copy,
    replica.nextOffset,
    write,
    encodeReplica(said),
    !isFullyDurable(replica),
  )
}

function journalIfRecorded(
  log: PartitionLog,
  replica: SegmentReplica,
  kind: ReplicaJournalEntry['kind'],
  end: Offset,
  write: number,
  body?: Buffer,
  isBehindBatches = false,
  isDurable = () => {},
): void {
  if (!log.logManager.recordsReplicas || replica.isCache) {
    log.options.writes.skip(write)
    isDurable()
    return
  }
  journalReplicaEntry(log, replica, {
    kind,
    end,
    ...(body === undefined ? {} : { body }),
    isBehindBatches,
    durable: () => {
      isDurable()
      log.options.writes.done(write)
    },
  })
}

/**
 * Journals an entry about a replica. The entries of one segment stay in order: if one waits behind batches, all later
 * ones wait too.
 */
function journalReplicaEntry(
  log: PartitionLog,
  replica: SegmentReplica,
  said: Omit<ConstructorParameters<typeof ReplicaJournalEntry>[0], 'replica' | 'isCommit'>,
): void {
  const { notesBehindBatches: waiting } = log
  const before = waiting.get(replica.id) ?? 0
  const isBehindBatches = said.isBehindBatches || before > 0
  if (isBehindBatches) waiting.set(replica.id, before + 1)
  const durable = () => {
    const left = (waiting.get(replica.id) ?? 0) - 1
    if (isBehindBatches && left > 0) waiting.set(replica.id, left)
    else if (isBehindBatches) waiting.delete(replica.id)
    said.durable()
  }
  const isCommit = replica.goesWithCommits(log.hasCommits)
  log.logManager.straight.say(
    replica,
    new ReplicaJournalEntry({ ...said, replica, isBehindBatches, isCommit, durable }),
  )
}
