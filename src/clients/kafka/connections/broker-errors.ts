/** Turns a broker's error code into an error that names the cause and the cure. */
import type { ErrorCode } from '../../../base/errors.ts'
import { printable } from '../../../base/printable.ts'
import { type KafkaErrorName, kafkaErrorName, kafkaErrors } from '../../../wire/kafka-errors.ts'
import { type ErrorDetails, KafkaError } from '../api/errors.ts'

const refused = (advice = '') => ['REFUSED', advice] as const
const tooLarge = ['TOO_LARGE', "Send smaller records, or raise the topic's max.message.bytes."] as const

const quotaAdvice = 'Ask less of the broker, or raise its quota.'

const fenced = [
  'FENCED',
  'Another client has the same transactionalId, an outage has cost this one its epoch, or the id has expired. Let this process end.',
] as const

/** The client retries every error that is not listed here, and a missing topic. */
const known: Partial<Record<KafkaErrorName, readonly [ErrorCode, advice: string]>> = {
  UNKNOWN_TOPIC_OR_PARTITION: ['NOT_FOUND', 'Check the name of the topic, or create it.'],
  TOPIC_ALREADY_EXISTS: ['ALREADY_EXISTS', ''],
  THROTTLING_QUOTA_EXCEEDED: ['OVERLOADED', quotaAdvice],
  MESSAGE_TOO_LARGE: tooLarge,
  RECORD_LIST_TOO_LARGE: tooLarge,
  TOPIC_AUTHORIZATION_FAILED: refused(
    'The user needs an ACL on the topic: Write to produce, Read to consume, Create or Delete for the topic itself.',
  ),
  GROUP_AUTHORIZATION_FAILED: refused('The user needs the ACL Read on the group.'),
  CLUSTER_AUTHORIZATION_FAILED: refused(
    'To produce, the user needs the ACL Write on a topic, and before Kafka 2.8 also IdempotentWrite on the cluster.',
  ),
  INVALID_TOPIC_EXCEPTION: refused('A name has up to 249 letters, digits, dots, hyphens and underscores.'),
  INVALID_SESSION_TIMEOUT: refused(
    "Choose a sessionTimeoutMs between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms.",
  ),
  INCONSISTENT_GROUP_PROTOCOL: refused(
    'The other members offer neither the range nor the round-robin assignor, or the group is of another kind.',
  ),
  FENCED_INSTANCE_ID: refused('Another consumer has joined with the same instanceId. Give each its own.'),
  GROUP_ID_NOT_FOUND: refused('A group of another kind has this name. Choose another.'),
  TRANSACTIONAL_ID_AUTHORIZATION_FAILED: refused('The user needs the ACL Write on the transactional id.'),
  INVALID_TRANSACTION_TIMEOUT: refused("Choose a transactionTimeoutMs below the broker's transaction.max.timeout.ms."),
  PRODUCER_FENCED: fenced,
  INVALID_PRODUCER_ID_MAPPING: fenced,
  INVALID_PRODUCER_EPOCH: fenced,
  UNSUPPORTED_ASSIGNOR: refused("Choose one of the broker's group.consumer.assignors."),
  INVALID_TXN_STATE: refused(),
  TRANSACTION_ABORTABLE: refused(),
  INVALID_GROUP_ID: refused(),
  INVALID_RECORD: refused(),
  INVALID_TIMESTAMP: refused(),
  INVALID_REQUEST: refused(),
  INVALID_REQUIRED_ACKS: refused(),
  INVALID_CONFIG: refused(),
  INVALID_PARTITIONS: refused(),
  INVALID_REPLICATION_FACTOR: refused(),
  POLICY_VIOLATION: refused(),
  TOPIC_DELETION_DISABLED: refused("The broker's delete.topic.enable forbids it."),
  UNSUPPORTED_VERSION: refused(),
  UNSUPPORTED_COMPRESSION_TYPE: refused('Choose another compression.'),
  UNSUPPORTED_FOR_MESSAGE_FORMAT: refused("Raise the topic's message.format.version to 0.11 or later."),
}

/** `action` completes "Cannot …". A response that lacks the part that was asked for has no `errorCode`. */
export function brokerError(
  action: string,
  part: { readonly errorCode: number; readonly errorMessage?: string | null } | undefined,
  details: ErrorDetails = {},
): KafkaError {
  if (part === undefined) return new KafkaError('UNREACHABLE', `Cannot ${action}: the response leaves it out.`, details)
  const name = kafkaErrorName(part.errorCode)
  const [code, advice] = known[name] ?? ['UNREACHABLE', '']
  const label = kafkaErrors[name] === part.errorCode ? name : `error ${part.errorCode}`
  const message = `Cannot ${action}: the broker answered ${label}${quoted(part.errorMessage)}. ${advice}`.trimEnd()
  return new KafkaError(code, message, { ...details, brokerError: name, reason: part.errorMessage || undefined })
}

/** A broker's own words, in brackets. */
export const quoted = (text: string | null | undefined): string =>
  text ? ` (${printable(text.slice(0, 500)).replace(/\.$/, '')})` : ''

export const throttled = (): KafkaError => new KafkaError('OVERLOADED', `A quota throttles this client. ${quotaAdvice}`)

export function noLeader(topic: string, partition: number): KafkaError {
  const details = { brokerError: 'LEADER_NOT_AVAILABLE', topic, partition }
  return new KafkaError('UNREACHABLE', `A partition of ${topic} has no leader.`, details)
}
