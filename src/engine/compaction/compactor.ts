/**
 * The worker of log compaction. One partition at a time, the dirtiest of those that are this node's (`cluster/compacting-node.ts`) and due, is written anew
 * beside what there is (`log/compaction/`), and the metadata is told to put the new segments in the place of the old:
 *
 *     takeSegmentId → files written and synced → replaceSealed → the old files go, after file.delete.delay.ms
 *
 * Segments in the object store are read from there and replaced there instead (`round-store.ts`).
 *
 * Until the last command nothing has changed for anybody, so a crash, a full disk or a change of leader costs the work and nothing else.
 * Reads go over from the old to the new between two steps of this node.
 */

import { systemCode, TidelogError } from '../../base/errors.ts'
import type { NodeId, SegmentId } from '../../base/ids.ts'
import {
  isReleased,
  isReplica,
  isStored,
  type PartitionId,
  type Partition as PartitionRecord,
  type Replica,
  type Segment,
  writesToCache,
} from '../../chain/segment.ts'
import { type Command, type CommandOf, diskless } from '../../cluster/commands.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import { type CompactionSettings, compactionSettings } from '../../config/compaction-settings.ts'
import type { Timer } from '../../io/clock.ts'
import { sleep } from '../../io/clock.ts'
import type { LastOfProducer } from '../../io/compaction.ts'
import type { Compute } from '../../io/compute.ts'
import { isStoreError } from '../../io/object-store.ts'
import { StepMeter } from '../../io/steps.ts'
import type { Plan } from '../../log/compaction/plan.ts'
import { type Made, runRound, Unwanted } from '../../log/compaction/round.ts'
import type { LogStore } from '../../log/log-store.ts'
import { newestBatch } from '../../log/producers.ts'
import type { Node } from '../../node/node.ts'
import type { StoredCopies } from '../../node/stored-copies.ts'
import type { BrokerEvent } from '../api/events.ts'
import { canWait, isFatal, isUndecided } from '../api/faults.ts'
import type { OtherCopies, PartitionStore, Topic } from '../api/storage.ts'
import type { RewriteParts } from '../rewriting/rewrite.ts'
import { compactsHere, type PlannerParts, placeOf, prospectOf } from './planner.ts'
import { ReceivedCopies } from './replica-receiver.ts'
import { GivenCopies } from './replica-sender.ts'
import { prepareStore, roundStoreOf } from './round-store.ts'

export interface CompactorParts {
  readonly store: LogStore
  readonly copies: StoredCopies
  readonly compute: Compute
  /** Left out for the defaults. */
  readonly settings: CompactionSettings | undefined
  readonly node: () => Node
  /** Null where there are no other nodes. */
  readonly others: () => OtherCopies | null
  readonly topics: () => readonly Topic[]
  /** Left out without an object store. */
  readonly rewriting?: RewriteParts | undefined
  /** Raises the cluster's feature level where the command needs that. */
  readonly propose: (command: Command) => Promise<Outcome>
  readonly onEvent: (event: BrokerEvent) => void
  readonly fail: (error: unknown) => void
}

/** What has become of partitions since the start. */
export interface CompactionCounts {
  readonly rounds: number
  /** That were written anew. */
  readonly segments: number
  /** That went. */
  readonly records: number
  readonly bytes: number
}

interface Candidate {
  readonly topic: Topic
  readonly partition: PartitionStore
  readonly id: PartitionId
  readonly plan: Plan
}

/** A partition that could not be compacted is left alone for so long: the disk was full; or what it holds is damaged. */
const failedAgainMs = 60_000
const damagedAgainMs = 3_600_000
/** After the object store has failed a round, it is left alone for so many times log.cleaner.backoff.ms. */
const storeRests = 4
/** However soon a partition needs the next look; each look goes through all partitions. */
const lookMsMin = 1000
/** Before the record is looked at again that others have changed. */
const staleMs = 50
/** Room that is left to the journal and to others, besides the new segment. */
const freeBytesMin = 64 << 20

