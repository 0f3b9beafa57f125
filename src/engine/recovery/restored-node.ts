/**
 * Handles a node that was restored from a backup, in a cluster whose metadata may come from an older or newer backup of
 * another node. It corrects the metadata about this node's replicas, and logs which records are missing.
 */
import type { RestoredSegment } from '../../chain/events.ts'
import {
  isReplica,
  leaderEpochsPerGeneration,
  type PartitionId,
  partitionKey,
  uploadedEnd,
} from '../../chain/segment.ts'
import type { Command } from '../../cluster/commands.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import { type Clock, sleep, type Timer } from '../../io/clock.ts'
import type { Node } from '../../node/node.ts'
import { untilDecided } from '../api/until-decided.ts'

export interface RestoredReplicaReconcilerDeps {
  readonly clock: Clock
  readonly node: () => Pick<Node, 'metadata' | 'peer'>
  /** All replicas that are currently on this disk. */
  readonly replicas: () => readonly RestoredSegment[]
  readonly propose: (command: Command) => Promise<Outcome>
  readonly warn: (message: string) => void
}

/** A partition's leader epoch and end offset in this node's backup. */
interface BackedUp {
  readonly id: PartitionId
  readonly name: string
  readonly leaderEpoch: number
  readonly end: number
}

interface Correction {
  readonly command: Command
  /** A description of the offsets that are lost if this was the last complete replica. */
  readonly loss: string | null
}

const checkMs = 1000
const othersMs = 1000
const proposalsMax = 64
/** The maximum number of items named in one log line. */
const namedMax = 50

export class RestoredReplicaReconciler {
  readonly #deps: RestoredReplicaReconcilerDeps
  /** The partitions whose first offset in the new generation is not known yet. */
  #pending: readonly BackedUp[]
  #timer: Timer | null = null

  /** `own` is the metadata in this node's backup. */
  constructor(deps: RestoredReplicaReconcilerDeps, own: Metadata) {
    this.#deps = deps
    const held = deps.replicas().filter(({ base, end }) => end > base)
    const byPartition = Map.groupBy(held, ({ partition }) => partitionKey(partition))
    this.#pending = own.allPartitions().flatMap(id => {
      const end = byPartition.get(partitionKey(id))?.reduce((most, one) => Math.max(most, one.end), 0)
      const name = `${own.topics.get(id.topicId)?.name}-${id.index}`
      return end === undefined ? [] : [{ id, name, end, leaderEpoch: own.partition(id)?.leaderEpoch ?? 0 }]
    })
    deps.warn(
      'this node starts from a backup: records written after the earliest backup of the cluster may be missing, and each node logs those that its own backup has. To lose the fewest, start all nodes within 10 s of each other, or the newest backup first',
    )
  }

  /**
   * Corrects the metadata once the new generation has begun. Returns false if a node of an earlier release prevents
   * that; the next start tries again.
   */
  async reconcile(): Promise<boolean> {
    const { clock, warn } = this.#deps
    this.#check()
    const lost: string[] = []
    const isShort = ({ command }: Correction) => command.do === 'shortenReplica'
    const first = this.#corrections()
    let isDone = await this.#record(
      first.filter(one => !isShort(one)),
      lost,
    )
    if (first.some(isShort)) {
      // Give other nodes time to record their complete replicas, from which this node may then get the records that it
      // lacks.
      await sleep(clock, othersMs)
      isDone = await this.#record(this.#corrections(), lost)
    }
    if (lost.length > 0) warn(`missing, as the backups of their replicas are older than they are: ${listOf(lost)}`)
    if (!isDone)
      warn('replicas of this backup are incomplete, which cannot be recorded yet; restart this node once all run')
    return isDone
  }

  /**
   * Proposes the corrections of the replica metadata, and adds the offset ranges that are lost as a result to `lost`.
   */
  async #record(corrections: readonly Correction[], lost: string[]): Promise<boolean> {
    const { clock, propose } = this.#deps
    let isDone = true
    for (let from = 0; from < corrections.length; from += proposalsMax) {
      const some = corrections.slice(from, from + proposalsMax).map(async ({ command, loss }) => {
        const outcome = await untilDecided(clock, () => propose(command))
        if (outcome.ok && loss !== null && outcome.value > 0) lost.push(loss)
        if (!outcome.ok && outcome.error === 'FEATURE') isDone = false
      })
      await Promise.all(some)
    }
    return isDone
  }

  close(): void {
    this.#timer?.cancel()
    this.#pending = []
  }

  /**
   * Builds the metadata commands for sealed segments whose replica on this disk is shorter than the metadata says, or
   * is complete but not listed as complete.
   */
  #corrections(): Correction[] {
    const { metadata, peer: replica } = this.#deps.node()
    const held = new Map(this.#deps.replicas().map(one => [one.segment, one]))
    return metadata.allPartitions().flatMap(id =>
      (metadata.partition(id)?.chain ?? []).flatMap((segment): Correction[] => {
        if (segment.state !== 'sealed' || segment.end === null || !isReplica(segment, replica)) return []
        const { end = segment.base, bytes = 0, standing } = held.get(segment.id) ?? {}
        const about = { topicId: id.topicId, partition: id.index, segment: segment.id, replica }
        if (segment.complete?.includes(replica.nodeId) !== true) {
          const isWhole = standing === 'clean' && held.get(segment.id)?.sealedEnd === segment.end
          return isWhole ? [{ command: { do: 'addReplica', ...about }, loss: null }] : []
        }
        if (end >= segment.end) return []
        const name = `${metadata.topics.get(id.topicId)?.name}-${id.index}`
        const loss = `offsets ${Math.max(end, uploadedEnd(segment))} to ${segment.end - 1} of ${name}`
        return [{ command: { do: 'shortenReplica', ...about, end, bytes }, loss }]
      }),
    )
  }

  /**
   * Logs the records that this node's backup has but the restored cluster lacks. In the restored cluster, a partition
   * continues at the base offset of its first segment with a leader epoch of the new generation.
   */
  #check(): void {
    const { metadata } = this.#deps.node()
    const missing: string[] = []
    this.#pending = this.#pending.filter(({ id, name, leaderEpoch, end }) => {
      const chain = metadata.partition(id)?.chain
      const isNew = (segment: { readonly leaderEpoch: number }) =>
        segment.leaderEpoch - leaderEpoch >= leaderEpochsPerGeneration / 2
      const last = chain?.at(-1)
      if (chain !== undefined && (last === undefined || !isNew(last))) return true
      const goesOnAt = chain?.find(isNew)?.base
      if (goesOnAt === undefined) missing.push(`all of ${name}`)
      else if (goesOnAt < end) missing.push(`offsets ${goesOnAt} to ${end - 1} of ${name}`)
      return false
    })
    if (missing.length > 0) {
      this.#deps.warn(
        `missing although this node's backup has them, as the cluster continued from another backup: ${listOf(missing)}`,
      )
    }
    if (this.#pending.length > 0) this.#timer = this.#deps.clock.setTimer(checkMs, () => this.#check())
  }
}

export function listOf(items: readonly string[]): string {
  const more = items.length > namedMax ? `, and ${items.length - namedMax} more` : ''
  return `${items.slice(0, namedMax).join(', ')}${more}`
}
