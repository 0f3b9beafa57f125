/** The requests that the drivers of queues send to other nodes. */

import { outcome } from '../../engine/api/refusals.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import { bool, int32, int64, nullableBytes, string, tagged, uuid } from '../../wire/messages/schema.ts'

const queues = { groupId: string, topicId: uuid }

/** Reads a record for a queue that delivers a job from its dead letter. `batch` has that job alone, or is null if the letter is gone. */
export const readLetterApi = nodeApi(
  20_089,
  'ReadDeadLetter',
  { ...queues, partition: int32, offset: int64, jobOffset: int64 },
  { ...outcome, batch: nullableBytes },
)

/** Asks the leader of a topic's partition 0, which keeps the group's rate limit, how many records may be delivered. */
export const permitApi = nodeApi(
  20_087,
  'PermitDeliveries',
  {
    ...queues,
    partition: int32,
    wanted: int32,
    /** A share consumer has started the group, so a new queue of partition 0 begins at the end. */
    isKafka: tagged(0, 0, bool, false),
  },
  { ...outcome, count: int32, waitMs: int32 },
)

/** A node responds when its queues of the group follow the newest configs. */
export const learnConfigsApi = nodeApi(20_088, 'LearnQueueConfigs', { groupId: string }, outcome)

/**
 * Sent by a partition's new leader to the other nodes before it loads a queue. A node responds when it has stored what
 * it holds of that partition's queues from earlier leader epochs.
 */
export const handOverApi = nodeApi(
  20_079,
  'HandOverQueues',
  { topicId: uuid, partition: int32, leaderEpoch: int32 },
  outcome,
)
