/**
 * Appends to one partition: a batch is admitted in order (`admission.ts`), handed to the replication core (`chain/`),
 * and its outcome is reported.
 */

import { queueMicrotask } from '../../base/fake-timers.ts'
import type { Offset } from '../../base/ids.ts'
import type { LinkRule, ProduceError, ProduceResult } from '../../chain/events.ts'
import { producerOf } from '../../chain/queries.ts'
import { membersOf, unmetMinInsync } from '../../config/min-insync.ts'
import { isLinked } from '../../config/topic-link.ts'
import { isAheadOf, localState, type ProducerState } from '../../log/producers/producers.ts'
import { ProducedBatchPayload } from '../../node/local-replicas.ts'
import { transactionPart } from '../../wire/control-batch.ts'
import { type BatchHeader, stampLogAppendTime } from '../../wire/record-batch.ts'
import { confirmedRefusal } from '../api/confirmed-refusal.ts'
import { behindGap, usedSequence } from '../api/sequence-gap.ts'
import type { Acks, AppendOutcome, Batch, Refused } from '../api/storage.ts'
import type { Admittance } from '../diskless/journal-writer.ts'
import { AppendAdmission, refuse, slowReplicas } from './admission.ts'
import type { SegmentRoller } from './rolls.ts'
import type { PartitionState } from './state.ts'

export class PartitionAppends {
  readonly #state: PartitionState
  readonly #rolls: SegmentRoller
  readonly #admission: AppendAdmission

