/** The public types of `tidelog/kafka`. docs/kafka-client.md is the guide. */
import type { ConnectionOptions } from 'node:tls'
import type { Bytes, Codec, StandardSchema } from '../../shared/format-types.ts'
import type { Administration, CallOptions, PartitionOffsets } from './admin-types.ts'

export type { Bytes, Codec, CodecContext, SchemaResult, StandardSchema } from '../../shared/format-types.ts'

export type Compression = 'none' | 'gzip' | 'snappy' | 'lz4' | 'zstd'

export interface ConnectOptions {
  /** The name in the broker's logs and quotas. `tidelog-kafka` by default. */
  readonly clientId?: string | undefined
  /** True, or the options of `tls.connect`: `ca` for a private CA, `cert` and `key` for a client certificate. */
  readonly tls?: boolean | ConnectionOptions | undefined
  readonly user?: string | undefined
  readonly password?: Secret | undefined
  /** By default the strongest that the broker offers. Without TLS, PLAIN is used only if it is named here. */
  readonly mechanism?: 'SCRAM-SHA-512' | 'SCRAM-SHA-256' | 'PLAIN' | undefined
  /** An OAuth token. */
  readonly token?: Secret | undefined
  /** SASL extensions that are sent with the token, such as Confluent Cloud's `logicalCluster`. */
  readonly tokenExtensions?: Readonly<Record<string, string>> | undefined
  /** `'all'` by default. With 1, a failure can repeat records, and on Apache Kafka or a `relaxed` topic also lose them. */
  readonly acks?: 'all' | 1 | undefined
  /** `'none'` by default. All codecs can be read, whatever this says. */
  readonly compression?: Compression | undefined
  /** The most bytes of records that are queued or in flight. Further calls wait for room. 32 MiB by default. */
  readonly bufferBytes?: number | undefined
  /** The most bytes of a request with records, unless one record is larger. 1,000,000 by default. */
  readonly requestBytes?: number | undefined
  /** How long a call keeps trying. 120 s by default. */
  readonly timeoutMs?: number | undefined
  /** How long a broker may take to respond before the client reconnects. 30 s by default. */
  readonly requestTimeoutMs?: number | undefined
  /** Needed for transactions. A later client with the same id aborts this one's transaction, and fences it. */
  readonly transactionalId?: string | undefined
  /** When the coordinator aborts an open transaction. The client does so itself after four fifths of it. 60 s by default. */
  readonly transactionTimeoutMs?: number | undefined
  /** Gets the errors that the client retries, and those of consumers. By default they are warnings of the process. */
  readonly onError?: ErrorListener | undefined
  /** The client's rack or zone. It then reads from a replica there, if the brokers have a replica selector. */
  readonly rack?: string | undefined
  readonly logger?: Logger | undefined
}

/** Gets one line of text for each event. `console` fits, and so do the loggers of pino and winston. */
export interface Logger {
  /** Connections and retries. */
  debug(message: string): unknown
  /** Groups that a consumer joins, and partitions that come or go. */
  info(message: string): unknown
  /** Errors for which there is no `onError`. */
  warn(message: string): unknown
}

/** A function returns the current secret. It is called for each login, so let it cache. Its signal aborts when that connection closes. */
export type Secret = string | ((login: { readonly signal: AbortSignal }) => string | Promise<string>)

/** `record` names the record whose handler or decoding failed. For a batch it is the first. */
export type ErrorListener = (error: Error, record: RecordPlace | undefined) => void

export interface TopicPartition {
  readonly topic: string
  readonly partition: number
}

export interface RecordPlace extends TopicPartition {
  readonly offset: number
}

