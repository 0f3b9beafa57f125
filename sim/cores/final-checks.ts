/**
 * The final checks of a partition, after it was read completely at every node: every acknowledged record is there, once
 * and in order. `LogOracle` has already checked that the nodes agree with each other.
 */
import type { AnomalyKind } from './anomalies.ts'
import type { ProduceRequest } from './client-gateway.ts'
import { type BatchFacts, isWithin, type LogOracle } from './log-oracle.ts'

export interface Guarantees {
  /** How many nodes must serve each offset at the end. */
  readonly replicasMin: number
  /**
   * If true, the history records every loss of records that only a writer had. If false, any change of the leader epoch
   * excuses such a loss.
   */
  readonly tellsWriterLosses: boolean
  /**
   * A replaced writer must not acknowledge, without its replicas, a request that was sent more than this long after its
   * successor was first seen. Null disables the check.
   */
  readonly leaseMs: number | null
  /** Whether acks=1 promises as much as acks=all. A broker does; the cores alone also serve `relaxed` topics. */
  readonly isAcksOneSafe: boolean
}

type Report = (kind: AnomalyKind, text: string) => void
const sequenceCount = 2 ** 31

export function runFinalChecks(
  log: LogOracle,
  batches: readonly BatchFacts[],
  promised: Guarantees,
  report: Report,
): void {
  const say: Report = (kind, text) => report(kind, `p${log.partition}: ${text}`)
  const start = Math.max(0, ...log.drains.map(drained => drained.logStart))
  const end = Math.max(0, ...log.drains.map(drained => drained.highWatermark))
  if (start < log.trimmed) say('trim undone', `trimmed to ${log.trimmed}, but it starts at ${start}`)
  checkReadable(log, start, end, promised.replicasMin, say)
  for (const facts of batches) if (facts.batch.partition === log.partition) checkAcknowledged(log, facts, start, say)
  if (end < log.acknowledgedEnd) say('lost write', `acknowledged up to ${log.acknowledgedEnd}, but it ends at ${end}`)
  checkWeakClaims(log, start, end, promised.tellsWriterLosses, say)
  checkProducers(log, start, end, batches, say)
}

function checkReadable(log: LogOracle, start: number, end: number, replicasMin: number, say: Report): void {
  for (let offset = start; offset < end; offset++) {
    const given = bitCount(log.finalReads[offset] ?? 0)
    if (given >= replicasMin || log.isExcused(offset, log.leaderEpochs[offset] ?? -1)) continue
    say('unreadable', `offset ${offset} is given by ${given} nodes; ${replicasMin} should`)
    return
  }
}

/** Every record that was read, or acknowledged with acks=all, must still be readable at its offset. */
function checkAcknowledged(log: LogOracle, { batch, bases }: BatchFacts, start: number, say: Report): void {
  for (const base of bases) {
    for (let i = 0; i < batch.serials.length; i++) {
      const offset = base + i
      if (offset < start || log.finalReads[offset] !== undefined) continue
      if (log.isExcused(offset, log.leaderEpochs[offset] ?? -1)) continue
      const serials = `${batch.serials[0]} to ${batch.serials.at(-1)}`
      say('lost write', `serials ${serials} were read or acknowledged at ${base}; nothing is given at ${offset}`)
      return
    }
  }
}

/** A record acknowledged with acks=1 may be lost only together with its writer. */
function checkWeakClaims(log: LogOracle, start: number, end: number, tellsLosses: boolean, say: Report): void {
  const lastEpoch = Math.max(-1, ...log.drains.map(drained => drained.leaderEpoch))
  for (const { facts, base, leaderEpoch } of log.weakClaims) {
    const { serials } = facts.batch
    for (let i = 0; i < serials.length; i++) {
      const offset = base + i
      if (offset < start || (log.serials[offset] === serials[i] && offset < end)) continue
      const successor = offset < end ? (log.leaderEpochs[offset] ?? lastEpoch) : lastEpoch
      const wasTold = log.destroyed.some(loss => isWithin(loss, offset) && leaderEpoch < loss.belowLeaderEpoch)
      if (tellsLosses ? wasTold : wasTold || successor > leaderEpoch) continue
      say(
        'lost write',
        `serial ${serials[i]} was acknowledged at ${offset} by the writer of ${leaderEpoch}, and is gone`,
      )
      break
    }
  }
}

/**
 * For idempotent producers, each sequence number must appear once, in order and without gaps, and newer epochs must
 * follow older ones.
 */
function checkProducers(log: LogOracle, start: number, end: number, batches: readonly BatchFacts[], say: Report): void {
  const batchAt = new Map<number, ProduceRequest>()
  const firsts = new Map<string, number>()
  for (const { batch, bases } of batches) {
    if (batch.producerId < 0 || batch.partition !== log.partition) continue
    const epoch = `${batch.producerId}/${batch.producerEpoch}`
    if (!firsts.has(epoch)) firsts.set(epoch, batch.baseSequence)
    for (const base of bases) batchAt.set(base, batch)
  }
  const latest = new Map<number, ProduceRequest>()
  for (let offset = start; offset < end; offset++) {
    const batch = batchAt.get(offset)
    if (batch === undefined) continue
    checkNext(log, latest.get(batch.producerId), batch, offset, start, firsts, say)
    latest.set(batch.producerId, batch)
  }
}

function checkNext(
  log: LogOracle,
  before: ProduceRequest | undefined,
  batch: ProduceRequest,
  offset: number,
  start: number,
  firsts: ReadonlyMap<string, number>,
  say: Report,
): void {
  const { producerId, producerEpoch, baseSequence } = batch
  const isGapExcused = log.destroyed.some(loss => loss.what === 'everything')
  const isSameEpoch = before?.producerEpoch === producerEpoch
  if (before !== undefined && producerEpoch < before.producerEpoch) {
    say('zombie write', `producer ${producerId} wrote at ${offset} with epoch ${producerEpoch} behind a newer one`)
    return
  }
  // A producer's batches before its first remaining one may have been trimmed.
  if (isGapExcused || (before === undefined && start > 0)) return
  const expected = isSameEpoch
    ? (before.baseSequence + before.serials.length) % sequenceCount
    : firsts.get(`${producerId}/${producerEpoch}`)
  if (baseSequence === expected) return
  const what = `producer ${producerId}/${producerEpoch} has sequence ${baseSequence} at ${offset}`
  say('out of order', `${what}, where ${expected} comes next`)
}

function bitCount(bits: number): number {
  let count = 0
  for (let rest = bits; rest !== 0; rest &= rest - 1) count += 1
  return count
}
