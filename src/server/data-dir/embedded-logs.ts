/**
 * Stores the retention of embedded logs (`config/embedded-logs.ts`), and recognizes the directories in which an
 * `openLog` up to 0.9.0 did not. A wrong guess only keeps records for longer.
 */
import { TidelogError } from '../../base/errors.ts'
import { floorLevel } from '../../base/feature-levels.ts'
import { isEmbeddedLog, type LogRetention, withLogRetention } from '../../config/embedded-logs.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import type { Topic } from '../../engine/api/storage.ts'
import type { Engine } from '../../engine/engine.ts'
import type { Disk } from '../../io/disk.ts'
import { journalFolder } from '../../log/disk/paths.ts'

/** The size of all journal files that those releases of `openLog` wrote. A broker adds larger ones at its start. */
export const earlierFileBytes = 4 * 2 ** 20

/** Call it before the engine opens, which replaces journal files. */
export async function hasEmbeddedJournal(disk: Disk): Promise<boolean> {
  const names = (await disk.list(journalFolder)).filter(name => name.endsWith('.journal'))
  for (const name of names) {
    const file = await disk.open(`${journalFolder}/${name}`, 'read')
    if ((await file.size().finally(() => file.close())) !== earlierFileBytes) return false
  }
  return names.length > 1
}

/** All topics if the directory has nothing that an earlier `openLog` could not have made, and otherwise none. */
export function earlierLogs(engine: Engine): readonly Topic[] {
  const isPlain = ({ name, internal, configs, partitions }: Topic) =>
    partitions.length === 1 && (internal ? name === offsetsTopicName : configs.size === 0)
  const { featureLevel, nextProducerId } = engine.node.metadata
  const isOfLogs = featureLevel <= floorLevel && nextProducerId === 1 && engine.topics().every(isPlain)
  return isOfLogs ? engine.topics().filter(({ internal }) => !internal) : []
}

export const storedLogs = (engine: Engine): readonly Topic[] =>
  engine.topics().filter(({ configs }) => isEmbeddedLog(configs))

/** Writes only what has changed. */
export async function storeRetention(engine: Engine, logs: readonly Topic[], retention: LogRetention): Promise<void> {
  const store = async (topic: Topic | undefined): Promise<void> => {
    if (topic === undefined) return
    const configs = withLogRetention(topic.configs, retention)
    if ([...configs].every(([name, value]) => topic.configs.get(name) === value)) return
    const error = await engine.configureTopic(topic.id, topic.version, configs)
    if (error === 'STALE') await store(engine.topicById(topic.id))
    else if (error !== 'NONE')
      throw new TidelogError('REFUSED', `The retention of the log ${topic.name} was not stored: ${error}.`)
  }
  await Promise.all(logs.map(store))
}
