/**
 * Copies of the metadata in the object store, from which a cluster comes back when its disks are lost. Raft's leader puts them:
 *
 *     list m/ ──► put ──► read back ──► list m/ ──► remove all but the newest three … (again when something has changed)
 *
 * The first list of each life, and every later one, also says whether this life still counts (`objects/store-ownership.ts`). If it does not,
 * nothing is done in the store any more: `isOpen` is false, and whoever uploads, releases or deletes asks it first.
 *
 * From feature level 11 on, changes go to the store as a log (`metadata-log.ts`), and snapshots are rare.
 *
 * A clean stop makes a last copy, so that what changed just before it is not lost with the disk.
 */

import { nextBackoffMs } from '../../base/backoff.ts'
import { TidelogError } from '../../base/errors.ts'
import type { DiskId, SegmentId, TopicId } from '../../base/ids.ts'
import { crc32cOfRope } from '../../base/rope.ts'
import { isArchived, type PartitionId } from '../../chain/segment.ts'
import { hasObjects } from '../../cluster/archived-segments.ts'
import type { Command } from '../../cluster/commands.ts'
import { disksLostInRecoveries } from '../../cluster/departures.ts'
import { lifeFrom } from '../../cluster/lives.ts'
import { type Metadata, rememberedOutcomesMax, type Topic as TopicRecord } from '../../cluster/metadata.ts'
import {
  decodeMetadata,
  decodeTopicsInSteps,
  encodeMetadataInSteps,
  lastRequestIn,
  toFile,
} from '../../cluster/snapshot.ts'
import type { Timer } from '../../io/clock.ts'
import { isDenied, isStoreError, type ObjectStore } from '../../io/object-store.ts'
import { inTurns } from '../../io/steps.ts'
import type { Node } from '../../node/node.ts'
import { metadataCopyKey } from '../../objects/keys.ts'
import { listMetadata } from '../../objects/metadata-folder.ts'
import {
  type ClusterCopy,
  decodeClusterCopy,
  encodeClusterCopy,
  type ScrubPlace,
  type TopicWatermarks,
} from '../../objects/metadata-snapshot.ts'
import { claimEra } from '../../objects/restore/restoring.ts'
import {
  type CopyKey,
  type Found,
  newestEra,
  olderDirectory,
  type Standing,
  type Stopped,
  standingOf,
} from '../../objects/store-ownership.ts'
import type { Topic } from '../api/storage.ts'
import { MetadataLog } from './metadata-log.ts'
import type { ArchiveParts, MetadataCopiesView } from './parts.ts'
import { StoreWarnings } from './store-warnings.ts'

export interface MetadataCopiesParts
  extends Pick<ArchiveParts, 'clock' | 'clusterId' | 'settings' | 'propose' | 'topics' | 'nextName' | 'report'> {
  readonly store: ObjectStore
  /** Of the store, without secrets: the metadata keeps it. */
  readonly storeUrl: string
  readonly node: () => CopiedNode
  /** Into the file of the data directory. */
  readonly saveMetadata: () => Promise<void>
  readonly older: OlderDirectory
  /** The store has lost everything, and somebody has accepted that. */
  readonly onEmptied: () => void
}

/** The data directory may be an older copy of itself. */
interface OlderDirectory {
  /** It was found out in a life before. */
  readonly isKnown: boolean
  /** Remembers it for the next lives. */
  readonly note: () => void
  /** This life is to go on from there all the same, and with a store that was emptied. */
  readonly isAccepted: boolean
}

/** What copies are made of. */
export type CopiedNode = Pick<
  Node,
  'isRegistered' | 'isLeader' | 'leader' | 'metadata' | 'raft' | 'peer' | 'stored' | 'catchUp'
>

interface StoredCopy {
  readonly applied: number
  readonly topics: ReadonlyMap<TopicId, TopicRecord>
  readonly readable: number
  readonly scrubbed: ScrubPlace | null
}

const keptCopies = 3
/** When nothing but high watermarks has changed. */
const watermarksMs = 60_000
/** The same beside a log. Only the report of a restore uses them. */
const watermarksBesideLogMs = 900_000
/** Between two puts that something waits for. */
const wantedMs = 250
/** After a failed one. */
const wantedRetryMsMax = 1000
/** When nothing has changed but how far the scrubber has come. */
const scrubbedMs = 86_400_000
const retryMsMin = 100
const retryMsMax = 30_000

