/**
 * The environment of the transactional clients: a clock, and a server for their requests. The server is either one node
 * called through its internal interfaces (`sim/single/transactions.ts`) or a cluster called through Kafka's protocol
 * (`sim/full/transactions.ts`).
 */
import type { KafkaErrorName } from '../../src/wire/kafka-errors.ts'
import type { Aborted, Producer } from './records.ts'

export interface TransactionEnv {
  /** Whether the clients should stop. */
  readonly isStopping: boolean
  readonly nowMs: number
  readonly wallMs: number
  sleep(ms: number): Promise<void>
  count(what: string, by?: number): void
  broken(kind: string, text: string): void
  /**
   * Waits for a server and sends the request. Resolves to null if there was no response; the request may still have
   * been executed.
   */
  ask<T>(what: string, request: (server: Server) => Promise<T>): Promise<T | null>
}

/**
 * The producer that sends a request. With `version` 2, a write adds its partition to the transaction, and each
 * transaction has its own epoch.
 */
export interface ProducerIdentity {
  readonly transactionalId: string
  readonly self: Producer
  readonly version: 1 | 2
}

export interface Member {
  readonly memberId: string
  readonly generation: number
}

/** A group member, and the partition of the input topic that it consumes. */
export interface Consumer {
  readonly group: string
  readonly partition: number
  readonly member: Member
}

export interface ProducerIdResponse extends Producer {
  readonly error: KafkaErrorName
}

export interface Server {
  init(transactionalId: string, timeoutMs: number): Promise<ProducerIdResponse>
  /** With version 2, the response has the producer id and epoch for the next transaction. */
  end(who: ProducerIdentity, isCommit: boolean): Promise<ProducerIdResponse>
  add(who: ProducerIdentity, topic: string, partition: number): Promise<KafkaErrorName>
  addOffsets(who: ProducerIdentity, group: string): Promise<KafkaErrorName>
  produce(who: ProducerIdentity, topic: string, partition: number, batch: Buffer): Promise<KafkaErrorName>
  stage(who: ProducerIdentity, consumer: Consumer, offset: number): Promise<KafkaErrorName>
  /** Joins the group as a member that gets all partitions. */
  join(group: string, sessionTimeoutMs: number): Promise<Member & { readonly error: KafkaErrorName }>
  /** Fetches a group's committed offset. Fails if a pending transaction may still change it. */
  position(group: string, partition: number): Promise<{ readonly error: KafkaErrorName; readonly offset: number }>
  /** Reads with `read_committed` isolation. */
  read(topic: string, partition: number, from: number, bytesMax: number): Promise<Fetched>
}

export interface Fetched {
  readonly error: KafkaErrorName
  readonly bytes: Buffer
  readonly aborted: readonly Aborted[]
  readonly lastStableOffset: number
  readonly highWatermark: number
}
