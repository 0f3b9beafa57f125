/**
 * Swaps a segment that this node has written for the ones that it replaces, on all their replicas:
 *
 *     takeSegmentId → files written and synced → sent to the replicas → replaceSealed → the old files are deleted
 *
 * Nothing visible changes before the last command, so a crash, a full disk or a leader change only wastes the work.
 * Reads switch from the old segments to the new ones atomically, between two steps of this node.
 */
import { isClosed, TidelogError } from '../../base/errors.ts'
import { isUndecided } from '../../base/faults.ts'
import type { NodeId, SegmentId } from '../../base/ids.ts'
import {
  isReleased,
  type PartitionId,
  type Partition as PartitionRecord,
  type Replica,
  type Segment,
} from '../../chain/segment.ts'
import type { Command, CommandOf } from '../../cluster/commands.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import type { ServiceLifetime } from '../../io/lifetime.ts'
import type { CompactedSegment } from '../../log/compaction/round.ts'
import type { LogManager } from '../../log/log-manager.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import type { RemoteReplicas } from '../api/storage.ts'
import { type Rewritten, spansEpochs } from '../rewriting/rewrite.ts'
import { CompactedReplicaSender } from './replica-sender.ts'

export interface SwapperDeps {
  readonly logManager: LogManager
  readonly replicas: LocalReplicas
  readonly node: () => Node
  /** Returns null if there are no other nodes. */
  readonly others: () => RemoteReplicas | null
  /** Proposes a command, after raising the cluster's feature level if the command needs that. */
  readonly propose: (command: Command) => Promise<Outcome>
}

export interface Swap {
  readonly made: CompactedSegment
  /** The objects of a segment that is in the object store too. */
  readonly archive?: Rewritten['archive']
  /** Asks for `mergeSealed`, which leaves the segment its place in the order of writing. A merge has that anyway. */
  readonly keepsPlace?: boolean
  readonly isWanted: (record: PartitionRecord) => boolean
  /** Throws if the work has been abandoned. */
  readonly check: () => void
}

/** The delay before a retry after a concurrent change of the partition's metadata. */
export const staleMs = 50
/** The free disk space that must remain for the journal and other writers, in addition to the new segment. */
const freeBytesMin = 64 << 20

export class SegmentSwapper {
  readonly #deps: SwapperDeps
  readonly #lifetime: ServiceLifetime
  readonly #slack: () => number

  constructor(deps: SwapperDeps, lifetime: ServiceLifetime, slack: () => number) {
    this.#deps = deps
    this.#lifetime = lifetime
    this.#slack = slack
  }

  /** Allocates the id of a new segment, if the disk has space for `bytes`. */
  async takeId(bytes: number): Promise<SegmentId> {
    const { freeBytes } = await this.#deps.logManager.io.disk.space()
    if (freeBytes < bytes + freeBytesMin)
      throw new TidelogError('DISK_FULL', 'there is no disk space for a new segment')
    const outcome = await this.#deps.propose({ do: 'takeSegmentId' })
    if (!outcome.ok) throw new TidelogError('REFUSED', outcome.message)
    return outcome.value as SegmentId
  }

  /** Removes the files of a new segment that will not be used. */
  async discard(partition: PartitionId, { id, base }: Pick<CompactedSegment, 'id' | 'base'>): Promise<void> {
    const staged = { partition, id, base }
    this.#deps.replicas.staged.add(staged)
    await this.#deps.replicas.staged.discard(staged)
  }

  /**
   * Sends a compacted segment to the other replicas and swaps it in for the old segments. If the command's outcome is
   * unknown, the partition's metadata shows whether the command was applied.
   */
  async replace(id: PartitionId, swap: Swap): Promise<boolean> {
    const { made, check } = swap
    this.#deps.replicas.staged.add({ partition: id, id: made.id, base: made.base })
    const given = this.#senderFor(id, made, check)
    try {
      await given?.replicas.give(given.to).catch(async error => {
        given.replicas.end()
        // No metadata command refers to the new segment yet, so its files can be deleted.
        if (!isClosed(error)) await this.discard(id, made)
        throw error
      })
      return await this.#propose(id, swap, given?.replicas ?? null)
    } finally {
      given?.replicas.end()
    }
  }

