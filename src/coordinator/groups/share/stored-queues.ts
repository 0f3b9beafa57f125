/**
 * The queues of one share group at its coordinator. A queue is the group's state for one partition, and its owner is
 * that partition's leader. Memory holds only durable state, so it changes only in `apply`.
 *
 * A failed write may still have reached the log, where the next coordinator would find it. The next write of that queue
 * therefore begins with a snapshot, which makes the log agree with memory again.
 */
import type { Offset, TopicId } from '../../../base/ids.ts'
import { ownCopy } from '../../../base/own-copy.ts'
import { decodeChange, decoded, decodeRetried, decodeRevived, encodeHead } from '../../../queues/encoding.ts'
import { withRestart } from '../../../queues/restarts.ts'
import { QueueState } from '../../../queues/state.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { KindRecord } from '../model/group-record.ts'
import { type Pending, type Refused, refusal, type Step } from '../model/membership.ts'
import { EncodedQueueState } from './encoded-state.ts'
import {
  assemble,
  decodeCount,
  decodeCut,
  decodePiece,
  type Entry,
  encodeCount,
  encodeCut,
  encodeEntry,
  joinParts,
  type Piece,
  type QueueRecord,
  queueKey,
  queueOfKey,
  queueRecordType,
  splitParts,
} from './queue-records.ts'
import {
  type FencedQueue,
  type LoadRequest,
  noNotes,
  type QueueId,
  type QueueNotes,
  type QueueWrite,
  type Starter,
  type StoredSummary,
} from './queue-storage.ts'

export interface ShareQueueStatesDeps {
  /**
   * Returns an epoch above every owner epoch that was ever durable in the group's partition of `__consumer_offsets`.
   */
  readonly nextEpoch: () => number
  readonly pieceBytesMax: () => number
  /** 0 if the topic was deleted. */
  readonly partitionCount: (topicId: TopicId) => number
  /** How many partitions the topic had when a member first subscribed to it, if the group has not read it since. */
  readonly partitionsAtJoin?: (topicId: TopicId) => number | undefined
  /** The partition's current leader epoch; -1 if the partition was deleted. */
  readonly leaderEpochOf: (id: QueueId) => number
  /** The end offset of `leaderEpoch` in the partition; null if no later epoch has begun. */
  readonly endOfEpoch: (id: QueueId, leaderEpoch: number) => Offset | null
  /** Called when the group has lost its last queue. */
  readonly onEmptied?: () => void
}

/**
 * One chunk of a queue's encoded state, as sent to the partition leader. `parts` holds pages, each for a range of
 * offsets. The first chunk begins with the state's header, and has the notes.
 */
export interface QueueStateChunk extends QueueNotes {
  readonly ownerEpoch: number
  readonly starter: Starter
  readonly parts: readonly Buffer[]
  /** The number of the first page that is not included yet; -1 if this is the last chunk. */
  readonly nextPage: number
}

/** Resets a queue to the offset `start`, or deletes the queue if `start` is null. */
export interface QueueReset extends QueueId {
  readonly start: Offset | null
}

export interface QueueWriteErrors {
  readonly errors: readonly KafkaErrorName[]
}

export interface FencedQueues {
  readonly fenced: readonly FencedQueue[]
}

interface DurableQueue {
  readonly content: EncodedQueueState
  readonly ownerEpoch: number
  readonly leaderEpoch: number
  round: number
  notes?: QueueNotes
}

/** A topic for which the group has queues. */
interface ConsumedTopic {
  /**
   * How many partitions the topic had at the group's first join or fetch. As in Kafka 4.4, partitions that are added
   * later start at offset 0.
   */
  partitions: number
  queues: number
  /** Whether one of the queues has become durable. */
  isStored: boolean
}

