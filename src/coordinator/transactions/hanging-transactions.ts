/**
 * Ends the transactions in this node's partitions that no coordinator will end, and reports a health problem for those
 * that stay open anyway. Any kind of accepted data loss can leave such transactions: either the coordinator's log has
 * lost the transaction, or the partition has lost its marker.
 *
 * A coordinator lists a partition in a transaction from before the first batch there until after the marker. So a
 * transaction is hanging if it is open both before and after every coordinator has reported it as unknown. It is
 * committed if its coordinator still records a commit, and aborted otherwise.
 */
import { transactionTopicName } from '../../cluster/commands.ts'
import { isLinked } from '../../config/topic-link.ts'
import type { ActiveProducer, PartitionApi } from '../../engine/api/storage.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { NodeProblem } from '../../wire/internal/cluster-findings.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import { array, bool, int16, int32, int64, string, struct } from '../../wire/messages/schema.ts'
import type { TransactionCoordinator } from './coordinator.ts'
import { type DanglingTransactionsDeps, ledLogs, logsByNode } from './dangling-transactions.ts'
import type { OpenInPartition, TransactionStatus } from './queries.ts'

export interface HangingTransactionsDeps extends Omit<DanglingTransactionsDeps, 'transactions'> {
  readonly transactions: Pick<TransactionCoordinator, 'fatesOf'>
  /** `transaction.max.timeout.ms`. Assumed as a transaction's timeout until its coordinator reports the real one. */
  readonly timeoutMsMax: number
}

const open = struct({ topic: string, partition: int32, producerId: int64, producerEpoch: int16, openMs: int64 })
export const fatesApi = nodeApi(
  20_150,
  'TransactionFates',
  { logs: ledLogs, open: array(open) },
  { errorCode: int16, fates: array(struct({ timeoutMs: int32, isCommitted: bool })) },
)

const scanMs = 5000
const responseMsMax = 4000
const askedMax = 1000
/**
 * How long after its timeout an open transaction counts as stuck. The coordinator's abort takes this long only if
 * something is wrong.
 */
const overdueMs = 60_000

interface Watched {
  readonly topic: string
  readonly partition: PartitionApi
  readonly producer: ActiveProducer
  readonly leaderEpoch: number
  /** When this node first saw the transaction open. */
  readonly sinceMs: number
  timeoutMs: number
}

export class HangingTransactions {
  readonly #lifetime: ServiceLifetime
  readonly #deps: HangingTransactionsDeps
  #watched = new Map<string, Watched>()
  /**
   * Whether a scan could find a hanging transaction. While this is false the scan timer stops, so an idle node does no
   * work.
   */
  #isScanDue = false

  constructor(deps: HangingTransactionsDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    deps.storage.health.addProblems(() => this.problems())
    this.#lifetime.onEnd(deps.storage.onChange(() => this.wake()))
    this.wake()
  }

  /** To be called when this node may have a new open transaction: a producer began one, or the node became a leader. */
  wake(): void {
    this.#isScanDue ||= this.#deps.storage.topicByName(transactionTopicName) !== undefined
    const scan = () => this.#scan()
    this.#lifetime.repeatOrFail(scanMs, scan, this.#deps.fail, () => this.#isScanDue)
  }

  close(): void {
    this.#lifetime.end()
  }

  problems(): NodeProblem[] {
    const { clock, storage } = this.#deps
    const nowMs = clock.monotonicMs()
    const stuck = [...this.#watched.values()].filter(
      one => nowMs - one.sinceMs > one.timeoutMs + overdueMs && isStillOpen(one),
    )
    if (stuck.length === 0) return []
    const count = stuck.length === 1 ? '1 transaction is' : `${stuck.length} transactions are`
    const places = stuck.slice(0, 3).map(({ topic, partition, producer }) => ({
      topic,
      text: `producer ${producer.producerId} at offset ${producer.transactionStart} of ${topic}-${partition.index}`,
    }))
    const message = `${count} open at node ${storage.nodeId} long after the timeout, and read_committed consumers wait there; the coordinators of ${transactionTopicName} must be up and able to write`
    return [{ code: 'TRANSACTION_STUCK', message, places, total: stuck.length }]
  }

