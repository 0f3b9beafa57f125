/**
 * Sends the partitions' batches to their leaders. There is no linger timer: a request leaves when the program has had its
 * turn of the event loop, and batches grow while earlier requests are in flight.
 */
import type { TidelogError } from '../../../base/errors.ts'
import { ropeOf } from '../../../base/rope.ts'
import { kafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import { KafkaError } from '../api/errors.ts'
import { brokerError, noLeader } from '../connections/broker-errors.ts'
import { type Broker, type Cluster, ConnectionPool } from '../connections/cluster.ts'
import type { Connection, RequestBody } from '../connections/connection.ts'
import { byTopic, indexed, requests } from '../connections/requests.ts'
import { isPassing } from '../core/failures.ts'
import { Alarm, coalesced } from '../core/waits.ts'
import type { Batch, Failure, PartitionQueue } from './partition-queue.ts'
import { failureKindOf } from './produce-errors.ts'
import type { ProducerIds } from './producer-ids.ts'

export interface SenderOwner {
  leaderOf(queue: PartitionQueue): Broker | null
  /** Asks for fresh metadata of the queue's topic. */
  refresh(queue: PartitionQueue): void
  /** Fails the calls that have records in these queues. */
  cancel(queues: Iterable<PartitionQueue>, error: TidelogError): void
  /** Called before each round of requests, when memory may have become free. */
  admit(): void
  /** Called before a new connection carries a batch, unless none was sent yet. */
  onClusterId(clusterId: string | null): void
}

/** Replaces what the settings imply for Produce requests. With `acks: 0`, the offsets of a call mean nothing. */
export interface RequestFields {
  readonly acks: number
  readonly timeoutMs: number
}

interface Part {
  readonly topic: string
  readonly queue: PartitionQueue
  readonly batch: Batch
  readonly bytes: Buffer
}

interface Draft {
  readonly connection: Connection
  readonly parts: Part[]
  bytes: number
}

type PartitionResponse = Body<typeof requests.produce.api.response>['responses'][number]['partitionResponses'][number]

/** What a request and each of its batches take at most, beside the names in them. */
const framingBytes = { request: 50, batch: 20 }
/** Requests in flight to one broker. A batch that can still grow waits earlier, which saves requests under load. */
const requestsMax = { open: 2, full: 5 }

export class Sender {
  /** Sends soon whatever can be sent. */
  readonly wake: () => void
  readonly #cluster: Cluster
  readonly #ids: ProducerIds
  readonly #fields: RequestFields
  readonly #owner: SenderOwner
  readonly #pool: ConnectionPool
  readonly #alarm: Alarm
  readonly #busy = new Set<PartitionQueue>()
  readonly #inFlight = new Map<Connection, number>()
  /** The queues that wait for each connection that is not ready. */
  readonly #connecting = new Map<Connection, Set<PartitionQueue>>()
  readonly #checked = new WeakSet<Connection>()
  /** What the batches of one request may take. */
  readonly #bytesMax: number
  #hasSent = false
  #isClosed = false

  constructor(cluster: Cluster, ids: ProducerIds, fields: RequestFields | undefined, owner: SenderOwner) {
    const { requestTimeoutMs, isIdempotent, requestBytes, clientId, transactionalId } = cluster.settings
    this.#bytesMax = requestBytes - framingBytes.request - Buffer.byteLength(clientId + (transactionalId ?? ''))
    this.#cluster = cluster
    this.#ids = ids
    // The broker gives up first, which keeps the connection.
    this.#fields = fields ?? { acks: isIdempotent ? -1 : 1, timeoutMs: Math.ceil(requestTimeoutMs * 0.9) }
    this.#owner = owner
    this.#pool = new ConnectionPool(cluster)
    this.wake = coalesced(cluster.host, () => this.#sendAll())
    this.#alarm = new Alarm(cluster.host.clock, this.wake)
  }

  /** Call when a queue gets its first batch. */
  add(queue: PartitionQueue): void {
    this.#busy.add(queue)
  }

  close(): void {
    this.#isClosed = true
    this.#alarm.clear()
    this.#pool.close()
  }

  #sendAll(): void {
    if (this.#isClosed) return
    this.#owner.admit()
    while (this.#sendRound());
  }

  /** Sends at most one request to each broker, with one batch for each partition. */
  #sendRound(): boolean {
    const nowMs = this.#cluster.host.clock.monotonicMs()
    const drafts = new Map<Connection, Draft>()
    for (const queue of this.#busy) {
      const batch = queue.next()
      if (queue.isEmpty) this.#busy.delete(queue)
      const broker = batch && this.#brokerFor(queue, nowMs)
      if (batch === null || broker === null) continue
      const connection = this.#pool.to(broker)
      if (!connection.isReady || this.#connecting.has(connection)) this.#awaitConnection(connection, queue)
      else if (connection.throttledUntilMs > nowMs) this.#alarm.setBy(connection.throttledUntilMs)
      else if ((this.#inFlight.get(connection) ?? 0) < (batch.mayGrow ? requestsMax.open : requestsMax.full)) {
        const draft = drafts.get(connection) ?? { connection, parts: [], bytes: 0 }
        const framing = framingBytes.batch + queue.topic.length
        if (draft.parts.length > 0 && draft.bytes + framing + batch.sentBytesMax > this.#bytesMax) continue
        const bytes = queue.send(batch, broker)
        if (bytes === null) this.wake()
        else {
          draft.parts.push({ topic: queue.topic, queue, batch, bytes })
          draft.bytes += framing + bytes.length
          drafts.set(connection, draft)
        }
      }
    }
    for (const draft of drafts.values()) this.#request(draft)
    return drafts.size > 0
  }

  /** Null if the queue has to wait. Something then wakes the sender. */
  #brokerFor(queue: PartitionQueue, nowMs: number): Broker | null {
    if (queue.inFlight > 0) return queue.broker
    const ids = this.#ids
    if (ids.transactions?.includes(queue) === false) return null
    const retryAtMs = Math.max(queue.failures.retryAtMs, queue.hasIdentity ? 0 : ids.failures.retryAtMs)
    if (retryAtMs > nowMs) this.#alarm.setBy(retryAtMs)
    else if (!queue.hasIdentity) {
      void ids.ask(error => {
        if (error !== null)
          this.#owner.cancel(
            [...this.#busy].filter(one => !one.hasIdentity),
            error,
          )
        this.wake()
      })
    } else {
      const leader = this.#owner.leaderOf(queue)
      if (leader !== null) return leader
      queue.failures.note(noLeader(queue.topic, queue.partition))
      this.#owner.refresh(queue)
      this.#alarm.setBy(queue.failures.retryAtMs)
    }
    return null
  }

  /** Batches get their sequence numbers only on an open connection, so that a failed one leaves them `not stored`. */
  #awaitConnection(connection: Connection, queue: PartitionQueue): void {
    const known = this.#connecting.get(connection)
    const queues = (known ?? new Set()).add(queue)
    if (known !== undefined) return
    this.#connecting.set(connection, queues)
    const beganMs = this.#cluster.host.clock.monotonicMs()
    const onFailure = (error: TidelogError) => {
      if (this.#isClosed) return
      if (!isPassing(error)) return this.#owner.cancel(queues, error)
      for (const one of queues) {
        if (!one.isEmpty) one.failures.note(error, beganMs)
        this.#owner.refresh(one)
      }
    }
    connection
      .whenReady()
      .then(() => this.#checkCluster(connection))
      .catch(onFailure)
      .finally(() => {
        this.#connecting.delete(connection)
        this.wake()
      })
  }

  /** Another cluster may have taken the address, and given the client's producer id to someone else. */
  async #checkCluster(connection: Connection): Promise<void> {
    const isNeeded = this.#hasSent && !this.#checked.has(connection)
    this.#checked.add(connection)
    if (!isNeeded) return
    const { clusterId } = await connection.request(requests.metadata, { topics: [], allowAutoTopicCreation: false })
    this.#owner.onClusterId(clusterId)
  }

  #request({ connection, parts }: Draft): void {
    this.#hasSent = true
    this.#count(connection, 1)
    // These queues go last in the next round, so that a full request does not always leave out the same ones.
    for (const { queue } of parts) if (this.#busy.delete(queue)) this.#busy.add(queue)
    const topicData = byTopic(
      parts,
      ({ queue, bytes }: Part) => ({ index: queue.partition, records: ropeOf(bytes) }),
      (name, partitionData) => ({ name, partitionData }),
    )
    const transactionalId = this.#ids.transactions?.identity.transactionalId ?? null
    const body = { transactionalId, ...this.#fields, topicData }
    if (body.acks === 0) {
      void this.#post(connection, body, parts)
      return
    }
    connection.request(requests.produce, body).then(
      ({ responses }) => {
        const responseFor = indexed(
          responses,
          one => [one.name, one.partitionResponses],
          one => one.index,
        )
        for (const { queue, batch } of parts) {
          const response = responseFor(queue)
          if (response?.errorCode === 0 && response.baseOffset >= 0) queue.confirm(batch, response.baseOffset)
          else this.#fail(queue, batch, failureOf(queue, response))
        }
        this.#count(connection, -1)
      },
      (error: TidelogError) => {
        if (this.#isClosed) return
        for (const { queue, batch } of parts) this.#fail(queue, batch, { kind: 'unknown', error })
        if (!isPassing(error))
          this.#owner.cancel(
            parts.map(({ queue }) => queue),
            error,
          )
        this.#count(connection, -1)
      },
    )
  }

  /**
   * The response to a later request shows that the broker has read the batches, so they neither pile up in the socket
   * nor end with it. A broker that refuses one closes the connection. The calls then end, and no batch is sent again.
   */
  async #post(connection: Connection, body: RequestBody<typeof requests.produce.api>, parts: Part[]): Promise<void> {
    try {
      connection.post(requests.produce, body)
      await connection.request(requests.apiVersions, {})
      for (const { queue, batch } of parts) queue.confirm(batch, 0)
    } catch (thrown) {
      const error = thrown as TidelogError
      for (const { queue, batch } of parts) {
        this.#owner.cancel([queue], error)
        queue.fail(batch, { kind: 'unknown', error })
      }
    }
    this.#count(connection, -1)
  }

  #fail(queue: PartitionQueue, batch: Batch, failure: Failure): void {
    queue.fail(batch, failure)
    if (failure.kind !== 'content') this.#owner.refresh(queue)
  }

  #count(connection: Connection, change: 1 | -1): void {
    const count = (this.#inFlight.get(connection) ?? 0) + change
    if (count > 0) this.#inFlight.set(connection, count)
    else this.#inFlight.delete(connection)
    if (change < 0) this.wake()
  }
}

function failureOf({ topic, partition }: PartitionQueue, response: PartitionResponse | undefined): Failure {
  const action = `produce to ${topic}`
  if (response === undefined || response.errorCode === 0) {
    return { kind: 'unknown', error: brokerError(action, undefined, { topic, partition }) }
  }
  const { errorCode, errorMessage, recordErrors } = response
  const kind = failureKindOf(kafkaErrorName(errorCode))
  const errorOf = (text: string | null) => {
    const error = brokerError(action, { errorCode, errorMessage: text }, { topic, partition })
    return kind === 'content' && isPassing(error) ? new KafkaError('REFUSED', error.message, error) : error
  }
  const causes = new Map(recordErrors.map(one => [one.batchIndex, errorOf(one.batchIndexErrorMessage ?? errorMessage)]))
  return { kind, error: errorOf(errorMessage), causes }
}