export interface Kafka extends Administration, AsyncDisposable {
  /** Sends nothing. Values are JSON and keys are text, unless the options name other codecs. A `RegExp` is for consumers. */
  readonly topic: OpenTopic
  /** Like a topic's `consume`, for several topics in one group. */
  consume<Topics extends AnyTopicOrPattern>(
    topics: readonly Topics[],
    handler: (record: DeliveryOf<Topics> & Transactional) => unknown,
    options: ConsumeOptions & { readonly transactional: true },
  ): Consumer
  consume<Topics extends AnyTopicOrPattern>(
    topics: readonly Topics[],
    handler: (record: DeliveryOf<Topics>) => unknown,
    options: ConsumeOptions,
  ): Consumer
  consumeBatches<Topics extends AnyTopicOrPattern>(
    topics: readonly Topics[],
    handler: BatchHandler<ValueOf<Topics>, KeyOf<Topics>, Transactional>,
    options: ConsumeBatchesOptions & { readonly transactional: true },
  ): Consumer
  consumeBatches<Topics extends AnyTopicOrPattern>(
    topics: readonly Topics[],
    handler: BatchHandler<ValueOf<Topics>, KeyOf<Topics>>,
    options: ConsumeBatchesOptions,
  ): Consumer
  /**
   * Commits when the callback has returned and all its records are stored. Aborts, and rejects with the same error, if it
   * throws. Any other failure is a `TransactionError`. Needs a `transactionalId`; concurrent calls take turns.
   */
  transaction<T>(
    callback: (tx: Transaction) => T | PromiseLike<T>,
    options?: { readonly signal?: AbortSignal },
  ): Promise<T>
  /**
   * Stops the consumers, sends what is queued, and closes the connections. Ends within `timeoutMs` (30 s by default),
   * and rejects the calls that are still pending then. It never rejects itself.
   */
  close(options?: { readonly timeoutMs?: number }): Promise<void>
}

export interface Transaction {
  /** Like the topic's `produce`. The call need not be awaited; if it fails, so does the transaction. */
  produce<Key, Input>(topic: Topic<unknown, Key, Input>, record: NoInfer<ProducerRecord<Input, Key>>): Promise<Appended>
  produce<Key, Input>(
    topic: Topic<unknown, Key, Input>,
    records: NoInfer<readonly ProducerRecord<Input, Key>[]>,
  ): Promise<Appended[]>
  produce<Key, Input>(
    topic: Topic<unknown, Key, Input>,
    records: NoInfer<ProducerRecord<Input, Key> | readonly ProducerRecord<Input, Key>[]>,
  ): Promise<Appended | Appended[]>
  /** Aborts when the transaction can no longer commit. */
  readonly signal: AbortSignal
}

export interface Transactional {
  /** What the handler produces through this commits together with its offset. */
  readonly tx: Transaction
}

/** The types of a topic follow from its schema and its codecs, or else from the type arguments. */
export type OpenTopic = TopicOpeners<RegExp> & TopicOpeners<string>

type TopicOpeners<Name> = TopicOpener<Name, { readonly keyCodec: 'bytes' }, Buffer> &
  TopicOpener<Name, { readonly keyCodec: 'json' }, unknown> &
  (<Value = unknown>(name: Name) => Opened<Name, Value, string>) &
  TopicOpener<Name, unknown, string>

type Opened<Name, Value, Key, Input = Value> = Name extends string ? Topic<Value, Key, Input> : TopicPattern<Value, Key>

export interface TopicOpener<Name, KeyOption, DefaultKey> {
  <Output, Key = DefaultKey, Input = Output>(
    name: Name,
    options: TopicOptions<unknown, Key> & KeyOption & { readonly schema: StandardSchema<Input, Output> },
  ): Opened<Name, Output, Key, Input>
  <Value extends string = string, Key = DefaultKey>(
    name: Name,
    options: TopicOptions<never, Key> & KeyOption & { readonly codec: 'string' },
  ): Opened<Name, Value, Key>
  <Value extends Buffer = Buffer, Key = DefaultKey>(
    name: Name,
    options: TopicOptions<never, Key> & KeyOption & { readonly codec: 'bytes' },
  ): Opened<Name, Value, Key, Uint8Array>
  <Value = unknown, Key = DefaultKey>(
    name: Name,
    options: (TopicOptions<Value, Key> & KeyOption) | NoOptions<KeyOption>,
  ): Opened<Name, Value, Key>
}

type NoOptions<KeyOption> = unknown extends KeyOption ? undefined : never