  /**
   * Proposes the swap of the compacted segment until the outcome is known. A command applies to one version of the
   * partition's metadata. While the outcome is unknown and that version is current, the command may yet be applied and
   * need the local files. So before the files are deleted, a no-op command raises the version.
   */
  async #propose(id: PartitionId, swap: Swap, given: CompactedReplicaSender | null): Promise<boolean> {
    const { node, propose } = this.#deps
    const { made } = swap
    const { id: segment, old } = made
    let undecided = -1
    let isRefused = false
    for (;;) {
      const record = node().metadata.partition(id)
      if (record?.chain.some(one => one.id === segment) === true) return true
      const isWanted = !isRefused && record !== null && swap.isWanted(record)
      const replicas = isWanted ? await this.#holders(record.version, given) : []
      const wanted = modelOf(record, old)?.ackQuorum ?? 1
      const isReplacing = isWanted && replicas.length >= wanted
      if (record === null || (!isReplacing && record.version !== undecided)) {
        given?.end()
        await this.discard(id, made)
        if (!isWanted) return false
        throw new TidelogError('OVERLOADED', `${replicas.length} of ${wanted} nodes took the new segment`)
      }
      const about = { topicId: id.topicId, partition: id.index, version: record.version }
      const outcome = await propose(
        isReplacing
          ? replacement(about, record, swap, replicas)
          : { do: 'advanceStart', ...about, offset: record.logStartOffset },
      ).catch(error => {
        if (isUndecided(error)) return null
        throw error
      })
      if (isReplacing && outcome?.ok === true) return true
      if (outcome === null) undecided = record.version
      else if (!outcome.ok && outcome.error !== 'STALE') isRefused = true
      // If the node stops here, the new files stay, and the next start decides whether to keep them.
      await this.#lifetime.sleep(staleMs)
    }
  }

  /** The nodes that have the complete new segment, this node first. */
  async #holders(version: number, given: CompactedReplicaSender | null): Promise<Replica[]> {
    const { nodeId, diskId, incarnation } = this.#deps.node().peer
    return [{ nodeId, diskId, incarnation }, ...((await given?.vouched(version)) ?? [])]
  }

  /**
   * Prepares sending the compacted segment to the other live nodes that have the old segments. Null if there are no
   * such nodes.
   */
  #senderFor(
    id: PartitionId,
    made: CompactedSegment,
    check: () => void,
  ): { replicas: CompactedReplicaSender; to: NodeId[] } | null {
    const { node, others, logManager } = this.#deps
    const ask = others()?.ask
    const newest = modelOf(node().metadata.partition(id), made.old)
    const holders = newest?.complete ?? newest?.replicas.map(({ nodeId }) => nodeId) ?? []
    const to = holders.filter(one => one !== node().peer.nodeId && node().isLive(one))
    if (ask === undefined || newest === undefined || to.length === 0) return null
    const deps = { logManager, ask, check, slack: this.#slack, needed: newest.ackQuorum - 1 }
    return { replicas: new CompactedReplicaSender(deps, id, made), to }
  }
}

/**
 * Returns the segment whose replicas and quorum the compacted segment inherits: the newest old segment, or the open
 * segment if the data moves from the object store back to disk.
 */
function modelOf(record: PartitionRecord | null, old: readonly SegmentId[]): Segment | undefined {
  const newest = record?.chain.find(({ id }) => id === old.at(-1))
  return newest !== undefined && isReleased(newest) ? record?.chain.at(-1) : newest
}

/**
 * Builds the command that swaps in the new segment. Uses `replaceSealed`, which earlier releases know, where
 * that is enough. This node is the first of `replicas`.
 */
function replacement(
  about: Pick<CommandOf<'rewriteSealed'>, 'topicId' | 'partition' | 'version'>,
  { chain }: PartitionRecord,
  { made: { id, bytes, maxTimestamp, checksum, old, cleanedTo }, archive = [], keepsPlace = false }: Swap,
  replicas: readonly Replica[],
): Command {
  const compacted = { id, bytes, maxTimestamp, checksum, replicas }
  const run = chain.filter(one => old.includes(one.id))
  const isMerge = keepsPlace || archive.length > 0 || spansEpochs(run)
  if (!isMerge && !run.some(isReleased)) return { do: 'replaceSealed', ...about, old, compacted }
  const name = isMerge ? 'mergeSealed' : 'rewriteSealed'
  return { do: name, ...about, old, ...compacted, proposer: replicas[0] as Replica, cleanedTo, archive }
}
