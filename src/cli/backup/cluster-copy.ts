/**
 * Copies the nodes of a cluster. It begins a backup on every node before it copies anything, so that the parts are from
 * nearly one moment. All nodes are then copied side by side, because a node abandons a backup that is not being read.
 */
import { exitCodes, isDiskFull } from '../../base/errors.ts'
import type { Formats } from '../backup-folder/checks.ts'
import { type Coverage, fileOf, problemsOf } from '../backup-folder/coverage.ts'
import type { Copied, OpenPart, Subject } from '../backup-folder/take.ts'
import { CliError } from '../terminal/failure.ts'
import { counted } from '../terminal/output.ts'
import { ProgressLine } from '../terminal/progress.ts'
import type { PinnedNode } from './cluster-nodes.ts'
import { SnapshotLostError } from './fetch.ts'
import { copyNode, type NodeCopy, withVerdict } from './node-copy.ts'

export interface ClusterCopyDeps {
  readonly isOneNode: boolean
  readonly pin: () => Promise<Pinned>
  readonly formats: Formats
  /** Frees the space of all parts in progress but this node's. */
  readonly dropOthers: (nodeId: number) => Promise<void>
  readonly signal: AbortSignal
  readonly note: (text: string) => void
}

/** The nodes that have begun a backup. Disposing of it ends those. */
export interface Pinned extends Disposable {
  readonly nodes: readonly PinnedNode[]
  readonly namedNodeId: number | undefined
  /** Why a node has no backup, if more is known than that it is down. */
  readonly failures: Map<number, string>
}

export interface CopiedNodes extends Copied {
  readonly coverage: Coverage
}

export interface StatelessCluster {
  readonly statelessStore: string
  readonly clusterId: string
}

/** How many points in time a run tries. Each reuses what the earlier ones have downloaded. */
const momentsMax = 5

/** Tries later points in time while a node loses its own, or a segment was replaced between those of two nodes. */
export async function copyCluster(open: OpenPart, deps: ClusterCopyDeps): Promise<CopiedNodes | StatelessCluster> {
  let hasRoom = true
  for (let moments = 1; ; moments++) {
    using pinned = await deps.pin()
    const { namedNodeId, failures } = pinned
    const [first] = pinned.nodes
    if (first === undefined) throw noNodeCopied(failures)
    if (first.begun.statelessStore !== '') return first.begun
    const subject = subjectOf(pinned, deps.isOneNode)
    const nodes = pinned.nodes.filter(({ begun }) => hasRoom || begun.nodeId === namedNodeId)
    for (const node of pinned.nodes)
      if (!nodes.includes(node)) failures.set(node.begun.nodeId, 'the backup’s disk is full')
    const { copies, lost, errors } = await copyAll(nodes, nodeId => open(subject, nodeId), failures, deps)
    if (errors.length > 0) {
      if (!errors.every(isDiskFull) || nodes.length === 1 || namedNodeId === undefined) throw errors[0]
      hasRoom = false
      await deps.dropOthers(namedNodeId)
      continue
    }
    const parts = copies.map(({ unfinished, manifest }) => ({ path: unfinished.path, manifest }))
    const coverage = await deps.formats.coverageOf(parts, subject.scope === 'cluster')
    const isTorn = coverage.missingNodes.length === 0 && coverage.missingSegments.length > 0
    const why = lost ?? (isTorn ? 'the metadata names a segment that no part has' : null)
    if (why !== null && moments < momentsMax) deps.note(`${why}; continuing with a later point in time`)
    else if (copies.length === 0) throw noNodeCopied(failures)
    else return withVerdicts(subject, copies, coverage, problemsOf(coverage, failures), deps.formats)
  }
}

function subjectOf({ nodes, namedNodeId }: Pinned, isOneNode: boolean): Subject {
  const { clusterId, nodes: count } = (nodes[0] as PinnedNode).begun
  const isAlone = count === 1 && nodes.length === 1
  if (isOneNode || (namedNodeId !== undefined && isAlone))
    return { clusterId, scope: isAlone ? 'cluster' : 'node', isSet: false }
  return { clusterId, scope: 'cluster', isSet: true, ...(namedNodeId !== undefined && { namedNodeId }) }
}

/** `lost` says why a node that began its backup has no part. `errors` are those of the backup's own disk. */
async function copyAll(
  nodes: readonly PinnedNode[],
  open: (nodeId: number) => ReturnType<OpenPart>,
  failures: Map<number, string>,
  { signal }: ClusterCopyDeps,
) {
  using line = new ProgressLine()
  let lost: string | null = null
  const errors: unknown[] = []
  // All copies must have ended before an error releases the folder's lock.
  const copies = await Promise.all(
    nodes.map(async ({ broker, begun }) => {
      const { nodeId } = begun
      const progress = { tell: (text: () => string) => line.tell(() => `node ${nodeId}: ${text()}`) }
      try {
        return [await copyNode({ broker, begun, signal, progress }, await open(nodeId))]
      } catch (error) {
        if (error instanceof SnapshotLostError || error instanceof CliError) {
          failures.set(nodeId, error.message)
          lost = `node ${nodeId}: ${error.message}`
        } else errors.push(error)
        return []
      }
    }),
  )
  signal.throwIfAborted()
  return { copies: copies.flat(), lost, errors }
}

function withVerdicts(
  subject: Subject,
  nodes: readonly NodeCopy[],
  coverage: Coverage,
  lacks: readonly string[],
  formats: Formats,
): CopiedNodes {
  const copies = nodes.map(copy => withVerdict(copy, formats))
  const corrupt = copies.flatMap(({ manifest, damaged }) =>
    damaged.length === 0
      ? []
      : `node ${manifest.nodeId} has ${counted(damaged.length, 'corrupt file')}: ${damaged.slice(0, 5).join(', ')}`,
  )
  const lost = coverage.missingSegments.map(fileOf)
  return { subject, copies, coverage, problems: [...lacks, ...corrupt], lost, history: coverage.history }
}

function noNodeCopied(failures: ReadonlyMap<number, string>): CliError {
  const reasons = [...failures].map(([nodeId, reason]) => `node ${nodeId}: ${reason}`).join('; ')
  return new CliError(exitCodes.runtime, `no node was backed up (${reasons}); run the command again`)
}
