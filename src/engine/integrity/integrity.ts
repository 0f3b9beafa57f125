/**
 * Finds and repairs the corrupt replicas on this node's disk.
 *
 *     a read fails ──► suspected ──verified──► corrupt ──► sealed ──► marked incomplete ──► rebuilt ──► counted again
 *     the scrubber, or a start, finds it ────────┘
 *
 * A corrupt replica keeps serving its valid batches to other nodes, and its files stay until complete ones replace
 * them. So replicas that are corrupt in different places repair each other. A replica without a seal file cannot be
 * rebuilt in place. The replication core (`chain/`) copies it again from scratch, and may discard the old files only
 * after the whole segment has been read once from the other replicas.
 *
 * None of this state is persisted. After a restart the core calls `mayCount` before it reports a sealed replica as
 * complete again, and the replica is verified then.
 */
import { backoffMs } from '../../base/backoff.ts'
import { isClosed, systemCode, TidelogError } from '../../base/errors.ts'
import { canWait } from '../../base/faults.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { isReplica, needsNoReplica, type PartitionId, type Segment } from '../../chain/segment.ts'
import type { ReplicaChecks } from '../../chain/storage.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { sealOf } from '../../log/compaction/round.ts'
import { segmentIdOfPath } from '../../log/disk/paths.ts'
import { rebuildReplica } from '../../log/repair/rebuild-replica.ts'
import type { SealBody } from '../../log/segments/seal-file.ts'
import type { SegmentReplica } from '../../log/segments/segment-replica.ts'
import type { CorruptReplica, RepairService } from '../api/services.ts'
import type { IntegrityDeps, IntegrityFigures } from './deps.ts'
import { BatchUnavailable, firstUnreadable, RepairSources } from './repair-sources.ts'
import { DiskScrubber } from './scrubber.ts'
import { ReplicaGone, ReplicaVerifier } from './verifier.ts'

interface Case {
  readonly partition: PartitionId
  readonly id: SegmentId
  /** Null if the replica is missing, or is being replicated again from scratch. */
  replica: SegmentReplica | null
  /** A description of the corruption; null while it is only suspected. */
  why: string | null
  /**
   * Whether the replication core has marked the replica as damaged and waits for `whatOfDamaged` to decide whether to
   * keep its files.
   */
  isDamagedInCore: boolean
  mayDiscard: boolean
  /** The error for the unavailable batch that stopped the last repair attempt. */
  blocked: BatchUnavailable | null
  /**
   * The result of the last search for records that neither a replica nor the object store can supply, and the offset
   * range that it covered.
   */
  search: { readonly from: Offset; readonly end: Offset; readonly unreadable: Offset | null } | null
  /** The last logged reason why the repair failed. */
  toldWhyNot: string | null
  attempts: number
}

const workersMax = 4
const retryMsMin = 100
const retryMsMax = 10_000
/** A replica counts as corrupt after this many failed reads, because a single `EIO` may be transient. */
const unreadableAttempts = 3

export class ReplicaIntegrity implements ReplicaChecks, RepairService {
  readonly #deps: IntegrityDeps
  readonly #lifetime: ServiceLifetime
  readonly #verifier: ReplicaVerifier
  readonly #scrubber: DiskScrubber
  readonly #cases = new Map<SegmentId, Case>()
  readonly #due = new Set<Case>()
  readonly #working = new Set<Promise<void>>()
  /** Replicas that this process has fully read or written without an error. */
  readonly #verified = new WeakSet<SegmentReplica>()
  readonly #rebuilt = new WeakSet<SegmentReplica>()
  #scrubbing: Promise<void> | null = null
  #counts = { corrupt: 0, found: 0, repaired: 0 }

