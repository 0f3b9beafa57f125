/**
 * Runs at the first start after `tidelog rejoin` (decision 12). The node
 * has the current metadata, but replication has not started, so none of its files has been truncated or deleted yet.
 * The node adds to the metadata its replicas of data that the cluster lacks. Records that it cannot add are
 * saved to separate files. Every step is idempotent.
 */
import type { Offset } from '../../base/ids.ts'
import { flattenRope } from '../../base/rope.ts'
import type { RestoredSegment } from '../../chain/events.ts'
import {
  isDiskless,
  isGivenUp,
  isRewritten,
  isSurelyCompacted,
  isUploaded,
  mayLackCommitted,
  type Segment,
  uploadedEnd,
} from '../../chain/segment.ts'
import { isLost } from '../../cluster/chain-changes.ts'
import type { Command } from '../../cluster/commands.ts'
import { otherHolders } from '../../cluster/holdings.ts'
import type { Clock } from '../../io/clock.ts'
import type { Disk } from '../../io/disk.ts'
import { syncFile, syncFolder } from '../../log/disk/whole-file.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { listOf } from '../missing-records.ts'
import { lacksFenceQuorum } from '../recover/plan.ts'
import { untilDecided } from '../until-decided.ts'

export interface TakeBackDeps {
  readonly clock: Clock
  readonly disk: Disk
  readonly node: Node
  readonly replicas: Pick<LocalReplicas, 'restored' | 'find'>
  /**
   * An incarnation of this node. The disk has every acknowledged record of the segments that the node wrote up to and
   * including that incarnation.
   */
  readonly wholeThrough: number
  readonly warn: (message: string) => void
}

export const leftOverFolder = 'left-over'
const proposalsMax = 64
const readBytes = 1 << 20

export async function takeBack(deps: TakeBackDeps): Promise<void> {
  const { clock, node, replicas, warn } = deps
  const taken: string[] = []
  const saved: string[] = []
  const nameOf = ({ partition }: RestoredSegment) =>
    `${node.metadata.topics.get(partition.topicId)?.name}-${partition.index}`
  const offers = replicas.restored(true).flatMap(restored => {
    const offer = offerOf(deps, restored)
    return offer === null ? [] : [{ replica: restored, offer }]
  })
  for (let from = 0; from < offers.length; from += proposalsMax) {
    const some = offers.slice(from, from + proposalsMax).map(async ({ replica: restored, offer }) => {
      const isTaken = (await untilDecided(clock, () => node.propose(offer))).ok
      if (isTaken && restored.end > restored.base)
        taken.push(`offsets ${restored.base} to ${restored.end - 1} of ${nameOf(restored)}`)
    })
    await Promise.all(some)
  }
  for (const restored of replicas.restored(true)) {
    const leaderEpoch = replicas.find(restored.segment)?.replica.leaderEpoch
    const from = firstLeftOver(node, restored, leaderEpoch)
    if (from >= restored.end) continue
    const path = `${leftOverFolder}/${nameOf(restored)}.${from}.${restored.segment}.log`
    await saveRecords(deps, restored, from, path)
    saved.push(path)
  }
  if (taken.length > 0) warn(`the cluster took back from this data directory: ${listOf(taken)}`)
  if (saved.length > 0) {
    warn(
      `the cluster cannot take back some records of this data directory, because it has since shortened their segments or reused their offsets; \`tidelog inspect --records\` prints them from ${listOf(saved)}`,
    )
  }
}

/**
 * The command that offers a replica to the cluster, or null if the cluster does not need it. Also null if an
 * operator must decide where the segment ends; `cluster recover --topic` then counts this replica.
 */
