/** What the definitions of metadata commands share. */
import { firstFeatureLevel } from '../../base/feature-levels.ts'
import { type Fields, int32, int64, message, uuid } from '../../wire/messages/schema.ts'
import { onDisk } from '../../wire/on-disk.ts'

/**
 * Defines one command. `version` is the newest version of the body, and older versions are still read. `level` is the
 * feature level that the command needs.
 */
export function row<const T extends Fields>(
  type: number,
  name: string,
  body: T,
  version = 0,
  level = firstFeatureLevel,
) {
  return { type, level, schema: message({ name, ...onDisk, versions: [0, version], body }) }
}

export const partition = { topicId: uuid, partition: int32 }
/** Fields of a command that is refused unless the partition's metadata is still at `version`. */
export const versioned = { ...partition, version: int64 }