export class MetadataCopies implements MetadataCopiesView {
  /** How far everything in the store was checked; the next life, or the next leader, goes on there. */
  scrubbed: ScrubPlace | null = null
  /** As the leader, this node has found a later state of its era in the store. */
  isOlder = false
  readonly #parts: MetadataCopiesParts
  readonly #warnings: StoreWarnings
  readonly #log: MetadataLog
  #turning: Promise<void> = Promise.resolve()
  #turnedMs = Number.NEGATIVE_INFINITY
  #isEnding = false
  #timer: Timer | null = null
  #isClosed = false
  #isOpen = false
  #problem: string | null = null
  /** What the last look of one who follows found wrong. */
  #suspicion: string | null = null
  /** The leader's verdict holds for the rest of this life. */
  #isStopped = false
  #trouble: string | null = null
  #hasPut = false
  #retryMs = retryMsMin
  #wasLeader = false
  /** How many disks the cluster had given up at the latest turn. */
  #lostDisks = 0
  /** The newest copy that was read back. */
  #stored: StoredCopy | null = null
  #storedMs = 0
  /** Commands that every copy in the store has applied; -1 while one of them is of an earlier era. */
  #oldest = -1
  #wanted = -1
  /** The latest pruning left old snapshots in the store. */
  #hasSurplus = false
  #listedApplied = -1
  /** Since the last copy that was read; of who does not lead. */
  #isAsked = false
  #readKey = ''

  constructor(parts: MetadataCopiesParts) {
    this.#parts = parts
    this.#warnings = new StoreWarnings(parts.report)
    this.#log = new MetadataLog(parts)
  }

  /** Whether this life may upload, release and delete. */
  get isOpen(): boolean {
    return this.#isOpen
  }

  /** Why it must not, for good; for people. */
  get problem(): string | null {
    return this.#problem
  }

  /** A copy in the store has all of the segment archived, in the objects that it has now. Who does not lead reads it when asked, and says so later. */
  saysArchived({ topicId, index }: PartitionId, id: SegmentId): boolean {
    this.#isAsked = !this.#log.isUsed
    const topics = this.#log.isUsed ? this.#log.storedTopics() : this.#stored?.topics
    const partition = this.#isOpen ? topics?.get(topicId)?.partitions[index] : undefined
    const segment = partition?.chain.find(one => one.id === id)
    if (segment === undefined || !isArchived(segment)) return false
    const { chain = [] } = this.#parts.node().metadata.partition({ topicId, index }) ?? {}
    const { archive = [] } = chain.find(one => one.id === id) ?? {}
    return archive.every(({ object }, i) => object === segment.archive[i]?.object)
  }

