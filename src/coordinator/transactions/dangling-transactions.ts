/**
 * Ends the transactions that a restore left open. A restored partition may have a transaction's
 * records but not its marker. The coordinator has moved on or does not know the transaction, so it would never send the
 * marker, and `read_committed` consumers would wait forever. Each partition's leader therefore writes the marker: a
 * commit if a coordinator's log records one, and an abort otherwise. After a restore from backups, a transaction that
 * is still ongoing at its coordinator stays open.
 */

import type { NodeId, Offset, TopicId } from '../../base/ids.ts'
import { leaderEpochsPerGeneration } from '../../chain/segment.ts'
import { transactionTopicName } from '../../cluster/commands.ts'
import { isLinked } from '../../config/topic-link.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { ActiveProducer, ChangedTopics, PartitionApi, Storage, Topic } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import { array, bool, int16, int32, int64, string, struct, tagged } from '../../wire/messages/schema.ts'
import type { TransactionCoordinator } from './coordinator.ts'
import type { MarkerWriter } from './marker-writer.ts'
import type { LedLog } from './queries.ts'
import type { TopicPartition } from './requests.ts'
import { leftOpenEnd } from './restored-outcomes.ts'

export interface DanglingTransactionsDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly markers: Pick<MarkerWriter, 'write' | 'leaveToCoordinator'>
  readonly transactions: Pick<TransactionCoordinator, 'areCommitted' | 'areOngoing'>
  readonly forwarder: Pick<RequestForwarder, 'askNode'>
  readonly onEvent: (event: BrokerEvent) => void
  readonly fail: (error: unknown) => void
}

export const ledLogs = array(struct({ index: int32, leaderEpoch: int32 }))

/** The partitions of `__transaction_state`, grouped by leader. Partitions without a leader are listed under -1. */
export function logsByNode(storage: Storage): [NodeId, LedLog[]][] {
  const byNode = Map.groupBy(storage.topicByName(transactionTopicName)?.partitions ?? [], ({ leader }) => leader)
  return Array.from(byNode, ([nodeId, led]) => [nodeId, led.map(({ index, leaderEpoch }) => ({ index, leaderEpoch }))])
}

export const outcomesApi = nodeApi(
  20_008,
  'TransactionOutcomes',
  {
    left: array(
      struct({
        producerId: int64,
        producerEpoch: int16,
        openMs: int64,
        topic: tagged(0, 0, string, ''),
        partition: tagged(1, 0, int32, -1),
      }),
    ),
    logs: tagged(0, 0, ledLogs, []),
  },
  /**
   * `areCommitted` has one entry for each transaction, in request order. `errorCode` is set if the node cannot tell yet.
   */
  { errorCode: int16, areCommitted: array(bool), areOngoing: tagged(0, 0, array(bool), []) },
)

const checkMs = 200
const checkAgainMs = 1_000
const answerMsMax = 5_000

export class DanglingTransactions {
  readonly #lifetime: ServiceLifetime
  readonly #deps: DanglingTransactionsDeps
  /** For each partition, the leader epoch in which it was found to have no dangling transactions left. */
  readonly #done = new WeakMap<PartitionApi, number>()
  #isChecking = false

  constructor(deps: DanglingTransactionsDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    this.#lifetime.onEnd(deps.storage.onChange(changed => this.#follow(changed)))
    this.#follow(null)
  }

  close(): void {
    this.#lifetime.end()
  }

  /** Schedules a scan for transactions left without a marker. Only a cluster that was restored needs one. */
  #follow(changed: ChangedTopics): void {
    const { storage } = this.#deps
    if (this.#lifetime.isScheduled || this.#isChecking) return
    const ids = changed ?? storage.topics().map(({ id }) => id)
    const isRestored = (topicId: TopicId) => {
      const partitions = storage.topicById(topicId)?.partitions ?? []
      // A generation raises the leader epoch of every partition, but an empty one shows no end.
      const some = (partitions[0]?.leaderEpoch ?? 0) < leaderEpochsPerGeneration ? partitions.slice(0, 1) : partitions
      return some.some(({ index }) => leftOpenEnd(storage.history, { topicId, index }) !== null)
    }
    if ([...ids].some(isRestored)) this.#checkIn(checkMs)
  }

