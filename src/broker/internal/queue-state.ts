/** Handles the internal requests between partition leaders and the coordinators of share groups. */
import type { Offset } from '../../base/ids.ts'
import { isRefused, type Refused, refusal } from '../../coordinator/groups/model/membership.ts'
import { starters } from '../../coordinator/groups/share/queue-store.ts'
import type { Portion } from '../../coordinator/groups/share/stored-queues.ts'
import {
  claimQueueApi,
  fenceQueuesApi,
  readQueueApi,
  summarizeQueuesApi,
  writeQueuesApi,
} from '../../coordinator/queues/queue-messages.ts'
import type { RoutedQueueStore } from '../../coordinator/queues/routed-queue-store.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { type Handler, handler } from '../request/handler.ts'

export function queueStateHandlers(store: RoutedQueueStore): Handler[] {
  const { local } = store
  return [
    handler({
      api: claimQueueApi,
      handle: async ({ groupId, start, starter, ...asked }) => {
        const beginning = { start: start < 0 ? null : (start as Offset), starter: starters[starter] ?? 'nobody' }
        return portionResponse(await local.claim(groupId, { ...asked, ...beginning }))
      },
      failed: (_request, error) => portionResponse(refusal(forLeader(error))),
    }),
    handler({
      api: readQueueApi,
      handle: async ({ groupId, ownerEpoch, fromPage, ...id }) =>
        portionResponse(await local.portion(groupId, id, ownerEpoch, fromPage)),
      failed: (_request, error) => portionResponse(refusal(forLeader(error))),
    }),
    handler({
      api: writeQueuesApi,
      async handle({ groupId, round, changes }) {
        const outcome = await local.write(groupId, round, changes)
        if (isRefused(outcome)) return { errorCode: kafkaErrors[outcome.error], errorCodes: [] }
        return { errorCode: kafkaErrors.NONE, errorCodes: outcome.errors.map(error => kafkaErrors[error]) }
      },
      failed: (_request, error) => ({ errorCode: kafkaErrors[forLeader(error)], errorCodes: [] }),
    }),
    handler({
      api: summarizeQueuesApi,
      async handle({ groupId }) {
        const { error, ...found } = await local.summaries(groupId)
        return { errorCode: kafkaErrors[error], ...found }
      },
      failed: (_request, error) => ({ errorCode: kafkaErrors[forLeader(error)], queues: [] }),
    }),
    handler({
      api: fenceQueuesApi,
      handle({ groupId, queues }) {
        store.fenced(groupId, queues)
        return { errorCode: kafkaErrors.NONE }
      },
      failed: (_request, error) => ({ errorCode: kafkaErrors[error] }),
    }),
  ]
}

function portionResponse(outcome: Portion | Refused) {
  if (!isRefused(outcome))
    return { errorCode: kafkaErrors.NONE, errorMessage: null, ...outcome, starter: starters.indexOf(outcome.starter) }
  const { error, message } = outcome
  return { errorCode: kafkaErrors[error], errorMessage: message, ownerEpoch: -1, starter: 0, parts: [], nextPage: -1 }
}

/** Maps a timeout to an error that the partition leader retries. */
function forLeader(error: KafkaErrorName): KafkaErrorName {
  return error === 'REQUEST_TIMED_OUT' ? 'COORDINATOR_NOT_AVAILABLE' : error
}
