/**
 * Handles a node that was restored from a backup, in a cluster whose metadata may come from an older or newer backup of
 * another node. It logs which of its records are missing. Beside a node of release 0.8.0 or earlier, it also corrects the
 * metadata about its replicas; otherwise `restore/settler.ts` does.
 */
import type { NodeId, SegmentId } from '../../base/ids.ts'
import type { RestoredSegment } from '../../chain/events.ts'
import {
  isReplica,
  leaderEpochsPerGeneration,
  type PartitionId,
  partitionKey,
  type Replica,
  type Segment,
  uploadedEnd,
} from '../../chain/segment.ts'
import type { Command } from '../../cluster/commands.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import { type Clock, sleep, type Timer } from '../../io/clock.ts'
import type { Node } from '../../node/node.ts'
import { type Survey, surveyApi } from '../api/recovery-requests.ts'
import type { RemoteReplicas } from '../api/storage.ts'
import { untilDecided } from '../api/until-decided.ts'

export interface RestoredReplicaReconcilerDeps {
  readonly clock: Clock
  readonly node: () => Pick<Node, 'metadata' | 'peer' | 'connectedPeers'>
  readonly others: () => RemoteReplicas | null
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

/** A sealed segment that has this node among its replicas, and what this disk has of it. */
interface Sealed {
  readonly id: PartitionId
  readonly segment: Segment
  readonly held: RestoredSegment | undefined
}

type Length = Pick<Survey['replicas'][number], 'end' | 'bytes'>
/** The replicas of each node that runs. Null if it has not responded. */
type Lengths = Map<NodeId, ReadonlyMap<SegmentId, Length | 'corrupt'> | null>

const checkMs = 1000
const othersMs = 1000
const survey = { msMax: 10_000, attemptsMax: 3 }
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
  }

  /**
   * Corrects the metadata with the commands that release 0.8.0 knows. Returns false if a node that is silent, or of an
   * even earlier release, prevents that; the next start tries again.
   */
  async reconcile(): Promise<boolean> {
    const { clock, warn } = this.#deps
    const lost: string[] = []
    let isDone = true
    await this.#forEach(this.#sealed(), one => this.#addIfWhole(one))
    if (this.#sealed().some(isShort)) {
      // Give other nodes time to record their complete replicas, from which this node may then get the records that it
      // lacks.
      await sleep(clock, othersMs)
      const short = new Set(this.#sealed().flatMap(one => (isShort(one) ? one.segment.id : [])))
      const lengths = await this.#survey([...short])
      isDone = await this.#forEach(this.#sealed(), one =>
        isShort(one) && short.has(one.segment.id) ? this.#shorten(one, lengths, lost) : this.#addIfWhole(one),
      )
    }
    if (lost.length > 0) warn(`missing, as the backups of their replicas are older than they are: ${listOf(lost)}`)
    if (!isDone)
      warn('replicas of this backup are incomplete, which cannot be recorded yet; restart this node once all run')
    return isDone
  }

  close(): void {
    this.#timer?.cancel()
    this.#pending = []
  }

  #sealed(): Sealed[] {
    const { metadata, peer } = this.#deps.node()
    const held = new Map(this.#deps.replicas().map(one => [one.segment, one]))
    return metadata
      .allPartitions()
      .flatMap(id =>
        (metadata.partition(id)?.chain ?? [])
          .filter(segment => segment.state === 'sealed' && isReplica(segment, peer))
          .map(segment => ({ id, segment, held: held.get(segment.id) })),
      )
  }

  async #forEach(all: readonly Sealed[], correct: (one: Sealed) => Promise<boolean>): Promise<boolean> {
    let isDone = true
    for (let from = 0; from < all.length; from += proposalsMax) {
      if ((await Promise.all(all.slice(from, from + proposalsMax).map(correct))).includes(false)) isDone = false
    }
    return isDone
  }

  async #addIfWhole(sealed: Sealed): Promise<boolean> {
    const [{ segment, held }, { peer }] = [sealed, this.#deps.node()]
    if (!segment.complete?.includes(peer.nodeId) && held?.standing === 'clean' && held.sealedEnd === segment.end)
      await this.#propose({ do: 'addReplica', ...addressOf(sealed), replica: peer })
    return true
  }

  async #survey(segments: SegmentId[]): Promise<Lengths> {
    const { clock, node, others } = this.#deps
    const request = { segments, unknownFrom: Number.MAX_SAFE_INTEGER }
    const lengths: Lengths = new Map()
    const asking = node().connectedPeers.map(async ({ nodeId }) => {
      for (let attempt = 0; attempt < survey.attemptsMax && !lengths.get(nodeId); attempt++) {
        if (attempt > 0) await sleep(clock, othersMs)
        const response = await others()?.ask?.(nodeId, surveyApi, request, survey.msMax)
        lengths.set(nodeId, response ? lengthsIn(response) : null)
      }
    })
    await Promise.all(asking)
    return lengths
  }

  /** Records that this node's replica is short, and adds the offsets that are lost as a result to `lost`. */
  async #shorten(sealed: Sealed, lengths: Lengths, lost: string[]): Promise<boolean> {
    const [{ id, segment, held }, { metadata, peer }] = [sealed, this.#deps.node()]
    const isListed = segment.complete?.includes(peer.nodeId) === true
    // A node that has not responded may have the longest replica. Continue only if it is listed as complete, because
    // this node's report then gives up no records.
    const silent = segment.replicas.filter(({ nodeId }) => lengths.get(nodeId) === null)
    if (silent.some(({ nodeId }) => !segment.complete?.includes(nodeId))) return !isListed
    const own = { replica: peer, end: held?.end ?? segment.base, bytes: held?.bytes ?? 0 }
    const longest = longestOf(segment, metadata, own, lengths)
    const commands = [
      ...(longest === null ? [] : [{ do: 'keepLongestReplica', ...longest } as const]),
      ...(isListed ? [{ do: 'shortenReplica', ...own } as const] : []),
    ]
    for (const command of commands) {
      const outcome = await this.#propose({ ...command, ...addressOf(sealed) })
      if (!outcome.ok && outcome.error !== 'FEATURE') continue
      const name = `${metadata.topics.get(id.topicId)?.name}-${id.index}`
      if (outcome.ok && outcome.value > 0)
        lost.push(`offsets ${Math.max(command.end, uploadedEnd(segment))} to ${segment.end! - 1} of ${name}`)
      return outcome.ok
    }
    return true
  }

  #propose(command: Command): Promise<Outcome> {
    return untilDecided(this.#deps.clock, () => this.#deps.propose(command))
  }

  /**
   * Logs the records that this node's backup has but the restored cluster lacks. In the restored cluster, a partition
   * continues at the base offset of its first segment with a leader epoch of the new generation.
   */
  logMissing(): void {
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
    if (this.#pending.length > 0) this.#timer = this.#deps.clock.setTimer(checkMs, () => this.logMissing())
  }
}

