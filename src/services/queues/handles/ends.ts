/** The records of a results topic: how jobs have ended (docs/formats/job-handles.md). */
import type { TopicId } from '../../../base/ids.ts'
import type { Storage, Topic } from '../../../engine/api/storage.ts'
import type { FoundJob } from '../../../wire/queue-operations.ts'

export type JobEnd = Omit<FoundJob, 'untilMs' | 'progress' | 'record'> & {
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

export const endKeyOf = (topicId: TopicId, groupId: string, id: string | null) =>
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
  const { id = null, name = null, startedAtMs = null, endedAtMs } = given
  const isValid =
    given.version === version &&
    (state === 'completed' || state === 'dead') &&
    [partition, offset, timestampMs, deliveries, startedAtMs ?? 0, endedAtMs ?? 0].every(Number.isSafeInteger) &&
    [error, result, id, name].every(text => text === null || typeof text === 'string')
  const history = endedAtMs == null ? {} : { id, name, startedAtMs, endedAtMs }
  return isValid ? { partition, offset, timestampMs, state, deliveries, error, result, ...history } : null
}

export const foundJobOf = (end: JobEnd): FoundJob => ({ ...end, untilMs: null, progress: null, record: null })

/**
 * Whether job `a` precedes `b`. Also compares timestamps, since offsets are reused after a partition loses its tail.
 */
export function isEarlier(a: JobEnd, b: JobEnd | FoundJob): boolean {
  if (a.partition !== b.partition) return a.timestampMs <= b.timestampMs
  return a.offset < b.offset || a.timestampMs < b.timestampMs
}