export interface TopicOptions<Value = unknown, Key = string> {
  /** `'json'` by default. */
  readonly codec?: 'json' | 'string' | 'bytes' | Codec<Value>
  /** `'string'` by default. */
  readonly keyCodec?: 'json' | 'string' | 'bytes' | Codec<Key>
  /** Chooses the partition of each record that names none. Undefined leaves it to Java's partitioning. */
  readonly partitioner?: (record: { readonly key: Buffer | null; readonly partitions: number }) => number | undefined
  /** Replaces the connection's. */
  readonly compression?: Compression
}

/** `Input` differs from `Value` if the schema transforms values: producers give the one, and consumers get the other. */
export interface Topic<Value = unknown, Key = string, Input = Value> extends TopicPattern<Value, Key> {
  readonly name: string
  /**
   * Resolves when the broker has confirmed the record. Concurrent calls share batches, and the records of a partition
   * are stored in the order of the calls. Rejects with a `ProduceError`.
   */
  produce(record: ProducerRecord<Input, Key>, options?: ProduceOptions): Promise<Appended>
  /** Not atomic: after a rejection, the error's `outcomes` say which records are stored. */
  produce(records: readonly ProducerRecord<Input, Key>[], options?: ProduceOptions): Promise<Appended[]>
  // The compiler explains a wrong record by the last signature, so that one has both forms.
  produce(
    records: ProducerRecord<Input, Key> | readonly ProducerRecord<Input, Key>[],
    options?: ProduceOptions,
  ): Promise<Appended | Appended[]>
  /**
   * Reads without a group. Each partition's records come in order. The iteration throws `NOT_FOUND`, `OUT_OF_RANGE` if
   * records were deleted or truncated under it, `CORRUPT`, and `INVALID_RECORD`.
   */
  read(options?: ReadOptions): Reading<Value, Key>
  /** Each partition with its first and last offsets, in order. Rejects with `NOT_FOUND` if the topic does not exist. */
  partitions(options?: CallOptions): Promise<PartitionOffsets[]>
}

/** The topics that match a `RegExp`, including those that appear later. A single topic has these calls too. */
export interface TopicPattern<Value = unknown, Key = string> {
  /** Whether the record is of this topic. In a handler of several topics, it tells the compiler which. */
  owns(record: TopicPartition): record is ConsumedRecord<Value, Key>
  /** Joins a group, and runs `handler` for each record at least once. */
  consume(
    handler: Handler<Value, Key, Transactional>,
    options: ConsumeOptions & { readonly transactional: true },
  ): Consumer
  consume(handler: Handler<Value, Key>, options: ConsumeOptions): Consumer
  /** Like `consume`, with consecutive records of one partition in each call. */
  consumeBatches(
    handler: BatchHandler<Value, Key, Transactional>,
    options: ConsumeBatchesOptions & { readonly transactional: true },
  ): Consumer
  consumeBatches(handler: BatchHandler<Value, Key>, options: ConsumeBatchesOptions): Consumer
}

export type AnyTopic = Pick<Topic<unknown, unknown>, 'name' | 'read' | 'owns'>
export type AnyTopicOrPattern = Pick<TopicPattern<unknown, unknown>, 'owns'>
export type DeliveryOf<T> = T extends unknown ? Delivery<ValueOf<T>, KeyOf<T>> : never
export type ValueOf<T> = T extends Pick<TopicPattern<infer Value, infer _>, 'owns'> ? Value : never
export type KeyOf<T> = T extends Pick<TopicPattern<infer _, infer Key>, 'owns'> ? Key : never

export interface ProducerRecord<Value = unknown, Key = string> {
  /** Records with the same key go to the same partition, as with Java's producer. */
  readonly key?: Key | null | undefined
  /** Null is a tombstone. */
  readonly value: Value | null
  readonly headers?:
    | Readonly<Record<string, Bytes | null | undefined>>
    | readonly (readonly [name: string, value: Bytes | null])[]
    | undefined
  /** Milliseconds since 1970, or a date. Defaults to the time of the call. */
  readonly timestampMs?: number | Date | undefined
  readonly partition?: number | undefined
}

