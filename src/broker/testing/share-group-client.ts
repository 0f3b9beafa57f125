/** Requests to the coordinator of share groups, for tests. */
import assert from 'node:assert/strict'
import { offset } from '../../base/ids.ts'
import type { LoadedQueue, QueueId, QueueStorage } from '../../coordinator/groups/share/queue-storage.ts'
import { encodeChange } from '../../queues/encoding.ts'
import type { QueueStateChange } from '../../queues/types.ts'
import { apis } from '../../wire/api-keys.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { ShareGroupHeartbeatRequest } from '../../wire/messages/share-group-heartbeat.ts'
import { restarted, type TestBroker, type TestClient } from './test-broker.ts'

/** Resolves when the new broker has loaded its groups. */
export async function restart(node: TestBroker): Promise<TestBroker> {
  await node.broker.close()
  const next = restarted(node)
  await next.clock.run(1)
  return next
}

export function shareHeartbeat(client: TestClient, fields: Partial<ShareGroupHeartbeatRequest> = {}) {
  const subscribedTopicNames = (fields.memberEpoch ?? 0) === 0 ? ['jobs'] : null
  const request = { groupId: 'g', memberId: 'a', memberEpoch: 0, subscribedTopicNames, ...fields }
  return client.ask(apis.shareGroupHeartbeat, 1, request)
}

export interface Owner extends LoadedQueue {
  /** Writes the next round. */
  write(change: Partial<QueueStateChange>): Promise<KafkaErrorName>
}

/** Loads a queue as its partition leader would. */
export async function own(
  queueStorage: QueueStorage,
  id: QueueId,
  { groupId = 'g', start = 0, leaderEpoch = 0 } = {},
): Promise<Owner> {
  const loaded = await queueStorage.load(groupId, { ...id, leaderEpoch, start: offset(start) })
  assert.equal(loaded.error, 'NONE')
  const { ownerEpoch } = loaded as LoadedQueue
  let round = 0
  return {
    ...(loaded as LoadedQueue),
    async write(fields) {
      const change = encodeChange({
        frontier: 0,
        finished: [],
        assigned: [],
        totals: { dead: 0, expired: 0 },
        ...fields,
      })
      return (await queueStorage.write(groupId, ++round, [{ ...id, ownerEpoch, change }]))[0]!
    },
  }
}
