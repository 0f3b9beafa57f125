/**
 * The transaction coordinator. It serves the transactional ids whose partition of `__transaction_state` this node
 * leads, and creates that topic on first use. For other ids it responds with NOT_COORDINATOR.
 *
 * While the previous transaction's markers are still being written, Kafka responds with CONCURRENT_TRANSACTIONS and the
 * client retries. Here the request waits briefly instead, which is faster.
 *
 * Every call resolves, either with a response or, after a bounded wait, with an error that clients retry. A rejection
 * means a broken invariant or a disk failure, and the process must stop.
 */

import type { NodeId, Offset } from '../../base/ids.ts'
import { transactionTopicName } from '../../cluster/commands.ts'
import { mayHaveLaterEpoch } from '../../cluster/generations.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { Storage, Topic, TransactionMarker } from '../../engine/api/storage.ts'
import type { ProducerIdAllocator } from '../../engine/producer-ids.ts'
import type { Clock } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { PendingRequests } from '../state/pending-requests.ts'
import { CoordinatorStateLog } from '../state/state-log.ts'
import { rewriteBytesWithinBudget, StateMemory } from '../state/state-memory.ts'
import { type Refusal, StateTopicManager } from '../state/topic-manager.ts'
import type { TransactionResult } from './events.ts'
import { type IsLate, lateAdd, lateEnd, type Requester } from './late-requests.ts'
import { MarkerSender } from './marker-sender.ts'
import type { MarkerWriter } from './marker-writer.ts'
import {
  areCommitting,
  areOngoing,
  describeTransaction,
  isListed,
  type LedLog,
  type LeftOpen,
  listed,
  type OpenInPartition,
  statusesOf,
  type TransactionStatus,
} from './queries.ts'
import type {
  AddPartitionsRequest,
  AddPartitionsResult,
  DescribedTransaction,
  EndRequest,
  EndResult,
  InitRequest,
  InitResult,
  ListedTransaction,
  ListFilter,
  TopicPartition,
} from './requests.ts'
import { leftOpenEnd, RestoredTransactionOutcomes } from './restored-outcomes.ts'
import { TransactionShard, type UntimedTransactionEvent } from './shard.ts'
import { type TransactionSettings, transactionDefaults } from './state.ts'
import { wantsFreshId } from './transaction.ts'
import type { StoredTransaction } from './transaction-record.ts'
import { decodeTransactionRecord, encodeTransactionRecord } from './transactions-format.ts'

export interface TransactionCoordinatorDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly configs: BrokerConfigs
  readonly producerIds: Pick<ProducerIdAllocator, 'next'>
  readonly markers: Pick<MarkerWriter, 'write'>
  readonly forwarder: RequestForwarder
  /** Reports lost or unexpected data in `__transaction_state` to the operator. */
  readonly onReport?: (what: string) => void
  readonly onEvent?: (event: BrokerEvent) => void
  /** Called on a broken invariant or a disk failure. The process must stop. */
  readonly onFatal?: (error: unknown) => void
  /** Overrides the default limits, for tests and the simulator. */
  readonly bounds?: Partial<TransactionBounds>
}

export interface TransactionBounds {
  /**
   * A partition of `__transaction_state` is shortened by rewriting its live records, but never while its log is smaller
   * than this.
   */
  readonly rewriteBytesMin: number
  readonly rewriteBatchBytes: number
  /** How long a request waits for its partition to be loaded. */
  readonly loadWaitMs: number
  /** How long a request waits for the previous transaction to complete. */
  readonly waitMsMax: number
  /** The maximum number of waiting requests. Further requests are refused. */
  readonly waitingMax: number
  readonly expiryCheckMs: number
}

interface TellOptions {
  readonly makesTopic?: boolean
  readonly requester: Requester | null
  readonly isLate?: IsLate | undefined
}

const boundsDefault: TransactionBounds = {
  rewriteBytesMin: 1 << 20,
  rewriteBatchBytes: 256 * 1024,
  loadWaitMs: 5_000,
  waitMsMax: 5_000,
  waitingMax: 100_000,
  expiryCheckMs: 600_000,
}

/** A short `transactional.id.expiration.ms` is checked more often than `expiryCheckMs`, down to this interval. */
const expiryCheckMsMin = 1_000

export class TransactionCoordinator implements AsyncDisposable {
  readonly memory: StateMemory
  readonly #deps: TransactionCoordinatorDeps
  readonly #bounds: TransactionBounds
  readonly #settings: TransactionSettings
  readonly #topicManager: StateTopicManager<TransactionShard>
  readonly #markers: MarkerSender
  readonly #requests: PendingRequests<TransactionResult>
  #closing: Promise<void> | null = null

