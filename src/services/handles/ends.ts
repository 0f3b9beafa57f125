/** The records of a results topic: how jobs with ids have ended (docs/formats/job-handles.md). */
import type { TopicId } from '../../base/ids.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'
import type { FoundJob } from '../../wire/queue-operations.ts'

export type JobEnd = Pick<FoundJob, 'partition' | 'offset' | 'timestampMs' | 'deliveries' | 'error' | 'result'> & {
  readonly state: 'completed' | 'dead'
}

export const acceptsResultsConfig = 'tidelog.results.accept'
const version = 0

export const resultsTopicName = (topic: string) => `${topic}.results`

/**
 * Returns the topic for the results, or why there is none. The broker uses it under no principal, so the configs of
 * both topics must agree to that, and both must have the same tenant.
 */
export function resultsTopicOf(storage: Storage, topicId: TopicId): Topic | string {
  const source = storage.topicById(topicId)
  if (source === undefined || source.settings.keepResultsMs === 0) return 'The queue has no keepResultsMs.'
  const name = resultsTopicName(source.name)
  const { tenants } = storage.security.state
  if (tenants.ofTopic(name) !== tenants.ofTopic(source.name)) return `The topic ${name} belongs to another tenant.`
  const topic = storage.topicByName(name)
  return topic?.settings.acceptsResults === true
    ? topic
    : `There is no topic ${name} with ${acceptsResultsConfig}=true.`
}

export const endKeyOf = (topicId: TopicId, groupId: string, id: string) =>
  Buffer.from(JSON.stringify([topicId, groupId, id]))

export const encodeEnd = (end: JobEnd) => Buffer.from(JSON.stringify({ version, ...end }))

/** Returns null for any other value, because producers can write to the topic too. */
export function decodeEnd(value: Buffer | null): JobEnd | null {
  let given: JobEnd & { readonly version: unknown }
  try {
    given = JSON.parse(String(value)) ?? {}
  } catch {
    return null
  }
  const { partition, offset, timestampMs, state, deliveries, error, result } = given
  const isValid =
    given.version === version &&
    (state === 'completed' || state === 'dead') &&
    [partition, offset, timestampMs, deliveries].every(Number.isSafeInteger) &&
    [error, result].every(text => text === null || typeof text === 'string')
  return isValid ? { partition, offset, timestampMs, state, deliveries, error, result } : null
}