export interface ProduceOptions {
  /** Replaces the connection's. */
  readonly timeoutMs?: number
  /** Rejects the call with `CANCELLED`. It cannot recall a record that has been sent. */
  readonly signal?: AbortSignal
}

export interface Appended {
  readonly partition: number
  readonly offset: number
}

export interface ConsumedRecord<Value = unknown, Key = string> extends RecordPlace {
  /** Milliseconds since 1970; -1 if the producer gave none. */
  readonly timestampMs: number
  readonly key: Key | null
  /** Null is a tombstone. */
  readonly value: Value | null
  /** In the producer's order. A name may occur more than once. */
  readonly headers: readonly (readonly [name: string, value: Buffer | null])[]
}

/** An offset, or a date for the first record at or after it. */
export type Position = 'earliest' | 'latest' | number | Date

export interface ReadOptions {
  /** Defaults to all partitions. */
  readonly partition?: number | readonly number[]
  /** `'earliest'` by default, and for the partitions that `{ 0: 1500, 2: 'latest' }` leaves out. It applies when the read begins. */
  readonly from?: Position | Readonly<Record<number, Position>>
  /** `'end'`, the default, stops at the end offsets that apply when the iteration begins. */
  readonly until?: 'end' | 'never'
  /** `'committed'`, the default, hides aborted transactions, and waits for open ones. */
  readonly isolation?: 'committed' | 'uncommitted'
  /** Makes a read to the end throw `CANCELLED`. With `until: 'never'`, it ends the iteration without an error. */
  readonly signal?: AbortSignal
}

/** A read begins with its loop, or when one of its promises is first used. They reject if it fails or ends first. */
export interface Reading<Value = unknown, Key = string> extends AsyncGenerator<ConsumedRecord<Value, Key>, void> {
  /** Resolves when the start of each partition is fixed, so that no later record is missed. */
  readonly ready: Promise<void>
  /** Resolves when the loop has handled all records that were confirmed before the read began. */
  readonly caughtUp: Promise<void>
}

export interface Attempt {
  /** 1 at first. This consumer counts attempts in memory, so they begin again after a restart or a rebalance. */
  readonly attempt: number
  /** Aborts at `timeoutMs`, when the partition is lost, and when `graceMs` has run out. */
  readonly signal: AbortSignal
  /**
   * Call this and return. The record or batch then runs again after the delay, and uses no attempt. Only the records
   * that are ordered behind it wait. A copy of the record lacks this function, so that a record can be cloned.
   */
  postpone(delayMs: number): void
}

export interface Delivery<Value = unknown, Key = string> extends ConsumedRecord<Value, Key>, Attempt {}

/** The record counts as handled when the handler returns. If it throws, the record is retried. */
export type Handler<Value = unknown, Key = string, More = unknown> = (record: Delivery<Value, Key> & More) => unknown
export type BatchHandler<Value = unknown, Key = string, More = unknown> = (
  records: readonly ConsumedRecord<Value, Key>[],
  batch: TopicPartition & Attempt & More,
) => unknown

