/**
 * Produce on the node that the client is connected to. Each batch goes through its `ForwardingAppendQueue`, and is appended
 * locally or forwarded to the leader.
 */
import { holdMemory } from '../../base/buffer-pool.ts'
import type { Rope } from '../../base/rope.ts'
import type { AppendOutcome, PartitionApi, Refused, Storage } from '../../engine/api/storage.ts'
import { type BatchHeader, logAppendTimeBit, readBatchHeaderOfRope, stampCreateTime } from '../../wire/record-batch.ts'
import { appendProduced, noPartition, notLeaderYet, type ProducedBatch } from '../records/append.ts'
import type { ProduceOrderSlot } from '../records/produce-order.ts'
import { ClientZoneView } from '../request/client-zone.ts'
import type { ConnectionContext, RequestContext } from '../request/context.ts'
import { sharedListenerOf, takesForwarded } from '../request/nodes.ts'
import { type ForwardedBatchSlot, ForwardingAppendQueue, type QueueDeps } from './append-queue.ts'
import { type ForwardedCallTransport, unsent } from './calls.ts'
import { relayedAppendApi } from './messages.ts'
import { outcomeOf } from './relayed-appends.ts'

/** Clients refresh their metadata after these errors, and retry. */
const noResponse: Refused = {
  error: 'NOT_LEADER_OR_FOLLOWER',
  message: 'The leader of the partition did not respond; the batch may have been written.',
}
const unreachable: Refused = {
  error: 'NOT_LEADER_OR_FOLLOWER',
  message: 'This broker cannot reach the leader of the partition.',
  mayResend: true,
}

export interface ForwardingDeps extends QueueDeps {
  readonly storage: Storage
  readonly calls: () => ForwardedCallTransport
}

export class ForwardedAppends {
  /** Number of batches that other nodes have appended for this node's clients. */
  forwardedCount = 0
  readonly #deps: ForwardingDeps
  readonly #queues = new WeakMap<ConnectionContext, WeakMap<PartitionApi, ForwardingAppendQueue>>()

  constructor(deps: ForwardingDeps) {
    this.#deps = deps
  }

  append(given: ProducedBatch, header: BatchHeader, orderSlot: ProduceOrderSlot | null, context: RequestContext) {
    // Upgrade acks=0 to acks=1. Otherwise a batch that waits at the old leader during a leader change could be dropped
    // silently.
    const batch = given.acks === 0 ? { ...given, acks: 1 as const } : given
    const { partition, records, untilMs } = batch
    return this.#queueOf(context.connection, partition).add({
      orderSlot,
      untilMs,
      attempt: inRound => this.#attempt(batch, inRound, context),
      restore: () => records !== null && restore(records, header),
    })
  }

  #queueOf(connection: ConnectionContext, partition: PartitionApi): ForwardingAppendQueue {
    const known = this.#queues.get(connection)?.get(partition)
    if (known !== undefined) return known
    const queue = new ForwardingAppendQueue(partition, this.#deps)
    this.#queues.set(connection, (this.#queues.get(connection) ?? new WeakMap()).set(partition, queue))
    return queue
  }

  #attempt(
    batch: ProducedBatch,
    orderSlot: ForwardedBatchSlot,
    context: RequestContext,
  ): Refused | Promise<AppendOutcome> {
    const { storage } = this.#deps
    const { partition, records } = batch
    const { leader } = orderSlot.round
    const view = ClientZoneView.of(context)
    if (leader === storage.nodeId) {
      if (view !== null && partition.isStored) partition.noteZone(view.zone, records?.length ?? 0)
      return appendProduced(batch, orderSlot, context.deps)
    }
    if (view?.isRelayedHere(partition) === true) return this.#forward(batch, orderSlot, view.zone, true)
    if (storage.topicById(partition.topicId) === undefined) return noPartition('UNKNOWN_TOPIC_OR_PARTITION')
    // A sick node returns an error instead of forwarding, or its clients would keep sending through it.
    const isOn =
      (context.deps.configs.settings.forwardsProduce && !storage.isSick) || sharedListenerOf(context) !== null
    if (!isOn || (leader >= 0 && !takesForwarded(storage, leader))) return noPartition('NOT_LEADER_OR_FOLLOWER')
    // Without a lease this node's metadata may be stale.
    return leader < 0 || !storage.isLeased ? notLeaderYet : this.#forward(batch, orderSlot, view?.zone ?? '', false)
  }

  async #forward(batch: ProducedBatch, orderSlot: ForwardedBatchSlot, zone: string, isAcrossZones: boolean) {
    const { partition, records, acks, produceVersion, transactionalId, untilMs } = batch
    const { round, number, order } = orderSlot
    const timeoutMs = Math.max(Math.ceil(untilMs - this.#deps.clock.monotonicMs()), 0)
    const request = {
      stream: round.id,
      number,
      settled: round.settled,
      zone,
      produceVersion,
      transactionalId,
      acks,
      timeoutMs,
      topicId: partition.topicId,
      index: partition.index,
      records,
      mayWait: order.mayWait === true,
      relay: this.#deps.storage.nodeId,
    }
    const kind = isAcrossZones ? 'ordered' : 'direct'
    const how = { timeoutMs, kind, delaysStop: true } as const
    const response = await this.#deps.calls().call(round.leader, relayedAppendApi, request, how)
    if (response === null || response === unsent) return response === null ? noResponse : unreachable
    const outcome = outcomeOf(response)
    if (outcome.error === 'NONE') this.forwardedCount++
    return outcome
  }
}

/** Prepares a refused batch for resending. `sent` is the header as the client sent it. */
function restore(records: Rope, sent: BatchHeader): void {
  // A worker thread may still be validating the refused batch, so its memory must not be reused for another request.
  holdMemory(records.chunks)
  // Undo the former leader's changes of the timestamp. A leader refuses a batch that already has a LogAppendTime, and its
  // fingerprint must be that of the client's retry.
  const header = readBatchHeaderOfRope(records) as BatchHeader
  if (header.crc !== sent.crc && (sent.attributes & logAppendTimeBit) === 0)
    stampCreateTime(records, header, sent.maxTimestamp)
}
