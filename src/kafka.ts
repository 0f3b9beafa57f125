/**
 * A client for any Kafka: it produces, reads, and consumes in groups. It loads none of the broker's code. See
 * docs/kafka-client.md.
 * @module tidelog/kafka
 */
// Pulls in Node's types, for TypeScript programs that do not include them.
/// <reference types="node" preserve="true" />

export { type ErrorCode, TidelogError } from './base/errors.ts'
export type {
  CallOptions,
  CreateTopicOptions,
  DeleteTopicOptions,
  GroupLag,
  PartitionLag,
  PartitionOffsets,
} from './clients/kafka/api/admin-types.ts'
export {
  InvalidRecordError,
  KafkaError,
  type Outcome,
  ProduceError,
  TransactionError,
} from './clients/kafka/api/errors.ts'
export type {
  AnyTopic,
  AnyTopicOrPattern,
  Appended,
  Attempt,
  BatchHandler,
  Bytes,
  Codec,
  CodecContext,
  Compression,
  ConnectOptions,
  ConsumeBatchesOptions,
  ConsumedRecord,
  ConsumeOptions,
  Consumer,
  ConsumerStatus,
  Delivery,
  ErrorListener,
  Handler,
  Kafka,
  Logger,
  PartitionStatus,
  Position,
  ProduceOptions,
  ProducerRecord,
  Reading,
  ReadOptions,
  RecordPlace,
  Secret,
  StandardSchema,
  Topic,
  TopicOptions,
  TopicPartition,
  TopicPattern,
  Transaction,
  Transactional,
} from './clients/kafka/api/types.ts'
export { connect } from './clients/kafka/node/connect.ts'