  constructor(deps: IntegrityDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.logManager.io.clock)
    this.#verifier = new ReplicaVerifier(deps, this.#lifetime)
    this.#scrubber = new DiskScrubber(deps, this.#lifetime, this.#verifier, {
      has: id => this.#cases.has(id),
      corrupt: (id, why) => this.#confirm(this.#open(id), why),
      suspect: id => this.#open(id),
    })
    deps.replicas.checks = this
    deps.logManager.descriptors.onUnreadable = path => this.#open(segmentIdOfPath(path))
  }

  get figures(): IntegrityFigures {
    return { ...this.#counts, scrubbedBytes: this.#scrubber.bytes, scrubPasses: this.#scrubber.passes }
  }

  /** Call once this incarnation is registered with the cluster. */
  start(): void {
    this.#scrubbing ??= this.#scrubber.run().catch(error => this.#fail(error))
    this.#work()
  }

  /** Resolves when neither the scrubber nor a repair touches the disk any more. */
  async close(): Promise<void> {
    this.#lifetime.end()
    await Promise.all([this.#scrubbing, ...this.#working])
  }

  // ── calls from the replication core and from readers

  lacks(partition: PartitionId, id: SegmentId): void {
    // A node restored from a backup that is older than the metadata lacks replicas, but is not corrupt.
    // `recovery/missing-records.ts` corrects the metadata.
    if (this.#deps.node().awaitsNewGeneration) return
    const stored = this.#deps.replicas.find(id)
    if (stored !== undefined && this.#standingOf(id) === 'damaged') this.whatOfDamaged(id)
    else if (!this.#cases.has(id)) this.#confirm(this.#add(partition, id, null), 'its records are not on this disk')
  }

  whatOfDamaged(id: SegmentId): 'keep' | 'discard' | 'rebuilt' {
    const replica = this.#deps.replicas.find(id)?.replica
    if (replica !== undefined && this.#rebuilt.has(replica) && !this.#cases.has(id)) return 'rebuilt'
    const found = this.#open(id)
    if (found === null || replica === undefined) return 'discard'
    if (found.replica !== replica) Object.assign(found, { replica, mayDiscard: false })
    found.isDamagedInCore = true
    this.#confirm(found, `${replica.logPath} has lost records, or may have`)
    return found.mayDiscard ? 'discard' : 'keep'
  }

  mayCount(id: SegmentId, isFromEarlierIncarnation: boolean): boolean {
    const { replica, log } = this.#deps.replicas.find(id) ?? {}
    if (replica === undefined || log === undefined) return false
    // A new replica counts as complete only once it is flushed to its segment file. So a new disk fills at the
    // flusher's pace, and really has all data when the health report says so.
    const node = this.#deps.node()
    const segment = node.partitions.segmentRecord({ topicId: log.topicId, index: log.index }, id)
    if (!replica.isFlushed && segment !== null && !isReplica(segment, node.peer)) return false
    if (isFromEarlierIncarnation && !this.#verified.has(replica)) this.#open(id)
    return this.#cases.get(id)?.replica !== replica
  }

  isAvoided(id: SegmentId): boolean {
    const found = this.#cases.get(id)
    if (found?.replica == null || found.blocked?.isFinal === true) return false
    const segment = this.#deps.node().partitions.segmentRecord(found.partition, id)
    return segment !== null && this.#sourcesOf(found, segment).exist
  }

  // ── requests from other nodes

  corruptReplicas(): CorruptReplica[] {
    return [...this.#cases.values()]
      .filter(({ why }) => why !== null)
      .map(({ partition: { topicId, index }, id, search }) => {
        return { topicId, index, segment: id, unreadable: search?.unreadable ?? -1 }
      })
  }

  async sealOf(id: SegmentId): Promise<SealBody | null> {
    const replica = this.#deps.replicas.find(id)?.replica
    return replica?.isFlushed === true ? sealOf(replica).catch(nullIfPassing) : null
  }

  roll(partition: PartitionId, id: SegmentId): boolean {
    const node = this.#deps.node()
    return (
      node.partitions.segmentRecord(partition, id)?.state === 'open' &&
      node.partitions.roll(partition, 'replicas wanted')
    )
  }

  // ── tracking of suspect and corrupt replicas

  /**
   * Returns the repair state of a suspect or corrupt replica, and creates that state if necessary. Null if this node
   * has no such replica.
   */
  #open(id: SegmentId | null): Case | null {
    const stored = id === null ? undefined : this.#deps.replicas.find(id)
    if (id === null || stored === undefined) return null
    const { topicId, index } = stored.log
    return this.#cases.get(id) ?? this.#add({ topicId, index }, id, stored.replica)
  }

  #add(partition: PartitionId, id: SegmentId, replica: SegmentReplica | null): Case {
    const unknown = { why: null, blocked: null, search: null, toldWhyNot: null }
    const found: Case = { partition, id, replica, ...unknown, isDamagedInCore: false, mayDiscard: false, attempts: 0 }
    this.#cases.set(id, found)
    // Start the repair from a timer, because the caller may be in the middle of a step of the replication core.
    this.#retry(found, 0)
    return found
  }

  #confirm(found: Case | null, why: string): void {
    if (found === null || found.why !== null) return
    found.why = why
    found.attempts = 0
    this.#counts.corrupt++
    this.#counts.found++
    this.#deps.onEvent({ event: 'replica corrupt', ...this.#about(found), why })
  }

  #end(found: Case, isRepaired: boolean): void {
    this.#cases.delete(found.id)
    if (found.why === null) return
    this.#counts.corrupt--
    if (!isRepaired) return
    this.#counts.repaired++
    this.#deps.onEvent({ event: 'replica repaired', ...this.#about(found) })
  }

  #about({ partition, id }: Case) {
    const topic = this.#deps.node().metadata.topics.get(partition.topicId)?.name ?? partition.topicId
    return { topic, partition: partition.index, segment: id }
  }

  #retry(found: Case, delayMs: number): void {
    this.#lifetime.setTimer(delayMs, () => {
      this.#due.add(found)
      this.#work()
    })
  }

  #work(): void {
    for (const found of this.#due) {
      if (this.#scrubbing === null || this.#lifetime.isOver || this.#working.size >= workersMax) return
      this.#due.delete(found)
      const working: Promise<void> = this.#attempt(found)
        .catch(error => this.#fail(error))
        .finally(() => {
          this.#working.delete(working)
          this.#work()
        })
      this.#working.add(working)
    }
  }

  async #attempt(found: Case): Promise<void> {
    const { clock } = this.#deps.logManager.io
    const beganMs = clock.monotonicMs()
    let waitMs = 0
    try {
      await this.#advance(found)
    } catch (error) {
      if (!(error instanceof ReplicaGone)) this.#noteFailure(found, error)
      // Back off in proportion to the time spent, so that a repair that fails late does not keep the disk busy.
      if (!(error instanceof ReplicaGone || error instanceof BatchUnavailable))
        waitMs = 4 * (clock.monotonicMs() - beganMs)
    }
    if (this.#cases.get(found.id) !== found) return
    await this.#searchUnreadable(found).catch(error => (error instanceof ReplicaGone ? null : nullIfPassing(error)))
    this.#retry(found, Math.max(waitMs, backoffMs(found.attempts++, retryMsMin, retryMsMax)))
  }

  #noteFailure(found: Case, error: unknown): void {
    if (!canWait(error)) throw error
    const why = (error as Error).message
    if (error instanceof BatchUnavailable) found.blocked = error
    if (found.why === null) {
      if (systemCode(error) === 'EIO' && found.attempts + 1 >= unreadableAttempts) this.#confirm(found, why)
    } else if (found.toldWhyNot !== why) {
      found.toldWhyNot = why
      this.#deps.onEvent({ event: 'replica not repaired', ...this.#about(found), why })
    }
  }

  #fail(error: unknown): void {
    if (!isClosed(error)) this.#deps.fail(error)
  }

  // ── one repair attempt

  /**
   * Advances the verification and repair of a replica as far as is possible now. The caller retries until the replica
   * is no longer in `#cases`.
   */
  async #advance(found: Case): Promise<void> {
    const { replicas, node } = this.#deps
    // Wait until this node has had its first lease, because until then its metadata may be older than its disk.
    if (node().chain?.isCurrent !== true) return
    if (found.replica !== replicas.find(found.id)?.replica) found.replica = null
    if (found.why === null && found.replica !== null && this.#segmentOf(found) !== null)
      await this.#verify(found, found.replica)
    const segment = this.#segmentOf(found)
    if (found.why === null || segment === null) return this.#end(found, false)
    const sources = this.#sourcesOf(found, segment)
    // If all records can be read, only the seal file is damaged, and the replica needs no other source.
    const { search } = found
    const isReadable = search?.unreadable === null && search.from === segment.base && search.end === segment.end
    if (!sources.exist && !(isReadable && found.replica?.isFlushed === true))
      throw new TidelogError('REFUSED', 'the segment has no other replica')
    if (segment.end === null) return sources.askForRoll()
    // A cache copy is not repaired. The next change of the partition's metadata evicts the copy, so request a roll to
    // cause such a change.
    if (found.replica?.isCache === true && !isReplica(segment, node().peer)) {
      node().partitions.roll(found.partition, 'replicas wanted')
      return
    }
    if (found.replica === null && this.#isComplete(found.id)) return this.#end(found, true)
    await this.#markIncomplete(found, segment)
    if (found.replica === null) {
      if (!isReplica(segment, node().peer)) this.#end(found, false)
    } else if (found.replica.isFlushed) await this.#rebuild(found, found.replica, segment, sources)
    else if (found.isDamagedInCore && !found.mayDiscard) {
      const { replica } = found
      if (replica.bytes > 0) await sources.proveComplete(bytes => this.#pace(replica, bytes))
      found.mayDiscard = found.replica === replica
      found.attempts = 0
    }
  }

  /**
   * Finds the first record that cannot be read from any source. Runs only if the repair is stuck; a segment that
   * another complete replica may supply is not scanned.
   */
  async #searchUnreadable(found: Case): Promise<void> {
    const { replicas, node } = this.#deps
    const segment = this.#segmentOf(found)
    if (found.why === null || segment === null || node().chain?.isCurrent !== true) return
    const sources = this.#sourcesOf(found, segment)
    const blockedAt = found.blocked?.isFinal === true ? found.blocked.offset : null
    const isLast = segment.complete?.every(nodeId => nodeId === node().peer.nodeId) === true
    if (sources.exist && blockedAt === null && !isLast) return
    const own = replicas.find(found.id)
    const logStart = node().metadata.partition(found.partition)?.logStartOffset ?? 0
    const from = Math.max(blockedAt ?? segment.base, logStart) as Offset
    const end = segment.end ?? own?.replica.progress.flushedEnd ?? segment.base
    const { search } = found
    // Reuse the last result. An open segment is not scanned again just because it has grown.
    if (search?.from === from && (search.end === end || segment.end === null)) return
    const afterPiece = (bytes: number) => (own === undefined ? this.#sleepFor(bytes) : this.#pace(own.replica, bytes))
    found.search = { from, end, unreadable: await firstUnreadable({ from, end, own, sources, afterPiece }) }
  }

  async #verify(found: Case, replica: SegmentReplica): Promise<void> {
    const why = await this.#verifier.verify(found.id)
    if (why === null) this.#verified.add(replica)
    else this.#confirm(found, why)
  }

  /** The segment's metadata, or null if it no longer needs any replica. */
  #segmentOf({ partition, id }: Case): Segment | null {
    const segment = this.#deps.node().partitions.segmentRecord(partition, id)
    return segment === null || segment.state === 'deleting' || needsNoReplica(segment) ? null : segment
  }

  #sourcesOf({ partition }: Case, segment: Segment): RepairSources {
    return new RepairSources(this.#deps, this.#lifetime, this, partition, segment)
  }

  #standingOf(id: SegmentId) {
    return this.#deps.node().chain?.segments.get(id)?.standing
  }

  #isComplete(id: SegmentId): boolean {
    return this.#standingOf(id) === 'clean' && this.#deps.node().chain?.segments.get(id)?.isSealDurable === true
  }

  /**
   * Marks this node's replica as incomplete in the metadata. The repair continues if this fails, which happens when an
   * outdated node holds back the feature level or the cluster has no quorum.
   */
  async #markIncomplete({ partition: { topicId, index } }: Case, { id, complete }: Segment): Promise<void> {
    const { nodeId, diskId, incarnation } = this.#deps.node().peer
    if (complete === null || complete.length < 2 || !complete.includes(nodeId)) return
    const replica = { nodeId, diskId, incarnation }
    const command = { do: 'markIncomplete', topicId, partition: index, segment: id, replica } as const
    await this.#lifetime.within(() => this.#deps.propose(command)).catch(nullIfPassing)
  }

  async #rebuild(found: Case, replica: SegmentReplica, record: Segment, sources: RepairSources): Promise<void> {
    const { replicas, node } = this.#deps
    const log = replicas.logOf(found.partition)
    // First retry the batch that blocked the last attempt, because fetching one batch is cheaper than writing a file.
    if (found.blocked !== null) {
      await sources.fetch(found.blocked.offset)
      found.search = null
    }
    found.blocked = null
    const how = {
      segment: { ...record, end: record.end as Offset },
      known: await sources.known(),
      fetch: (from: Offset) => sources.fetch(from),
      afterPiece: (bytes: number) => this.#pace(replica, bytes),
    }
    this.#verifier.check(replica)
    await replica.holding(async () => {
      const isRebuilt =
        (await rebuildReplica(log, replica, { ...how, usesOwn: true })) ||
        (await rebuildReplica(log, replica, { ...how, usesOwn: false }))
      if (!isRebuilt) throw new TidelogError('CORRUPT', "the other replicas do not match the segment's checksum")
    })
    this.#verifier.check(replica)
    const rebuilt = replicas.load(found.partition, record)
    this.#verified.add(rebuilt)
    this.#rebuilt.add(rebuilt)
    this.#end(found, true)
    node().partitions.order({
      type: 'repair',
      partition: found.partition,
      segment: found.id,
      sources: record.complete ?? [],
    })
  }

  async #pace(replica: SegmentReplica, bytes: number): Promise<void> {
    await this.#sleepFor(bytes)
    this.#verifier.check(replica)
  }

  /** Throttles the repair to the byte rate at which missing replicas are copied between nodes. */
  async #sleepFor(bytes: number): Promise<void> {
    await this.#lifetime.sleep((bytes * 1000) / this.#deps.node().settings.chain.repairBytesPerSecond)
  }
}

function nullIfPassing(error: unknown): null {
  if (canWait(error)) return null
  throw error
}
