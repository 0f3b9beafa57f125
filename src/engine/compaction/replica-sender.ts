/**
 * Sends a segment that this node has compacted to other nodes, so that it has enough replicas before the old segments
 * are deleted. A node that does not respond is skipped, and gets its replica later through normal repair.
 */
import type { NodeId } from '../../base/ids.ts'
import type { PartitionId, Replica } from '../../chain/segment.ts'
import type { Timer } from '../../io/clock.ts'
import { CompactionPace } from '../../log/compaction/pace.ts'
import type { CompactedSegment } from '../../log/compaction/round.ts'
import { folderOfPartition, segmentPath } from '../../log/disk/paths.ts'
import type { LogManager } from '../../log/log-manager.ts'
import type { AskNode } from '../../wire/internal/peer-api.ts'
import { pieceApi, vouchApi } from './staging-requests.ts'

export interface ReplicaSenderDeps {
  readonly logManager: LogManager
  /** The number of other nodes that must have the segment. */
  readonly needed: number
  readonly ask: AskNode
  readonly slack: () => number
  /** Throws if the compaction round has been abandoned. */
  readonly check: () => void
}

const pieceMsMax = 10_000
/**
 * The slowest expected read speed, for the timeout of a confirmation: the receiver reads the whole segment to verify
 * it.
 */
const bytesPerMsMin = 4096
/**
 * Once enough nodes have responded, the sender waits for the rest as long again as it has already waited, plus this
 * much. The limit is needed because a node that was just partitioned still counts as alive for a while. A skipped node
 * gets its replica later.
 */
const lateMsMin = 1000

export class CompactedReplicaSender {
  readonly #deps: ReplicaSenderDeps
  readonly #about: PartitionId & { readonly segment: number; readonly base: number }
  readonly #made: CompactedSegment
  #holders: readonly NodeId[] = []
  #isOver = false

  constructor(deps: ReplicaSenderDeps, { topicId, index }: PartitionId, made: CompactedSegment) {
    this.#deps = deps
    this.#made = made
    this.#about = { topicId, index, segment: made.id, base: made.base }
  }

  /** Sends the files to all of these nodes in parallel. */
  async give(to: readonly NodeId[]): Promise<void> {
    this.#holders = await this.#enough(to.map(async nodeId => ((await this.#giveOne(nodeId)) ? nodeId : null)))
  }

  /**
   * Returns the replicas whose nodes confirm that they have the whole segment, and will keep it while a command for
   * this `version` of the partition's metadata can still add it.
   */
  async vouched(version: number): Promise<Replica[]> {
    const { bytes, checksum } = this.#made
    const waitMs = pieceMsMax + bytes / bytesPerMsMin
    const replicas = await this.#enough(
      this.#holders.map(async nodeId => {
        const said = { ...this.#about, version, bytes, checksum, behindPercent: this.#behindPercent }
        const answer = await this.#deps.ask(nodeId, vouchApi, said, waitMs)
        return answer?.errorCode === 0 ? { nodeId, diskId: answer.diskId, incarnation: answer.incarnation } : null
      }),
    )
    this.#holders = replicas.map(({ nodeId }) => nodeId)
    return replicas
  }

  /** Abandons the transfers in progress. The files are not opened again afterwards, so they may be removed. */
  end(): void {
    this.#isOver = true
  }

  /**
   * Collects the successful results. Waits for all attempts, but only for a grace period once enough have succeeded.
   */
  async #enough<T>(attempts: readonly Promise<T | null>[]): Promise<T[]> {
    const { needed, logManager } = this.#deps
    const found: T[] = []
    const { promise: late, resolve: stop } = Promise.withResolvers<void>()
    const { clock } = logManager.io
    const beganMs = clock.monotonicMs()
    let timer: Timer | null = null
    const note = (result: T | null) => {
      if (result !== null) found.push(result)
      if (found.length >= Math.max(needed, 1)) timer ??= clock.setTimer(clock.monotonicMs() - beganMs + lateMsMin, stop)
    }
    try {
      await Promise.race([Promise.all(attempts.map(attempt => attempt.then(note))), late])
    } finally {
      ;(timer as Timer | null)?.cancel()
    }
    return [...found]
  }

  get #behindPercent(): number {
    return Math.round(100 * (1 - this.#deps.slack()))
  }

  async #giveOne(nodeId: NodeId): Promise<boolean> {
    const { logManager, ask, check, slack } = this.#deps
    // The size of a piece follows the link and the receiver's disk, because forwarded requests queue behind it.
    const pace = new CompactionPace(logManager, slack)
    const { topicId, index } = this.#about
    const path = segmentPath(folderOfPartition(topicId, index), this.#made)
    for (const ending of ['log', 'seal'] as const) {
      if (this.#isOver) return false
      const size = await logManager.descriptors.use(`${path}.${ending}`, 'read', file => file.size())
      for (let position = 0; position < size; ) {
        check()
        const data = Buffer.allocUnsafe(Math.min(pace.pieceBytes, size - position))
        await pace.read(data.length, async () => {
          if (!this.#isOver)
            await logManager.descriptors.use(`${path}.${ending}`, 'read', file => file.read(data, position))
        })
        if (this.#isOver) return false
        const piece = { ...this.#about, isSeal: ending === 'seal', position, data, behindPercent: this.#behindPercent }
        const answer = await pace.timed('write', data.length, () => ask(nodeId, pieceApi, piece, pieceMsMax))
        if (answer?.errorCode !== 0) return false
        position += data.length
      }
    }
    return true
  }
}