  constructor(state: PartitionState, rolls: SegmentRoller) {
    const { node, log } = state
    const { clock, compute, gate, settings, fail } = state.deps
    this.#state = state
    this.#rolls = rolls
    this.#admission = new AppendAdmission({
      clock,
      compute,
      gate,
      settings,
      fail,
      schemas: () => ({
        topic: node.metadata.topics.get(state.id.topicId)?.name ?? '',
        clock,
        compute,
        registry: () => node.metadata.registry,
        catchUp: () => node.isAlone || node.catchUp(),
      }),
      room: {
        hasRoom: bytes => log.hasRoom(bytes),
        get isDiskFull() {
          return log.isDiskFull
        },
        onRoom: waiter => this.#onCapacity(waiter),
      },
      ownEpoch: () => (state.leader < 0 || state.leader === node.peer.nodeId ? state.leaderEpoch : null),
      isOpenFor: batch => {
        rolls.rollBefore(batch)
        const admittance = this.#admittanceOf(batch)
        if (admittance !== 'take') return admittance === 'refuse'
        return !node.partitions.mustWait(state.id, { bytes: batch.bytes.length, limits: settings() })
      },
      take: (batch, acks, resolve) => this.#appendNow(batch, acks, resolve),
    })
  }

  /**
   * Calls `waiter` when the log or the segment's writer may have capacity again. The call is deferred to a microtask,
   * because in the middle of a step the replication core has not yet applied its queued events.
   */
  #onCapacity(waiter: () => void): () => void {
    let isDue = false
    const wake = () => {
      if (isDue) return
      isDue = true
      queueMicrotask(() => {
        isDue = false
        waiter()
      })
    }
    const stops = [this.#state.log.onRoom(wake), this.#state.onChange(wake)]
    const { diskless } = this.#state.deps
    if (diskless !== null && this.#state.last?.journal !== undefined) stops.push(diskless.onRoom(wake))
    return () => {
      for (const stop of stops) stop()
    }
  }

  /**
   * Whether to append the batch now, let it wait or refuse it. Only diskless partitions are limited here: they share
   * the limit on unacknowledged bytes of this node's journal in the object store.
   */
  #admittanceOf({ bytes }: Batch): Admittance {
    const journal = this.#state.last?.journal
    if (journal === undefined || !this.#state.isReady) return 'take'
    return this.#state.deps.diskless?.admits(journal, bytes.length) ?? 'refuse'
  }

  /** Call when the partition's leader or leader epoch has changed. */
  leaderChanged(): void {
    this.#admission.leaderChanged()
    if (!this.#state.isReady) this.#admission.refuseAll(this.#markResendable(notLeader), false)
  }

  /** Call when the topic's settings have changed. Waiting batches are checked again. */
  settingsChanged(): void {
    this.#rolls.rollIfFull()
    this.#admission.drain()
  }

  close(): void {
    this.#admission.refuseAll(partitionGone, true)
  }

  append(batch: Batch, acks: Acks): Promise<AppendOutcome> {
    if (isLinked(this.#state.deps.settings()) && batch.isCopy !== true) return Promise.resolve(linkedTopicRefusal)
    const refusal = this.#refusalFor(acks)
    if (refusal !== null) return Promise.resolve(this.#admission.noteRefused(batch, refusal))
    const state = this.#state
    return new Promise(resolve =>
      this.#admission.add(batch, acks, outcome =>
        resolve(outcome.error === 'NONE' ? outcome : confirmedRefusal(outcome, state, state.node)),
      ),
    )
  }

  #refusalFor(acks: Acks): Refused | null {
    if (this.#state.isClosed) return partitionGone
    if (this.#state.open?.progress.suspect === true) {
      return refuse(
        'KAFKA_STORAGE_ERROR',
        'the end of this partition may be lost to corruption; it takes no records until the broker is started with --accept-data-loss',
      )
    }
    if (acks !== -1) return null
    const replicas = this.#state.last?.replicas.length ?? 0
    const wanted = this.#state.record?.config.replicas ?? 0
    const members = membersOf(this.#state.node)
    const minInsyncReplicas = unmetMinInsync(this.#state.deps.settings(), { wanted, open: replicas }, members)
    if (minInsyncReplicas === null) return null
    const there = replicas === 1 ? 'there is one replica' : `there are ${replicas} replicas`
    const refusal = refuse('NOT_ENOUGH_REPLICAS', `min.insync.replicas is ${minInsyncReplicas} and ${there}`)
    return minInsyncReplicas <= Math.min(wanted, members.all) ? this.#markResendable(refusal) : refusal
  }

  /**
   * Sets `mayResend` on the error for an unwritten batch if the cause is transient. NOT_ENOUGH_REPLICAS counts as
   * transient if all nodes are connected, because the replicas are then only slow.
   */
  #markResendable(refusal: Refused): Refused {
    const { error } = refusal
    const isSlow = refusal === slowReplicas || (error === 'NOT_ENOUGH_REPLICAS' && this.#state.node.hasAllPeers)
    return isSlow || error === 'NOT_LEADER_OR_FOLLOWER' ? { ...refusal, mayResend: true } : refusal
  }

  #appendNow(batch: Batch, acks: Acks, resolve: (outcome: AppendOutcome) => void): void {
    const { node, clock } = this.#state.deps
    const { producerId, producerEpoch } = batch.header
    if (this.#admission.followsRefused(batch.header)) {
      // If the replication core has state for the producer, the core detects sequence gaps itself.
      if (this.#producerState(producerId)?.epoch !== producerEpoch) {
        resolve(behindGap)
        return
      }
    }
    if (this.#admittanceOf(batch) === 'refuse') {
      resolve(this.#admission.noteRefused(batch, slowStore))
      return
    }
    this.#rolls.appendedAtMs = clock.nowMs()
    clock.calendar?.noteArrival(this.#state.id, this.#state.logEndOffset)
    const { header, appendTimeMs } = this.#withAppendTime(batch)
    const { recordCount, lastOffsetDelta, crc, maxTimestamp, baseSequence } = header
    const bytes = batch.bytes.length
    const transaction = batch.transaction ?? transactionPart(header, batch.bytes)
    // A transactional batch is never delayed to share a commit with later batches, because the transaction's next step
    // waits for it.
    const mayWait = batch.orderSlot?.order.mayWait === true && transaction === null
    const { fingerprint } = batch
    // The origin (receiving node and fingerprint) identifies retries of a batch. A standalone broker records none: its
    // producers have one connection, so Kafka's deduplication window covers all retries.
    const receiver = batch.orderSlot?.relay ?? (node.isAlone ? undefined : node.peer.nodeId)
    const origin = receiver === undefined || fingerprint === undefined ? undefined : { receiver, fingerprint }
    const payload = new ProducedBatchPayload(
      origin === undefined ? header : { ...header, origin },
      batch.bytes,
      mayWait,
    )
    const base = acks === 0 ? this.#state.logEndOffset : (0 as Offset)
    const records = lastOffsetDelta + 1
    const limits = this.#state.deps.settings()
    const toChain = {
      records,
      bytes,
      crc,
      maxTimestamp,
      producerId,
      producerEpoch,
      baseSequence,
      transaction,
      payload,
      origin,
      fingerprint,
      isOfOwnEpoch: batch.isOfOwnEpoch === true,
      sender: batch.orderSlot?.order.id,
      limits,
      link: limits.link === undefined ? undefined : this.#linkRule(batch),
    }
    node.partitions.produce(this.#state.id, toChain, acks === -1 ? 'all' : acks, result => {
      resolve(this.#outcomeOf(result, batch, appendTimeMs))
    })
    this.#state.traffic.recordsIn += recordCount
    this.#state.traffic.bytesIn += bytes
    this.#state.log.logManager.appended.records += recordCount
    this.#state.log.logManager.appended.bytes += bytes
    if (acks !== 0) return
    // With acks=0 the append succeeds now and the request's memory is reused, so pin the bytes until they are written
    // to the log.
    payload.keep()
    resolve(this.#successOutcome(base, appendTimeMs))
  }

  /**
   * Stamps the batch with the broker's time if the topic uses LogAppendTime. The changed fields are covered by the
   * batch's checksum.
   */
  #withAppendTime({ header, bytes, isCopy }: Batch): { header: BatchHeader; appendTimeMs: number } {
    if (this.#state.deps.settings().timestampType !== 'LogAppendTime' || isCopy === true)
      return { header, appendTimeMs: -1 }
    const now = this.#rolls.appendedAtMs
    return { header: stampLogAppendTime(bytes, header, now), appendTimeMs: now }
  }

  #linkRule({ header, isCopy }: Batch): LinkRule {
    return isCopy === true ? { base: header.baseOffset } : { copiedEnd: this.#state.copiedEnd }
  }

  #successOutcome(baseOffset: Offset, logAppendTimeMs: number): AppendOutcome {
    return { error: 'NONE', baseOffset, logAppendTimeMs, logStartOffset: this.#state.logStartOffset }
  }

  #outcomeOf(result: ProduceResult, batch: Batch, appendTimeMs: number): AppendOutcome {
    if (result.ok) return this.#successOutcome(result.base, appendTimeMs)
    if (this.#state.isClosed) return partitionGone
    const known =
      result.error === 'OUT_OF_ORDER_SEQUENCE_NUMBER' ? this.#producerState(batch.header.producerId) : undefined
    const refusal =
      known === undefined ? refusalOf(result.error) : isAheadOf(known, batch.header) ? behindGap : usedSequence
    if (result.isDefinite && isRetriable(result.error))
      return this.#admission.noteRefused(batch, this.#markResendable(refusal))
    batch.orderSlot?.refused(refusal)
    return refusal
  }

  #producerState(producerId: number): ProducerState | undefined {
    const { node, id, copiedEnd } = this.#state
    return node.chain === null ? undefined : localState(producerOf(node.chain, id, producerId), copiedEnd)
  }
}

const partitionGone: Refused = refuse('UNKNOWN_TOPIC_OR_PARTITION', 'the partition is gone')
const linkedTopicRefusal: Refused = refuse(
  'POLICY_VIOLATION',
  'the topic is a linked copy of a topic in another cluster, and accepts producers only after its promotion',
)
const slowStore: Refused = refuse('KAFKA_STORAGE_ERROR', 'the object store does not keep up, or cannot be reached')
const notLeader: Refused = refuse('NOT_LEADER_OR_FOLLOWER', 'another node leads this partition')

const errorMessages: Readonly<Partial<Record<string, string>>> = {
  NOT_LEADER_OR_FOLLOWER: notLeader.message,
  NOT_ENOUGH_REPLICAS: 'fewer replicas are alive than min.insync.replicas asks for',
  NOT_ENOUGH_REPLICAS_AFTER_APPEND: 'written, and not by as many replicas as min.insync.replicas asks for',
  OUT_OF_ORDER_SEQUENCE_NUMBER: 'the batch does not follow the one before of its producer',
  INVALID_PRODUCER_EPOCH: 'a newer producer has taken over this producer id',
  UNKNOWN_TOPIC_OR_PARTITION: partitionGone.message,
}

/** Errors caused by the batch itself or its producer. After any other error the producer retries the batch. */
const producerErrors: ReadonlySet<ProduceError> = new Set([
  'OUT_OF_ORDER_SEQUENCE_NUMBER',
  'INVALID_PRODUCER_EPOCH',
  'INVALID_TXN_STATE',
  'TRANSACTION_COORDINATOR_FENCED',
])

function isRetriable(error: ProduceError): boolean {
  return !producerErrors.has(error)
}

function refusalOf(error: ProduceError): Refused {
  if (error === 'THROTTLED') return slowReplicas
  return refuse(error, errorMessages[error] ?? `${error} at this node`)
}
