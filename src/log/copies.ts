/**
 * Applies the chain core's changes to this node's segment replicas (`chain/events.ts`, ChainRecord) to a partition's
 * log. Each change takes effect in memory at once. In the journal it follows all earlier entries of the same partition.
 */
import type { LeaderEpoch, Offset, SegmentId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import type { Rope } from '../base/rope.ts'
import { type BatchHeader, stampBatch } from '../wire/record-batch.ts'
import { CachedBatch } from './batches-in-memory.ts'
import { CheckpointJournalEntry } from './checkpoint-note.ts'
import { encodeDrop, encodeReplica, type ReplicaFacts, ReplicaJournalEntry } from './copy-facts.ts'
import { DropJournalEntry } from './drop-note.ts'
import { entryKinds } from './journal-format.ts'
import type { FoundReplica, LogStore } from './log-store.ts'
import type { PartitionLog } from './partition-log.ts'
import { type ProducerState, tableOf } from './producers.ts'
import type { SegmentReplica } from './segment-copy.ts'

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
 * Creates a replica. `write` is the core's write number, which is reported to the log's `DurableWriteTracker` once the change is
 * durable.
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
    isOnDisk: log.store.statesCopies,
  }
  const record = {
    id,
    base,
    end: null,
    state: 'open' as const,
    leaderEpoch: leaderEpoch as LeaderEpoch,
    createdAtMs: log.store.io.clock.nowMs(),
    bytes: 0,
    maxTimestamp: -1,
    facts,
    isCache,
  }
  const copy = log.newCopy(record, producers === null ? null : tableOf(producers))
  log.insert(copy)
  note(log, copy, entryKinds.copy, base, write, encodeReplica(facts))
  return copy
}

/** Records what was unknown when the replica was opened: its write epoch, and the producer state at its base offset. */
export function updateReplica(
  log: PartitionLog,
  copy: SegmentReplica,
  { epoch, producers }: Pick<NewReplica, 'epoch' | 'producers'>,
  write: number,
): void {
  const before = copy.facts
  if (producers !== null && copy.producers === null && copy.progress.flushedEnd === copy.base) {
    copy.producers = tableOf(producers)
    copy.trackTransactions()
    // A node that does not record replicas in its journal writes the producer state as a checkpoint, before any batch.
    if (!log.store.statesCopies && !copy.isCache && producers.length > 0)
      log.store.journal.append(new CheckpointJournalEntry(copy, producers, { allProducers: true }))
  }
  // Do not record the producer state once the file has batches: the next start would assume that the replica has
  // tracked its aborted transactions.
  const producersAtBase = before.producersAtBase ?? (copy.producers === null ? null : producers)
  change(log, copy, { epoch: Math.max(before.epoch, epoch), producersAtBase }, write)
}

export interface ReplicaBatch {
  readonly header: BatchHeader
  /** The log takes ownership of these bytes. */
  readonly bytes: Rope
  readonly base: Offset
  /** Same meaning as `JournalEntry.mayWait`. */
  readonly mayWait?: boolean
}

/**
 * Appends a batch to the replica. On the writer, this stamps the base offset and leader epoch; a batch from another
 * node has them already.
 */
export function appendToReplica(
  log: PartitionLog,
  copy: SegmentReplica,
  { header, bytes, base, mayWait = false }: ReplicaBatch,
  write: number,
): CachedBatch {
  invariant(base === copy.nextOffset, 'a copy has no gaps')
  if (copy.leaderEpoch < 0) copy.leaderEpoch = header.leaderEpoch as LeaderEpoch
  if (header.baseOffset !== base || header.leaderEpoch !== copy.leaderEpoch) stampBatch(bytes, base, copy.leaderEpoch)
  const batch = new CachedBatch(log, copy, header, base, log.store.cache.admit(bytes))
  batch.write = write
  batch.mayWait = mayWait
  copy.add(batch)
  if (copy.isCache) {
    copy.settle(batch)
    copy.noteReadable(batch)
    // Nothing waits for this write, so the core need not be told.
    log.options.writes.done(write)
  } else if (!log.store.straight.take(log, copy, batch)) log.store.journal.append(batch)
  return batch
}

export function fenceReplica(log: PartitionLog, copy: SegmentReplica, epoch: number, write: number): void {
  change(log, copy, { fenceEpoch: epoch }, write)
}

