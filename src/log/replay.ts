/**
 * Rebuilds producer state and transactions from a replica's batches, if its seal file is lost or was written without
 * them. Only batch headers and markers are read.
 */
import { systemCode, TidelogError } from '../base/errors.ts'
import type { Offset, Position } from '../base/ids.ts'
import { type TransactionPart, transactionPart } from '../wire/control-batch.ts'
import { type BatchHeader, controlBit, transactionalBit } from '../wire/record-batch.ts'
import type { FileDescriptorCache } from './descriptors.ts'
import { toProducers } from './producer-table.ts'
import { noteBatch, type ProducerState, type ProducerTable, tableOf } from './producers.ts'
import { type BatchInFile, endOf, readBatchAt, walkFile } from './read.ts'
import type { SegmentReplica } from './segment-replica.ts'
import { TransactionScan } from './transaction-scan.ts'
import { openAmong, type SegmentTransactions } from './transactions.ts'

/**
 * Derives a segment's aborted and open transactions from its batches. Rejects with CORRUPT if the marker of one of them
 * may be lost.
 */
export async function replayTransactions(
  replica: SegmentReplica,
  descriptors: FileDescriptorCache,
): Promise<SegmentTransactions> {
  const scan = new TransactionScan(replica.base)
  // Capture the unflushed batches together with the file's length, before the first `await`, because the flusher moves
  // batches from memory to the file.
  const inMemory = Array.from(replica.batches.unflushed(), ({ header, base, body }) => {
    return [header.producerId, base, transactionPart(header, body)] as const
  })
  await replayFile(replica, descriptors, {
    batch: (header, part) => scan.note(header.producerId, header.baseOffset, part),
    gap: () => scan.gap(),
  })
  for (const batch of inMemory) scan.note(...batch)
  const { found } = scan
  if (found === null) throw new TidelogError('CORRUPT', `${replica.logPath} may have lost the marker of a transaction`)
  return found
}

/** The replicas of one partition on this disk. */
export interface LocalLog {
  readonly descriptors: FileDescriptorCache
  readonly logStartOffset: Offset
  readonly replicaAt: (offset: Offset) => SegmentReplica | null
  readonly nowMs: number
}

type Producers = readonly ProducerState[]

/**
 * The producer state at the end of a flushed replica. It starts from the newest seal file that has one, and replays the
 * batches after it in at most `replaysMax` segments. Returns null if this disk lacks the necessary data.
 */
export async function producersAtEndOf(
  log: LocalLog,
  replica: SegmentReplica,
  replaysMax = Number.POSITIVE_INFINITY,
): Promise<Producers | null> {
  const unstated: SegmentReplica[] = []
  let start: Producers | null = null
  for (let at: SegmentReplica | null = replica; at !== null && start === null; ) {
    const { atBase, atEnd } = await statedBy(at)
    if (atEnd !== null) start = atEnd
    else if (unstated.push(at) > replaysMax) return null
    else {
      const before = replicaBefore(log, at)
      start = atBase ?? (before === null ? producersAtStart(log, at) : null)
      at = before
    }
  }
  if (start === null) return null
  const table = tableOf(start)
  for (const one of unstated.reverse()) if (!(await replayProducers(log, one, table))) return null
  return [...table.values()]
}

/**
 * The producer state at the base of a sealed replica. It replays at most one segment, because a repair calls this for
 * every segment.
 */
export async function producersAtBaseOf(log: LocalLog, replica: SegmentReplica): Promise<Producers | null> {
  const atBase = replica.isFlushed ? (await statedBy(replica)).atBase : replica.facts.producersAtBase
  if (atBase !== null) return atBase
  const before = replicaBefore(log, replica)
  return before === null ? producersAtStart(log, replica) : producersAtEndOf(log, before, 1)
}

/** Whether the error means that a file is permanently missing or corrupt. */
export const isLost = (error: unknown): boolean =>
  systemCode(error) === 'ENOENT' || (error instanceof TidelogError && error.code === 'CORRUPT')

async function statedBy(replica: SegmentReplica): Promise<{ atBase: Producers | null; atEnd: Producers | null }> {
  try {
    const { producers, knowsProducers, producersAtBase } = (await replica.seal()).body
    const atBase = producersAtBase === null ? null : toProducers(producersAtBase)
    return { atBase, atEnd: knowsProducers ? toProducers(producers) : null }
  } catch (error) {
    if (!isLost(error)) throw error
    return { atBase: null, atEnd: null }
  }
}

function replicaBefore(log: LocalLog, { base }: SegmentReplica): SegmentReplica | null {
  const before = base === 0 ? null : log.replicaAt((base - 1) as Offset)
  return before?.isFlushed === true && before.base < base && before.end === base ? before : null
}

/** Producers whose records were all deleted are forgotten, as in Kafka. */
const producersAtStart = ({ logStartOffset }: LocalLog, { base }: SegmentReplica): Producers | null =>
  base <= logStartOffset ? [] : null

/**
 * Applies the replica's batches to the producer state in `table`. Returns false if the file is lost, or if the marker
 * of an open transaction may be lost.
 */
async function replayProducers(log: LocalLog, replica: SegmentReplica, table: ProducerTable): Promise<boolean> {
  let isKnown = true
  try {
    await replayFile(replica, log.descriptors, {
      batch: (header, part) => noteBatch(table, header, header.baseOffset, endOf(header), log.nowMs, part),
      gap: () => {
        isKnown &&= openAmong(table.values()).length === 0
      },
    })
  } catch (error) {
    if (!isLost(error)) throw error
    return false
  }
  return isKnown
}

interface Visitor {
  readonly batch: (header: BatchHeader, part: TransactionPart) => void
  /** Called where batches are missing or corrupt. */
  readonly gap: () => void
}

/** Headers held in memory at a time. */
const headersMax = 10_000

async function replayFile(replica: SegmentReplica, descriptors: FileDescriptorCache, visitor: Visitor): Promise<void> {
  const { flushedBytes: to, flushedEnd } = replica.progress
  let from = 0 as Position
  let next = replica.base
  while (from < to) {
    const found: BatchInFile[] = []
    await walkFile(replica, descriptors, { from, fromOffset: next, to }, one => found.push(one) < headersMax)
    for (const one of found) {
      const { header } = one
      if (header.baseOffset !== next) visitor.gap()
      next = endOf(header)
      from = (one.position + header.bytes) as Position
      if ((header.attributes & controlBit) === 0) {
        visitor.batch(header, header.attributes & transactionalBit ? 'records' : null)
        continue
      }
      const bytes = await readBatchAt(replica, descriptors, one)
      if (bytes === null) visitor.gap()
      else visitor.batch(header, transactionPart(header, bytes))
    }
    if (found.length < headersMax) break
  }
  if (next < flushedEnd) visitor.gap()
}
