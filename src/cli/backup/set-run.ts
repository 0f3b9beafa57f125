/**
 * `tidelog backup --all-nodes`: begins a backup on every node before it copies anything, so that the parts are from
 * nearly one moment. All nodes are then copied side by side, because a node abandons a backup that is not being read.
 */
import { exitCodes } from '../../base/errors.ts'
import { lowerPriority } from '../../platform/priority.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { disklessNote } from '../backup-folder/folder.ts'
import { coverageOf, problemsOf } from '../backup-folder/set-coverage.ts'
import {
  finishSet,
  keepNewestSets,
  openPart,
  previousPart,
  type StoredSet,
  setsIn,
} from '../backup-folder/set-folder.ts'
import { parseBrokers } from '../client/brokers.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { bytesText, counted, note, show, tableOf } from '../terminal/output.ts'
import { ProgressLine } from '../terminal/progress.ts'
import { say } from '../terminal/say.ts'
import { version } from '../terminal/version.ts'
import { SnapshotLostError } from './fetch.ts'
import { copyNode, damagedFilesOf, momentsMax, type NodeCopy } from './node-copy.ts'
import { ClusterNodes } from './set-nodes.ts'

interface SetFlags extends BrokerFlags, OutputFlags {
  readonly keep?: number
}

interface Attempt {
  readonly copies: readonly NodeCopy[]
  readonly failures: ReadonlyMap<number, string>
  /** Why a node that began its backup has no part. */
  readonly lost: string | null
}

export async function backUpSet(folder: string, flags: SetFlags, signal: AbortSignal): Promise<void> {
  const earlier = await setsIn(folder)
  const { copies, coverage, failures } = await whileMomentsLast(folder, parseBrokers(flags.brokers), earlier, signal)
  const parts = copies.map(copy => ({ nodeId: copy.manifest.nodeId, damaged: damagedFilesOf(copy) }))
  const corrupt = parts.flatMap(({ nodeId, damaged }) =>
    damaged.length === 0
      ? []
      : `node ${nodeId} has ${counted(damaged.length, 'corrupt file')}: ${damaged.slice(0, 5).join(', ')}`,
  )
  const problems = [...problemsOf(coverage, failures), ...corrupt]
  const made = await finishSet(folder, copies, {
    version: 1,
    takenAtMs: Math.min(...copies.map(({ manifest }) => manifest.takenAtMs)),
    clusterId: (copies[0] as NodeCopy).manifest.clusterId,
    program: version(),
    parts,
    problems,
  })
  const removed =
    flags.keep === undefined || problems.length > 0 ? [] : await keepNewestSets(folder, flags.keep, made, earlier)
  await tell(made, copies, { missingNodes: [...coverage.missingNodes], removed }, flags)
  if (problems.length === 0) return
  for (const problem of problems) say(problem)
  throw new CliError(exitCodes.runtime, `${made.path} is incomplete; no earlier set was deleted`)
}

/** Tries later points in time while a node loses its own, or a segment was replaced between those of two nodes. */
async function whileMomentsLast(
  folder: string,
  addresses: readonly Address[],
  earlier: readonly StoredSet[],
  signal: AbortSignal,
) {
  for (let moments = 1; ; moments++) {
    const { copies, failures, lost } = await copyAll(folder, addresses, earlier, signal)
    const coverage = await coverageOf(copies.map(({ unfinished, manifest }) => ({ path: unfinished.path, manifest })))
    const isTorn = coverage.missingNodes.length === 0 && coverage.missingSegments.length > 0
    const why = lost ?? (isTorn ? 'the metadata names a segment that no part has' : null)
    if (why !== null && moments < momentsMax) note(`${why}; continuing with a later point in time`)
    else if (copies.length > 0) return { copies, coverage, failures }
    else {
      const reasons = [...failures].map(([nodeId, reason]) => `node ${nodeId}: ${reason}`).join('; ')
      throw new CliError(exitCodes.runtime, `no node was backed up (${reasons}); run the command again`)
    }
  }
}

async function copyAll(
  folder: string,
  addresses: readonly Address[],
  earlier: readonly StoredSet[],
  signal: AbortSignal,
): Promise<Attempt> {
  using nodes = new ClusterNodes(signal)
  await nodes.connect(addresses)
  const pinned = (await nodes.pin()).sort((a, b) => a.begun.nodeId - b.begun.nodeId)
  // A broker may run on this machine, and its clients come first.
  lowerPriority(19)
  using line = new ProgressLine()
  let lost: string | null = null
  // All copies must have ended before an error releases the folder's lock.
  const results = await Promise.allSettled(
    pinned.map(async ({ broker, begun }) => {
      const { nodeId, clusterId } = begun
      const progress = { tell: (text: () => string) => line.tell(() => `node ${nodeId}: ${text()}`) }
      const ofCluster = earlier.filter(({ manifest }) => manifest.clusterId === clusterId)
      const [part, before] = await Promise.all([openPart(folder, nodeId), previousPart(ofCluster, nodeId)])
      return copyNode({ broker, begun, signal, progress }, part, before).catch(error => {
        if (!(error instanceof SnapshotLostError || error instanceof CliError)) throw error
        nodes.failures.set(nodeId, error.message)
        lost = `node ${nodeId}: ${error.message}`
        return []
      })
    }),
  )
  signal.throwIfAborted()
  const copies = results.flatMap(result => {
    if (result.status === 'rejected') throw result.reason
    return result.value
  })
  return { copies, failures: nodes.failures, lost }
}

async function tell(
  { path, manifest }: StoredSet,
  copies: readonly NodeCopy[],
  outcome: { readonly missingNodes: number[]; readonly removed: string[] },
  { output }: OutputFlags,
): Promise<void> {
  const parts = copies.map(({ manifest: { nodeId, takenAtMs, files }, newBytes }) => {
    const bytes = files.reduce((sum, { end }) => sum + end, 0)
    return { node: nodeId, takenAtMs, files: files.length, bytes, newBytes }
  })
  const total = (field: 'files' | 'bytes' | 'newBytes') => parts.reduce((sum, part) => sum + part[field], 0)
  const row = { path, files: total('files'), bytes: total('bytes'), newBytes: total('newBytes') }
  const { takenAtMs, problems } = manifest
  await show(output, {
    data: { ...row, takenAtMs, complete: problems.length === 0, parts, problems: [...problems], ...outcome },
    names: () => [path],
    table: () =>
      tableOf<typeof row>(
        [
          { title: 'set', of: each => each.path },
          { title: 'nodes', of: () => `${parts.length} of ${parts.length + outcome.missingNodes.length}` },
          { title: 'files', of: each => each.files, right: true },
          { title: 'size', of: each => bytesText(each.bytes), right: true },
          { title: 'copied', of: each => bytesText(each.newBytes), right: true },
        ],
        [row],
      ),
  })
  if (copies.some(copy => copy.manifest.hasDisklessTopics === true)) note(disklessNote)
  if (outcome.removed.length > 0) note(`${counted(outcome.removed.length, 'older set')} removed`)
}
