/**
 * Applies a valid topology to the existing topics. Computes each subtopology's task count, each internal topic's
 * partition count, and any problem that stops the group from running. The counts follow the rules of Kafka Streams, so
 * an application can keep the internal topics that it created under the classic protocol.
 */
import type { streamsStatusCodes } from '../../../wire/messages/streams-group-heartbeat.ts'
import {
  copartitionedTopics,
  type InternalTopic,
  inputsOf,
  largest,
  repartitionCounts,
  type Topology,
} from './topology.ts'

export interface Status {
  readonly code: keyof typeof streamsStatusCodes
  readonly detail: string
}

export interface SubtopologyTasks {
  readonly count: number
  /** Whether the subtopology has a changelog topic, so that a standby task has state to keep. */
  readonly isStateful: boolean
  /** The topics that the subtopology consumes, with their partition counts. */
  readonly inputs: ReadonlyMap<string, number>
}

export interface Layout {
  /** Why no tasks can be assigned; null if the topology is ready. */
  readonly problem: Status | null
  /** By subtopology id. Empty unless the topology is ready. */
  readonly tasks: ReadonlyMap<string, SubtopologyTasks>
  /** Internal topics to create, with their partition counts. */
  readonly missing: readonly InternalTopic[]
}

/** Returns a topic's partition count, or undefined if the topic does not exist. */
type PartitionsOf = (topic: string) => number | undefined

export function layOut(topology: Topology, partitionsOf: PartitionsOf): Layout {
  const { subtopologies } = topology
  const absent = subtopologies.flatMap(each => each.sourceTopics).filter(topic => partitionsOf(topic) === undefined)
  if (absent.length > 0) return notReady('MISSING_SOURCE_TOPICS', `Source topics ${listed(absent)} are missing.`)

  const needed = repartitionCounts(topology, topic => partitionsOf(topic) ?? 0)
  const countOf = (topic: string) => partitionsOf(topic) ?? needed.get(topic) ?? 0
  for (const { sources, repartitions } of subtopologies.flatMap(copartitionedTopics)) {
    // Co-partitioned topics need equal partition counts. The counts of source topics, and counts that the application
    // set, are fixed. The other repartition topics adapt to them.
    const given = new Map(sources.map(topic => [topic, countOf(topic)]))
    for (const { name, partitions } of repartitions) if (partitions > 0) given.set(name, partitions)
    if (new Set(given.values()).size > 1) {
      const counts = listed([...given].map(([topic, count]) => `${topic} (${count})`))
      return notReady('INCORRECTLY_PARTITIONED_TOPICS', `Topics ${counts} must have the same number of partitions.`)
    }
    const [count = largest(repartitions.map(({ name }) => countOf(name)))] = given.values()
    for (const { name } of repartitions) needed.set(name, count)
  }

  const tasks = new Map<string, SubtopologyTasks>()
  const internal: InternalTopic[] = []
  for (const subtopology of subtopologies) {
    const { subtopologyId, repartitionSourceTopics, stateChangelogTopics } = subtopology
    const inputs = new Map(inputsOf(subtopology).map(topic => [topic, countOf(topic)]))
    const count = largest([...inputs.values()])
    tasks.set(subtopologyId, { count, inputs, isStateful: stateChangelogTopics.length > 0 })
    for (const topic of repartitionSourceTopics) internal.push({ ...topic, partitions: needed.get(topic.name) ?? 0 })
    for (const topic of stateChangelogTopics) internal.push({ ...topic, partitions: count })
  }

  const wrong = internal.find(({ name, partitions }) => (partitionsOf(name) ?? partitions) !== partitions)
  if (wrong !== undefined) {
    const detail = `Internal topic ${wrong.name} has ${partitionsOf(wrong.name)} partitions, but the topology needs ${wrong.partitions}.`
    return notReady('INCORRECTLY_PARTITIONED_TOPICS', detail)
  }
  const missing = internal.filter(({ name }) => partitionsOf(name) === undefined)
  if (missing.length === 0) return { problem: null, tasks, missing }
  const detail = `Internal topics are missing: ${listed(missing.map(({ name }) => name))}`
  return { ...notReady('MISSING_INTERNAL_TOPICS', detail), missing }
}

function notReady(code: Status['code'], detail: string): Layout {
  return { problem: { code, detail }, tasks: new Map(), missing: [] }
}

const listedMax = 5

/** Lists only the first few items, because every heartbeat response repeats the message. */
export function listed(items: readonly string[]): string {
  const first = items.toSorted().slice(0, listedMax).join(', ')
  return items.length > listedMax ? `${first} and ${items.length - listedMax} more` : first
}
