/** What an operator does to a queue while its workers run and nodes fail. */

import { isUndecided } from '../../../src/base/faults.ts'
import type { Offset } from '../../../src/base/ids.ts'
import type { Prng } from '../../../src/base/prng.ts'
import { brokerConfigs } from '../../../src/config/configs.ts'
import { type GroupConfigValues, setGroupConfigs } from '../../../src/engine/api/group-configs.ts'
import type { Engine } from '../../../src/engine/engine.ts'
import { type DeadLetterRetryDeps, retryDeadLetters } from '../../../src/services/queues/retry.ts'
import { queuesOf } from '../../../src/services/queues/service.ts'
import { apis } from '../../../src/wire/api-keys.ts'
import { groupKeys, orNull } from '../kafka-client.ts'
import { groupId, jobsTopic, lettersTopic, type QueueContext } from './context.ts'
import type { Revival } from './oracle.ts'

export type Action = (ground: QueueContext, prng: Prng) => Promise<unknown>

/** How long a failed request may still take effect. */
const openOutcomeMs = 30_000
const againMs = 200

/** Resolves to how many records were retried, or null if that is not known. */
export async function retryLetters(ground: QueueContext): Promise<number | null> {
  const ended = beginRevival(ground, 'dead')
  const outcome = await ground.throughGateway('retry', gateway => queuesOf(gateway).retry(groupId))
  ended(outcome?.error === 'NONE')
  if (outcome?.error !== 'NONE') return null
  ground.count('dead jobs retried', outcome.retried)
  return outcome.retried
}

/** Retries through a node that never acknowledges the letters, as if it crashed after their jobs were requeued. */
export async function retryHalfway(ground: QueueContext): Promise<void> {
  const ended = beginRevival(ground, 'dead')
  await ground.atAnyNode('retry halfway', async (broker, { engine }) => {
    const { service } = broker.queues
    const { leaders } = service
    const topic = engine?.topicByName(lettersTopic)
    if (topic === undefined) return
    const crashing: DeadLetterRetryDeps['leaders'] = {
      describe: request => leaders.describe(request),
      lock: request => leaders.lock(request),
      retry: request => leaders.retry(request),
      changeJobs: (queue, change) => leaders.changeJobs(queue, change),
      acknowledge: async () => {
        ground.count('retries that ended halfway')
        return null
      },
    }
    await retryDeadLetters(
      {
        ...service,
        leaders: crashing,
        handles: broker.ownGateway('User:simulated').handles,
        refuseSource: () => null,
        discards: false,
        diedUntilMs: Number.POSITIVE_INFINITY,
      },
      groupId,
      topic,
      retry => retry.run(),
    ).catch(service.failed)
  })
  ended(false)
}

/** Retries the newest rejected job, if it is still dead. */
export async function retryOneLetter(ground: QueueContext): Promise<void> {
  const last = ground.oracle.deliveries.findLast(({ end }) => end?.type === 'reject')
  if (last === undefined) return
  const job = { topic: jobsTopic, partition: last.partition, offset: last.offset }
  const ended = beginRevival(ground, 'dead')
  const outcome = await ground.throughGateway('retry one', gateway => queuesOf(gateway).retry(groupId, { job }))
  ended(outcome?.error === 'NONE')
  if (outcome?.error === 'NONE') ground.count('single dead jobs retried', outcome.retried)
}

/** Pauses the queue until a backlog has grown, and cancels jobs while that drains under a rate limit. */
export async function pauseAndCancel(ground: QueueContext, prng: Prng): Promise<void> {
  const configure = (values: GroupConfigValues) =>
    retryUntilConfirmed(
      ground,
      async storage => (await setGroupConfigs({ storage, configs: brokerConfigs({}) }, groupId, values)) === null,
    )
  await configure({ 'tidelog.share.paused': true })
  await ground.run.sleep(1000 * prng.float())
  await configure({ 'tidelog.share.paused': null, 'tidelog.share.rate.max': 3, 'tidelog.share.rate.window.ms': 200 })
  for (let left = 6; left > 0; left--) {
    const { partition, offset: delivered } = ground.oracle.deliveries.at(-1) ?? { partition: 0, offset: 0 }
    const place = { partition, offset: delivered + prng.between(0, 6) }
    const done = await ground.throughGateway('cancel', gateway =>
      queuesOf(gateway).cancel(groupId, { topic: jobsTopic, ...place }),
    )
    const outcome = done?.error === 'NONE' ? done.outcome : 'not known'
    ground.count(`cancel: ${outcome}`)
    if (outcome !== 'locked' && outcome !== 'unknown')
      ground.oracle.cancellations.push({ ...place, confirmedMs: outcome === 'cancelled' ? ground.nowMs : null })
    await ground.run.sleep(100 * prng.float())
  }
  await configure({ 'tidelog.share.rate.max': null })
}

