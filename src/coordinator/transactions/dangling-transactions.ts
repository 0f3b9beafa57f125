/**
 * After a restore from the object store: partitions may have come back without the end of transactions whose records they have. Nobody would
 * end them, as their coordinators have gone on or know nothing of them, and readers of committed records would wait for ever. The leader of
 * each partition ends them: with a commit where a coordinator's log says so, else with an abort.
 */
import type { NodeId, Offset } from '../../base/ids.ts'
import { transactionTopicName } from '../../cluster/commands.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { Forwarder } from '../../engine/api/forward.ts'
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import type { ActiveProducer, PartitionStore, Storage, Topic } from '../../engine/api/storage.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { array, bool, int16, int32, int64, message, struct, tagged } from '../../wire/messages/schema.ts'
import type { TransactionCoordinator } from './coordinator.ts'
import type { MarkerWriter } from './marker-writer.ts'
import type { LedLog } from './queries.ts'

export interface LeftOpenParts {
  readonly storage: Storage
  readonly clock: Clock
  readonly markers: Pick<MarkerWriter, 'write'>
  readonly transactions: Pick<TransactionCoordinator, 'areCommitted'>
  /** Null for a node that never has others. */
  readonly forwarder: Pick<Forwarder, 'askNode'> | null
  readonly onEvent: (event: BrokerEvent) => void
  readonly fail: (error: unknown) => void
}

export const ledLogs = array(struct({ index: int32, leaderEpoch: int32 }))

/** The partitions of the coordinators' topic by their leader, which is -1 for those without one. */
export function logsByNode(storage: Storage): [NodeId, LedLog[]][] {
  const byNode = Map.groupBy(storage.topicByName(transactionTopicName)?.partitions ?? [], ({ leader }) => leader)
  return Array.from(byNode, ([nodeId, led]) => [nodeId, led.map(({ index, leaderEpoch }) => ({ index, leaderEpoch }))])
}

const request = message({
  name: 'TransactionOutcomesRequest',
  ...peerTable('transactionOutcomes'),
  body: {
    left: array(struct({ producerId: int64, producerEpoch: int16, openMs: int64 })),
    logs: tagged(0, 0, ledLogs, []),
  },
})
/** One each, in order; an error where this node cannot say yet. */
const response = message({
  name: 'TransactionOutcomesResponse',
  ...peerTable('transactionOutcomes'),
  body: { errorCode: int16, areCommitted: array(bool) },
})
export const outcomesApi = peerApi('TransactionOutcomes', request, response)

const lookMs = 200
const lookAgainMs = 1_000
const answerMsMax = 5_000

export class LeftOpen {
  readonly #parts: LeftOpenParts
  readonly #unsubscribe: () => void
  /** In which leader epoch nothing was left open any more. */
  readonly #done = new WeakMap<PartitionStore, number>()
  #timer: Timer | null = null
  #isLooking = false
  #isClosed = false

  constructor(parts: LeftOpenParts) {
    this.#parts = parts
    this.#unsubscribe = parts.storage.onChange(() => this.#follow())
    this.#follow()
  }

  close(): void {
    this.#isClosed = true
    this.#unsubscribe()
    this.#timer?.cancel()
  }

  /** Only in a cluster that was restored there is anything to do. */
  #follow(): void {
    const { history, topics } = this.#parts.storage
    if (history === undefined || this.#isClosed || this.#timer !== null || this.#isLooking) return
    const [first] = topics.call(this.#parts.storage)
    if (first !== undefined && history.restoredEnd({ topicId: first.id, index: 0 }) !== null) this.#lookIn(lookMs)
  }

  #lookIn(ms: number): void {
    this.#timer = this.#parts.clock.setTimer(ms, () => {
      this.#timer = null
      this.#isLooking = true
      this.#look()
        .then(isDone => {
          this.#isLooking = false
          if (!isDone && !this.#isClosed) this.#lookIn(lookAgainMs)
        })
        .catch(this.#parts.fail)
    })
  }

  /** Whether nothing is left of what this node leads. */
  async #look(): Promise<boolean> {
    const { storage } = this.#parts
    let isDone = true
    for (const topic of storage.topics()) {
      for (const partition of topic.partitions) {
        if (partition.leader !== storage.nodeId || this.#done.get(partition) === partition.leaderEpoch) continue
        const { leaderEpoch } = partition
        // Before it knows its producers it tells no last stable offset, and no open transaction either.
        const isKnown = partition.isReady && partition.lastStableOffset !== null
        const isEnded = isKnown && (await this.#endIn(topic, partition))
        if (isEnded) this.#done.set(partition, leaderEpoch)
        else isDone = false
      }
    }
    return isDone
  }

  async #endIn(topic: Topic, partition: PartitionStore): Promise<boolean> {
    const { history } = this.#parts.storage
    const end = history?.restoredEnd({ topicId: topic.id, index: partition.index }) ?? (0 as Offset)
    const left = partition.producers().filter(each => each.transactionStart >= 0 && each.transactionStart < end)
    if (left.length === 0) return true
    const areCommitted = await this.#areCommitted(left)
    if (areCommitted === null) return false
    const ended = left.map((producer, i) => this.#end(topic, partition, producer, areCommitted[i] === true))
    return (await Promise.all(ended)).every(isEnded => isEnded)
  }

  async #end(
    { name }: Topic,
    { index }: PartitionStore,
    { producerId, producerEpoch, coordinatorEpoch }: ActiveProducer,
    isCommit: boolean,
  ): Promise<boolean> {
    const place = { topic: name, partition: index }
    const marker = { producerId, producerEpoch, isCommit, coordinatorEpoch: Math.max(coordinatorEpoch, 0) }
    const error = await this.#parts.markers.write(place, marker, true)
    if (error !== 'NONE') return false
    this.#parts.onEvent({
      event: 'transaction left open',
      ...place,
      producerId,
      outcome: isCommit ? 'commit' : 'abort',
    })
    return true
  }

  /** Null: not all who may know can say yet. */
  async #areCommitted(left: readonly ActiveProducer[]): Promise<readonly boolean[] | null> {
    const { storage, transactions, forwarder } = this.#parts
    const asked = left.map(({ producerId, producerEpoch, lastTimestampMs: openMs }) => {
      return { producerId, producerEpoch, openMs }
    })
    const answers = await Promise.all(
      logsByNode(storage).map(async ([node, logs]) => {
        if (node < 0) return null
        if (node === storage.nodeId || forwarder === null) return transactions.areCommitted(logs, asked)
        const answer = await forwarder.askNode(node, outcomesApi, { left: asked, logs }, answerMsMax)
        return answer?.errorCode === 0 ? answer.areCommitted : null
      }),
    )
    if (answers.includes(null)) return null
    return left.map((_, i) => answers.some(areCommitted => areCommitted?.[i] === true))
  }
}
