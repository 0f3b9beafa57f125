/** Finds the tables whose rows still expire although their topics are deleted, and the one node that expires them. */
import type { NodeId } from '../../base/ids.ts'
import { type BrokerConfigs, topicSettings } from '../../config/configs.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'

/** What a table needs of its topic. A deleted topic has no partitions, and the last settings of its table. */
export type TableTopic = Pick<Topic, 'id' | 'name' | 'settings' | 'partitions'>

export function deletedTopicsOf({ metadata }: Storage, configs: BrokerConfigs): TableTopic[] {
  const topics: TableTopic[] = []
  for (const [id, { name, lastConfigs, isRemoving }] of metadata.current?.tables.records ?? []) {
    if (lastConfigs === undefined || isRemoving) continue
    topics.push({ id, name, settings: topicSettings(configs, lastConfigs), partitions: [] })
  }
  return topics
}

/** The node that writes a table. Nodes may disagree for a moment, and two writers do no harm. */
export function writerOf(storage: Storage, { partitions: [first] }: TableTopic): NodeId | undefined {
  return first?.leader ?? storage.nodes().find(({ isUp, role }) => isUp && role !== 'storage')?.nodeId
}
