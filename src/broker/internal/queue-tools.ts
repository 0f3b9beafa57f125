/**
 * The requests of `tidelog queue`, for operations that Kafka's APIs lack. Any node serves them, under the client's
 * ACLs.
 */
import type { Offset } from '../../base/ids.ts'
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  array,
  type Body,
  int32,
  int64,
  message,
  nullableSince,
  nullableString,
  string,
  struct,
} from '../../wire/messages/schema.ts'
import type { Failure, QueueDescription, Queues } from '../queues/api.ts'
import { coded, countFields, ok, outcome } from '../queues/messages.ts'
import type { ConnectionContext } from '../request/context.ts'
import { type Handler, handler } from '../request/handler.ts'

export const groupsPerRequestMax = 20

const counts = struct({ startOffset: int64, ...countFields })

export const countQueuesApi = peerApi(
  'CountQueues',
  message({ name: 'CountQueuesRequest', ...peerTable('countQueues'), body: { groupIds: array(string) } }),
  message({
    name: 'CountQueuesResponse',
    ...peerTable('countQueues'),
    body: {
      groups: array(
        struct({
          groupId: string,
          ...outcome,
          partitions: array(
            struct({ topic: string, partition: int32, problem: nullableString, counts: nullableSince(0, counts) }),
          ),
        }),
      ),
    },
  }),
)

export const retryDeadLettersApi = peerApi(
  'RetryDeadLetters',
  message({ name: 'RetryDeadLettersRequest', ...peerTable('retryDeadLetters'), body: { groupId: string } }),
  message({
    name: 'RetryDeadLettersResponse',
    ...peerTable('retryDeadLetters'),
    body: { ...outcome, retried: int64, skipped: int64 },
  }),
)

type SentPartition = Body<typeof countQueuesApi.response>['groups'][number]['partitions'][number]

const failed = (error: KafkaErrorName) => ({ errorCode: kafkaErrors[error], message: 'The request failed.' })
const tooMany: Failure = { error: 'INVALID_REQUEST', message: `A request may name ${groupsPerRequestMax} groups.` }

export function queueToolHandlers(queuesOf: (connection: ConnectionContext) => Queues): Handler[] {
  return [
    handler({
      api: countQueuesApi,
      async handle({ groupIds }, { connection }) {
        const queues = queuesOf(connection)
        const counting = groupIds.map(async groupId => {
          const described = groupIds.length > groupsPerRequestMax ? tooMany : await queues.describe(groupId)
          if (described.error !== 'NONE') return { groupId, ...coded(described), partitions: [] }
          return { groupId, ...ok, partitions: described.partitions.map(packDescription) }
        })
        return { groups: await Promise.all(counting) }
      },
      failed: ({ groupIds }, error) => ({
        groups: groupIds.map(groupId => ({ groupId, ...failed(error), partitions: [] })),
      }),
    }),
    handler({
      api: retryDeadLettersApi,
      async handle({ groupId }, { connection }) {
        const done = await queuesOf(connection).retry(groupId)
        if (done.error !== 'NONE') return { ...coded(done), retried: 0, skipped: 0 }
        return { ...ok, retried: done.retried, skipped: done.skipped }
      },
      failed: (_, error) => ({ ...failed(error), retried: 0, skipped: 0 }),
    }),
  ]
}

function packDescription({ counts, ...rest }: QueueDescription): SentPartition {
  return { ...rest, counts: counts && { ...counts, oldestAgeMs: counts.oldestAgeMs ?? -1 } }
}

export function unpackDescription({ counts, ...rest }: SentPartition): QueueDescription {
  if (counts === null) return { ...rest, counts }
  const oldestAgeMs = counts.oldestAgeMs < 0 ? null : counts.oldestAgeMs
  return { ...rest, counts: { ...counts, startOffset: counts.startOffset as Offset, oldestAgeMs } }
}
