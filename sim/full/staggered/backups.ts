/** Takes the backups of single nodes, and finds out what each holds and what happened between them. */
import type { TopicId } from '../../../src/base/ids.ts'
import {
  isReplica,
  isUploaded,
  type Partition,
  type PartitionId,
  partitionKey,
  type Segment,
} from '../../../src/chain/segment.ts'
import { isInternalTopic } from '../../../src/config/topic-names.ts'
import type { Engine } from '../../../src/engine/engine.ts'
import { FileSystem } from '../../../src/io/testing/file-system.ts'
import { type Backup, takeBackup } from '../restore.ts'
import type { NodesRun } from '../run.ts'
import { DiskContents } from '../stored-batches.ts'
import { marksIn } from './history.ts'

interface KnownPartition extends PartitionId {
  readonly topic: string
  readonly record: Partition
  /** The log end offset, if the node has a replica of the open segment. */
  readonly end: number
}

export interface NodeBackup {
  readonly nodeId: number
  /** The node had all metadata changes that were acknowledged before this time. */
  readonly caughtUpMs: number
  readonly beganMs: number
  readonly endedMs: number
  readonly files: Backup
  /** The node's metadata, by partition key. */
  readonly partitions: ReadonlyMap<string, KnownPartition>
  /** The segments of which the node had a replica, by partition key. Files that only await deletion do not count. */
  readonly replicas: ReadonlyMap<string, readonly Segment[]>
  /** The marks of the records in those replicas. */
  readonly marks: ReadonlySet<string>
}

/** With `isSnapshot`, copies the files of the running node at one moment, as a snapshot of its volume does. */
export async function backUp(run: NodesRun, engine: Engine, isSnapshot: boolean): Promise<NodeBackup> {
  const { nodeId, node } = engine
  const caughtUpMs = run.scheduler.nowMs
  while (!(await engine.catchUp())) await run.sleep(100)
  const beganMs = run.scheduler.nowMs
  const partitions = partitionsAt(engine)
  const volume = run.machine(nodeId).files
  const files = isSnapshot
    ? new Map(volume.walk().map(path => [path, Buffer.from(volume.peek(path))]))
    : await takeBackup(engine.backups)
  if (typeof files === 'string') throw new Error(`node ${nodeId} refuses a backup: ${files}`)
  const copy = new FileSystem()
  for (const [path, bytes] of files) {
    copy.makeFolder(path.split('/').slice(0, -1).join('/'))
    copy.poke(path, bytes)
  }
  const contents = new DiskContents(copy)
  const isHeld = (segment: Segment | null) => segment?.state !== 'deleting' && segment && isReplica(segment, node.peer)
  const replicas = new Map<string, Segment[]>()
  const marks = new Set<string>()
  for (const [key, partition] of partitions) {
    const held = partition.record.chain
      .filter(segment => isHeld(segment) && isHeld(node.partitions.segmentRecord(partition, segment.id)))
      .filter(segment => segment.end === null || segment.bytes === 0 || contents.has(partition, segment, segment.end))
    replicas.set(key, held)
    for (const mark of held.flatMap(segment => contents.bytesOf(partition, segment)).flatMap(marksIn)) marks.add(mark)
  }
  return { nodeId, caughtUpMs, beganMs, endedMs: run.scheduler.nowMs, files, partitions, replicas, marks }
}

function partitionsAt(engine: Engine): Map<string, KnownPartition> {
  const endOf = (topicId: TopicId, index: number) => engine.topicById(topicId)?.partitions[index]?.logEndOffset ?? 0
  const all = [...engine.node.metadata.topics.values()].flatMap(
    ({ id: topicId, name: topic, isDeleting, partitions }) =>
      isDeleting
        ? []
        : partitions.map((record, index) => ({ topicId, index, topic, record, end: endOf(topicId, index) })),
  )
  return new Map(all.map(one => [partitionKey(one), one]))
}

/** Counts the changes of the metadata from one backup to the next, which prove that an operation had its effect. */
export function countChanges(run: NodesRun, older: NodeBackup, newer: NodeBackup): void {
  const count = (what: string, isSo: boolean) => isSo && run.count(`between backups: ${what}`)
  for (const [key, { topic, record: before }] of older.partitions) {
    const after = newer.partitions.get(key)?.record
    count('partitions deleted', after === undefined)
    if (after === undefined) continue
    const known = new Map(before.chain.map(segment => [segment.id, segment]))
    const removal = isInternalTopic(topic) ? `rewrites of ${topic}` : topic === 'expiring' ? 'retention' : 'trims'
    count(removal, after.logStartOffset > before.logStartOffset)
    count('reassignments', after.assignment.join() !== before.assignment.join())
    for (const segment of after.chain) {
      const old = known.get(segment.id)
      const isRewritten = old === undefined && segment.sealReason === 'compaction'
      count(topic === 'table' ? 'segments compacted' : 'segments erased', isRewritten)
      count('segments sealed', old?.end === null && segment.end !== null)
      count('segments uploaded', isUploaded(segment) && (old === undefined || !isUploaded(old)))
      count('replicas copied', old !== undefined && segment.replicas.some(replica => !isReplica(old, replica)))
      count('replicas dropped', old?.replicas.some(replica => !isReplica(segment, replica)) === true)
    }
  }
}

/** Counts where the newest metadata is ahead of all replicas, so that a restore cannot simply continue from it. */
export function countShortfalls(run: NodesRun, backups: readonly NodeBackup[]): void {
  for (const [key, { topic, record }] of backups.at(-1)?.partitions ?? []) {
    for (const { id, end, sealReason } of record.chain.filter(segment => !isUploaded(segment))) {
      const holders = backups.filter(({ replicas }) => replicas.get(key)?.some(segment => segment.id === id))
      if (holders.length === 0 && sealReason === 'compaction')
        run.count(`in no backup: ${topic === 'table' ? 'compacted' : 'erased'} segments`)
      const ends = holders.map(({ partitions }) => partitions.get(key)?.end ?? 0)
      if (end === null && holders.length > 0 && Math.max(...ends) < record.logStartOffset)
        run.count(`in no backup: the log start offset of ${topic}`)
    }
  }
}

/** The partition's chain now and in each backup, for the message of a failure. A star marks a replica in the backup. */
export function describeChains(run: NodesRun, backups: readonly NodeBackup[], topicId: TopicId, index: number): string {
  const key = partitionKey({ topicId, index })
  const lines = backups.map(({ nodeId, beganMs, partitions, replicas }) => {
    const chain = chainText(partitions.get(key)?.record, replicas.get(key))
    return `backup of node ${nodeId} at ${Math.round(beganMs)} ms${run.machines.has(nodeId) ? '' : ' (lost)'}: ${chain}`
  })
  return ['', ...lines, `now: ${chainText(run.metadata?.partition({ topicId, index }))}`].join('\n      ')
}

function chainText(partition: Partition | null | undefined, held: readonly Segment[] = []): string {
  if (partition == null) return 'no such partition'
  const segments = partition.chain.map(segment => {
    const { id, base, end, state, sealReason, replicas } = segment
    const how = state === 'sealed' ? sealReason : state
    const places = [...replicas.map(({ nodeId }) => nodeId), ...(isUploaded(segment) ? ['store'] : [])]
    return `${held.includes(segment) ? '*' : ''}#${id} [${base},${end ?? ''}) ${how} on ${places.join('+') || 'no node'}`
  })
  return `starts at ${partition.logStartOffset}; ${segments.join(', ')}`
}
