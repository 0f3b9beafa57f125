/**
 * Random walks of the stored queues against a simple model: owners come and go, rounds are repeated and delayed, writes fail with any
 * of their records in the log, and the log is rewritten. A new coordinator loads every prefix of the log.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Offset, offset, type TopicId } from '../../../base/ids.ts'
import { Prng } from '../../../base/prng.ts'
import { decodeState, encodeChange } from '../../../queues/encoding.ts'
import type { QueueState } from '../../../queues/state.ts'
import { mergeChanges } from '../../../queues/testing/merge-changes.ts'
import type { QueueStateChange } from '../../../queues/types.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { KindRecord } from '../model/group-record.ts'
import { isRefused, type Pending, type Refused, type Step } from '../model/membership.ts'
import type { QueueRecord } from './queue-records.ts'
import { type FencedQueues, type QueueStateChunk, type QueueWriteErrors, ShareQueueStates } from './stored-queues.ts'

const topicId = 'ab'.repeat(16) as TopicId
const partitions = [0, 1]

/** Delivery counts by unfinished offset; null for a queue without state. */
type Model = { readonly frontier: number; readonly unfinished: ReadonlyMap<number, number> } | null

interface Owner {
  readonly ownerEpoch: number
  model: NonNullable<Model>
  round: number
  /** Sent and not confirmed. */
  open: QueueStateChange | null
  isWaiting: boolean
}

interface Write {
  readonly records: readonly KindRecord[]
  readonly done: (step: Step, error: KafkaErrorName) => void
}

function modelOf(state: QueueState): NonNullable<Model> {
  const unfinished = new Map<number, number>()
  for (const range of state.unfinished.ranges(0, state.frontier))
    for (const run of state.details.runs(range.from, range.to))
      for (let at = run.from; at < run.to; at++) unfinished.set(at, run.deliveryCount)
  return { frontier: state.frontier, unfinished }
}

function changed({ frontier, unfinished }: NonNullable<Model>, change: QueueStateChange): NonNullable<Model> {
  const after = new Map(unfinished)
  for (let at = frontier; at < change.frontier; at++) after.set(at, 0)
  for (const { from, to } of change.finished) for (let at = from; at < to; at++) after.delete(at)
  for (const { from, to, deliveryCount } of change.assigned)
    for (let at = from; at < to; at++) after.set(at, deliveryCount)
  return { frontier: Math.max(frontier, change.frontier), unfinished: after }
}

function textOf(model: Model): string {
  return model === null ? 'none' : `${model.frontier}: ${[...model.unfinished].sort(([a], [b]) => a - b).join(' ')}`
}

function textsOf(queues: ShareQueueStates): string[] {
  const found = new Map(Array.from(queues.states(), ({ partition, state }) => [partition, modelOf(state)]))
  return partitions.map(partition => textOf(found.get(partition) ?? null))
}

