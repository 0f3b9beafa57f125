/** Handles the internal requests between partition leaders and the coordinators of share groups. */
import type { Offset } from '../../base/ids.ts'
import { isRefused, type Refused, refusal } from '../../coordinator/groups/model/membership.ts'
import { starters } from '../../coordinator/groups/share/queue-storage.ts'
import {
  claimQueueApi,
  fenceQueuesApi,
  readQueueApi,
  summarizeQueuesApi,
  writeQueuesApi,
} from '../../coordinator/groups/share/routing/queue-messages.ts'
import type { RoutedQueueStorage } from '../../coordinator/groups/share/routing/routed-queue-storage.ts'
import type { QueueStateChunk } from '../../coordinator/groups/share/stored-queues.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { type Handler, internalHandler } from '../request/handler.ts'

export function queueStateHandlers(queueStorage: RoutedQueueStorage): Handler[] {
  const { local } = queueStorage
  return [
    internalHandler(
      claimQueueApi,
      async ({ groupId, start, starter, ...asked }) => {
        const beginning = { start: start < 0 ? null : (start as Offset), starter: starters[starter] ?? 'nobody' }
        return portionResponse(await local.claim(groupId, { ...asked, ...beginning }))
      },
      noPortion,
    ),
    internalHandler(
      readQueueApi,
      async ({ groupId, ownerEpoch, fromPage, ...id }) =>
        portionResponse(await local.portion(groupId, id, ownerEpoch, fromPage)),
      noPortion,
    ),
    internalHandler(
      writeQueuesApi,
      async ({ groupId, round, changes }) => {
        const outcome = await local.write(groupId, round, changes)
        if (isRefused(outcome)) return { errorCode: kafkaErrors[outcome.error], errorCodes: [] }
        return { errorCode: kafkaErrors.NONE, errorCodes: outcome.errors.map(error => kafkaErrors[error]) }
      },
      retriable,
    ),
    internalHandler(
      summarizeQueuesApi,
      async ({ groupId }) => {
        const { error, ...found } = await local.summaries(groupId)
        return { errorCode: kafkaErrors[error], ...found }
      },
      retriable,
    ),
    internalHandler(fenceQueuesApi, ({ groupId, queues }) => {
      queueStorage.fenced(groupId, queues)
      return { errorCode: kafkaErrors.NONE }
    }),
  ]
}

function portionResponse(outcome: QueueStateChunk | Refused) {
  if (!isRefused(outcome))
    return { errorCode: kafkaErrors.NONE, errorMessage: null, ...outcome, starter: starters.indexOf(outcome.starter) }
  const { error, message } = outcome
  return { errorCode: kafkaErrors[error], errorMessage: message, ownerEpoch: -1, starter: 0, parts: [], nextPage: -1 }
}

/** Maps a timeout to an error that the partition leader retries. */
function retriable(error: KafkaErrorName) {
  return { errorCode: kafkaErrors[error === 'REQUEST_TIMED_OUT' ? 'COORDINATOR_NOT_AVAILABLE' : error] }
}

const noPortion = (error: KafkaErrorName) => ({ ...portionResponse(refusal(error)), ...retriable(error) })
