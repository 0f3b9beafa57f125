/**
 * The topology of a Kafka Streams application, as its members send it: subtopologies with the topics that they read and
 * write. This file has the logic that does not depend on the cluster's topics; `topology-layout.ts` has the rest.
 */
import type { StreamsGroupHeartbeatRequest } from '../../../wire/messages/streams-group-heartbeat.ts'

export type Topology = NonNullable<StreamsGroupHeartbeatRequest['topology']>
export type Subtopology = Topology['subtopologies'][number]
export type InternalTopic = Subtopology['stateChangelogTopics'][number]

/** The topics that the tasks of a subtopology consume. */
export function inputsOf({ sourceTopics, repartitionSourceTopics }: Subtopology): string[] {
  return [...sourceTopics, ...repartitionSourceTopics.map(({ name }) => name)]
}

/** Every topic that the subtopologies name, without duplicates. */
export function topicsOf(
  subtopologies: readonly Omit<Subtopology, 'sourceTopicRegex' | 'copartitionGroups'>[],
): string[] {
  const names = subtopologies.flatMap(each => [
    ...each.sourceTopics,
    ...each.repartitionSinkTopics,
    ...[...each.repartitionSourceTopics, ...each.stateChangelogTopics].map(({ name }) => name),
  ])
  return [...new Set(names)]
}

/** The subtopology that consumes each topic. A valid topology has only one for each. */
export function readersOf({ subtopologies }: Topology): Map<string, Subtopology> {
  return new Map(subtopologies.flatMap(each => inputsOf(each).map(topic => [topic, each] as const)))
}

/** The topics of each co-partition group. */
export function copartitionedTopics({ copartitionGroups, sourceTopics, repartitionSourceTopics }: Subtopology) {
  return copartitionGroups.map(group => ({
    sources: group.sourceTopics.map(index => sourceTopics[index] as string),
    repartitions: group.repartitionSourceTopics.map(index => repartitionSourceTopics[index] as InternalTopic),
  }))
}

/** Orders "2" before "10", as Kafka Streams numbers its subtopologies. */
export function compareIds(a: string, b: string): number {
  return a.length - b.length || (a < b ? -1 : Number(a > b))
}

/**
 * Partition counts of the repartition topics before co-partitioning: the count that the application set, or else the largest among
 * the inputs of the subtopology that writes the topic. A topic that no source topic feeds gets no count.
 */
export function repartitionCounts(topology: Topology, sourceCount: (topic: string) => number): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { name, partitions } of topology.subtopologies.flatMap(each => each.repartitionSourceTopics)) {
    if (partitions > 0) counts.set(name, partitions)
  }
  const readers = readersOf(topology)
  const queue = topology.subtopologies.toSorted((a, b) => compareIds(a.subtopologyId, b.subtopologyId))
  const done = new Set<Subtopology>()
  // `queue` grows during the loop: a subtopology is visited again when one of its input topics gets a partition count.
  for (const writer of queue) {
    if (done.has(writer)) continue
    const count = largest([
      ...writer.sourceTopics.map(sourceCount),
      ...writer.repartitionSourceTopics.map(({ name }) => counts.get(name) ?? 0),
    ])
    if (count === 0) continue
    done.add(writer)
    for (const topic of writer.repartitionSinkTopics) {
      const reader = readers.get(topic)
      if (reader === undefined || counts.has(topic)) continue
      counts.set(topic, count)
      queue.push(reader)
    }
  }
  return counts
}

export function largest(counts: readonly number[]): number {
  return counts.reduce((max, count) => Math.max(max, count), 0)
}

/**
 * Validates a topology without regard to the cluster's topics. Returns an error message, or null if the topology is
 * valid.
 */
export function topologyProblem(topology: Topology): string | null {
  const ids = new Set<string>()
  // Each topic may be consumed by only one subtopology. This also bounds the number of tasks by the number of
  // partitions in the cluster.
  const consumed = new Set<string>()
  for (const subtopology of topology.subtopologies) {
    const { subtopologyId } = subtopology
    if (ids.has(subtopologyId)) return `Subtopology ${subtopologyId} appears twice.`
    ids.add(subtopologyId)
    const problem = subtopologyProblem(subtopology)
    if (problem !== null) return problem
    for (const topic of inputsOf(subtopology)) {
      if (consumed.has(topic)) return `Topic ${topic} is a source more than once.`
      consumed.add(topic)
    }
  }
  const counts = repartitionCounts(topology, () => 1)
  const unfed = topology.subtopologies
    .flatMap(each => each.repartitionSourceTopics)
    .find(({ name }) => !counts.has(name))
  if (unfed === undefined) return null
  return `Repartition topic ${unfed.name} has no partition count, because no source topic leads to it.`
}

function subtopologyProblem(subtopology: Subtopology): string | null {
  const { subtopologyId, stateChangelogTopics, repartitionSourceTopics } = subtopology
  if (inputsOf(subtopology).length === 0) return `Subtopology ${subtopologyId} has no source topics.`
  const changelog = stateChangelogTopics.find(({ partitions }) => partitions !== 0)
  if (changelog !== undefined) {
    return `Changelog topic ${changelog.name} must not set a partition count, but sets ${changelog.partitions}.`
  }
  const negative = repartitionSourceTopics.find(({ partitions }) => partitions < 0)
  if (negative !== undefined) return `Repartition topic ${negative.name} has a negative partition count.`
  const named = copartitionedTopics(subtopology).flatMap(({ sources, repartitions }) => [...sources, ...repartitions])
  if (named.some(topic => topic === undefined)) {
    return `A co-partition group of subtopology ${subtopologyId} refers to a topic that the subtopology does not have.`
  }
  return null
}

/** Whether two valid topologies are the same. Order is ignored, because clients build their lists from hash maps. */
export function isSameTopology(a: Topology, b: Topology): boolean {
  return a.epoch === b.epoch && canonical(a) === canonical(b)
}

function canonical({ subtopologies }: Topology): string {
  const set = (items: readonly unknown[]) => `{${items.map(item => JSON.stringify(item)).sort()}}`
  const topics = (list: readonly InternalTopic[]) =>
    set(
      list.map(({ name, partitions, replicationFactor, topicConfigs }) => [
        name,
        partitions,
        replicationFactor,
        set(topicConfigs.map(({ key, value }) => [key, value])),
      ]),
    )
  return set(
    subtopologies.map(each => [
      each.subtopologyId,
      set(each.sourceTopics),
      set(each.repartitionSinkTopics),
      topics(each.repartitionSourceTopics),
      topics(each.stateChangelogTopics),
      set(
        copartitionedTopics(each).map(group => set([...group.sources, ...group.repartitions.map(({ name }) => name)])),
      ),
    ]),
  )
}