/** Truncates the replica to `end`. The removed batches are not committed. */
export function truncateReplica(log: PartitionLog, copy: SegmentReplica, end: Offset, write: number): void {
  const isBehindBatches = !isSettled(copy)
  const durableEnd = copy.durableEnd
  const isInFile = copy.held.end > end || log.store.straight.has(copy)
  for (const batch of copy.cut(end)) {
    batch.isCut = true
    if (batch.end <= durableEnd) log.letGo(batch)
  }
  if (isInFile) copy.cutsUnderWay++
  note(log, copy, entryKinds.cut, end, write, undefined, isBehindBatches, () => {
    if (!isInFile) return
    copy.cutsUnderWay--
    log.flush.request()
  })
}

/** Marks the replica as complete. It never changes again, and all of it is flushed to its file. */
export function sealReplica(log: PartitionLog, copy: SegmentReplica, end: Offset, write: number): void {
  invariant(copy.nextOffset === end, 'a copy is sealed where it ends')
  copy.end = end
  change(log, copy, { sealedEnd: end }, write)
  log.store.flusher.add(log.flush)
}

/**
 * Drops the replica. If the journal records replicas, it keeps the drop entry until the files are deleted. A standalone
 * broker relies on the metadata instead, which must not forget the segment before then. `isDurable` is called when the
 * files may be deleted.
 */
export function dropReplica(
  log: PartitionLog,
  copy: SegmentReplica,
  write: number,
  isDurable: (remove: () => Promise<void>) => void,
): void {
  const isBehindBatches = !isSettled(copy)
  log.forgetCopy(copy)
  if (copy.isCache) {
    log.options.writes.skip(write)
    isDurable(() => log.removeCopy(copy))
    return
  }
  if (!log.store.statesCopies) {
    log.options.writes.skip(write)
    log.inheritProducers(copy, () => isDurable(() => log.removeCopy(copy)))
    return
  }
  const dropped = new DropJournalEntry(log, copy)
  say(log, copy, {
    kind: dropped.kind,
    end: copy.nextOffset,
    body: dropped.bytes,
    isBehindBatches,
    placed: file => dropped.placed(file),
    durable: () => {
      log.options.writes.done(write)
      isDurable(async () => {
        await log.removeCopy(copy)
        dropped.gone()
      })
    },
  })
}

/**
 * Drops a replica that recovery found in the journal or checkpoint table but that has no files, so that later starts do
 * not find it again.
 */
export function dropFoundReplica(store: LogStore, { id, base, topicId, partition }: FoundReplica): void {
  store.discardFound(id)
  store.journal.append(
    new ReplicaJournalEntry({
      kind: entryKinds.drop,
      copy: { id, base },
      end: base,
      body: encodeDrop({ topicId, partition }),
      isBehindBatches: false,
      isCommit: false,
      durable: () => {},
    }),
  )
}

const isSettled = (copy: SegmentReplica): boolean => copy.nextOffset === copy.durableEnd

function change(log: PartitionLog, copy: SegmentReplica, changes: Partial<ReplicaFacts>, write: number): void {
  const before = copy.facts
  const leaderEpoch = copy.leaderEpoch
  copy.facts = { ...before, leaderEpoch, ...changes }
  const isNews = changes.producersAtBase !== undefined && before.producersAtBase === null
  // The producer state may be large, so it is written only once.
  const said = isNews ? copy.facts : { ...copy.facts, producersAtBase: null }
  note(log, copy, entryKinds.copy, copy.nextOffset, write, encodeReplica(said), !isSettled(copy))
}

function note(
  log: PartitionLog,
  copy: SegmentReplica,
  kind: ReplicaJournalEntry['kind'],
  end: Offset,
  write: number,
  body?: Buffer,
  isBehindBatches = false,
  isDurable = () => {},
): void {
  if (!log.store.statesCopies || copy.isCache) {
    log.options.writes.skip(write)
    isDurable()
    return
  }
  say(log, copy, {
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
function say(
  log: PartitionLog,
  copy: SegmentReplica,
  said: Omit<ConstructorParameters<typeof ReplicaJournalEntry>[0], 'copy' | 'isCommit'>,
): void {
  const { notesBehindBatches: waiting } = log
  const before = waiting.get(copy.id) ?? 0
  const isBehindBatches = said.isBehindBatches || before > 0
  if (isBehindBatches) waiting.set(copy.id, before + 1)
  const durable = () => {
    const left = (waiting.get(copy.id) ?? 0) - 1
    if (isBehindBatches && left > 0) waiting.set(copy.id, left)
    else if (isBehindBatches) waiting.delete(copy.id)
    said.durable()
  }
  const isCommit = copy.goesWithCommits(log.hasCommits)
  log.store.straight.say(copy, new ReplicaJournalEntry({ ...said, copy, isBehindBatches, isCommit, durable }))
}
