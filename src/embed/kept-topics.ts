/**
 * The topics that a reset keeps for running clients. A consumer cannot be told to go back, so its topics keep their ids,
 * and their offsets go on after a gap (decision 106).
 */
import { TidelogError } from '../base/errors.ts'
import type { Offset } from '../base/ids.ts'
import { configOperations } from '../broker/admin/config-changes.ts'
import { resourceTypes } from '../broker/admin/config-resources.ts'
import { incrementalAlterConfigs } from '../broker/handlers/incremental-alter-configs.ts'
import type { Storage, TopicSpec } from '../engine/api/storage.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import { handleHere, outcomeOf } from '../services/gateway/requests.ts'
import type { NewTopic } from '../services/gateway/topics.ts'
import { fillGap } from '../services/links/copied-batches.ts'
import { apis } from '../wire/api-keys.ts'
import { orThrow } from './failure.ts'

export interface KeptTopic extends TopicSpec {
  /** The end offset of each partition before the reset. */
  readonly ends: readonly Offset[]
}

/** Describes all topics of clients, by name. */
export function describeTopics(storage: Storage): ReadonlyMap<string, KeptTopic> {
  const topics = new Map<string, KeptTopic>()
  for (const { id, name, internal, configs, replicationFactor, partitions } of storage.topics()) {
    const ends = partitions.map(({ logEndOffset }) => logEndOffset)
    if (!internal) topics.set(name, { id, name, configs, replicationFactor, partitions: ends.length, ends })
  }
  return topics
}

export async function restoreTopic(storage: Storage, kept: KeptTopic): Promise<void> {
  const created = storage.topicByName(kept.name) === undefined ? await storage.createTopic(kept) : null
  if (created !== null && created.error !== 'TOPIC_ALREADY_EXISTS') orThrow(created)
  await grow(storage, kept.name, kept.partitions)
  const filling = (storage.topicByName(kept.name)?.partitions ?? []).map(async partition => {
    for (const batch of fillGap(partition.logEndOffset, kept.ends[partition.index] ?? 0).batches)
      orThrow(await partition.append({ ...batch, isCopy: true }, -1))
  })
  await Promise.all(filling)
}

/**
 * Stands in for the creation of a topic that exists only because a reset has kept it. The `former` configs, of its last
 * creation, are removed. Others stay, because a running worker's queue needs them.
 */
export async function redefineTopic(
  storage: Storage,
  gateway: Gateway,
  name: string,
  wanted: NewTopic,
  former: NewTopic['configs'] = {},
): Promise<void> {
  const { length } = orThrow(gateway.topic(name)).topic.partitions
  const { partitions = length } = wanted
  if (partitions < length) {
    const why = `The topic ${name} keeps its ${length} partitions for a running consumer or worker`
    throw new TidelogError('REFUSED', `${why}; stop that client before reset().`)
  }
  const configs = Object.keys({ ...former, ...wanted.configs }).map(name => {
    const value = wanted.configs?.[name] ?? null
    return { name, value, configOperation: value === null ? configOperations.delete : configOperations.set }
  })
  const body = { resources: [{ resourceType: resourceTypes.topic, resourceName: name, configs }], validateOnly: false }
  const request = { api: apis.incrementalAlterConfigs, handler: incrementalAlterConfigs, body }
  orThrow(
    await gateway.withContext('createTopic', async context =>
      outcomeOf((await handleHere(context, request)).responses[0]),
    ),
  )
  await grow(storage, name, partitions)
}

async function grow(storage: Storage, name: string, partitions: number): Promise<void> {
  const topic = storage.topicByName(name)
  if (topic === undefined || topic.partitions.length >= partitions) return
  const { error, message } = await storage.createPartitions(topic.id, partitions)
  if (error !== 'NONE') orThrow({ error, message: message ?? `The topic ${name} cannot grow.` })
}
