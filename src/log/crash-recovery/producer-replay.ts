/**
 * Rebuilds the producer state from the batches of sealed replicas, if a seal file is lost or was written without it.
 */
import type { Offset } from '../../base/ids.ts'
import { toProducers } from '../producers/producer-schema.ts'
import { byProducerId, noteBatch, type ProducerState, type ProducerStates } from '../producers/producers.ts'
import { openAmong } from '../producers/transactions.ts'
import type { FileDescriptorCache } from '../segments/descriptors.ts'
import { isLost, replayFile } from '../segments/replay.ts'
import { endOf } from '../segments/scan.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'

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
  const states = byProducerId(start)
  for (const one of unstated.reverse()) if (!(await replayProducers(log, one, states))) return null
  return [...states.values()]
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
async function replayProducers(log: LocalLog, replica: SegmentReplica, states: ProducerStates): Promise<boolean> {
  let isKnown = true
  try {
    await replayFile(replica, log.descriptors, {
      batch: (header, part) => noteBatch(states, header, header.baseOffset, endOf(header), log.nowMs, part),
      gap: () => {
        isKnown &&= openAmong(states.values()).length === 0
      },
    })
  } catch (error) {
    if (!isLost(error)) throw error
    return false
  }
  return isKnown
}
