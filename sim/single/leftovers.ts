/** Finds files that must not be on the disk of a node that has had time to clean up. */

import { transactionTopicName } from '../../src/cluster/commands.ts'
import { offsetsTopicName } from '../../src/config/topic-names.ts'
import { inputTopic, outputTopic } from '../transactions/workload.ts'
import { consumedTopic } from './group-workload.ts'
import { textTopic } from './text-clients.ts'
import type { Workload } from './workload.ts'
import type { Process } from './world.ts'

/** Longer than the file deletion delays plus two retention checks. */
export const tidyMs = 4000

/** The log start offset of each partition, by the name of its folder. */
export function logStarts(workload: Workload, process: Process): ReadonlyMap<string, number> {
  const starts = new Map<string, number>()
  for (const partition of [...workload.partitions]) {
    const log = workload.log(process, partition)
    if (log !== null) starts.set(`${partition.topicId}-${partition.index}`, log.logStartOffset)
  }
  // The topics of groups, the text protocol and transactions keep deleted segments for the default minute, so their old
  // segments are not checked.
  for (const name of [offsetsTopicName, consumedTopic, textTopic, transactionTopicName, inputTopic, outputTopic]) {
    for (const { topicId, index } of process.node.storage.topicByName(name)?.partitions ?? []) {
      starts.set(`${topicId}-${index}`, 0)
    }
  }
  return starts
}

/**
 * Describes each leftover: temporary files, files of deleted topics, and segments entirely below the log start offset.
 */
export function findLeftovers(starts: ReadonlyMap<string, number>, paths: readonly string[]): string[] {
  const sentences = paths.filter(path => path.endsWith('.tmp')).map(path => `${path} is left over`)
  const folders = Map.groupBy(
    paths.filter(path => path.startsWith('topics/')),
    path => path.split('/')[1] ?? '',
  )
  for (const [folder, files] of folders) {
    const start = starts.get(folder)
    if (start === undefined) sentences.push(`${folder} belongs to no topic and holds ${files.length} files`)
    else sentences.push(...oldSegments(files, start))
  }
  return sentences
}

function oldSegments(files: readonly string[], logStartOffset: number): string[] {
  const baseOf = (path: string) => Number(path.split('/').at(-1)?.slice(0, 20))
  const bases = [...new Set(files.map(baseOf))].sort((a, b) => a - b)
  const oldest = bases.filter(base => base <= logStartOffset).at(-1) ?? 0
  // The segment before the open one stays until the open one is sealed, because it holds the producer state.
  const kept = oldest === bases.at(-1) ? bases.at(-2) : undefined
  return files
    .filter(path => baseOf(path) < oldest && baseOf(path) !== kept)
    .map(path => `${path} lies wholly below the log start ${logStartOffset}`)
}