  async #scan(): Promise<void> {
    const before = this.#watched
    this.#isScanDue = false
    this.#watched = this.#openNow(before)
    // Query the coordinators only about transactions that were already open at the previous scan. Most end sooner, and
    // so cost no request.
    const lasting = [...this.#watched].flatMap(([key, one]) => (before.has(key) ? [one] : []))
    for (let from = 0; from < lasting.length; from += askedMax) {
      const some = lasting.slice(from, from + askedMax)
      const responses = await this.#ask(some)
      if (this.#lifetime.isOver) return
      for (const [i, one] of some.entries()) {
        const fates = responses.map(response => response?.[i] ?? null)
        const running = fates.find(fate => fate !== null && fate.timeoutMs >= 0)
        if (running != null) one.timeoutMs = running.timeoutMs
        else if (!fates.includes(null) && isStillOpen(one)) {
          const isCommit = fates.some(fate => fate?.isCommitted)
          this.#end(one, isCommit).catch(this.#deps.fail)
        }
      }
    }
  }

  #openNow(before: ReadonlyMap<string, Watched>): Map<string, Watched> {
    const { storage, clock, timeoutMsMax } = this.#deps
    const found = new Map<string, Watched>()
    for (const { id, name: topic, partitions, settings } of storage.topics()) {
      // The source's coordinators end the transactions of a linked topic.
      if (isLinked(settings)) continue
      for (const partition of partitions) {
        if (partition.leader !== storage.nodeId) continue
        const { highWatermark, leaderEpoch, index } = partition
        const lastStableOffset = partition.isReady ? partition.lastStableOffset : null
        if (lastStableOffset !== null && lastStableOffset >= highWatermark) continue
        this.#isScanDue = true
        if (lastStableOffset === null) continue
        for (const producer of partition.producers()) {
          if (producer.transactionStart < 0) continue
          const key = `${id} ${index} ${producer.producerId} ${producer.transactionStart}`
          const { sinceMs = clock.monotonicMs(), timeoutMs = timeoutMsMax } = before.get(key) ?? {}
          found.set(key, { topic, partition, producer, leaderEpoch, sinceMs, timeoutMs })
        }
      }
    }
    return found
  }

  /**
   * Requests the status of these open transactions from every node that leads a partition of `__transaction_state`. A
   * node's entry is null if it did not respond or cannot determine the status.
   */
  #ask(watched: readonly Watched[]): Promise<(readonly TransactionStatus[] | null)[]> {
    const { storage, transactions, forwarder } = this.#deps
    const open = watched.map(({ topic, partition, producer }): OpenInPartition => {
      const { producerId, producerEpoch, lastTimestampMs: openMs } = producer
      return { topic, partition: partition.index, producerId, producerEpoch, openMs }
    })
    const responses = logsByNode(storage).map(async ([nodeId, logs]) => {
      if (nodeId === storage.nodeId) return transactions.fatesOf(logs, open)
      const response = await forwarder.askNode(nodeId, fatesApi, { logs, open }, responseMsMax)
      return response?.errorCode === 0 ? response.fates : null
    })
    return Promise.all(responses)
  }

  async #end({ topic, partition, producer }: Watched, isCommit: boolean): Promise<void> {
    const { producerId, producerEpoch, coordinatorEpoch } = producer
    const place = { topic, partition: partition.index }
    const marker = { producerId, producerEpoch, isCommit, coordinatorEpoch: Math.max(coordinatorEpoch, 0) }
    if ((await this.#deps.markers.write(place, marker)) !== 'NONE') return
    this.#deps.onEvent({ event: 'hanging transaction', ...place, producerId, outcome: isCommit ? 'commit' : 'abort' })
  }
}

function isStillOpen({ partition, producer, leaderEpoch }: Watched): boolean {
  const open = partition.isReady ? partition.openTransaction(producer.producerId) : null
  const isSame = open?.firstOffset === producer.transactionStart && open.producerEpoch === producer.producerEpoch
  return isSame && partition.leaderEpoch === leaderEpoch
}