  /**
   * Every copy in the store is of a state in which so many commands were applied. As long as it is not so, asking makes more copies,
   * also when nothing changes. With a log it is enough that those commands are stored.
   */
  everyCopyHas(applied: number): boolean {
    if (!this.#isOpen) return false
    if (this.#log.isUsed) return this.#parts.node().stored.has(applied)
    if (this.#oldest >= applied) return true
    this.#wanted = Math.max(this.#wanted, applied)
    return false
  }

  /** Asks the store once more whether this life counts; before each delete. False also where it does not answer. */
  async lookAgain(): Promise<boolean> {
    if (!this.#isOpen || this.#wasRecovered) return false
    try {
      this.#judge(await this.#list())
    } catch (error) {
      if (!isStoreError(error)) throw error
      return false
    }
    return this.#isOpen
  }

  /** Since the latest turn: the store may have a later state than the one that the cluster went on from. */
  get #wasRecovered(): boolean {
    return disksLostInRecoveries(this.#parts.node().metadata) !== this.#lostDisks
  }

  get #isOver(): boolean {
    return this.#isClosed || this.#isStopped
  }

  start(): void {
    this.#parts.node().stored.copier = { onCommand: encoded => this.#log.onCommand(encoded), wake: () => this.#wake() }
    this.#schedule(0)
  }

  /** A turn that is under way has no timer, and checks for itself when it ends. */
  #wake(): void {
    if (this.#timer === null || !this.#log.isWanted) return
    this.#timer.cancel()
    this.#schedule(this.#untilWantedMs)
  }

  get #untilWantedMs(): number {
    const pauseMs = this.#trouble === null ? wantedMs : wantedRetryMsMax
    return Math.max(0, this.#turnedMs + pauseMs - this.#parts.clock.monotonicMs())
  }

  /** Before a clean stop: copies what has changed since the newest copy. Tries once, and rejects with what the store says. */
  async copyLast(): Promise<void> {
    this.#isEnding = true
    this.#timer?.cancel()
    await this.#turning
    if (this.#isOpen && !this.#isOver && hasCaughtUp(this.#parts.node())) await this.#lead()
  }

  /** What is under way ends with the store's connections. */
  close(): void {
    this.#isClosed = true
    this.#isOpen = false
    this.#timer?.cancel()
  }

  #schedule(delayMs: number): void {
    if (this.#isOver || this.#isEnding) return
    this.#timer = this.#parts.clock.setTimer(delayMs, () => {
      this.#timer = null
      this.#turnedMs = this.#parts.clock.monotonicMs()
      this.#turning = this.#turn().then(nextMs =>
        this.#schedule(this.#log.isWanted ? Math.min(nextMs, this.#untilWantedMs) : nextMs),
      )
    })
  }

  /** Resolves with when to look again. */
  async #turn(): Promise<number> {
    const { clock, settings } = this.#parts
    const beganMs = clock.monotonicMs()
    try {
      await this.#work()
      this.#told(null)
      this.#retryMs = retryMsMin
      // From beginning to beginning, so that a slow store does not stretch what may be lost.
      const isQuick = !this.#isOpen && this.#suspicion === null
      return Math.max(retryMsMin, isQuick ? 0 : settings.metadataMs - (clock.monotonicMs() - beganMs))
    } catch (error) {
      if (!this.#isClosed) this.#told(error instanceof Error ? error.message : String(error))
      this.#retryMs = nextBackoffMs(this.#retryMs, retryMsMax)
      return this.#retryMs
    } finally {
      if (!this.#isClosed) this.#warnings.note(this.#parts.store.traits)
    }
  }

  async #work(): Promise<void> {
    const node = this.#parts.node()
    if (!node.isRegistered || this.#isOver) return
    const isLeader = hasCaughtUp(node)
    if (isLeader && (!this.#wasLeader || this.#wasRecovered)) this.#stored = null
    this.#lostDisks = disksLostInRecoveries(node.metadata)
    this.#wasLeader = isLeader
    if (isLeader) await this.#lead()
    else if (node.leader !== node.peer.nodeId) await this.#follow()
  }

  /** The leader puts the copies; whoever uploads beside it has to know whether the cluster still counts. */
  async #follow(): Promise<void> {
    const { applied, storeUrl } = this.#parts.node().metadata
    // No leader has had a store yet, as while the nodes of a running cluster get one in turns.
    if (storeUrl === '') return
    if (this.#isOpen && applied === this.#listedApplied && !this.#isAsked) return
    const found = await this.#list()
    const standing = this.#judge(found)
    // It may not have heard yet in which era it lives, nor the leader have put its first copy: only what is seen twice is told, and any look may
    // find it right again.
    const why = standing.kind === 'stopped' ? standing.why : found.copies.length === 0 ? nothingOfCluster : null
    this.#isOpen = standing.kind === 'sound' && why === null && !this.#isOver
    this.#problem = this.#suspicion === null ? null : why
    this.#suspicion = why
    if (!this.#isOpen) return
    this.#listedApplied = applied
    const newest = found.copies.at(-1)
    if (!this.#isAsked || newest === undefined || newest.key === this.#readKey) return
    const { saved } = await readCopy(this.#parts, newest)
    const topics = await inTurns(this.#parts.clock, decodeTopicsInSteps(saved.state))
    this.#stored = { applied: newest.applied, topics, readable: 0, scrubbed: null }
    this.#readKey = newest.key
    this.#isAsked = false
  }

  async #lead(): Promise<void> {
    if (this.#stored === null) {
      this.#isOpen = false
      this.#problem = null
      this.#log.close()
      if (!(await this.#mayBegin())) return
    } else if (this.#log.isUsed) {
      if (this.#log.isOpen) await this.#log.put(() => this.#isCurrent())
      if (this.#isOver || this.#stored === null || !(this.#log.needsSnapshot || this.#isDue())) return
    } else if (!this.#isDue()) {
      if (this.#oldest >= this.#wanted) return
      // Another snapshot pushes the oldest one out only if the store deletes. Otherwise it would add to the pile.
      if (this.#hasSurplus) return this.#pruneAgain()
    }
    const { era } = this.#parts.node().metadata
    const onStored = this.#log.beginSnapshot()
    const { key, copy } = await this.#put()
    const found = await this.#list()
    // What was there before has to be there still; only the very first copy finds nothing.
    const isFirst = this.#stored === null
    const others = found.copies.filter(one => one.key !== key)
    this.#judge(isFirst ? found : { ...found, copies: others })
    // By that copy the next start would take an emptied store for its own.
    if (this.#isStopped && others.length === 0) await this.#parts.store.remove([key])
    if (this.#isOver) return
    const listed = found.copies.find(one => one.key === key)
    if (listed === undefined) {
      throw new TidelogError('STORE_UNFIT', 'the object store does not list objects that were uploaded earlier')
    }
    const isCurrent = newestEra(found) === era
    if (isCurrent) onStored(listed.size)
    await this.#prune(found.copies)
    // Another node of this cluster has claimed an era: the next turn begins it.
    this.#stored = isCurrent || !this.#log.isUsed ? copy : null
    this.#storedMs = this.#parts.clock.monotonicMs()
    this.#isOpen = !this.#isOver
    if (isCurrent) await this.#log.prune(found.copies.slice(-keptCopies)[0] as CopyKey)
  }

  /** After a put of the log: no later era is claimed, and a snapshot of this era is there. Otherwise this leader begins anew, or stops. */
  async #isCurrent(): Promise<boolean> {
    const { era } = this.#parts.node().metadata
    const found = await this.#list()
    this.#judge(found)
    if (!this.#isOver && newestEra(found) === era && found.copies.at(-1)?.era === era) return true
    this.#stored = null
    return false
  }

  #isDue(): boolean {
    const { clock, node, topics } = this.#parts
    const stored = this.#stored as StoredCopy
    if (!this.#log.isUsed && stored.applied !== node().metadata.applied) return true
    const agoMs = this.#isEnding ? Number.POSITIVE_INFINITY : clock.monotonicMs() - this.#storedMs
    if (agoMs >= scrubbedMs && stored.scrubbed !== this.scrubbed) return true
    const pauseMs = this.#log.isUsed ? watermarksBesideLogMs : watermarksMs
    return agoMs >= pauseMs && stored.readable !== sumOf(watermarksOf(topics()))
  }

  /** The first look of a life, or of a leader. */
  async #mayBegin(): Promise<boolean> {
    const { node, storeUrl } = this.#parts
    const found = await this.#list()
    await this.#confirmLead()
    let standing = (await this.#predatesRecovery(found)) ? await this.#claim() : this.#standing(found)
    if (standing.kind === 'stopped' && standing.isEmptied === true && this.#parts.older.isAccepted)
      standing = this.#acceptEmptied()
    if (standing.kind === 'sound' && (await this.#isOfAnotherLife(found))) standing = olderDirectory
    if (standing.kind === 'stopped' && standing.isOlder === true && this.#mayAccept(found))
      standing = await this.#claim()
    if (standing.kind === 'stopped') {
      this.#end(standing)
      return false
    }
    const { metadata } = node()
    const era = standing.kind === 'claimed' ? standing.era : metadata.era
    if (era !== metadata.era) {
      await this.#propose(lifeFrom(metadata, era, this.#parts.clock.nowMs()))
      // Before a copy of that era is there: a start takes one that its file does not know for somebody else's.
      await this.#parts.saveMetadata()
    }
    if (storeUrl !== metadata.storeUrl) await this.#propose({ do: 'setStore', url: storeUrl, era })
    return true
  }

  /** With a log, a new leader writes at once. A leader that was replaced must not take that for a later history of its cluster. */
  async #confirmLead(): Promise<void> {
    if (!this.#log.isUsed || (await this.#parts.node().catchUp())) return
    throw new TidelogError('TIMED_OUT', 'no majority confirms this controller')
  }

  async #propose(command: Command): Promise<void> {
    const outcome = await this.#parts.propose(command)
    // Somebody else may lead by now, or nodes of the cluster have an older program.
    if (!outcome.ok) throw new TidelogError('REFUSED', outcome.message)
  }

  /**
   * A start that accepts an older directory takes over before anything is opened (`objects/restore/restoring.ts`), if it sees there that it is one.
   * Of a backup of a life that went on, that shows only now. The store has no names of this life then; where it has, the next start takes over.
   */
  #mayAccept({ copies }: Found): boolean {
    const { node, older } = this.#parts
    const { nodeId, incarnation } = node().peer
    const isNamed = copies.some(copy => copy.nodeId === nodeId && copy.incarnation >= incarnation)
    return older.isAccepted && !older.isKnown && !this.#hasPut && !isNamed
  }

  /**
   * An operator has accepted a loss since the newest copy was made. The store may have a later state, and the lost nodes may return and
   * write to it: a new era settles both.
   */
  async #predatesRecovery(found: Found): Promise<boolean> {
    const { metadata } = this.#parts.node()
    const [era, lost] = [metadata.era, disksLostInRecoveries(metadata)]
    const newest = found.copies.at(-1)
    if (lost === 0 || newest?.era !== era || newestEra(found) > era) return false
    return disksLostInRecoveries(metadataOf(await readCopy(this.#parts, newest))) < lost
  }

  #acceptEmptied(): Standing {
    const what =
      'the object store was emptied: records on disk are uploaded again, and records that were only in the store are lost'
    this.#parts.report({ event: 'archive problem', what })
    this.#parts.onEmptied()
    return { kind: 'sound' }
  }

  async #claim(): Promise<Standing> {
    const { store, clusterId, node, report } = this.#parts
    const era = await claimEra(store, clusterId, { diskId: node().peer.diskId, isOurs: this.#isOurs })
    const what = 'took over the object store; other instances of this cluster are fenced'
    report({ event: 'archive', what })
    return { kind: 'claimed', era }
  }

  async #put(): Promise<{ readonly key: string; readonly copy: StoredCopy }> {
    const { store, clusterId, node, topics, nextName } = this.#parts
    const { metadata, raft } = node()
    // All that goes into the snapshot is taken before the first wait.
    const term = raft.termOf(raft.applied) ?? raft.term
    const snapshot = { index: raft.applied, term, membership: raft.membership, checksum: 0 }
    const hardState = { term: raft.term, votedFor: raft.votedFor }
    const readable = watermarksOf(topics())
    const { scrubbed } = this
    const copy = { applied: metadata.applied, topics: new Map(metadata.topics), readable: sumOf(readable), scrubbed }
    const { era, applied } = metadata
    const data = await inTurns(this.#parts.clock, encodeMetadataInSteps(metadata))
    const { body, crc32c } = encodeClusterCopy(clusterId, toFile({ ...snapshot, data }, hardState), readable, scrubbed)
    const key = metadataCopyKey(clusterId, { era, applied, ...nextName() })
    this.#hasPut = true
    await store.put(key, body, crc32c, false)
    const { bytes, size } = await store.get(key, { from: 0, length: body.length })
    if (size !== body.length || crc32cOfRope(bytes, 0, bytes.length) !== crc32c) {
      await store.remove([key])
      throw new TidelogError('STORE_UNFIT', 'the object store returned different bytes than were uploaded')
    }
    return { key, copy }
  }

  /** Snapshots that could not be deleted still count: a restore may fall back to them. */
  async #prune(copies: readonly CopyKey[]): Promise<void> {
    const { store, node } = this.#parts
    const surplus = copies.slice(0, -keptCopies)
    const old = surplus.slice(0, removedMax).map(({ key }) => key)
    const gone = new Set(old)
    try {
      for (const key of old.length === 0 ? [] : await store.remove(old)) gone.delete(key)
    } catch (error) {
      // Credentials that may not delete hold up no upload.
      if (!isDenied(error)) throw error
      gone.clear()
    }
    const left = copies.filter(({ key }) => !gone.has(key))
    const { era } = node().metadata
    this.#oldest = left.some(one => one.era !== era) ? -1 : Math.min(...left.map(one => one.applied))
    this.#hasSurplus = left.length > keptCopies
  }

  async #pruneAgain(): Promise<void> {
    const found = await this.#list()
    this.#judge(found)
    if (this.#isOver) return
    if (found.copies.length > keptCopies) await this.#prune(found.copies)
    else this.#hasSurplus = false
  }

  #list(): Promise<Found> {
    return listMetadata(this.#parts.store, this.#parts.clusterId)
  }

  #judge(found: Found): Standing {
    const standing = this.#standing(found)
    if (standing.kind === 'stopped') this.#end(standing)
    return standing
  }

  /** For good, if this node leads. */
  #end(standing: Stopped): void {
    this.#isOpen = false
    if (hasCaughtUp(this.#parts.node())) this.#stop(standing)
  }

  #standing(found: Found): Standing {
    const { node, older } = this.#parts
    const { metadata, peer } = node()
    return standingOf(found, {
      nodeId: peer.nodeId,
      incarnation: peer.incarnation,
      isOurs: this.#isOurs,
      era: metadata.era,
      isOlder: older.isKnown,
      applied: hasCaughtUp(node()) ? metadata.applied : null,
      isFirst: !this.#hasPut,
      isStateless: metadata.isStateless,
      hasObjects: [...metadata.topics.values()].some(topic => topic.partitions.some(hasObjects)),
    })
  }

  /** One of the cluster's disks, as this node knows it. */
  readonly #isOurs = (diskId: DiskId): boolean => {
    const { nodes } = this.#parts.node().metadata
    return [...nodes.values()].some(node => node.diskId === diskId)
  }

  #stop({ why, isOlder = false }: Stopped): void {
    this.#problem = why
    this.#isStopped = true
    this.#isOpen = false
    if (isOlder) {
      this.isOlder = true
      this.#parts.older.note()
      // By that file the next start knows the disks of its cluster. A disk that fails is reported by whoever writes it.
      this.#parts.saveMetadata().catch(() => {})
    }
    this.#parts.report({ event: 'archive problem', what: why })
  }

  /**
   * Whether the newest copy is of a history that this cluster does not know: it went on from an older state, and has come as far by now.
   * Its last command tells, as long as outcomes are remembered.
   */
  async #isOfAnotherLife({ copies }: Found): Promise<boolean> {
    const { node } = this.#parts
    const newest = copies.at(-1)
    if (newest === undefined || newest.era !== node().metadata.era) return false
    const copy = await readCopy(this.#parts, newest)
    this.scrubbed = copy.scrubbed
    const inLog = await this.#log.lastCommand(newest)
    if (inLog !== null) await this.#confirmLead()
    const last = inLog?.requestId ?? lastRequestIn(copy.saved.state)
    const { applied, outcomes } = node().metadata
    return last !== undefined && applied - (inLog ?? newest).applied < rememberedOutcomesMax && !outcomes.has(last)
  }

  #told(trouble: string | null): void {
    if (trouble === this.#trouble) return
    this.#trouble = trouble
    if (trouble !== null)
      this.#parts.report({ event: 'archive problem', what: `no metadata snapshot is uploaded: ${trouble}` })
  }
}

async function readCopy({ store, clusterId }: MetadataCopiesParts, { key, size }: CopyKey): Promise<ClusterCopy> {
  const { bytes } = await store.get(key, { from: 0, length: size })
  return decodeClusterCopy(bytes, key, clusterId)
}

const metadataOf = ({ saved }: ClusterCopy): Metadata => decodeMetadata(saved.state)

/** What would be put there no other node could read. */
const nothingOfCluster =
  "this node's object store has no data of the cluster: it differs from the other nodes' store, or a volume is not mounted; correct --store"

/** A request removes no more; the rest goes with the next copy. */
const removedMax = 1000

/** What the cluster had agreed on before this node led it is applied here. */
function hasCaughtUp({ isLeader, raft }: CopiedNode): boolean {
  const { applied, snapshot, term } = raft
  const termApplied = snapshot?.index === applied ? snapshot.term : raft.termOf(applied)
  return isLeader && termApplied === term
}

const watermarksOf = (topics: readonly Topic[]): readonly TopicWatermarks[] =>
  topics.map(({ id, partitions }) => ({ topicId: id, offsets: partitions.map(one => one.highWatermark) }))

const sumOf = (topics: readonly TopicWatermarks[]): number =>
  topics.reduce((sum, { offsets }) => offsets.reduce((all: number, one) => all + one, sum), 0)
