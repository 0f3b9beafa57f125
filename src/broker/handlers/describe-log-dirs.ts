/**
 * DescribeLogDirs: returns the sizes of the requested partitions in the data directory, and the space on its file
 * system. Unknown partitions are omitted, as are the bytes of deleted topics whose files are not yet removed.
 *
 * Version 3+ has a top-level error. Version 4+ has the total and usable bytes of the file system.
 */

import { byTopic } from '../../engine/api/by-topic.ts'
import type { PartitionApi, Storage, Topic } from '../../engine/api/storage.ts'
import { mapInTurns } from '../../io/turns.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { DescribeLogDirsRequest, DescribeLogDirsResponse } from '../../wire/messages/describe-log-dirs.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import type { BrokerDeps } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { itemsOfTopic } from '../request/paced.ts'

type TopicResponse = DescribeLogDirsResponse['results'][number]['topics'][number]

export const describeLogDirs = handler({
  api: apis.describeLogDirs,

  async handle(request: DescribeLogDirsRequest, { deps, principal }): Promise<DescribeLogDirsResponse> {
    const rule = accessRules.describeLogDirs
    if (!deps.access.check(principal, rule, clusterResource)) {
      return { errorCode: kafkaErrors[rule.refusal], results: [] }
    }
    const topics = await topicsOf(deps, request.topics)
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

async function topicsOf(
  { storage, clock }: BrokerDeps,
  asked: DescribeLogDirsRequest['topics'],
): Promise<TopicResponse[]> {
  const indexes =
    asked &&
    byTopic(
      asked,
      ({ topic }) => topic,
      ({ partitions }) => partitions,
    )
  const topics =
    indexes === null ? storage.topics() : [...indexes.keys()].flatMap(name => storage.topicByName(name) ?? [])
  const describe = ({ name, partitions }: Topic) => {
    const wanted = indexes && new Set(indexes.get(name))
    return {
      name,
      partitions: partitions
        .filter(({ index }) => wanted?.has(index) ?? true)
        .filter(isIn(storage))
        .map(sizeOf),
    }
  }
  return (await mapInTurns(clock, topics, describe, itemsOfTopic)).filter(({ partitions }) => partitions.length > 0)
}

/** A node reports only the partitions of which it is a replica. */
function isIn({ nodeId }: Storage): (partition: PartitionApi) => boolean {
  return ({ replicas }) => replicas.includes(nodeId)
}

function sizeOf({ index, storedBytes }: PartitionApi): TopicResponse['partitions'][number] {
  return { partitionIndex: index, partitionSize: storedBytes, offsetLag: 0, isFutureKey: false }
}
