/** What each error of a Produce response says about the batch. */
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'

/**
 * - `unknown`: the attempt may have stored the batch. Send it again as it is.
 * - `passing`: it stored nothing. Send it again as it is.
 * - `content`: it stored nothing, because of some of the records or their size.
 * - `refused`: it stored nothing, and would refuse any other batch too.
 * - `sequence`: it stored nothing, because the broker's state of this producer differs from the client's.
 */
export type FailureKind = 'unknown' | 'passing' | 'content' | 'refused' | 'sequence'

/** Kafka also answers NOT_LEADER_OR_FOLLOWER or UNKNOWN_TOPIC_OR_PARTITION for a batch that it has appended. */
const kinds: Partial<Record<KafkaErrorName, FailureKind>> = {
  NOT_ENOUGH_REPLICAS: 'passing',
  THROTTLING_QUOTA_EXCEEDED: 'passing',
  MESSAGE_TOO_LARGE: 'content',
  RECORD_LIST_TOO_LARGE: 'content',
  INVALID_RECORD: 'content',
  INVALID_TIMESTAMP: 'content',
  // Kafka before 2.4 and its imitations answer this for a record without a key in a compacted topic.
  CORRUPT_MESSAGE: 'content',
  TOPIC_AUTHORIZATION_FAILED: 'refused',
  CLUSTER_AUTHORIZATION_FAILED: 'refused',
  INVALID_TOPIC_EXCEPTION: 'refused',
  INVALID_REQUEST: 'refused',
  INVALID_REQUIRED_ACKS: 'refused',
  POLICY_VIOLATION: 'refused',
  UNSUPPORTED_VERSION: 'refused',
  UNSUPPORTED_COMPRESSION_TYPE: 'refused',
  UNSUPPORTED_FOR_MESSAGE_FORMAT: 'refused',
  TRANSACTIONAL_ID_AUTHORIZATION_FAILED: 'refused',
  INVALID_TXN_STATE: 'refused',
  INVALID_PRODUCER_ID_MAPPING: 'refused',
  TRANSACTION_ABORTABLE: 'refused',
  OUT_OF_ORDER_SEQUENCE_NUMBER: 'sequence',
  DUPLICATE_SEQUENCE_NUMBER: 'sequence',
  UNKNOWN_PRODUCER_ID: 'sequence',
  INVALID_PRODUCER_EPOCH: 'sequence',
  PRODUCER_FENCED: 'sequence',
}

export const failureKindOf = (error: KafkaErrorName): FailureKind => kinds[error] ?? 'unknown'
