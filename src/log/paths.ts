/** Where things lie in the data directory. */
import type { SegmentId, TopicId } from '../base/ids.ts'

export const topicsFolder = 'topics'
/** The files of cache copies, of all partitions. Every start empties it. */
export const cacheFolder = 'cache'

export function folderOfPartition(topicId: TopicId, index: number): string {
  return `${topicsFolder}/${topicId}-${index}`
}

/** A segment's path without the ending. Two segments may share a base after a failure; the id tells them apart. */
export function segmentPath(folder: string, segment: { readonly id: number; readonly base: number }): string {
  return `${folder}/${String(segment.base).padStart(20, '0')}.${segment.id}`
}

/** Of a segment file or a seal file; null for any other. */
export function segmentIdOfPath(path: string): SegmentId | null {
  const id = /\d{20}\.(\d+)\.(?:log|seal)$/.exec(path)?.[1]
  return id === undefined ? null : (Number(id) as SegmentId)
}

/** Files that a partition's folder may hold and that are ours to remove with it. */
export function isSegmentFile(name: string): boolean {
  return /^\d{20}\.\d+\.(log|log\.tmp|seal|seal\.tmp)$/.test(name)
}
