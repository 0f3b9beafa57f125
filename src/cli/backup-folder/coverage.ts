/** Compares the parts of a backup with the newest metadata among them: which nodes and which segments do they lack? */
import { systemCode, TidelogError } from '../../base/errors.ts'
import { isDiskless, isGivenUp, isRewritten, isUploaded, type PartitionId, type Segment } from '../../chain/segment.ts'
import { lastRestoreMs } from '../../cluster/broker-configs.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { folderOfPartition, segmentPath } from '../../log/disk/paths.ts'
import { metadataAtStart } from '../../restore/metadata-at-start.ts'
import { counted } from '../terminal/output.ts'
import type { Part } from './part.ts'
import { contentsOf, type PartContents } from './part-contents.ts'

export interface NamedSegment {
  readonly partition: PartitionId
  /** Such as `orders-3`. */
  readonly name: string
  readonly segment: Segment
}

/** How far the cluster's metadata had got. Two of these show whether the cluster was restored in between. */
export interface History {
  /** 0 if the metadata records no restore. */
  readonly restoredAtMs: number
  readonly nextSegmentId: number
  /** The index of the Raft log's last entry. */
  readonly index: number
}

export interface Coverage {
  /** Null if no part can be read. */
  readonly history: History | null
  readonly unreadable: readonly string[]
  readonly missingNodes: readonly number[]
  readonly missingSegments: readonly NamedSegment[]
  /** Null if no part can be read. `segments` are in no part, but the metadata says that they are uploaded. */
  readonly store: {
    readonly url: string
    readonly clusterId: string
    readonly segments: readonly NamedSegment[]
  } | null
}

const namedMax = 10

/** A backup that is not of the whole cluster needs only the segments of which its node has a complete replica. */
export async function coverageOf(parts: readonly Part[], isOfCluster: boolean): Promise<Coverage> {
  const unreadable: string[] = []
  const read: Omit<PartContents, 'log'>[] = []
  let newest: PartContents | null = null
  for (const part of parts) {
    try {
      const contents = await contentsOf(part)
      const { log, ...rest } = contents
      read.push(rest)
      if (newest === null || isNewer(log, newest.log)) newest = contents
    } catch (error) {
      if (!(error instanceof TidelogError) && systemCode(error) === null) throw error
      // What follows the semicolon is advice for the node's data directory.
      const [fact] = (error as Error).message.split(';')
      unreadable.push(`the part of node ${part.manifest.nodeId} cannot be read: ${fact}`)
    }
  }
  if (newest === null) return { history: null, unreadable, missingNodes: [], missingSegments: [], store: null }
  // A restored cluster commits the whole log of the node that it elects.
  const metadata = metadataAtStart(newest.log, [])
  const present = new Set(parts.map(({ manifest }) => manifest.nodeId))
  const missingNodes = [...metadata.nodes].flatMap(([id, { state }]) => (state === 'lost' || present.has(id) ? [] : id))
  const absent = neededSegments(metadata)
    .filter(({ segment }) => isOfCluster || segment.complete?.some(nodeId => present.has(nodeId)))
    .filter(({ segment }) => !read.some(part => hasSegment(part, segment)))
  const { uploaded = [], missing = [] } = Object.groupBy(absent, ({ segment }) =>
    isUploaded(segment) ? 'uploaded' : 'missing',
  )
  return {
    history: {
      restoredAtMs: lastRestoreMs(metadata),
      nextSegmentId: metadata.nextSegmentId,
      index: lastOf(newest.log).index,
    },
    unreadable,
    missingNodes: isOfCluster ? missingNodes.sort((a, b) => a - b) : [],
    missingSegments: missing,
    store: { url: metadata.storeUrl, clusterId: newest.identity.clusterId, segments: uploaded },
  }
}

/** One sentence for each thing that the backup lacks. `reasons` says why a node was not backed up. */
export function problemsOf(coverage: Coverage, reasons: ReadonlyMap<number, string> = new Map()): string[] {
  const nodes = coverage.missingNodes.map(id => `node ${id} is missing${reasons.has(id) ? `: ${reasons.get(id)}` : ''}`)
  return [...nodes, ...coverage.unreadable, ...segmentsText('no part has', coverage.missingSegments)]
}

export function segmentsText(lacks: string, segments: readonly NamedSegment[]): string[] {
  if (segments.length === 0) return []
  const named = segments.slice(0, namedMax).map(({ name, segment: { base, end } }) => {
    return `${name} ${end === null ? `from offset ${base}` : `at offsets ${base} to ${end - 1}`}`
  })
  const more = segments.length > namedMax ? ', and others' : ''
  return [`${lacks} ${counted(segments.length, 'segment')}: ${named.join(', ')}${more}`]
}

/** Raft's order of logs: by the term of the last entry, and then by its index. */
function isNewer(log: PartContents['log'], other: PartContents['log']): boolean {
  const one = lastOf(log)
  const two = lastOf(other)
  return (one.term - two.term || one.index - two.index) > 0
}

const lastOf = ({ entries, snapshot }: PartContents['log']) => entries.at(-1) ?? snapshot ?? { term: 0, index: 0 }

export const fileOf = ({ partition, segment }: NamedSegment): string =>
  `${segmentPath(folderOfPartition(partition.topicId, partition.index), segment)}.log`

/** Leaves out segments without records to restore, and those of diskless topics, which no node's backup has. */
function neededSegments(metadata: Metadata): NamedSegment[] {
  return [...metadata.topics.values()]
    .filter(({ isDeleting }) => !isDeleting)
    .flatMap(topic =>
      topic.partitions.flatMap(({ chain, logStartOffset }, index) =>
        chain
          .filter(({ state, base, end }) => state !== 'deleting' && (end ?? Infinity) > Math.max(base, logStartOffset))
          .filter(segment => !isGivenUp(segment) && !isDiskless(segment))
          .map(segment => ({ partition: { topicId: topic.id, index }, name: `${topic.name}-${index}`, segment })),
      ),
    )
}

/**
 * A replica that the metadata calls complete counts even if the part has it as open. It then lacks only records that
 * came after the part's point in time. So does the replica of an open segment that the part does not know yet.
 * A rewritten segment has older records, so only its whole file counts.
 */
function hasSegment({ identity, sealed, held }: Omit<PartContents, 'log'>, segment: Segment): boolean {
  const { id, replicas, complete, sealReason } = segment
  if (sealed.has(id)) return true
  if (isRewritten(segment) || sealReason === 'merge') return false
  if (complete !== null) return held.has(id) && complete.includes(identity.nodeId)
  return replicas.some(({ nodeId, diskId }) => nodeId === identity.nodeId && diskId === identity.diskId)
}
