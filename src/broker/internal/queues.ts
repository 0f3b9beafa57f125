/** Handles other nodes' requests for the queue partitions that this node leads (`broker/queues/messages.ts`). */
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  acknowledgeApi,
  cancelApi,
  describeApi,
  handOverApi,
  learnConfigsApi,
  listApi,
  lockApi,
  ok,
  packLock,
  permitApi,
  readLetterApi,
  retryApi,
  watchApi,
} from '../queues/messages.ts'
import type { QueueSubsystem } from '../queues/node-queues.ts'
import { noTrouble, queueTroubleApi } from '../queues/trouble.ts'
import { type Handler, handler } from '../request/handler.ts'

const failed = (error: KafkaErrorName) => ({
  errorCode: kafkaErrors[error],
  message: `The request failed at the partition's leader: ${error}.`,
})

export function queueHandlers({ receipts: leader, loaded, controls }: QueueSubsystem): Handler[] {
  return [
    handler({
      api: queueTroubleApi,
      handle: () => ({ errorCode: kafkaErrors.NONE, ...loaded.trouble() }),
      failed: (_, error) => ({ errorCode: kafkaErrors[error], ...noTrouble }),
    }),
    handler({
      api: lockApi,
      handle: async request => packLock(await leader.lock(request)),
      failed: (_, error) => ({ ...failed(error), isDrained: true, takes: [] }),
    }),
    handler({ api: watchApi, handle: request => leader.watch(request), failed: (_, error) => failed(error) }),
    handler({
      api: acknowledgeApi,
      handle: request => leader.acknowledge(request),
      failed: (_, error) => ({ ...failed(error), lockMs: 0, errorCodes: [] }),
    }),
    handler({
      api: describeApi,
      handle: request => leader.describe(request),
      failed: (_, error) => ({ ...failed(error), partitions: [] }),
    }),
    handler({
      api: handOverApi,
      handle: request => loaded.handOverPartition(request).then(() => ok),
      failed: (_, error) => failed(error),
    }),
    handler({
      api: cancelApi,
      handle: request => controls.cancel(request),
      failed: (_, error) => ({ ...failed(error), states: [] }),
    }),
    handler({
      api: listApi,
      handle: request => controls.list(request),
      failed: (_, error) => ({ ...failed(error), next: -1, jobs: [] }),
    }),
    handler({
      api: readLetterApi,
      handle: request => controls.readLetter(request),
      failed: (_, error) => ({ ...failed(error), batch: null }),
    }),
    handler({
      api: permitApi,
      handle: request => controls.permit(request),
      failed: (_, error) => ({ ...failed(error), count: 0, waitMs: 0 }),
    }),
    handler({
      api: learnConfigsApi,
      handle: ({ groupId }) => loaded.learnConfigs(groupId).then(() => ok),
      failed: (_, error) => failed(error),
    }),
    handler({
      api: retryApi,
      handle: request => leader.retry(request),
      failed: (_, error) => ({ ...failed(error), retried: 0 }),
    }),
  ]
}
