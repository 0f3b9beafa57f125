/**
 * DescribeLogDirs: returns the sizes of the requested partitions in the data directory, and the space on its file
 * system. Unknown partitions are omitted, as are the bytes of deleted topics whose files are not yet removed.
 *
 * Version 3+ has a top-level error. Version 4+ has the total and usable bytes of the file system.
 */

import { byTopic } from '../../engine/api/by-topic.ts'
import type { PartitionStore, Storage } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { DescribeLogDirsRequest, DescribeLogDirsResponse } from '../../wire/messages/describe-log-dirs.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { handler } from '../request/handler.ts'

type TopicAnswer = DescribeLogDirsResponse['results'][number]['topics'][number]

export const describeLogDirs = handler({
  api: apis.describeLogDirs,

  async handle(request: DescribeLogDirsRequest, { deps, principal }): Promise<DescribeLogDirsResponse> {
    const rule = accessRules.describeLogDirs
    if (!deps.access.check(principal, rule, clusterResource)) {
      return { errorCode: kafkaErrors[rule.refusal], results: [] }
    }
    const topics = request.topics === null ? allOf(deps.storage) : askedOf(deps.storage, request.topics)
    const directories = await deps.storage.logDirs()
    return {
      results: directories.map(({ path, totalBytes, usableBytes }, index) => ({
        errorCode: kafkaErrors.NONE,
        logDir: path,
        // All partitions are in the first directory; any further one is reported as empty.
        topics: index === 0 ? topics : [],
        totalBytes,
        usableBytes,
      })),
    }
  },

  failed: (_request: DescribeLogDirsRequest, error, { version }): DescribeLogDirsResponse => {
    const errorCode = kafkaErrors[error]
    return version >= 3 ? { errorCode, results: [] } : { results: [{ errorCode, logDir: '', topics: [] }] }
  },
})

function allOf(storage: Storage): TopicAnswer[] {
  return storage
    .topics()
    .map(({ name, partitions }) => ({ name, partitions: partitions.filter(isIn(storage)).map(sizeOf) }))
    .filter(({ partitions }) => partitions.length > 0)
}

function askedOf(storage: Storage, asked: NonNullable<DescribeLogDirsRequest['topics']>): TopicAnswer[] {
  const indexes = byTopic(
    asked,
    ({ topic }) => topic,
    ({ partitions }) => partitions,
  )
  return [...indexes]
    .map(([name, wanted]) => {
      const partitions = storage.topicByName(name)?.partitions.filter(isIn(storage)) ?? []
      const isWanted = new Set(wanted)
      return { name, partitions: partitions.filter(({ index }) => isWanted.has(index)).map(sizeOf) }
    })
    .filter(({ partitions }) => partitions.length > 0)
}

/** A node reports only the partitions of which it is a replica. */
function isIn({ nodeId }: Storage): (partition: PartitionStore) => boolean {
  return ({ replicas }) => replicas.includes(nodeId)
}

function sizeOf({ index, storedBytes }: PartitionStore): TopicAnswer['partitions'][number] {
  return { partitionIndex: index, partitionSize: storedBytes, offsetLag: 0, isFutureKey: false }
}