function offerOf({ node, wholeThrough }: TakeBackDeps, restored: RestoredSegment): Command | null {
  const { metadata, peer: replica } = node
  const partition = metadata.partition(restored.partition)
  const segment = partition?.chain.find(({ id }) => id === restored.segment)
  if (partition === null || segment === undefined || isDiskless(segment)) return null
  const about = {
    topicId: restored.partition.topicId,
    partition: restored.partition.index,
    segment: segment.id,
    replica,
  }
  const command = { do: 'takeBack', ...about, end: restored.end, bytes: restored.bytes ?? 0 } as const
  if (segment.end === null) {
    const disks = [...metadata.nodes].map(([nodeId, { diskId }]) => ({ nodeId, diskId }))
    const isWhole = segment.replicas.length === 1 && segment.writerIncarnation <= wholeThrough
    return isWhole && lacksFenceQuorum(partition, disks) ? command : null
  }
  if (segment.state !== 'sealed' || isUploaded(segment) || restored.end <= uploadedEnd(segment)) return null
  if (isTooLong(restored, segment)) return null
  const isWhole = restored.end >= segment.end
  if (isGivenUp(segment) || (!isWhole && isLost(segment, metadata))) return command
  return isWhole && !isServedByOthers(node, segment) ? { do: 'addReplica', ...about } : null
}

/**
 * Whether the replica is sealed, or has committed records in its file, beyond the segment's end. That happens if a restore
 * has shortened the segment. Replication cannot truncate such a replica and deletes it, so the cluster must not rely on it.
 */
const isTooLong = ({ base, sealedEnd, commit = base }: RestoredSegment, { end }: Segment) =>
  end !== null && (sealedEnd ?? commit) > end

/** Only live nodes count, because a node that is down may never return. */
const isServedByOthers = (node: Node, segment: Segment) =>
  otherHolders(node.metadata.nodes, segment, node.peer.nodeId).some(nodeId => node.isLive(nodeId))

/**
 * The offset from which the replica has records that the partition's log lacks, other than those removed by retention
 * or compaction. Returns `end` if there are none.
 */
function firstLeftOver(node: Node, restored: RestoredSegment, leaderEpoch?: number): Offset {
  const { segment: id, base, end } = restored
  const partition = node.metadata.partition(restored.partition)
  if (partition === null || end <= partition.logStartOffset) return end
  const segment = partition.chain.find(one => one.id === id)
  if (segment !== undefined) {
    const isAvailable = !isGivenUp(segment) && (isUploaded(segment) || isServedByOthers(node, segment))
    if (isTooLong(restored, segment) && !isAvailable) return base
    return mayLackCommitted(partition, segment) ? (segment.end ?? end) : end
  }
  const successor = partition.chain.findLast(one => one.base <= Math.max(base, partition.logStartOffset))
  if (successor === undefined || !isRewritten(successor)) return base
  if (isSurelyCompacted(partition, successor)) return end
  // A merge and an erasure keep the leader epoch, so a segment of another epoch has other records at these offsets.
  if (successor.leaderEpoch !== leaderEpoch) return base
  return mayLackCommitted(partition, successor) ? (successor.end ?? end) : end
}

/** Saves the records in the format of Kafka's segment files. */
async function saveRecords({ disk, replicas }: TakeBackDeps, held: RestoredSegment, first: Offset, path: string) {
  const { log, replica: restored } = replicas.find(held.segment) as NonNullable<ReturnType<LocalReplicas['find']>>
  await disk.makeDirectory(leftOverFolder)
  await disk.remove(path)
  const file = await disk.open(path, 'create')
  try {
    for (let from = first, position = 0; from < held.end; ) {
      const read = await log.readReplica(restored, { from, bytesMax: readBytes, minOne: true }, held.end)
      const bytes = Buffer.from(flattenRope(read.records))
      read.release?.()
      if (bytes.length === 0) break
      await file.write([bytes], position)
      position += bytes.length
      for (let at = 0; at < bytes.length; ) {
        const header = readBatchHeader(bytes, at)
        from = (header.baseOffset + header.lastOffsetDelta + 1) as Offset
        at += header.bytes
      }
    }
    await syncFile(file, path)
  } finally {
    await file.close()
  }
  for (const folder of [leftOverFolder, '.']) await syncFolder(disk, folder)
}