const isShort = ({ segment, held }: Sealed) => (held?.end ?? segment.base) < segment.end!
const addressOf = ({ id, segment }: Sealed) => ({ topicId: id.topicId, partition: id.index, segment: segment.id })

/**
 * Returns the longest replica if `shortenReplica` alone could lose records, since that keeps only what the last node to
 * report has. Returns null otherwise, and while a replica that is listed as complete may really be complete.
 */
function longestOf(
  segment: Segment,
  { nodes }: Metadata,
  own: Length & { readonly replica: Replica },
  lengths: Lengths,
) {
  const known: (typeof own)[] = []
  const isListed = ({ nodeId }: Replica) => segment.complete?.includes(nodeId) === true
  for (const replica of segment.replicas.filter(({ nodeId, diskId }) => nodes.get(nodeId)?.diskId === diskId)) {
    const held = lengths.get(replica.nodeId)
    const length = held && (held.get(segment.id) ?? { end: segment.base, bytes: 0 })
    if (replica.nodeId === own.replica.nodeId) known.push(own)
    else if (length && length !== 'corrupt') known.push({ replica, end: length.end, bytes: length.bytes })
    else if (isListed(replica)) return null
  }
  const [longest = own] = known.sort((a, b) => b.end - a.end)
  const [listed, sealedEnd] = [known.filter(({ replica }) => isListed(replica)), segment.end!]
  const savesRecords = listed.some(({ end }) => Math.max(end, uploadedEnd(segment)) < longest.end)
  if (!savesRecords || listed.some(({ end }) => end >= sealedEnd)) return null
  return { ...longest, sealedEnd, short: listed.map(({ replica }) => replica.nodeId) }
}

function lengthsIn({ replicas, corrupt }: Survey) {
  const lengths = new Map<SegmentId, Length | 'corrupt'>(replicas.map(one => [one.segment, one]))
  for (const segment of corrupt) lengths.set(segment, 'corrupt')
  return lengths
}

export function listOf(items: readonly string[]): string {
  const more = items.length > namedMax ? `, and ${items.length - namedMax} more` : ''
  return `${items.slice(0, namedMax).join(', ')}${more}`
}