interface QueueSlot extends QueueId {
  readonly key: Buffer
  readonly topic: ConsumedTopic
  /** Null while the queue's first snapshot is not known to be durable. */
  durable: DurableQueue | null
  /** The records read so far of an entry that is split over several records. */
  readonly pieces: Piece[]
  isChanging: boolean
  /**
   * True while a write that fences the queue's owner is in flight: a takeover by a partition leader, a reset or a
   * deletion.
   */
  isFencing: boolean
  /**
   * True if the log may differ from memory after a failed write, so that the next write must begin with a snapshot. A
   * number means that only the owner's write with that round number failed, and retrying it needs no snapshot.
   */
  logMayDiffer: boolean | number
  /**
   * Set while the coordinator replays its log, if this queue's state predates a cluster restore: the partition's end
   * offset after that restore.
   */
  restoredEnd: Offset | null
}

const noOwner = 0
/** A group is packable only up to this many queues and unfinished records in total. */
const packedItemsMax = 200
const chunkBytes = 1 << 20
/** The error for a queue that is temporarily busy. Kafka's clients retry it without looking for another coordinator. */
const busy = 'COORDINATOR_LOAD_IN_PROGRESS'

export class ShareQueueStates {
  readonly #groupId: string
  readonly #deps: ShareQueueStatesDeps
  readonly #slots = new Map<string, QueueSlot>()
  readonly #topics = new Map<TopicId, ConsumedTopic>()
  readonly #waiting = new Set<Pending<unknown>>()
  #writes = 0
  /**
   * The kind of client that first fetched for this group. It is set before it is durable, so that concurrent `claim`
   * calls agree. Each `claim` writes it to the log before responding.
   */
  #starter: Starter = 'nobody'

  constructor(groupId: string, deps: ShareQueueStatesDeps) {
    this.#groupId = groupId
    this.#deps = deps
  }

  get exists(): boolean {
    return this.#slots.size > 0
  }

  get isUnused(): boolean {
    return this.#starter === 'nobody'
  }

  get isKafka(): boolean {
    return this.#starter === 'kafka'
  }

  get hasFinishedRetried(): boolean {
    return !this.#slots.values().some(({ durable }) => durable !== null && hasUnfinishedRetried(durable))
  }

  hasQueueOf(topicId: TopicId): boolean {
    return this.#topics.get(topicId)?.isStored === true
  }

  /**
   * Whether `records()` captures the group's whole state, and that state is small enough to encode and load quickly.
   */
  get isPackable(): boolean {
    let items = this.#slots.size
    for (const { durable, logMayDiffer, pieces, restoredEnd } of this.#slots.values()) {
      if (durable === null || logMayDiffer !== false || pieces.length > 0 || restoredEnd !== null) return false
      items += durable.content.state.unfinishedCount
      if (items > packedItemsMax) return false
    }
    return true
  }

  get isWriting(): boolean {
    return this.#writes > 0
  }

