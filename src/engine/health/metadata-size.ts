/**
 * Warns when the metadata nears the largest tested size; nothing is refused beyond it. Every node keeps all metadata in
 * memory and reads all of it at startup.
 */

import type { Metadata } from '../../cluster/metadata.ts'
import { registryLimits } from '../../cluster/schemas/types.ts'
import type { Topic } from '../../cluster/state/topics.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'

export const partitionsMax = 20_000
export const segmentsMax = 200_000
const nearShare = 0.8

export function sizeNotes(
  { topics, registry }: Pick<Metadata, 'topics' | 'registry'>,
  schemasBytesMax: number,
): ClusterNote[] {
  let partitions = 0
  let segments = 0
  for (const topic of topics.values()) {
    partitions += topic.partitions.length
    for (const { chain } of topic.partitions) segments += chain.length
  }
  return [
    ...noteOn(partitions, partitionsMax, 'partitions', () => 'delete topics, or put new ones on another cluster'),
    ...noteOn(segments, segmentsMax, 'segments', () => segmentAdvice([...topics.values()])),
    ...registryNotes(registry, schemasBytesMax),
  ]
}

function segmentAdvice(topics: readonly Topic[]): string {
  const counted = topics.map(topic => ({
    topic,
    count: topic.partitions.reduce((sum, { chain }) => sum + chain.length, 0),
  }))
  const { topic, count } = counted.reduce((a, b) => (b.count > a.count ? b : a))
  const segments = topic.partitions.flatMap(({ chain }) => chain)
  const epochs = segments.filter((one, i) => one.leaderEpoch !== segments[i - 1]?.leaderEpoch).length
  const about = `the topic ${topic.name} has the most (${count})`
  const retention = 'shorten its retention, which deletes old records'
  if (epochs > count / 2)
    return `${about}, mainly from leader changes, across which records are not merged. Restart nodes less often, set tidelog.segment.writer=sticky if it is rotate, or ${retention}`
  const isInStore = segments.some(({ archive }) => archive.length > 0)
  const roll = isInStore ? '; if its segments exceed 8 MiB, also raise tidelog.store.roll.ms, which delays uploads' : ''
  return `${about}. Raise its segment.ms and segment.bytes${roll}; or ${retention}`
}

function noteOn(count: number, max: number, what: string, advice: () => string): ClusterNote[] {
  if (count < nearShare * max) return []
  const message = `the cluster has ${count} ${what}, ${count > max ? 'more than' : 'close to'} the ${max} that it is built for: ${advice()}`
  return [{ code: 'METADATA_LARGE', message }]
}

/** Unlike the other parts of the metadata, the schema registry refuses what exceeds its limits. */
function registryNotes({ bytes, versionCount, subjects }: Metadata['registry'], bytesMax: number): ClusterNote[] {
  const { versionsMax, subjectsMax } = registryLimits(bytesMax)
  const share = Math.max(bytes / bytesMax, versionCount / versionsMax, subjects.size / subjectsMax)
  if (share < nearShare) return []
  const message = `the schema registry is ${Math.floor(100 * share)} % full, and refuses new schemas at ${bytesMax >> 20} MiB or ${versionsMax} versions: raise tidelog.schemas.bytes on all nodes, or permanently delete versions that no record uses`
  return [{ code: 'REGISTRY_FILLING', message }]
}
