/** Paths within the data directory. */
import type { SegmentId, TopicId } from '../../base/ids.ts'

export const journalFolder = 'journal'
export const topicsFolder = 'topics'
/**
 * The folder for all partitions' cache copies: segment files that a writer keeps without being a replica. Every start
 * empties it.
 */
export const cacheFolder = 'cache'

export function folderOfPartition(topicId: TopicId, index: number): string {
  return `${topicsFolder}/${topicId}-${index}`
}

/**
 * A segment's path without the file extension. Two segments may share a base offset after a failure; the id
 * distinguishes them.
 */
export function segmentPath(folder: string, segment: { readonly id: number; readonly base: number }): string {
  return `${folder}/${String(segment.base).padStart(20, '0')}.${segment.id}`
}

/** The segment id in the path of a segment file or seal file. Null for any other path. */
export function segmentIdOfPath(path: string): SegmentId | null {
  const id = /\d{20}\.(\d+)\.(?:log|seal)$/.exec(path)?.[1]
  return id === undefined ? null : (Number(id) as SegmentId)
}

/** Whether tidelog created a file of this name, and may remove it together with the partition's folder. */
export function isSegmentFile(name: string): boolean {
  return /^\d{20}\.\d+\.(log|log\.tmp|seal|seal\.tmp)$/.test(name)
}