export class Compactor {
  counts: CompactionCounts = { rounds: 0, segments: 0, records: 0, bytes: 0 }
  /** What other nodes have compacted. */
  readonly received: ReceivedCopies
  readonly #parts: CompactorParts
  readonly #settings: CompactionSettings
  /** Until when a partition is left alone. */
  readonly #postponed = new Map<string, number>()
  /** Why a round that is due cannot begin, as it was logged last. */
  readonly #obstacles = new WeakMap<PartitionStore, string>()
  /** As of the last look: how soon a partition needs the next. */
  #againMs = 0
  #timer: Timer | null = null
  /** The log.cleaner.backoff.ms with which it began to rest; null while it works. */
  #restsForMs: number | null = null
  #working: Promise<void> | null = null
  #wake: (() => void) | null = null
  #isClosed = false
  /** A round has waited for the object store in vain. Until then no other does, so that replicated topics get their turn. */
  #storeAgainMs = 0

  constructor(parts: CompactorParts) {
    this.#parts = parts
    this.#settings = parts.settings ?? compactionSettings
    this.received = new ReceivedCopies(parts, this.#settings.silentMsMax)
  }

  /** The cluster knows this boot. */
  start(): void {
    if (!this.#isClosed && this.#working === null) this.#look()
  }

  /** Resolves when nothing of it touches the disk any more. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#timer?.cancel()
    this.#wake?.()
    await this.#working
  }

  /** Ends a rest that began under a longer log.cleaner.backoff.ms than holds now. */
  settingsChanged(): void {
    if (this.#isClosed || this.#restsForMs === null || this.#restsForMs <= this.#settings.idleMs) return
    this.#timer?.cancel()
    this.#postponed.clear()
    this.#timer = this.#parts.store.io.clock.setTimer(0, () => this.#look())
    this.#restsForMs = null
  }

  #look(): void {
    this.#restsForMs = null
    this.#working = this.#work()
      .catch(error => {
        if (!isClosed(error)) this.#parts.fail(error)
      })
      .finally(() => {
        if (this.#isClosed) return
        this.#restsForMs = this.#settings.idleMs
        const waitMs = Math.min(this.#settings.idleMs, Math.max(this.#againMs, lookMsMin))
        this.#timer = this.#parts.store.io.clock.setTimer(waitMs, () => this.#look())
      })
  }

  /** Until nothing is due any more. */
  async #work(): Promise<void> {
    this.#againMs = Number.POSITIVE_INFINITY
    await this.#tidyUp()
    while (this.#settings.isOn) {
      const next = await this.#dirtiest()
      if (next === null || this.#isClosed) return
      await this.#compact(next)
    }
  }

  async #tidyUp(): Promise<void> {
    try {
      // A member is registered by the leader's word, and may know the chain as its last snapshot has it: without what it compacted since.
      if (this.#parts.node().chain?.isCurrent === true) await this.#parts.copies.staged.discardFormer()
      await this.received.sweep()
    } catch (error) {
      // What is left goes at the next look.
      if (!canWait(error)) throw error
    }
  }

  async #dirtiest(): Promise<Candidate | null> {
    const nowMs = this.#parts.store.io.clock.monotonicMs()
    let dirtiest: Candidate | null = null
    const meter = new StepMeter()
    for (const topic of this.#parts.topics()) {
      if (!topic.settings.compacts || topic.internal) continue
      for (const partition of topic.partitions) {
        const id = { topicId: topic.id, index: partition.index }
        if ((this.#postponed.get(keyOf(id)) ?? 0) > nowMs) continue
        if (!partition.isReady && !compactsHere(this.#planning, partition, id)) continue
        const plan = await this.#planOf(topic, partition, id).catch(error =>
          this.#leave({ topic, partition, id }, error),
        )
        const segments = this.#parts.node().metadata.partition(id)?.chain.length ?? 1
        if (meter.isFullWith(segments)) await sleep(this.#parts.store.io.clock, 0)
        if (this.#isClosed) return null
        if (plan === null) continue
        if (dirtiest === null || plan.dirtyRatio > dirtiest.plan.dirtyRatio) dirtiest = { topic, partition, id, plan }
      }
    }
    return dirtiest
  }

  /** Null where no round is due, or where it cannot begin: each reason for that is logged once. */
  async #planOf(topic: Topic, partition: PartitionStore, id: PartitionId): Promise<Plan | null> {
    const { onEvent, rewriting, node } = this.#parts
    // Where the brokers' defaults made it a compacted or a tiered topic, no command has raised the level, and its uploads wait for that.
    if (topic.settings.isTiered && rewriting !== undefined && node().metadata.featureLevel < diskless)
      await prepareStore(rewriting)
    const { plan, obstacle: why, againMs } = await prospectOf(this.#planning, topic.settings, partition, id)
    if (plan === null) this.#againMs = Math.min(this.#againMs, againMs)
    if (why === null) this.#obstacles.delete(partition)
    else if (this.#obstacles.get(partition) !== why) {
      this.#obstacles.set(partition, why)
      onEvent({ event: 'compaction failed', topic: topic.name, partition: partition.index, why })
    }
    return plan
  }

  get #planning(): PlannerParts {
    const { store, copies, node, rewriting } = this.#parts
    const { clock } = store.io
    const isStoreOpen = rewriting?.isOpen() === true && clock.monotonicMs() >= this.#storeAgainMs
    return { clock, node: node(), copies, isStoreOpen }
  }

  /** A replica's core forgets them at a restart; its log does not. */
  #producersOf(partition: PartitionStore, id: PartitionId): LastOfProducer[] {
    if (partition.isReady)
      return partition.producers().map(({ producerId, producerEpoch: epoch, end }) => ({ producerId, epoch, end }))
    const open = this.#parts.node().metadata.partition(id)?.chain.at(-1)
    const stored = open === undefined ? undefined : this.#parts.copies.find(open.id)
    const known = stored?.log.producersOf(stored.copy)
    if (known == null) throw new Unwanted()
    return known.map(one => ({ producerId: one.producerId, epoch: one.epoch, end: newestBatch(one)?.end ?? null }))
  }

  async #compact(candidate: Candidate): Promise<void> {
    const { topic, partition, id, plan } = candidate
    const { compute } = this.#parts
    try {
      const log = this.#parts.copies.logOf(id)
      const { segmentBytes, indexIntervalBytes, deleteRetentionMs } = topic.settings
      const isWanted = (record: PartitionRecord, old: readonly SegmentId[]) => this.#isWanted(id, record, old, 'store')
      const done = await runRound(plan, {
        store: await roundStoreOf(this.#parts.rewriting ?? null, id, plan, isWanted),
        log,
        compute,
        mapBytesMax: this.#settings.mapBytesMax,
        segmentBytes,
        indexIntervalBytes,
        deleteRetentionMs,
        abortedIn: (from, to) => partition.abortedIn(from, to),
        producers: this.#producersOf(partition, id),
        check: () => this.#check(partition, id),
        takeId: () => this.#takeId(plan, segmentBytes),
        replace: made => this.#replace(id, made, () => this.#check(partition, id)),
        discard: segment => this.#discard(id, segment),
      })
      const { rounds, segments, records, bytes } = this.counts
      this.counts = {
        rounds: rounds + 1,
        segments: segments + done.segments,
        records: records + done.records,
        bytes: bytes + done.bytes,
      }
      // Nothing came of it: the record has changed under it, or the map is too small for one record.
      if (done.segments === 0) this.#postpone(id, this.#settings.idleMs)
      else this.#parts.onEvent({ event: 'compaction', topic: topic.name, partition: partition.index, ...done })
    } catch (error) {
      if ((isStoreError(error) || isUndecided(error)) && plan.segments.some(({ place }) => place !== 'disk'))
        this.#storeAgainMs = this.#parts.store.io.clock.monotonicMs() + storeRests * this.#settings.idleMs
      this.#leave(candidate, error)
    }
  }

  /** What is wrong with one partition keeps no other from its turn. */
  #leave({ topic, partition, id }: Omit<Candidate, 'plan'>, error: unknown): null {
    if (isFatal(error) || isClosed(error)) throw error
    if (this.#isClosed) return null
    if (error instanceof Unwanted) {
      // A round may end so before it has waited for anything: at once again would never leave the event loop.
      this.#postpone(id, staleMs)
      return null
    }
    const code = error instanceof TidelogError ? error.code : systemCode(error)
    const why = error instanceof Error ? error.message : String(error)
    const isDamaged = code === 'CORRUPT' || code === 'ENOENT'
    const isSoonOver = code === 'OVERLOADED' || isStoreError(error) || (isDamaged && this.#haveRepaired(id, why))
    // Others are looked for before the next round begins.
    this.#postpone(id, isSoonOver ? this.#settings.idleMs : isDamaged ? damagedAgainMs : failedAgainMs)
    this.#parts.onEvent({ event: 'compaction failed', topic: topic.name, partition: partition.index, why })
    return null
  }

  /** Reports the file that an error names; returns whether it can be repaired. */
  #haveRepaired(id: PartitionId, message: string): boolean {
    const { copies, store } = this.#parts
    const copy = copies.logOf(id).copies.find(({ logPath }) => message.includes(logPath))
    if (copy === undefined) return false
    store.descriptors.onUnreadable(copy.logPath)
    return copies.checks?.isAvoided(copy.id) === true
  }

  #postpone(id: PartitionId, delayMs: number): void {
    this.#postponed.set(keyOf(id), this.#parts.store.io.clock.monotonicMs() + delayMs)
  }

  #check(partition: PartitionStore, id: PartitionId): void {
    if (this.#isClosed) throw new TidelogError('CLOSED', 'compaction stops with the node')
    const record = this.#parts.node().metadata.partition(id)
    const open = record?.chain.at(-1)
    // A round outlives rolls, though a replica hears of the next segment a moment after the metadata.
    const goesOn = open !== undefined && writesToCache(open) && isReplica(open, this.#parts.node().peer)
    if (!partition.isReady && !goesOn) throw new Unwanted()
  }

  async #takeId({ segments }: Plan, segmentBytes: number): Promise<SegmentId> {
    const wanted = Math.min(
      segmentBytes,
      segments.reduce((sum, { bytes }) => sum + bytes, 0),
    )
    const { freeBytes } = await this.#parts.store.io.disk.space()
    if (freeBytes < wanted + freeBytesMin)
      throw new TidelogError('DISK_FULL', 'there is no disk space for a new segment')
    const outcome = await this.#parts.propose({ do: 'takeSegmentId' })
    if (!outcome.ok) throw new TidelogError('REFUSED', outcome.message)
    return outcome.value as SegmentId
  }

  async #discard(partition: PartitionId, { id, base }: Pick<Made, 'id' | 'base'>): Promise<void> {
    const staged = { partition, id, base }
    this.#parts.copies.staged.add(staged)
    await this.#parts.copies.staged.discard(staged)
  }

  /** Whoever does not know what became of the command looks at the record, which does. */
  async #replace(id: PartitionId, made: Made, check: () => void): Promise<boolean> {
    this.#parts.copies.staged.add({ partition: id, id: made.id, base: made.base })
    const given = this.#givenCopies(id, made, check)
    try {
      await given?.copies.give(given.to).catch(async error => {
        given.copies.end()
        // Nobody was told of it.
        if (!isClosed(error)) await this.#discard(id, made)
        throw error
      })
      return await this.#propose(id, made, given?.copies ?? null)
    } finally {
      given?.copies.end()
    }
  }

  /**
   * A command is for one version of the record. As long as nobody knows what became of one, and the record is still at that version, it may
   * yet come, and count on files that are here: before they go, another command makes the next version.
   */
  async #propose(id: PartitionId, made: Made, given: GivenCopies | null): Promise<boolean> {
    const { node, propose } = this.#parts
    const { id: segment, old } = made
    let undecided = -1
    let isRefused = false
    for (;;) {
      const record = node().metadata.partition(id)
      if (record?.chain.some(one => one.id === segment) === true) return true
      const isWanted = !isRefused && record !== null && this.#isWanted(id, record, old, 'disk')
      const replicas = isWanted ? await this.#holders(record.version, given) : []
      const wanted = modelOf(record, old)?.ackQuorum ?? 1
      const isReplacing = isWanted && replicas.length >= wanted
      if (record === null || (!isReplacing && record.version !== undecided)) {
        given?.end()
        await this.#discard(id, made)
        if (!isWanted) return false
        throw new TidelogError('OVERLOADED', `${replicas.length} of ${wanted} nodes took the new segment`)
      }
      const about = { topicId: id.topicId, partition: id.index, version: record.version }
      const outcome = await propose(
        isReplacing
          ? replacement(about, record, made, replicas)
          : { do: 'advanceStart', ...about, offset: record.logStartOffset },
      ).catch(error => {
        if (isUndecided(error)) return null
        throw error
      })
      if (isReplacing && outcome?.ok === true) return true
      if (outcome === null) undecided = record.version
      else if (!outcome.ok && outcome.error !== 'STALE') isRefused = true
      await this.#sleep(staleMs)
    }
  }

  /**
   * Not where the topic has gone over to the object store meanwhile, or has left it: the new segment is in the wrong place. Nor while a new
   * leader may be asking for the producers of the newest sealed segment, which it does by that segment's id.
   */
  #isWanted(
    { topicId, index }: PartitionId,
    { chain }: PartitionRecord,
    old: readonly SegmentId[],
    target: 'disk' | 'store',
  ): boolean {
    // What a lost seal file knew would be lost on all replicas.
    if (old.some(id => this.#parts.copies.checks?.isAvoided(id) === true)) return false
    const topic = this.#parts.topics().find(one => one.id === topicId)
    const partition = topic?.partitions[index]
    const knowsProducers =
      partition !== undefined &&
      compactsHere(this.#planning, partition, { topicId, index }) &&
      partition.lastStableOffset !== null
    if (old.at(-1) === chain.at(-2)?.id && !knowsProducers) return false
    if (topic?.settings.compacts !== true) return false
    // What returns from the store gets the replicas of the open segment, and a stored one has only a cache copy.
    if (target === 'disk' && isStored(chain.at(-1) ?? {})) return false
    const isInPlace = (segment: Segment) =>
      ['stored', 'tiered'].includes(placeOf(segment, topic.settings)) === (target === 'store')
    return old.every(one => chain.some(other => other.id === one && other.state === 'sealed' && isInPlace(other)))
  }

  /** Who has all of the new segment, this node first. */
  async #holders(version: number, given: GivenCopies | null): Promise<Replica[]> {
    const { nodeId, diskId, incarnation } = this.#parts.node().peer
    return [{ nodeId, diskId, incarnation }, ...((await given?.vouched(version)) ?? [])]
  }

  /** For who has what it is made of; null where nobody else has. */
  #givenCopies(id: PartitionId, made: Made, check: () => void): { copies: GivenCopies; to: NodeId[] } | null {
    const { node, others, store } = this.#parts
    const ask = others()?.ask
    const newest = modelOf(node().metadata.partition(id), made.old)
    const holders = newest?.complete ?? newest?.replicas.map(({ nodeId }) => nodeId) ?? []
    const to = holders.filter(one => one !== node().peer.nodeId && node().isLive(one))
    if (ask === undefined || newest === undefined || to.length === 0) return null
    return { copies: new GivenCopies({ store, ask, check, needed: newest.ackQuorum - 1 }, id, made), to }
  }

  /** Rejects where the node stops meanwhile: then the files stay for the next start to judge. */
  async #sleep(delayMs: number): Promise<void> {
    await new Promise<void>(resolve => {
      const timer = this.#parts.store.io.clock.setTimer(delayMs, resolve)
      this.#wake = () => {
        timer.cancel()
        resolve()
      }
    })
    this.#wake = null
    if (this.#isClosed) throw new TidelogError('CLOSED', 'compaction stops with the node')
  }
}

/** The segment whose replicas and quorum the new one gets: the open one, for what returns from the object store. */
function modelOf(record: PartitionRecord | null, old: readonly SegmentId[]): Segment | undefined {
  const newest = record?.chain.find(({ id }) => id === old.at(-1))
  return newest !== undefined && isReleased(newest) ? record?.chain.at(-1) : newest
}

/** Older programs know `replaceSealed`, which is enough for segments that never left the disks. This node is the first of `replicas`. */
function replacement(
  about: Pick<CommandOf<'rewriteSealed'>, 'topicId' | 'partition' | 'version'>,
  { chain }: PartitionRecord,
  { id, bytes, maxTimestamp, checksum, old, cleanedTo }: Made,
  replicas: readonly Replica[],
): Command {
  const compacted = { id, bytes, maxTimestamp, checksum, replicas }
  if (!chain.some(one => old.includes(one.id) && isReleased(one)))
    return { do: 'replaceSealed', ...about, old, compacted }
  return { do: 'rewriteSealed', ...about, old, ...compacted, proposer: replicas[0] as Replica, cleanedTo, archive: [] }
}

const keyOf = ({ topicId, index }: PartitionId) => `${topicId}-${index}`
const isClosed = (error: unknown) => error instanceof TidelogError && error.code === 'CLOSED'