class Walk {
  readonly counts = { rounds: 0, fenced: 0, failed: 0, crashes: 0, rewrites: 0, deletions: 0, prefixes: 0 }
  readonly #prng: Prng
  #log: QueueRecord[] = []
  #logEnd = 0
  #writes: Write[] = []
  #queues: ShareQueueStates
  #isDeleting = false
  readonly #responses = new Map<number, (response: never) => void>()
  #lastRequest = 0
  /** By partition: what was last confirmed, the states that a load may find, and every owner so far. */
  readonly #confirmed: Model[] = partitions.map(() => null)
  readonly #possible = partitions.map(() => new Set(['none']))
  readonly #owners: Owner[][] = partitions.map(() => [])
  /** Owners below this epoch were told, or could be told, that they are fenced. */
  readonly #fencedBelow = partitions.map(() => 0)
  /** Requests that the network delivers once more, later. */
  readonly #delayed: (() => void)[] = []
  readonly #step: Step = {
    at: { nowMs: 0, monotonicMs: 0 },
    respond: (request, response) => {
      const respond = this.#responses.get(request)
      assert.ok(respond, 'a request has one response')
      this.#responses.delete(request)
      respond(response as never)
    },
    write: (records, done) => this.#writes.push({ records, done }),
    tell: () => {},
  }

  constructor(seed: number) {
    this.#prng = new Prng(seed)
    this.#queues = this.#load()
  }

  run(steps: number): void {
    for (let step = 0; step < steps; step++) {
      const partition = this.#prng.pick(partitions)
      const roll = this.#below(100)
      if (roll < 42) this.#settle(this.#below(4) > 0)
      else if (roll < 44) this.#crash()
      else if (roll < 47) this.#rewrite()
      else if (this.#isDeleting) continue
      else if (roll < 55) this.#claim(partition)
      else if (roll < 58) this.#reset(partition)
      else if (roll < 60) this.#deleteGroup()
      else if (roll < 66) this.#delayed.splice(this.#below(this.#delayed.length + 1), 1)[0]?.()
      else this.#round(partition)
    }
    while (this.#writes.length > 0) this.#settle(true)
    assert.equal(this.#responses.size, 0)
    for (const partition of partitions) {
      const ownersBefore = this.#owners[partition]!.length
      this.#claim(partition)
      this.#settle(true)
      assert.equal(this.#owners[partition]!.length, ownersBefore + 1, 'a load succeeds once writes do')
    }
  }

  #below(count: number): number {
    return Math.floor(this.#prng.float() * count)
  }

  #load(): ShareQueueStates {
    // Pieces of a few bytes split every entry.
    const parts = {
      nextEpoch: () => this.#logEnd + 1,
      pieceBytesMax: () => 14,
      partitionCount: () => partitions.length,
      leaderEpochOf: () => -1,
      endOfEpoch: () => null,
    }
    const queues = new ShareQueueStates('g', parts)
    for (const record of this.#log) queues.apply(record)
    queues.loaded(this.#step)
    return queues
  }

  #request<R>(respond: (response: R | Refused) => void): Pending<R> {
    this.#responses.set(++this.#lastRequest, respond)
    return this.#lastRequest
  }

  #append(record: KindRecord): void {
    this.#log.push(record)
    this.#logEnd++
    this.counts.prefixes++
    textsOf(this.#load()).forEach((text, partition) => {
      const possible = this.#possible[partition]!
      // After a deletion that may have happened, a partial snapshot may bring records back.
      if (!(possible.has('none') && possible.size > 1)) assert.ok(possible.has(text), `${text} in ${[...possible]}`)
    })
  }

  /** The coordinator has confirmed this state: memory and log must have it. */
  #confirm(partition: number, model: Model): void {
    this.#confirmed[partition] = model
    assert.equal(textsOf(this.#queues)[partition], textOf(model))
    assert.equal(textsOf(this.#load())[partition], textOf(model))
    if (this.#writes.length === 0) this.#possible[partition] = new Set([textOf(model)])
  }

  #fence(partition: number, ownerEpoch: number): void {
    assert.ok(this.#owners[partition]!.every(owner => owner.ownerEpoch < ownerEpoch))
    this.#fencedBelow[partition] = ownerEpoch
  }

  #claim(partition: number): void {
    const start = offset(this.#below(5))
    const fresh = { frontier: start, unfinished: new Map() }
    this.#possible[partition]!.add(textOf(this.#confirmed[partition] ?? fresh))
    const request = this.#request<QueueStateChunk>(response => {
      if (isRefused(response)) return
      const { ownerEpoch, parts } = response
      const model = modelOf(decodeState(parts))
      assert.equal(textOf(model), textOf(this.#confirmed[partition] ?? fresh))
      this.#confirm(partition, model)
      this.#fence(partition, ownerEpoch)
      this.#owners[partition]!.push({ ownerEpoch, model, round: 0, open: null, isWaiting: false })
    })
    this.#queues.claim(this.#step, request, { topicId, partition, leaderEpoch: 0, start })
  }

  #reset(partition: number): void {
    const start = this.#below(3) === 0 ? null : (this.#below(20) as Offset)
    const model = start === null ? null : { frontier: start, unfinished: new Map() }
    this.#possible[partition]!.add(textOf(model))
    const request = this.#request<FencedQueues>(response => {
      if (isRefused(response)) return
      this.#confirm(partition, model)
      for (const { ownerEpoch } of response.fenced) this.#fence(partition, ownerEpoch)
    })
    this.#queues.reset(this.#step, request, [{ topicId, partition, start }])
  }

  #deleteGroup(): void {
    if (this.#queues.isWriting) return
    this.#isDeleting = true
    for (const possible of this.#possible) possible.add('none')
    this.#step.write(this.#queues.tombstones(), (_step, error) => {
      this.#isDeleting = false
      if (error !== 'NONE') return
      this.counts.deletions++
      for (const partition of partitions) {
        this.#confirm(partition, null)
        this.#fence(partition, this.#logEnd + 1)
      }
    })
  }

  #round(partition: number): void {
    const owners = this.#owners[partition]!
    const owner = owners.at(this.#below(8) === 0 ? -2 : -1)
    if (owner === undefined || owner.isWaiting) return
    if (owner.open === null || this.#below(2) === 0) {
      const next = this.#randomChange(owner.model)
      owner.model = changed(owner.model, next)
      owner.open = owner.open === null ? next : mergeChanges(owner.open, next)
      owner.round++
    }
    const { ownerEpoch, round, model } = owner
    const writes = [{ topicId, partition, ownerEpoch, change: encodeChange(owner.open) }]
    const send = (then: (error: KafkaErrorName) => void) => {
      const writesBefore = this.#writes.length
      let isWritten = false
      const request = this.#request<QueueWriteErrors>(response => {
        const error = isRefused(response) ? response.error : response.errors[0]!
        if (error === 'NONE') assert.ok(ownerEpoch >= this.#fencedBelow[partition]!, 'a fenced owner writes')
        if (error === 'NONE' && isWritten) this.#confirm(partition, model)
        if (error === 'FENCED_STATE_EPOCH') this.counts.fenced++
        then(error)
      })
      this.#queues.change(this.#step, request, round, writes)
      isWritten = this.#writes.length > writesBefore
      if (isWritten) this.#possible[partition]!.add(textOf(model))
    }
    if (this.#below(3) === 0) this.#delayed.push(() => send(() => {}))
    owner.isWaiting = true
    send(error => {
      owner.isWaiting = false
      if (error !== 'NONE') return
      assert.equal(textOf(this.#confirmed[partition] ?? null), textOf(model))
      owner.open = null
      this.counts.rounds++
    })
  }

  #randomChange(model: NonNullable<Model>): QueueStateChange {
    const frontier = model.frontier + this.#below(4)
    const candidates = [...changed(model, { ...nothing, frontier }).unfinished.keys()].sort((a, b) => a - b)
    const fates = candidates.map(from => ({ from, to: from + 1, fate: this.#below(4) }))
    const finished = fates.filter(({ fate }) => fate === 0)
    const details = { deliveryCount: 1 + this.#below(5), dueMs: 0, dead: null }
    const assigned = fates.filter(({ fate }) => fate === 1).map(range => ({ ...range, ...details }))
    return { ...nothing, frontier, finished, assigned }
  }

  #settle(succeeds: boolean): void {
    const write = this.#writes.shift()
    if (write === undefined) return
    const keepsAll = succeeds || this.#below(2) === 0
    for (const record of write.records) if (keepsAll || this.#below(3) > 0) this.#append(record)
    if (succeeds) for (const record of write.records) this.#queues.apply(record)
    else this.counts.failed++
    write.done(this.#step, succeeds ? 'NONE' : 'COORDINATOR_NOT_AVAILABLE')
  }

  /** As the state log does it: between two appends, and the log start moves only when all of it is durable. */
  #rewrite(): void {
    const from = this.#log.length
    const records = this.#queues.records()
    const count = this.#below(3) === 0 ? this.#below(records.length + 1) : records.length
    for (const [partition, model] of this.#confirmed.entries()) this.#possible[partition]!.add(textOf(model))
    for (const record of records.slice(0, count)) this.#append(record)
    if (count < records.length) return
    this.#log = this.#log.slice(from)
    assert.deepEqual(textsOf(this.#load()), this.#confirmed.map(textOf))
    this.counts.rewrites++
  }

  #crash(): void {
    const unwritten = this.#writes.flatMap(({ records }) => records)
    for (const record of unwritten.slice(0, this.#below(unwritten.length + 1))) this.#append(record)
    this.#writes = []
    this.#isDeleting = false
    this.#queues.close(this.#step, 'NOT_COORDINATOR')
    this.#queues = this.#load()
    this.counts.crashes++
    const found = new Map(Array.from(this.#queues.states(), ({ partition, state }) => [partition, modelOf(state)]))
    for (const partition of partitions) this.#confirm(partition, found.get(partition) ?? null)
  }
}

const nothing: QueueStateChange = { frontier: 0, finished: [], assigned: [], totals: { dead: 0, expired: 0 } }

test("after a crash at any write, a share partition's state loads as one that was confirmed or requested", () => {
  const { WALK_SEEDS = 12 } = process.env
  const seeds = Number(WALK_SEEDS)
  const totals = new Map<string, number>()
  // In seed 65, a queue is loaded from an incomplete snapshot while its owner goes on.
  for (const seed of [65, ...Array.from({ length: seeds }, (_, i) => i + 1)]) {
    const walk = new Walk(seed)
    try {
      walk.run(300)
    } catch (error) {
      throw new Error(`seed ${seed}`, { cause: error })
    }
    for (const [name, count] of Object.entries(walk.counts)) totals.set(name, (totals.get(name) ?? 0) + count)
  }
  for (const [name, count] of totals) assert.ok(count >= seeds, `the walks had only ${count} ${name}`)
})
