/**
 * Classifies Kafka errors for queue clients that do not use the Kafka protocol, mainly by whether they should retry.
 */
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'

export type RefusalKind = 'invalid' | 'denied' | 'unknownTopic' | 'tooLarge' | 'lockLost' | 'unavailable' | 'failed'

const kinds: Partial<Readonly<Record<KafkaErrorName, RefusalKind>>> = {
  TOPIC_AUTHORIZATION_FAILED: 'denied',
  GROUP_AUTHORIZATION_FAILED: 'denied',
  CLUSTER_AUTHORIZATION_FAILED: 'denied',
  UNKNOWN_TOPIC_OR_PARTITION: 'unknownTopic',
  UNKNOWN_TOPIC_ID: 'unknownTopic',
  MESSAGE_TOO_LARGE: 'tooLarge',
  RECORD_LIST_TOO_LARGE: 'tooLarge',
  INVALID_RECORD_STATE: 'lockLost',
  UNKNOWN_SERVER_ERROR: 'failed',
  BROKER_NOT_AVAILABLE: 'unavailable',
  COORDINATOR_LOAD_IN_PROGRESS: 'unavailable',
  COORDINATOR_NOT_AVAILABLE: 'unavailable',
  FENCED_LEADER_EPOCH: 'unavailable',
  FENCED_STATE_EPOCH: 'unavailable',
  KAFKA_STORAGE_ERROR: 'unavailable',
  LEADER_NOT_AVAILABLE: 'unavailable',
  NETWORK_EXCEPTION: 'unavailable',
  NOT_CONTROLLER: 'unavailable',
  NOT_COORDINATOR: 'unavailable',
  NOT_ENOUGH_REPLICAS: 'unavailable',
  NOT_ENOUGH_REPLICAS_AFTER_APPEND: 'unavailable',
  NOT_LEADER_OR_FOLLOWER: 'unavailable',
  OFFSET_NOT_AVAILABLE: 'unavailable',
  REQUEST_TIMED_OUT: 'unavailable',
  THROTTLING_QUOTA_EXCEEDED: 'unavailable',
}

export const kindOfRefusal = (error: KafkaErrorName): RefusalKind => kinds[error] ?? 'invalid'