  /**
   * Makes the requesting partition leader the queue's owner, and responds with the first chunk of the queue's state.
   */
  claim(step: Step, request: Pending<QueueStateChunk>, load: LoadRequest): void {
    const known = this.#slots.get(nameOf(load))
    const refused = claimRefusal(known, load)
    if (refused !== null) {
      step.respond(request, refused)
      return
    }
    const slot = known ?? this.#add(load)
    if (this.#starter === 'nobody') this.#starter = load.starter ?? 'nobody'
    const owner = { ownerEpoch: this.#nextEpoch(slot), leaderEpoch: load.leaderEpoch, round: 0 }
    const isSnapshot = slot.durable === null || slot.logMayDiffer !== false
    const former = slot.durable
    const start = load.partition < slot.topic.partitions ? (load.start ?? 0) : 0
    const records = isSnapshot
      ? this.#snapshot(slot, former ?? { ...owner, content: newStateAt(slot, owner.ownerEpoch, start) })
      : this.#partitionCount(slot, owner)
    if (former !== null) {
      // The former leader may have delivered records that the partition has since lost. The `owner` entry truncates the
      // queue's state to drop their offsets, even from a change that is still being written ahead of it.
      const end = former.leaderEpoch < load.leaderEpoch ? this.#deps.endOfEpoch(slot, former.leaderEpoch) : null
      append(records, this.#records(slot, { ...owner, type: 'owner', start: 0, payload: encodeCut(end) }))
    }
    slot.isFencing = true
    this.#write(step, request, records, error => {
      slot.isFencing = false
      if (error !== 'NONE') slot.logMayDiffer = true
      else if (isSnapshot) slot.logMayDiffer = false
      if (error !== 'NONE') return refusal(error)
      // The former owner's last change was written just before this takeover and failed, so the log may differ from
      // memory. The leader's retry writes a snapshot.
      if (slot.logMayDiffer !== false) return refusal(busy)
      return this.portion(slot, owner.ownerEpoch, null)
    })
  }

  /**
   * Returns a chunk of the queue's encoded state, from page `fromPage`, or from the header if that is null. The chunks
   * are consistent, because the state does not change until its owner writes.
   */
  portion(id: QueueId, ownerEpoch: number, fromPage: number | null): QueueStateChunk | Refused {
    const durable = this.#slots.get(nameOf(id))?.durable
    if (durable?.ownerEpoch !== ownerEpoch) return refusal(busy, 'The queue was loaded again, reset or deleted.')
    const parts = fromPage === null ? [encodeHead(durable.content.state)] : []
    const head = { ownerEpoch, starter: this.#starter, ...noNotes, ...(fromPage === null ? durable.notes : {}) }
    let bytes = 0
    for (const page of durable.content.state.pageNumbers()) {
      if (page < (fromPage ?? 0)) continue
      if (bytes >= chunkBytes) return { ...head, parts, nextPage: page }
      const part = durable.content.page(page)
      parts.push(part)
      bytes += part.length
    }
    return { ...head, parts, nextPage: -1 }
  }

  /**
   * Stores a partition leader's changes to several queues in one write. `round` is that leader's sequence number for
   * the write.
   */
  change(step: Step, request: Pending<QueueWriteErrors>, round: number, writes: readonly QueueWrite[]): void {
    const records: KindRecord[] = []
    const written: { readonly slot: QueueSlot; readonly at: number }[] = []
    const errors = writes.map((write, at): KafkaErrorName => {
      const { ownerEpoch, change } = write
      const slot = this.#slots.get(nameOf(write))
      if (slot?.durable?.ownerEpoch !== ownerEpoch) return 'FENCED_STATE_EPOCH'
      if (round <= slot.durable.round) return 'NONE'
      if (slot.isChanging || slot.isFencing) return busy
      if (decoded(() => decodeChange(change)) === null) return 'INVALID_REQUEST'
      if (slot.logMayDiffer !== false && slot.logMayDiffer !== round)
        append(records, this.#snapshot(slot, slot.durable))
      // Write the revived jobs before the change, so that no prefix of the log has a revived job without the position
      // of its dead letter.
      append(records, this.#notes(slot, { ownerEpoch, round }, { revived: write.revived ?? null }))
      append(records, this.#records(slot, { type: 'change', ownerEpoch, round, ...unusedEntryFields, payload: change }))
      append(records, this.#notes(slot, { ownerEpoch, round }, { ...write, revived: null }))
      slot.isChanging = true
      written.push({ slot, at })
      return 'NONE'
    })
    this.#write(step, request, records, error => {
      for (const { slot, at } of written) {
        slot.isChanging = false
        errors[at] = error
        if (error === 'NONE') slot.logMayDiffer = false
        else slot.logMayDiffer = slot.logMayDiffer === false || slot.logMayDiffer === round ? round : true
      }
      return { errors }
    })
  }

  /** Replaces or deletes queues, and fences their owners. */
  reset(step: Step, request: Pending<FencedQueues>, resets: readonly QueueReset[]): void {
    if (resets.some(reset => this.#slots.get(nameOf(reset))?.isFencing)) {
      step.respond(request, refusal(busy))
      return
    }
    const records: KindRecord[] = []
    const affected = new Map<QueueSlot, FencedQueue>()
    for (const reset of new Map(resets.map(each => [nameOf(each), each])).values()) {
      const { topicId, partition, start } = reset
      const slot = this.#slots.get(nameOf(reset)) ?? (start === null ? null : this.#add(reset))
      if (slot === null) continue
      const ownerEpoch = this.#nextEpoch(slot)
      // Store the partition's current leader epoch: the new start offset belongs to that epoch, and a former leader
      // must not take over the queue after the reset.
      const leaderEpoch = Math.max(slot.durable?.leaderEpoch ?? -1, this.#deps.leaderEpochOf(slot))
      const owner = { ownerEpoch, leaderEpoch, round: 0 }
      if (start === null) records.push(this.#record(slot, null))
      else append(records, this.#snapshot(slot, { ...owner, content: newStateAt(slot, ownerEpoch, start) }))
      slot.isFencing = true
      affected.set(slot, { topicId, partition, ownerEpoch })
    }
    this.#write(step, request, records, error => {
      for (const slot of affected.keys()) {
        slot.isFencing = false
        slot.logMayDiffer = error !== 'NONE'
      }
      if (affected.size > 0 && !this.exists) this.#deps.onEmptied?.()
      return error === 'NONE' ? { fenced: [...affected.values()] } : refusal(error)
    })
  }

  /** The ids of all queues, including those whose creation failed but may have reached the log. */
  ids(): Iterable<QueueId> {
    return this.#slots.values()
  }

  /** The queues of topics that exist. The states must not be changed or kept. */
  *states(): Generator<StoredSummary & { readonly state: QueueState }> {
    for (const { topicId, partition, durable } of this.#slots.values()) {
      if (durable === null || this.#deps.partitionCount(topicId) === 0) continue
      const { ownerEpoch, leaderEpoch } = durable
      const { state } = durable.content
      const offsets = { start: state.startOffset as Offset, frontier: state.frontier as Offset }
      const { unfinishedCount: unfinished, restarts } = state
      yield { topicId, partition, ownerEpoch, leaderEpoch, ...offsets, unfinished, restarts, state }
    }
  }

  /**
   * Applies a durable record of `__consumer_offsets`, or skips it if it cannot be decoded. Skipping may cause messages
   * to be redelivered, but never loses one.
   */
  apply({ key, value, restoredEnd }: QueueRecord): void {
    const id = queueOfKey(key)
    if (id === null) return
    if (value === null) {
      this.#remove(id)
      return
    }
    const piece = decodePiece(value)
    // Skip entries that precede the queue's first snapshot. A rewritten log may begin with such entries, and the
    // snapshot includes their effect.
    const slot = this.#slots.get(nameOf(id)) ?? (piece?.type === 'snapshot' ? this.#add(id) : null)
    if (piece === null || slot === null) return
    if (piece.starter !== 'nobody') this.#starter = piece.starter
    if (piece.type === 'snapshot' && slot.durable === null) {
      // Set a fallback state in case a later record of this split snapshot is missing: the queue then resumes at its
      // lowest unfinished offset. The owning partition leader holds a different state, so it is fenced.
      slot.durable = {
        content: new EncodedQueueState(new QueueState(piece.start)),
        ownerEpoch: noOwner,
        leaderEpoch: piece.leaderEpoch,
        round: 0,
      }
      slot.restoredEnd = restoredEnd ?? null
      slot.topic.isStored = true
    }
    const entry = assemble(slot.pieces, piece)
    if (entry?.type === 'partitions') slot.topic.partitions = decodeCount(entry.payload) ?? slot.topic.partitions
    else if (entry !== null && applyEntry(slot, entry)) slot.restoredEnd = restoredEnd ?? null
  }

  loaded(step: Step): void {
    for (const slot of this.#slots.values()) {
      slot.pieces.length = 0
      // Truncate the queue's state to the partition's end after a cluster restore. Force a snapshot before the next
      // change, because a second restore would hide the end offset of the first.
      if (slot.restoredEnd !== null && slot.durable?.content.cutBack(slot.restoredEnd)) slot.logMayDiffer = true
      slot.restoredEnd = null
    }
    this.dropDeletedTopics(step)
  }

  /** Deletes the queues of deleted topics. If the write fails, the next coordinator deletes them again. */
  dropDeletedTopics(step: Step): void {
    const ofDeletedTopics = [...this.#slots.values()].filter(({ topicId }) => this.#deps.partitionCount(topicId) === 0)
    if (ofDeletedTopics.length === 0) return
    for (const slot of ofDeletedTopics) this.#remove(slot)
    const tombstones = ofDeletedTopics.map(slot => this.#record(slot, null))
    step.write(tombstones, () => {
      if (!this.exists) this.#deps.onEmptied?.()
    })
  }

  records(): KindRecord[] {
    return [...this.#slots.values()].flatMap(slot => (slot.durable === null ? [] : this.#snapshot(slot, slot.durable)))
  }

  /**
   * Returns tombstones for all queues, which the caller writes. If that write fails, the queues remain but some
   * tombstones may be in the log, so each queue's next write begins with a snapshot.
   */
  tombstones(): KindRecord[] {
    for (const slot of this.#slots.values()) slot.logMayDiffer = true
    return Array.from(this.#slots.values(), slot => this.#record(slot, null))
  }

  close(step: Step, error: KafkaErrorName): void {
    for (const request of this.#waiting) step.respond(request, refusal(error))
    this.#waiting.clear()
  }

  #write<R>(
    step: Step,
    request: Pending<R>,
    records: readonly KindRecord[],
    outcome: (error: KafkaErrorName) => R | Refused,
  ): void {
    if (records.length === 0) {
      step.respond(request, outcome('NONE'))
      return
    }
    this.#writes++
    this.#waiting.add(request)
    step.write(records, (later, error) => {
      this.#writes--
      this.#waiting.delete(request)
      later.respond(request, outcome(error))
    })
  }

  #nextEpoch({ durable }: QueueSlot): number {
    return Math.max(this.#deps.nextEpoch(), (durable?.ownerEpoch ?? 0) + 1)
  }

  #add(id: QueueId): QueueSlot {
    // Once all the group's queues were deleted, forget which kind of client fetched first. The next client decides the
    // default isolation level again.
    if (this.#slots.size === 0) this.#starter = 'nobody'
    const partitions = this.#deps.partitionsAtJoin?.(id.topicId) ?? this.#deps.partitionCount(id.topicId)
    const topic = this.#topics.get(id.topicId) ?? { partitions, queues: 0, isStored: false }
    this.#topics.set(id.topicId, topic)
    topic.queues++
    const slot: QueueSlot = {
      topicId: id.topicId,
      partition: id.partition,
      topic,
      key: queueKey(this.#groupId, id),
      durable: null,
      pieces: [],
      isChanging: false,
      isFencing: false,
      logMayDiffer: false,
      restoredEnd: null,
    }
    this.#slots.set(nameOf(id), slot)
    return slot
  }

  #remove(id: QueueId): void {
    const topic = this.#slots.get(nameOf(id))?.topic
    this.#slots.delete(nameOf(id))
    if (topic !== undefined && --topic.queues === 0) this.#topics.delete(id.topicId)
  }

  #snapshot(slot: QueueSlot, { content, notes = noNotes, ...owner }: DurableQueue): KindRecord[] {
    const payload = joinParts(content.parts())
    const records = this.#records(slot, { type: 'snapshot', ...owner, start: content.state.startOffset, payload })
    return records.concat(this.#notes(slot, owner, notes), this.#partitionCount(slot, owner))
  }

  /** Encodes the topic's partition count. Each queue stores it, so that it lasts as long as any queue of the topic. */
  #partitionCount(slot: QueueSlot, { ownerEpoch, round }: Pick<Entry, 'ownerEpoch' | 'round'>): KindRecord[] {
    const payload = encodeCount(slot.topic.partitions)
    return this.#records(slot, { type: 'partitions', ownerEpoch, round, ...unusedEntryFields, payload })
  }

  #notes(slot: QueueSlot, { ownerEpoch, round }: Pick<Entry, 'ownerEpoch' | 'round'>, notes: Partial<QueueNotes>) {
    const records: KindRecord[] = []
    for (const type of ['revived', 'handover', 'lastError', 'retried', 'skipped', 'permits'] as const) {
      const payload = notes[type] ?? null
      if (payload !== null)
        append(records, this.#records(slot, { type, ownerEpoch, round, ...unusedEntryFields, payload }))
    }
    return records
  }

  #records(slot: QueueSlot, entry: Omit<Entry, 'starter'>): KindRecord[] {
    const values = encodeEntry({ ...entry, starter: this.#starter }, this.#deps.pieceBytesMax())
    return values.map(value => this.#record(slot, value))
  }

  #record({ key }: QueueSlot, value: Buffer | null): KindRecord {
    return { of: 'kind', groupId: this.#groupId, type: queueRecordType, key, value }
  }
}

const unusedEntryFields = { leaderEpoch: -1, start: 0 }

function newStateAt({ durable }: QueueSlot, ownerEpoch: number, start: number): EncodedQueueState {
  const state = new QueueState(start)
  state.restarts = withRestart(durable?.content.state.restarts ?? [], { ownerEpoch, start })
  return new EncodedQueueState(state)
}

function hasUnfinishedRetried({ content: { state }, notes }: DurableQueue): boolean {
  const { retried, revived } = notes ?? noNotes
  const ranges = [
    ...((retried && decoded(() => decodeRetried(retried))) ?? []),
    ...((revived && decoded(() => decodeRevived(revived))) ?? []).map(({ offset }) => ({
      from: offset,
      to: offset + 1,
    })),
  ]
  return ranges.some(({ from, to }) => state.unfinished.next(from) < to)
}

function claimRefusal(slot: QueueSlot | undefined, { leaderEpoch, start }: LoadRequest): Refused | null {
  // Refuse while another takeover or a reset is being written. Also refuse if a snapshot is needed while a change is
  // being written, because the snapshot would omit that change.
  if (slot !== undefined && (slot.isFencing || (slot.isChanging && slot.logMayDiffer !== false))) return refusal(busy)
  const durable = slot?.durable ?? null
  if (durable === null) return start === null ? refusal('OFFSET_NOT_AVAILABLE') : null
  return leaderEpoch < durable.leaderEpoch ? refusal('FENCED_LEADER_EPOCH') : null
}

/** Returns false if the entry is corrupt or does not apply to the queue's current state. */
function applyEntry(slot: QueueSlot, { type, ownerEpoch, leaderEpoch, round, payload }: Entry): boolean {
  const { durable } = slot
  if (type === 'snapshot') {
    const content = decoded(() => EncodedQueueState.decode(splitParts(payload)))
    // Keep the notes of the same owner epoch, because the snapshot's own notes follow it and may be missing at the end
    // of the log. A reset has a new epoch, and so drops them.
    const { revived, skipped, permits } = (durable?.ownerEpoch === ownerEpoch && durable.notes) || noNotes
    if (content !== null)
      slot.durable = { content, ownerEpoch, leaderEpoch, round, notes: { ...noNotes, revived, skipped, permits } }
    return content !== null
  }
  if (durable === null) return false
  if (type === 'owner') {
    const end = decodeCut(payload)
    if (end !== null) durable.content.cutBack(end)
    // The notes stay, because this owner may never receive the response to its claim.
    slot.durable = { ...durable, ownerEpoch, leaderEpoch, round }
    return true
  }
  if (type !== 'change') {
    if (ownerEpoch !== durable.ownerEpoch || (round !== durable.round && type !== 'revived')) return false
    // Copied, because the payload may be a view of a much larger read.
    durable.notes = { ...noNotes, ...durable.notes, [type]: ownCopy(payload) }
    return true
  }
  if (ownerEpoch !== durable.ownerEpoch || round <= durable.round) return false
  if (decoded(() => durable.content.apply(decodeChange(payload))) === null) return false
  durable.round = round
  if (durable.notes?.handover != null) durable.notes = { ...durable.notes, handover: null }
  return true
}

/** Avoids `push(...more)`, because a snapshot can have more pieces than a call can have arguments. */
function append(records: KindRecord[], more: readonly KindRecord[]): void {
  for (const record of more) records.push(record)
}

function nameOf({ topicId, partition }: QueueId): string {
  return `${topicId}-${partition}`
}
