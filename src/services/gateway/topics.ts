/** Creates and deletes a topic through Kafka's handlers, which check the caller's ACLs and mutation quota. */
import { noTopicId, topicIdText } from '../../base/ids.ts'
import { createTopics } from '../../broker/handlers/create-topics.ts'
import { deleteTopics } from '../../broker/handlers/delete-topics.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import type { Done } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type Coded, done, handleHere, outcomeOf, timeoutMs } from './requests.ts'

export interface NewTopic {
  /** If omitted, the broker's default applies, as it does for omitted configs. */
  readonly partitions?: number
  readonly configs?: Readonly<Record<string, string>>
}

export interface AskedTopic {
  readonly name: string
  /** If omitted, the broker's default applies, as for `replicationFactor`. */
  readonly partitions?: number | undefined
  readonly replicationFactor?: number | undefined
  readonly configs: readonly { readonly name: string; readonly value: string }[]
}

export async function createTopic(context: RequestContext, asked: AskedTopic): Promise<Done<{ readonly id: string }>> {
  const { name, partitions: numPartitions = -1, replicationFactor = -1, configs } = asked
  const topics = [{ name, numPartitions, replicationFactor, assignments: [], configs }]
  const body = { topics, timeoutMs, validateOnly: false }
  const [made] = (await handleHere(context, { api: apis.createTopics, handler: createTopics, body })).topics
  const outcome = outcomeOf(made)
  return outcome.error === 'NONE' ? { ...done, id: topicIdText(made?.topicId ?? noTopicId) } : outcome
}

/**
 * Deletes a topic. If given a `Topic`, deletes by id, so a recreated topic with the same name is not affected. Returns
 * the handler's raw result, because each caller writes its own error messages.
 */
export async function deleteTopic(context: RequestContext, topic: Topic | string): Promise<Coded | undefined> {
  const asked = typeof topic === 'string' ? { name: topic, topicId: noTopicId } : { name: null, topicId: topic.id }
  const body = { topics: [asked], topicNames: [], timeoutMs }
  return (await handleHere(context, { api: apis.deleteTopics, handler: deleteTopics, body })).responses[0]
}

export const delayConfig = 'tidelog.share.delay.enable'