  #checkIn(ms: number): void {
    this.#lifetime.schedule(ms, () => {
      this.#isChecking = true
      this.#check()
        .then(isDone => {
          this.#isChecking = false
          if (!isDone) this.#checkIn(checkAgainMs)
        })
        .catch(this.#deps.fail)
    })
  }

  /** Ends the dangling transactions in the partitions that this node leads. Returns true if none is left. */
  async #check(): Promise<boolean> {
    const { storage } = this.#deps
    let isDone = true
    for (const topic of storage.topics()) {
      // The link copies the missing markers again.
      if (isLinked(topic.settings)) continue
      for (const partition of topic.partitions) {
        if (partition.leader !== storage.nodeId || this.#done.get(partition) === partition.leaderEpoch) continue
        const { leaderEpoch } = partition
        // Until a leader has its producer state, it reports neither a last stable offset nor open transactions.
        const isKnown = partition.isReady && partition.lastStableOffset !== null
        const isEnded = isKnown && (await this.#endIn(topic, partition))
        if (isEnded) this.#done.set(partition, leaderEpoch)
        else isDone = false
      }
    }
    return isDone
  }

  async #endIn(topic: Topic, partition: PartitionApi): Promise<boolean> {
    const { history } = this.#deps.storage
    const id = { topicId: topic.id, index: partition.index }
    const end = leftOpenEnd(history, id) ?? (0 as Offset)
    const left = partition.producers().filter(each => each.transactionStart >= 0 && each.transactionStart < end)
    if (left.length === 0) return true
    const place = end === history.restoredEnd(id) ? null : { topic: topic.name, partition: partition.index }
    const outcomes = await this.#outcomesOf(left, place)
    if (outcomes === null) return false
    const ended = left.map(async (producer, i) => {
      if (outcomes[i] !== 'ongoing') return this.#end(topic, partition, producer, outcomes[i] === 'commit')
      this.#deps.markers.leaveToCoordinator(partition, producer.transactionStart)
      return true
    })
    return (await Promise.all(ended)).every(isEnded => isEnded)
  }

  async #end(
    { name }: Topic,
    { index }: PartitionApi,
    { producerId, producerEpoch, coordinatorEpoch }: ActiveProducer,
    isCommit: boolean,
  ): Promise<boolean> {
    const place = { topic: name, partition: index }
    const marker = { producerId, producerEpoch, isCommit, coordinatorEpoch: Math.max(coordinatorEpoch, 0) }
    const error = await this.#deps.markers.write(place, marker, true)
    if (error !== 'NONE') return false
    this.#deps.onEvent({
      event: 'transaction left open',
      ...place,
      producerId,
      outcome: isCommit ? 'commit' : 'abort',
    })
    return true
  }

  /** Asks all coordinators for the outcome of each transaction. Returns null if any of them cannot tell yet. */
  async #outcomesOf(left: readonly ActiveProducer[], place: TopicPartition | null) {
    const { storage, transactions, forwarder } = this.#deps
    const asked = left.map(({ producerId, producerEpoch, lastTimestampMs: openMs }) => {
      // In a backup, that time is of a flush or of the restore, and may lie within another transaction.
      return place === null
        ? { producerId, producerEpoch, openMs }
        : { producerId, producerEpoch, openMs: -1, ...place }
    })
    const answers = await Promise.all(
      logsByNode(storage).map(async ([node, logs]) => {
        if (node < 0) return null
        if (node === storage.nodeId) {
          const areCommitted = await transactions.areCommitted(logs, asked)
          return areCommitted && { areCommitted, areOngoing: transactions.areOngoing(asked) }
        }
        const answer = await forwarder.askNode(node, outcomesApi, { left: asked, logs }, answerMsMax)
        return answer?.errorCode === 0 ? answer : null
      }),
    )
    if (answers.includes(null)) return null
    return left.map((_, i) => {
      if (answers.some(answer => answer?.areOngoing[i] === true)) return 'ongoing'
      return answers.some(answer => answer?.areCommitted[i] === true) ? 'commit' : 'abort'
    })
  }
}
