/**
 * Compares topics that an earlier command has promoted with their source. Equal ends prove nothing, because the abort
 * markers of a promotion take offsets at which the source may have stored records since.
 */
import { forEachConcurrently } from '../base/concurrently.ts'
import { noTopicId } from '../base/ids.ts'
import { splitBatches } from '../services/links/copied-batches.ts'
import type { LinkStatus } from '../services/links/messages.ts'
import { apis } from '../wire/api-keys.ts'
import { readMarker } from '../wire/control-batch.ts'
import { kafkaErrors } from '../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../wire/messages/list-offsets.ts'
import { PartitionCopy } from './partition-copy.ts'
import { sourceOffsets } from './partition-offsets.ts'
import { type ClusterMetadata, errorText, LinkError, type RemoteCluster } from './remote-cluster.ts'

const partitionsAtOnce = 8
const fetchWaitMs = 5000

/** One sentence for each partition of the promoted `topics` whose source has records that were not copied. */
export async function lateRecordsIn(
  source: RemoteCluster,
  target: RemoteCluster,
  topics: readonly LinkStatus[],
): Promise<string[]> {
  if (topics.length === 0) return []
  const copiedEnds = new Map(
    topics.flatMap(({ name, partitions }) => partitions.map(({ partition, end }) => [`${name}-${partition}`, end])),
  )
  const names = new Set(topics.map(({ name }) => name))
  const originals = partitionsIn(await source.metadata([...names]), names)
  const copies = new Map(partitionsIn(await target.metadata([...names]), names).map(one => [one.name, one]))
  const ends = await sourceOffsets(source, originals, listOffsetsTimes.latest)
  const late = new Map<PartitionCopy, string>()
  await forEachConcurrently(partitionsAtOnce, originals, async original => {
    const { name } = original
    const copy = copies.get(name)
    const end = ends.get(original)
    const copiedEnd = copiedEnds.get(name) ?? 0
    if (end === undefined) throw new LinkError(`the source does not return the end of ${name}`)
    if (copiedEnd < 0) throw new LinkError(`the target does not return the end of ${name}`)
    const from = copy === undefined ? 0 : await endBeforeAborts(target, copy, 0, copiedEnd)
    const to = await endBeforeAborts(source, original, from, end)
    if (to > from) late.set(original, `${name} has offsets ${from} to ${to - 1} only at the source`)
  })
  return originals.flatMap(one => late.get(one) ?? [])
}

/** `late` has the topic's sentences of `lateRecordsIn`. */
export function staleText(name: string, late: readonly string[]): string {
  const advice =
    'if its applications went back to the source, save what they wrote here, delete the copy, and copy it again'
  return `the promoted copy of ${name} is stale: ${late.slice(0, 3).join(', ')}; ${advice}`
}

/** The cluster that `metadata` describes takes the role of the source in each result. */
function partitionsIn(metadata: ClusterMetadata, names: ReadonlySet<string>): PartitionCopy[] {
  return [...names].flatMap(name => {
    const found = metadata.topics.find(one => one.name === name)
    if (found?.errorCode !== 0) throw new LinkError(`${name} is not listed in both clusters`)
    const topic = { name, sourceId: found.topicId, targetId: noTopicId, isCompacted: false }
    return found.partitions.map(({ partitionIndex, leaderId, leaderEpoch }) => {
      const partition = new PartitionCopy(topic, partitionIndex)
      partition.follow(leaderId, leaderEpoch, -1)
      return partition
    })
  })
}

/** Moves `end` back past the abort markers that precede it, down to `start` at most. */
async function endBeforeAborts(cluster: RemoteCluster, one: PartitionCopy, start: number, end: number) {
  const { name: topic, sourceId: topicId } = one.topic
  const place = { partition: one.index, currentLeaderEpoch: one.sourceEpoch, partitionMaxBytes: 1 }
  for (let fetchOffset = end - 1; fetchOffset >= start; fetchOffset--) {
    const topics = [{ topic, topicId, partitions: [{ ...place, fetchOffset }] }]
    const request = { maxWaitMs: fetchWaitMs, minBytes: 1, maxBytes: 1, topics }
    const response = await cluster.ask(one.sourceLeader, apis.fetch, request, topicId === noTopicId ? 12 : 13)
    const result = response.responses[0]?.partitions[0]
    if (result?.errorCode === kafkaErrors.OFFSET_OUT_OF_RANGE) return fetchOffset + 1
    const [batch] = result?.records == null ? [] : splitBatches(result.records).batches
    if (batch === undefined) {
      const why = errorText(result ?? response)
      throw new LinkError(`${cluster.name} does not return offset ${fetchOffset} of ${one.name} (error: ${why})`)
    }
    const isAbort = batch.header.baseOffset === fetchOffset && readMarker(batch.header, batch.bytes)?.isCommit === false
    if (!isAbort) return fetchOffset + 1
  }
  return start
}