  /**
   * Starts loading the partitions that this node leads, and resumes the transactions that were decided but not
   * completed.
   */
  constructor(deps: TransactionCoordinatorDeps) {
    this.#deps = deps
    this.#requests = new PendingRequests(error => deps.onFatal?.(error))
    this.#bounds = { ...boundsDefault, ...deps.bounds }
    const { storage, clock, configs, forwarder, markers } = deps
    const { settings } = configs
    this.#settings = {
      ...transactionDefaults,
      timeoutMsMax: settings.transactionTimeoutMsMax,
      expirationMs: settings.transactionalIdExpirationMs,
    }
    const fail = (error: unknown) => this.#requests.fail(error)
    this.#markers = new MarkerSender({ storage, clock, writer: markers, forwarder, fail })
    this.memory = new StateMemory(deps, {
      what: 'transactional ids',
      config: 'tidelog.transactional.ids.bytes',
      advice: 'make producers reuse their ids and wait for idle ones to expire (transactional.id.expiration.ms)',
      bytesMax: settings.transactionalIdsBytesMax,
      shards: () => this.#topicManager.all(),
    })
    this.#topicManager = new StateTopicManager({
      storage,
      clock,
      topicName: transactionTopicName,
      partitions: settings.transactionTopicPartitions,
      replicationFactor: settings.transactionTopicReplicationFactor,
      minInsyncReplicas: settings.transactionTopicMinInsyncReplicas,
      // No record expires by age. Obsolete records are dropped when the log is rewritten
      // (`coordinator/state/state-log.ts`).
      configs: new Map([
        ['cleanup.policy', 'compact'],
        ['compression.type', 'producer'],
        ['segment.bytes', String(settings.transactionTopicSegmentBytes)],
      ]),
      newShard: (topic, index, isOurs) => this.#newShard(topic, index, isOurs),
      loadWaitMs: this.#bounds.loadWaitMs,
      waitingMax: this.#bounds.waitingMax,
      expiryCheckMs: Math.min(this.#bounds.expiryCheckMs, Math.max(this.#settings.expirationMs, expiryCheckMsMin)),
      fail,
    })
  }

  /**
   * Returns NONE if this node coordinates the transactional id and is ready, and NOT_COORDINATOR if another node
   * coordinates it.
   */
  async find(transactionalId: string): Promise<KafkaErrorName> {
    const shard = this.#topicManager.current(await this.#shard(transactionalId, true))
    if (typeof shard !== 'string') return 'NONE'
    return shard === 'NOT_COORDINATOR' ? shard : 'COORDINATOR_NOT_AVAILABLE'
  }

  /** The node that coordinates the transactional id, or -1 if there is no coordinator at present. */
  coordinatorOf(transactionalId: string): NodeId {
    return this.#topicManager.coordinatorOf(transactionalId)
  }

  /**
   * Handles InitProducerId: assigns a producer id and epoch, and fences earlier producers with the same transactional
   * id.
   */
  async init(init: InitRequest, requester: Requester | null = null): Promise<InitResult> {
    const { transactionalId } = init
    const answer = await this.#tell(
      transactionalId,
      { makesTopic: true, requester },
      (request, freshId, isIdOutdated) => ({
        do: 'init',
        request,
        init,
        freshId,
        isIdOutdated,
      }),
    )
    return typeof answer === 'string' ? { error: answer, producerId: -1, producerEpoch: -1 } : (answer as InitResult)
  }

  /**
   * Adds partitions to a transaction, which starts with its first partition. With `verifyOnly`, only checks that they
   * belong to it.
   */
  async addPartitions(add: AddPartitionsRequest, requester: Requester | null = null): Promise<AddPartitionsResult> {
    const isLate = add.verifyOnly || add.version === 2 ? undefined : lateAdd(add, requester)
    const answer = await this.#tell(add.transactionalId, { requester, isLate }, request => ({
      do: 'add',
      request,
      add,
    }))
    return typeof answer === 'string' ? { errors: add.partitions.map(() => answer) } : (answer as AddPartitionsResult)
  }

  /** Handles EndTxn. Resolves when the decision is durable, without waiting for the markers. */
  async end(end: EndRequest, requester: Requester | null = null): Promise<EndResult> {
    const { transactionalId } = end
    const isLate = end.raisesEpoch ? undefined : lateEnd(end, requester)
    const answer = await this.#tell(transactionalId, { requester, isLate }, (request, freshId) => ({
      do: 'end',
      request,
      end,
      freshId,
    }))
    return typeof answer === 'string' ? { error: answer, producerId: -1, producerEpoch: -1 } : (answer as EndResult)
  }

  async describe(transactionalId: string): Promise<DescribedTransaction> {
    const shard = this.#topicManager.current(await this.#shard(transactionalId, false))
    const error = typeof shard === 'string' ? shard : 'TRANSACTIONAL_ID_NOT_FOUND'
    const transaction = shard === null || typeof shard === 'string' ? null : shard.peek(transactionalId)
    return describeTransaction(transactionalId, transaction, error)
  }

  /** An id's state, for `adopt` after the reset of an embedded broker. */
  async stored(transactionalId: string): Promise<StoredTransaction | null> {
    const shard = this.#topicManager.current(await this.#shard(transactionalId, false))
    if (shard === null || typeof shard === 'string') return null
    await shard.untilAtRest(transactionalId, this.#bounds.loadWaitMs)
    return shard.peek(transactionalId).stored
  }

  async adopt(transactionalId: string, stored: StoredTransaction): Promise<KafkaErrorName> {
    const shard = this.#topicManager.current(await this.#shard(transactionalId, true)) ?? 'COORDINATOR_NOT_AVAILABLE'
    if (typeof shard === 'string') return shard
    await shard.untilAtRest(transactionalId, this.#bounds.loadWaitMs)
    return shard.adopt(transactionalId, stored)
  }

  /**
   * Lists the transactions that this node coordinates. Fails with COORDINATOR_LOAD_IN_PROGRESS if some partitions are
   * not loaded yet.
   */
  async list(
    filter: ListFilter,
  ): Promise<{ readonly error: KafkaErrorName; readonly found: readonly ListedTransaction[] }> {
    const found: ListedTransaction[] = []
    return { error: await this.forEach(filter, null, transaction => found.push(transaction)), found }
  }

  /** Like `list`, but passes each transaction to `visit` in one synchronous pass. `prepare` gets their number before that. */
  async forEach(
    filter: ListFilter,
    prepare: ((entries: number) => Promise<void>) | null,
    visit: (transaction: ListedTransaction) => void,
  ): Promise<KafkaErrorName> {
    if (this.#closing === null) await this.#topicManager.untilLoaded()
    if (prepare !== null) await prepare(this.#topicManager.all().reduce((sum, { size }) => sum + size, 0))
    if (this.#closing !== null) return 'COORDINATOR_NOT_AVAILABLE'
    const shards = this.#topicManager.all()
    if (!shards.every(shard => shard.isLoaded)) return 'COORDINATOR_LOAD_IN_PROGRESS'
    const isWanted = isListed(filter, this.#deps.clock.nowMs())
    for (const transaction of transactionsOf(shards)) if (isWanted(transaction)) visit(listed(transaction))
    return 'NONE'
  }

  /**
   * For each transaction that a restore left open, returns whether a `__transaction_state` partition that this node
   * leads records its commit. Null if this node cannot determine that yet.
   */
  async areCommitted(logs: readonly LedLog[], left: readonly LeftOpen[]): Promise<readonly boolean[] | null> {
    await this.#topicManager.untilLoaded()
    const shards = this.#shardsWith(logs)
    if (shards === null) return null
    const committing = areCommitting(transactionsOf(shards), left)
    return left.map((each, i) => committing[i] === true || shards.some(({ restored }) => restored.isCommitted(each)))
  }

  /** For transactions that a restore from backups left open: whether this coordinator is going to end each of them. */
  areOngoing(left: readonly LeftOpen[]): readonly boolean[] {
    return areOngoing(transactionsOf(this.#topicManager.all()), left)
  }

  fatesOf(logs: readonly LedLog[], open: readonly OpenInPartition[]): readonly TransactionStatus[] | null {
    const shards = this.#shardsWith(logs)
    return shards && statusesOf(transactionsOf(shards), open)
  }

  /**
   * Returns the state of the `__transaction_state` partitions that this node leads. Null unless all are loaded, and
   * include each partition in `logs` at the given leader epoch or a later one. A former coordinator must not report a
   * transaction as unknown.
   */
  #shardsWith(logs: readonly LedLog[]): readonly TransactionShard[] | null {
    const shards = this.#topicManager.all()
    if (this.#closing !== null || !shards.every(shard => shard.isLoaded && !shard.isClosed)) return null
    const epochs = new Map(shards.map(({ place }) => [place.index, place.leaderEpoch]))
    return logs.every(({ index, leaderEpoch }) => (epochs.get(index) ?? -1) >= leaderEpoch) ? shards : null
  }

  /** Writes a marker to a partition that this node leads. */
  writeMarker(place: TopicPartition, marker: TransactionMarker): Promise<KafkaErrorName> {
    return this.#deps.markers.write(place, marker)
  }

  /** Responds to all waiting requests. Waits for writes in progress until the log reports their outcome. */
  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #close(): Promise<void> {
    await this.#topicManager.close()
    this.#markers.close()
    this.#requests.close()
  }

  async #shard(transactionalId: string, makesTopic: boolean): Promise<TransactionShard | null | Refusal> {
    this.#requests.assertSound()
    if (this.#closing !== null || this.#requests.size >= this.#bounds.waitingMax) return 'COORDINATOR_NOT_AVAILABLE'
    const shard = await this.#topicManager.find(transactionalId, makesTopic)
    this.#requests.assertSound()
    return shard
  }

  /**
   * Delivers a request to the transaction's core and returns the response. On CONCURRENT_TRANSACTIONS, waits and
   * retries for up to `waitMsMax`, unless the client has gone. A request that may be late gets that error at once.
   */
  async #tell(
    transactionalId: string,
    { makesTopic = false, requester, isLate }: TellOptions,
    happening: (request: number, freshId: number | null, isIdOutdated: boolean) => UntimedTransactionEvent,
  ): Promise<TransactionResult | Refusal> {
    const { clock, producerIds } = this.#deps
    const endMs = clock.monotonicMs() + this.#bounds.waitMsMax
    for (;;) {
      const found = this.#topicManager.current(await this.#shard(transactionalId, makesTopic))
      if (found === null) return 'INVALID_PRODUCER_ID_MAPPING'
      if (typeof found === 'string') return found
      if (makesTopic && !found.has(transactionalId) && this.memory.refusal() !== null) return 'POLICY_VIOLATION'
      const before = found.peek(transactionalId)
      const isIdOutdated =
        makesTopic && mayHaveLaterEpoch(this.#deps.storage.metadata.current, before.stored?.producerId)
      const freshId = isIdOutdated || wantsFreshId(before) ? await producerIds.next() : null
      const shard = this.#topicManager.current(found)
      if (shard === null || typeof shard === 'string') return shard ?? 'COORDINATOR_NOT_AVAILABLE'
      const { stored } = shard.peek(transactionalId)
      if (stored !== null && isLate?.(stored, clock.nowMs()) === true) return 'CONCURRENT_TRANSACTIONS'
      const event = (request: number) => happening(request, freshId, isIdOutdated)
      const answer = await this.#requests.ask(request => shard.tell(transactionalId, event(request)))
      const leftMs = endMs - clock.monotonicMs()
      if (!isConcurrent(answer) || leftMs <= 0) return answer
      await shard.untilAtRest(transactionalId, leftMs)
      if (requester?.connection.signal.aborted === true) return answer
    }
  }

  #newShard(topic: Topic, index: number, isOurs: () => boolean): TransactionShard {
    const { storage, clock, onReport = () => {}, onEvent = () => {} } = this.#deps
    const partitionApi = topic.partitions[index] as Topic['partitions'][number]
    const fail = (error: unknown) => this.#requests.fail(error)
    const own = { topicId: topic.id, index }
    const restored = new RestoredTransactionOutcomes(
      () => leftOpenEnd(storage.history, own),
      () => storage.history.restoredEnd(own),
    )
    return new TransactionShard({
      clock,
      isRetentionPaused: () => storage.isRetentionPaused,
      settings: this.#settings,
      log: live =>
        new CoordinatorStateLog({
          name: `${transactionTopicName}-${index}`,
          partitionApi,
          clock,
          isOurs,
          batchBytesMax: () => storage.topicById(topic.id)?.settings.maxMessageBytes ?? topic.settings.maxMessageBytes,
          rewriteBytesMin: this.#bounds.rewriteBytesMin,
          rewriteBatchBytes: rewriteBytesWithinBudget(this.#bounds.rewriteBatchBytes),
          encode: encodeTransactionRecord,
          decode: decodeTransactionRecord,
          live,
          setBack: (record, at: Offset) => {
            restored.note(record, at)
            return record
          },
          lossMeans: 'from here on, transactions may be unknown, or may have had a different outcome than recorded',
          whenStored: () => storage.history.whenStored(own),
          report: onReport,
          fail,
        }),
      markers: this.#markers,
      place: () => ({ index, leaderEpoch: isOurs() ? partitionApi.leaderEpoch : -1 }),
      coordinatorEpoch: () => partitionApi.leaderEpoch,
      restored,
      answer: (request, answer) => this.#requests.answer(request, answer),
      onNews: (transactionalId, news) => onEvent({ event: 'transaction', transactionalId, news }),
      fail,
    })
  }
}

function* transactionsOf(shards: readonly TransactionShard[]) {
  for (const shard of shards) yield* shard.transactions()
}

function isConcurrent(answer: TransactionResult): boolean {
  return ('errors' in answer ? answer.errors[0] : answer.error) === 'CONCURRENT_TRANSACTIONS'
}