/** Resets the group's start offset in one partition to 0, so that no job is skipped. */
export async function resetPartition(ground: QueueContext, prng: Prng): Promise<void> {
  const partitions = [{ partitionIndex: prng.between(0, ground.plan.partitions), startOffset: 0 as Offset }]
  const request = { groupId, topics: [{ topicName: jobsTopic, partitions }] }
  const ended = beginRevival(ground, 'all')
  const response = await orNull(ground.client.coordinator(groupKeys, groupId, apis.alterShareGroupOffsets, 0, request))
  ended(response?.errorCode === 0)
  if (response?.errorCode === 0) ground.count('resets')
}

export async function deleteGroup(ground: QueueContext): Promise<void> {
  const request = { groupsNames: [groupId] }
  const ended = beginRevival(ground, 'all')
  const response = await orNull(ground.client.coordinator(groupKeys, groupId, apis.deleteGroups, 2, request))
  const isDeleted = response?.results[0]?.errorCode === 0
  ended(isDeleted)
  if (isDeleted) ground.count('groups deleted')
}

/** Deletes records as retention does, including records that are locked or still waiting. */
export async function deleteRecords(ground: QueueContext, prng: Prng): Promise<void> {
  const last = ground.oracle.deliveries.at(-1)
  if (last === undefined) return
  const partitions = [
    { partitionIndex: last.partition, offset: Math.max(last.offset - prng.between(-1, 8), 0) as Offset },
  ]
  const request = { topics: [{ name: jobsTopic, partitions }], timeoutMs: 3000 }
  const response = await orNull(ground.client.leader(jobsTopic, last.partition, apis.deleteRecords, 2, request))
  if (ground.client.noting(jobsTopic, last.partition, response?.topics[0]?.partitions[0]?.errorCode) === 'NONE')
    ground.count('deletions of records')
}

/** Deletes and recreates the jobs topic. The old topic's dead letters stay. */
export async function replaceTopic(ground: QueueContext): Promise<void> {
  const old = ground.run.metadata?.byName.get(jobsTopic)
  await ground.throughGateway('delete the topic', gateway => gateway.deleteTopic(jobsTopic))
  // Repeats the deletion until it is confirmed, so that it cannot take effect late, while the queue drains.
  await retryUntilConfirmed(
    ground,
    async engine => old === undefined || (await engine.deleteTopic(old)) === 'UNKNOWN_TOPIC_ID',
  )
  await createJobsTopic(ground)
  ground.count('topics replaced')
}

/** Makes the dead-letter topic reject every batch for a while. */
export async function refuseLetters(ground: QueueContext, prng: Prng): Promise<void> {
  const limit = (bytes: number) =>
    retryUntilConfirmed(ground, async engine => {
      const topic = engine.topicByName(lettersTopic)
      if (topic === undefined) return false
      const configs = new Map(topic.configs).set('max.message.bytes', String(bytes))
      return (await engine.configureTopic(topic.id, topic.version, configs)) === 'NONE'
    })
  await limit(70)
  await ground.run.sleep(1000 + 2000 * prng.float())
  await limit(1 << 20)
  ground.count('refusals of dead letters')
}

export function createJobsTopic(ground: QueueContext): Promise<void> {
  const { partitions, replicas: replicationFactor, topicConfigs } = ground.plan
  const configs = new Map(Object.entries({ 'tidelog.share.delay.enable': 'true', ...topicConfigs }))
  if (ground.plan.hasJobOptions) configs.set('tidelog.share.priority.enable', 'true')
  return retryUntilConfirmed(ground, async engine => {
    const { error } = await engine.createTopic({ name: jobsTopic, partitions, replicationFactor, configs })
    return error === 'NONE' || error === 'TOPIC_ALREADY_EXISTS'
  })
}

/** Repeats a change of the metadata until a node confirms it. */
export async function retryUntilConfirmed(
  ground: QueueContext,
  change: (engine: Engine) => Promise<boolean>,
): Promise<void> {
  const attempt = async (engine: Engine) => (await engine.catchUp()) && change(engine)
  for (;;) {
    const isDone = await ground.atAnyNode('change', (_broker, { engine }) =>
      attempt(engine as Engine).catch(error => {
        if (!isUndecided(error)) throw error
        return false
      }),
    )
    if (isDone === true) return
    await ground.run.sleep(againMs)
  }
}

/**
 * Tells the oracle that an action which may revive records has begun. Returns a function to call when the request ends,
 * with whether its outcome is known.
 */
export function beginRevival(ground: QueueContext, of: Revival['of']): (isOver: boolean) => void {
  const revival = { of, beganMs: ground.nowMs, endedMs: Number.POSITIVE_INFINITY }
  ground.oracle.revivals.push(revival)
  return isOver => {
    revival.endedMs = ground.nowMs + (isOver ? 0 : openOutcomeMs)
  }
}
