/** Topologies for tests. */
import type { InternalTopic, Subtopology, Topology } from '../topology.ts'

export const internalTopic = (name: string, more: Partial<InternalTopic> = {}): InternalTopic => ({
  name,
  partitions: 0,
  replicationFactor: 0,
  topicConfigs: [],
  ...more,
})

export const subtopology = (subtopologyId: string, more: Partial<Subtopology>): Subtopology => ({
  subtopologyId,
  sourceTopics: [],
  sourceTopicRegex: [],
  stateChangelogTopics: [],
  repartitionSinkTopics: [],
  repartitionSourceTopics: [],
  copartitionGroups: [],
  ...more,
})

export const topology = (...subtopologies: Subtopology[]): Topology => ({ epoch: 0, subtopologies })

export const copartition = (sourceTopics: number[], repartitionSourceTopics: number[] = []) => ({
  sourceTopics,
  sourceTopicRegex: [],
  repartitionSourceTopics,
})

const configs = (values: Record<string, string>) => ({
  topicConfigs: Object.entries({ 'message.timestamp.type': 'CreateTime', ...values }).map(([key, value]) => ({
    key,
    value,
  })),
})

/** Subtopology 0 reads the input and repartitions; 1 counts. The configs are those that Kafka Streams 4.3 asks for. */
export const wordCount = (application = 'app', input = 'lines'): Topology =>
  topology(
    subtopology('0', { sourceTopics: [input], repartitionSinkTopics: [`${application}-words-repartition`] }),
    subtopology('1', {
      repartitionSourceTopics: [
        internalTopic(
          `${application}-words-repartition`,
          configs({ 'cleanup.policy': 'delete', 'segment.bytes': '52428800', 'retention.ms': '-1' }),
        ),
      ],
      stateChangelogTopics: [
        internalTopic(`${application}-counts-changelog`, {
          replicationFactor: -1,
          ...configs({ 'cleanup.policy': 'compact', 'min.compaction.lag.ms': '86400000' }),
        }),
        internalTopic(
          `${application}-windows-changelog`,
          configs({ 'cleanup.policy': 'compact,delete', 'retention.ms': '9223372036854775807' }),
        ),
      ],
    }),
  )
