/**
 * The queues of one share group at its coordinator: their durable state and their owners. Memory holds only durable
 * state, so it changes only in `apply`.
 *
 * A failed write may still have reached the log, where the next coordinator would find it. The next write of that queue
 * therefore begins with a snapshot, which makes the log agree with memory again.
 */
import { TidelogError } from '../../../base/errors.ts'
import type { Offset, TopicId } from '../../../base/ids.ts'
import { decodeChange, encodeHead } from '../../../queues/encoding.ts'
import { withRestart } from '../../../queues/restarts.ts'
import { QueueState } from '../../../queues/state.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { KindRecord } from '../model/group-record.ts'
import { type Pending, type Refused, refusal, type Step } from '../model/membership.ts'
import { EncodedQueueState } from './encoded-state.ts'
import {
  assemble,
  decodeCut,
  decodePiece,
  type Entry,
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
import type { FencedQueue, LoadRequest, QueueId, QueueWrite, Starter, StoredSummary } from './queue-store.ts'

export interface StoredQueuesDeps {
  /**
   * Returns an epoch above every owner epoch that was ever durable in the group's partition of `__consumer_offsets`.
   */
  readonly nextEpoch: () => number
  readonly pieceBytesMax: () => number
  readonly hasTopic: (topicId: TopicId) => boolean
  /** The partition's current leader epoch; -1 if the partition was deleted. */
  readonly leaderEpochOf: (id: QueueId) => number
  /** The end offset of `leaderEpoch` in the partition; null if no later epoch has begun. */
  readonly endOfEpoch: (id: QueueId, leaderEpoch: number) => Offset | null
}

/** One chunk of a queue's encoded state. It holds pages, preceded by the head if it is the first chunk. */
export interface Portion {
  readonly ownerEpoch: number
  readonly starter: Starter
  readonly parts: readonly Buffer[]
  /** The number of the first page that is not included yet; -1 if this is the last chunk. */
  readonly nextPage: number
}

/** A start of null deletes the queue. */
export interface Reset extends QueueId {
  readonly start: Offset | null
}

export interface Outcomes {
  readonly errors: readonly KafkaErrorName[]
}

export interface Fenced {
  readonly fenced: readonly FencedQueue[]
}

interface Durable {
  readonly content: EncodedQueueState
  readonly ownerEpoch: number
  readonly leaderEpoch: number
  round: number
}

interface Slot extends QueueId {
  readonly key: Buffer
  /** Null while the queue's first snapshot is not known to be durable. */
  durable: Durable | null
  /** The pieces of an entry that is not complete yet. */
  readonly pieces: Piece[]
  isChanging: boolean
  /** A load, a reset or a deletion is being written. */
  isFencing: boolean
  /**
   * True if the log may differ from memory after a failed write. A number means that only that round of the owner is in
   * doubt, so a retry of the round needs no snapshot.
   */
  doubt: boolean | number
  /** Set during a load if the state predates a restore: the partition's end offset after that restore. */
  restoredEnd: Offset | null
}

const noOwner = 0
const portionBytes = 1 << 20
/** Kafka's clients retry this without looking for another coordinator. */
const busy = 'COORDINATOR_LOAD_IN_PROGRESS'

export class StoredQueues {
  readonly #groupId: string
  readonly #deps: StoredQueuesDeps
  readonly #slots = new Map<string, Slot>()
  readonly #waiting = new Set<Pending<unknown>>()
  #writes = 0
  /** Set before it is durable, so that concurrent loads agree. Every load writes it before responding. */
  #starter: Starter = 'nobody'

  constructor(groupId: string, deps: StoredQueuesDeps) {
    this.#groupId = groupId
    this.#deps = deps
  }

  get exists(): boolean {
    return this.#slots.size > 0
  }

  get isWriting(): boolean {
    return this.#writes > 0
  }

  /** Makes the caller the owner, and responds with the first chunk of the state. */
  claim(step: Step, request: Pending<Portion>, asked: LoadRequest): void {
    const known = this.#slots.get(nameOf(asked))
    const refused = claimRefusal(known, asked)
    if (refused !== null) {
      step.respond(request, refused)
      return
    }
    const slot = known ?? this.#add(asked)
    if (this.#starter === 'nobody') this.#starter = asked.starter ?? 'nobody'
    const owner = { ownerEpoch: this.#nextEpoch(slot), leaderEpoch: asked.leaderEpoch, round: 0 }
    const isSnapshot = slot.durable === null || slot.doubt !== false
    const former = slot.durable
    const records = isSnapshot
      ? this.#snapshot(slot, former ?? { ...owner, content: restarted(slot, owner.ownerEpoch, asked.start ?? 0) })
      : []
    if (former !== null) {
      // The former owner may have seen records that have since been lost. The `owner` entry truncates the state to
      // remove them, even from a change that is still being written before it.
      const end = former.leaderEpoch < asked.leaderEpoch ? this.#deps.endOfEpoch(slot, former.leaderEpoch) : null
      append(records, this.#records(slot, { ...owner, type: 'owner', start: 0, payload: encodeCut(end) }))
    }
    slot.isFencing = true
    this.#write(step, request, records, error => {
      slot.isFencing = false
      if (error !== 'NONE') slot.doubt = true
      else if (isSnapshot) slot.doubt = false
      if (error !== 'NONE') return refusal(error)
      // A change by the former owner preceded this write and failed. The next attempt writes a snapshot.
      if (slot.doubt !== false) return refusal(busy)
      return this.portion(slot, owner.ownerEpoch, null)
    })
  }

  /**
   * Returns a chunk of the state, starting at `fromPage`, or at the head if that is null. The state does not change
   * until its owner writes.
   */
  portion(id: QueueId, ownerEpoch: number, fromPage: number | null): Portion | Refused {
    const durable = this.#slots.get(nameOf(id))?.durable
    if (durable?.ownerEpoch !== ownerEpoch) return refusal(busy, 'The queue was loaded again, reset or deleted.')
    const parts = fromPage === null ? [encodeHead(durable.content.state)] : []
    const starter = this.#starter
    let bytes = 0
    for (const page of durable.content.state.pageNumbers()) {
      if (page < (fromPage ?? 0)) continue
      if (bytes >= portionBytes) return { ownerEpoch, starter, parts, nextPage: page }
      const part = durable.content.page(page)
      parts.push(part)
      bytes += part.length
    }
    return { ownerEpoch, starter, parts, nextPage: -1 }
  }

  /** Stores one round in one write. */
  change(step: Step, request: Pending<Outcomes>, round: number, writes: readonly QueueWrite[]): void {
    const records: KindRecord[] = []
    const written: { readonly slot: Slot; readonly at: number }[] = []
    const errors = writes.map((write, at): KafkaErrorName => {
      const { ownerEpoch, change } = write
      const slot = this.#slots.get(nameOf(write))
      if (slot?.durable?.ownerEpoch !== ownerEpoch) return 'FENCED_STATE_EPOCH'
      if (round <= slot.durable.round) return 'NONE'
      if (slot.isChanging || slot.isFencing) return busy
      if (decoded(() => decodeChange(change)) === null) return 'INVALID_REQUEST'
      if (slot.doubt !== false && slot.doubt !== round) append(records, this.#snapshot(slot, slot.durable))
      append(records, this.#records(slot, { type: 'change', ownerEpoch, round, ...notStored, payload: change }))
      slot.isChanging = true
      written.push({ slot, at })
      return 'NONE'
    })
    this.#write(step, request, records, error => {
      for (const { slot, at } of written) {
        slot.isChanging = false
        errors[at] = error
        if (error === 'NONE') slot.doubt = false
        else slot.doubt = slot.doubt === false || slot.doubt === round ? round : true
      }
      return { errors }
    })
  }

  /** Replaces or deletes queues, and fences their owners. */
  reset(step: Step, request: Pending<Fenced>, resets: readonly Reset[]): void {
    if (resets.some(reset => this.#slots.get(nameOf(reset))?.isFencing)) {
      step.respond(request, refusal(busy))
      return
    }
    const records: KindRecord[] = []
    const affected = new Map<Slot, FencedQueue>()
    for (const reset of new Map(resets.map(each => [nameOf(each), each])).values()) {
      const { topicId, partition, start } = reset
      const slot = this.#slots.get(nameOf(reset)) ?? (start === null ? null : this.#add(reset))
      if (slot === null) continue
      const ownerEpoch = this.#nextEpoch(slot)
      // The start is an offset of the current leader epoch, and a former leader must not load the queue after the reset.
      const leaderEpoch = Math.max(slot.durable?.leaderEpoch ?? -1, this.#deps.leaderEpochOf(slot))
      const owner = { ownerEpoch, leaderEpoch, round: 0 }
      if (start === null) records.push(this.#record(slot, null))
      else append(records, this.#snapshot(slot, { ...owner, content: restarted(slot, ownerEpoch, start) }))
      slot.isFencing = true
      affected.set(slot, { topicId, partition, ownerEpoch })
    }
    this.#write(step, request, records, error => {
      for (const slot of affected.keys()) {
        slot.isFencing = false
        slot.doubt = error !== 'NONE'
      }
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
      if (durable === null || !this.#deps.hasTopic(topicId)) continue
      const { ownerEpoch, leaderEpoch } = durable
      const { state } = durable.content
      const offsets = { start: state.startOffset as Offset, frontier: state.frontier as Offset }
      const { unfinishedCount: unfinished, restarts } = state
      yield { topicId, partition, ownerEpoch, leaderEpoch, ...offsets, unfinished, restarts, state }
    }
  }

  /**
   * Applies a durable record, and skips it if it cannot be decoded. Skipping causes redelivery of queue records, but
   * never loses one.
   */
  apply({ key, value, restoredEnd }: QueueRecord): void {
    const id = queueOfKey(key)
    if (id === null) return
    if (value === null) {
      this.#slots.delete(nameOf(id))
      return
    }
    const piece = decodePiece(value)
    // After a rewrite, the log may begin with entries that the queue's snapshot includes.
    const slot = this.#slots.get(nameOf(id)) ?? (piece?.type === 'snapshot' ? this.#add(id) : null)
    if (piece === null || slot === null) return
    if (piece.starter !== 'nobody') this.#starter = piece.starter
    if (piece.type === 'snapshot' && slot.durable === null) {
      // A fallback in case a piece of the snapshot is missing: the queue resumes at its lowest unfinished offset. The
      // owner's state differs from that, so the owner is fenced.
      slot.durable = {
        content: new EncodedQueueState(new QueueState(piece.start)),
        ownerEpoch: noOwner,
        leaderEpoch: piece.leaderEpoch,
        round: 0,
      }
      slot.restoredEnd = restoredEnd ?? null
    }
    const entry = assemble(slot.pieces, piece)
    if (entry !== null && applyEntry(slot, entry)) slot.restoredEnd = restoredEnd ?? null
  }

  loaded(step: Step): void {
    for (const slot of this.#slots.values()) {
      slot.pieces.length = 0
      // The truncation must reach the log before any change, because a second restore would hide the end offset of the
      // first.
      if (slot.restoredEnd !== null && slot.durable?.content.cutBack(slot.restoredEnd)) slot.doubt = true
      slot.restoredEnd = null
    }
    this.dropDeletedTopics(step)
  }

  /** Deletes the queues of deleted topics. If the write fails, the next coordinator deletes them again. */
  dropDeletedTopics(step: Step): void {
    const gone = [...this.#slots.values()].filter(({ topicId }) => !this.#deps.hasTopic(topicId))
    if (gone.length === 0) return
    for (const slot of gone) this.#slots.delete(nameOf(slot))
    const tombstones = gone.map(slot => this.#record(slot, null))
    step.write(tombstones, () => {})
  }

  records(): KindRecord[] {
    return [...this.#slots.values()].flatMap(slot => (slot.durable === null ? [] : this.#snapshot(slot, slot.durable)))
  }

  /**
   * The caller writes the tombstones. If that fails, the queues remain, but some tombstones may have reached the log.
   */
  tombstones(): KindRecord[] {
    for (const slot of this.#slots.values()) slot.doubt = true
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

  #nextEpoch({ durable }: Slot): number {
    return Math.max(this.#deps.nextEpoch(), (durable?.ownerEpoch ?? 0) + 1)
  }

  #add(id: QueueId): Slot {
    // A group whose queues were all deleted forgets its starter.
    if (this.#slots.size === 0) this.#starter = 'nobody'
    const slot: Slot = {
      topicId: id.topicId,
      partition: id.partition,
      key: queueKey(this.#groupId, id),
      durable: null,
      pieces: [],
      isChanging: false,
      isFencing: false,
      doubt: false,
      restoredEnd: null,
    }
    this.#slots.set(nameOf(id), slot)
    return slot
  }

  #snapshot(slot: Slot, { content, ...owner }: Durable): KindRecord[] {
    const payload = joinParts(content.parts())
    return this.#records(slot, { type: 'snapshot', ...owner, start: content.state.startOffset, payload })
  }

  #records(slot: Slot, entry: Omit<Entry, 'starter'>): KindRecord[] {
    const values = encodeEntry({ ...entry, starter: this.#starter }, this.#deps.pieceBytesMax())
    return values.map(value => this.#record(slot, value))
  }

  #record({ key }: Slot, value: Buffer | null): KindRecord {
    return { of: 'kind', groupId: this.#groupId, type: queueRecordType, key, value }
  }
}

const notStored = { leaderEpoch: -1, start: 0 }

function restarted({ durable }: Slot, ownerEpoch: number, start: number): EncodedQueueState {
  const state = new QueueState(start)
  state.restarts = withRestart(durable?.content.state.restarts ?? [], { ownerEpoch, start })
  return new EncodedQueueState(state)
}

function claimRefusal(slot: Slot | undefined, { leaderEpoch, start }: LoadRequest): Refused | null {
  // A snapshot would leave out the change that is being written.
  if (slot !== undefined && (slot.isFencing || (slot.isChanging && slot.doubt !== false))) return refusal(busy)
  const durable = slot?.durable ?? null
  if (durable === null) return start === null ? refusal('OFFSET_NOT_AVAILABLE') : null
  return leaderEpoch < durable.leaderEpoch ? refusal('FENCED_LEADER_EPOCH') : null
}

/** Returns false if the entry is corrupt or does not apply to the queue's current state. */
function applyEntry(slot: Slot, { type, ownerEpoch, leaderEpoch, round, payload }: Entry): boolean {
  const { durable } = slot
  if (type === 'snapshot') {
    const content = decoded(() => EncodedQueueState.decode(splitParts(payload)))
    if (content !== null) slot.durable = { content, ownerEpoch, leaderEpoch, round }
    return content !== null
  }
  if (durable === null) return false
  if (type === 'owner') {
    const end = decodeCut(payload)
    if (end !== null) durable.content.cutBack(end)
    slot.durable = { content: durable.content, ownerEpoch, leaderEpoch, round }
    return true
  }
  if (ownerEpoch !== durable.ownerEpoch || round <= durable.round) return false
  if (decoded(() => durable.content.apply(decodeChange(payload))) === null) return false
  durable.round = round
  return true
}

/** Null if the bytes are corrupt or of an unknown version. */
function decoded<T>(decode: () => T): T | null {
  try {
    return decode()
  } catch (error) {
    if (error instanceof TidelogError) return null
    throw error
  }
}

/** Avoids `push(...more)`, because a snapshot can have more pieces than a call can have arguments. */
function append(records: KindRecord[], more: readonly KindRecord[]): void {
  for (const record of more) records.push(record)
}

function nameOf({ topicId, partition }: QueueId): string {
  return `${topicId}-${partition}`
}