export interface ConsumeOptions {
  readonly group: string
  /** Where a new group begins. `'earliest'` by default. A group with committed offsets goes on from those. */
  readonly from?: 'earliest' | 'latest'
  /** How many handlers run at the same time. 1 by default. */
  readonly concurrency?: number
  /**
   * Which records wait for each other, also for a failing one. With `'key'`, records without a key wait for none.
   * `'partition'` by default, and `'key'` if `concurrency` is above 1.
   */
  readonly order?: 'partition' | 'key'
  /** How often a record is tried. No limit by default. A limit needs `deadLetters` or `skipFailed`. */
  readonly attempts?: number
  /** The topic for invalid records and those that have failed all `attempts`. It must exist. */
  readonly deadLetters?: string | { readonly name: string }
  /** Drops those records instead. `onError` gets each. */
  readonly skipFailed?: boolean
  /** The wait in ms after a failed attempt. Undefined leaves the default, which doubles from 100 ms to 30 s. */
  readonly backoff?: (failed: RecordPlace & { readonly attempt: number }, error: unknown) => number | undefined
  /** Aborts the `signal` of a handler that runs longer than this, and counts a failed attempt. No limit by default. */
  readonly timeoutMs?: number
  /** How long running handlers may take at a rebalance or a stop. 20 s by default. */
  readonly graceMs?: number
  /** `'committed'`, the default, hides aborted transactions. */
  readonly isolation?: 'committed' | 'uncommitted'
  /** Makes this a static member, whose restart within `sessionTimeoutMs` causes no rebalance. */
  readonly instanceId?: string
  /** How long after a crash the group waits for this member. 30 s by default. */
  readonly sessionTimeoutMs?: number
  /** `'classic'` by default. With `'consumer'` (KIP-848, Kafka 4), a rebalance pauses only the members that it changes. */
  readonly protocol?: 'classic' | 'consumer'
  /** The member's vote. Classic: `'range'`, the default, or `'roundrobin'`. KIP-848: `'range'` or `'uniform'`. */
  readonly assignor?: 'range' | 'roundrobin' | 'uniform'
  /** Runs each call of the handler in a transaction, one at a time. Needs the connection's `transactionalId`. */
  readonly transactional?: boolean
  /** Runs before any record of these partitions is handled, and may `seek`. If it throws, it is retried. */
  readonly onAssigned?: (partitions: readonly TopicPartition[], consumer: Consumer) => unknown
  /** Runs after the handlers of these partitions have ended. With `isLost`, another member may already have the partitions. */
  readonly onRevoked?: (partitions: readonly TopicPartition[], how: { readonly isLost: boolean }) => unknown
  /** Replaces the connection's. */
  readonly onError?: ErrorListener
  /** Stops the consumer, as `stop` does. */
  readonly signal?: AbortSignal
}

/** A partition has one batch at a time. A batch that has failed all `attempts` is tried again record by record. */
export interface ConsumeBatchesOptions extends Omit<ConsumeOptions, 'order'> {
  /** The most records in a batch. 500 by default. The consumer does not wait for a batch to fill. */
  readonly size?: number
}

export interface Consumer extends AsyncDisposable {
  /**
   * Resolves when the consumer has joined its group, `onAssigned` has run, and its start is fixed, so that the group
   * misses no later record of the topics that exist. Rejects if the consumer fails or is stopped first.
   */
  readonly ready: Promise<void>
  /**
   * Resolves when the consumer has stopped. Rejects if it cannot go on, as after a denial. Without an `onError`, a
   * rejection that the program does not handle ends the process.
   */
  readonly done: Promise<void>
  readonly status: ConsumerStatus
  readonly isPaused: boolean
  /** Starts no handler until `resume()`. The consumer keeps its partitions. */
  pause(): void
  resume(): void
  /**
   * Goes on from `to` in the assigned partitions that match, and commits that position. Running handlers end first.
   * Throws `USAGE` if no assigned partition matches.
   */
  seek(options: { readonly to: Position; readonly topic?: string; readonly partition?: number }): void
  /**
   * Lets running handlers end, commits, and leaves the group. Ends within `timeoutMs`, by default 10 s more than
   * `graceMs`. A handler must not await this, because it would wait for itself.
   */
  stop(options?: { readonly timeoutMs?: number }): Promise<void>
}

export interface ConsumerStatus {
  readonly state: 'joining' | 'consuming' | 'stopping' | 'stopped'
  readonly partitions: readonly PartitionStatus[]
  /** The latest error that was worth a report, also if it has passed. `atMs` is in milliseconds since 1970. */
  readonly lastError: { readonly error: Error; readonly atMs: number } | null
}

/** Null means not known yet. */
export interface PartitionStatus extends TopicPartition {
  /** The first offset that has not been handled. */
  readonly offset: number | null
  readonly committed: number | null
  /** How far `offset` is behind the partition's end. Null if no broker has told the end for 10 s. */
  readonly lag: number | null
  /** When the last fetch succeeded, in milliseconds since 1970. */
  readonly fetchedAtMs: number | null
  /** Since when a record of the partition has been failing, in milliseconds since 1970. Null if none is. */
  readonly failingSinceMs: number | null
}
