/**
 * Checks the guarantees of a compacted partition: the newest value of each key is always readable, and every other
 * record stays until it is eligible for removal. The oracle has its own clients. A producer tracks what was
 * acknowledged, and a reader compares the whole log with that.
 */
import type { Offset } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import { flattenRope, ropeOf } from '../../src/base/rope.ts'
import type { PartitionApi } from '../../src/engine/api/storage.ts'
import { endOf } from '../../src/log/segments/scan.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { batchHeaderBytes, readBatchHeader } from '../../src/wire/record-batch.ts'
import { readRecords } from '../../src/wire/records.ts'

export interface CompactionPlan {
  readonly topic: string
  readonly keys: number
  readonly minLagMs: number
  readonly deleteRetentionMs: number
  readonly pauseMs: number
  /** The maximum pause between two reads of the whole log. */
  readonly checkPauseMs: number
}

/** The partition's current leader. */
export interface TableLeader {
  readonly log: PartitionApi
  /** The version of the partition's metadata record, as this node knows it. */
  readonly version: number
  /**
   * Increases with a restore from the object store, which may undo the latest compaction rounds. Omitted if the run has
   * no restores.
   */
  readonly era?: number
  /** Resolves to null if no result came, because the node is down or reports that it is not the leader. */
  ask<T>(request: () => Promise<T> | T): Promise<{ readonly value: T } | null>
}

/** What the oracle needs from its simulation, which is a repeatedly restarted node or a cluster. */
export interface CompactionOracleDeps {
  /** Whether there are other nodes. One of them may temporarily hold the only complete replica of a segment. */
  readonly hasOthers: boolean
  readonly wallMs: number
  sleep(ms: number): Promise<void>
  count(what: string, by?: number): void
  broken(kind: string, text: string): void
  /** Waits until the partition has a leader. Resolves to null if the topic does not exist yet. */
  leader(): Promise<TableLeader | null>
}

interface Sent {
  readonly key: string
  /** Null for a tombstone. */
  readonly value: string | null
  readonly sentMs: number
  /** Null if it is unknown whether the record was written. */
  offset: number | null
}

interface Found {
  readonly offset: number
  readonly key: string
  readonly value: string | null
}

const readBytesMax = 2000
const lateMs = 50

export class CompactionOracle {
  readonly #ground: CompactionOracleDeps
  readonly #plan: CompactionPlan
  readonly #sent: Sent[] = []
  /**
   * The offsets whose records were found removed, each with the version of the partition's metadata record at that
   * time.
   */
  readonly #gone = new Map<number, number>()
  #era = 0
  isStopping = false

  constructor(ground: CompactionOracleDeps, plan: CompactionPlan) {
    this.#ground = ground
    this.#plan = plan
  }

  /** Produces one batch at a time, across restarts of the node. */
  async write(prng: Prng): Promise<void> {
    const ground = this.#ground
    while (!this.isStopping) {
      const leader = await ground.leader()
      const batch = Array.from({ length: prng.between(1, 4) }, () => this.#draw(prng))
      const bytes = buildBatch(
        batch.map(({ key, value, sentMs }) => ({ key, value, timestampMs: sentMs })),
        {},
      )
      const answer = await leader?.ask(() =>
        leader.log.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1),
      )
      if (answer?.value.error === 'NONE') {
        const { baseOffset } = answer.value
        for (const [i, sent] of batch.entries()) sent.offset = baseOffset + i
        ground.count('compaction: batches', 1)
      }
      await ground.sleep(this.#plan.pauseMs * prng.float())
    }
  }

  #draw(prng: Prng): Sent {
    const key = `key-${prng.between(0, this.#plan.keys)}`
    const value = prng.chance(0.2) ? null : String(this.#sent.length)
    const sent: Sent = { key, value, sentMs: this.#ground.wallMs, offset: null }
    this.#sent.push(sent)
    return sent
  }

  /** Reads the whole log repeatedly, while compaction replaces segments. */
  async read(prng: Prng): Promise<void> {
    while (!this.isStopping) {
      await this.check()
      await this.#ground.sleep(this.#plan.checkPauseMs * prng.float())
    }
  }

  /** Reads the log from start to end, and compares it with the acknowledged records. */
  async check(): Promise<void> {
    const ground = this.#ground
    const leader = await ground.leader()
    if (leader === null) return
    const { log, version } = leader
    const acknowledged = this.#sent.filter(({ offset }) => offset !== null)
    const found: Found[] = []
    const end = log.highWatermark
    // A compaction during a slow read may remove a record whose successor lies beyond `end`. The read must find it.
    const mustReadOn = (next: Offset) =>
      leader.version !== version &&
      next < log.highWatermark &&
      this.#missing(acknowledged, found, end).some(one => one.isLost)
    for (let next = log.logStartOffset; next < end || mustReadOn(next); ) {
      const answer = await leader.ask(() => log.read({ from: next, bytesMax: readBytesMax, minOne: true }))
      if (answer === null) return
      const { error, records, release } = answer.value
      const bytes = Buffer.from(flattenRope(records))
      release?.()
      if (error !== 'NONE') {
        // The node is shutting down gracefully, or is no longer the leader.
        if (error === 'UNKNOWN_TOPIC_OR_PARTITION' || error === 'NOT_LEADER_OR_FOLLOWER') return
        // The node with the only replica may be down, and a client would retry. At the end of the run all nodes are up,
        // so the error is not excused then.
        if (error === 'KAFKA_STORAGE_ERROR' && ground.hasOthers && !this.isStopping) return
        ground.broken('compaction: unreadable', `${error} at offset ${next}`)
        return
      }
      // The object store has not delivered the data yet, so retry as a consumer would.
      if (answer.value.isLate === true) {
        await ground.sleep(lateMs)
        continue
      }
      const after = this.#take(bytes, next, found)
      if (after <= next) {
        ground.broken('compaction: stands still', `nothing at offset ${next} of ${end}`)
        return
      }
      next = after as Offset
    }
    ground.count('compaction: looks')
    this.#compare(acknowledged, found, end)
    const { era = 0 } = leader
    if (era > this.#era) this.#gone.clear()
    this.#era = Math.max(this.#era, era)
    if (era === this.#era) this.#checkGone(acknowledged, found, end, [version, leader.version])
  }

  #take(bytes: Buffer, from: number, found: Found[]): number {
    let next = from
    for (let at = 0; at < bytes.length; ) {
      const header = readBatchHeader(bytes, at)
      const body = ropeOf(bytes.subarray(at + batchHeaderBytes, at + header.bytes))
      for (const { offset, key, value } of readRecords(header, body)) {
        if (offset >= from) found.push({ offset, key: String(key), value: value?.toString() ?? null })
      }
      next = endOf(header)
      at += header.bytes
    }
    return next
  }

  /** `acknowledged` holds the records that were acknowledged before the read began. */
  #compare(acknowledged: readonly Sent[], found: readonly Found[], end: number): void {
    const ground = this.#ground
    const known = new Set(this.#sent.map(({ key, value }) => `${key}=${value}`))
    const stranger = found.find(({ key, value }) => !known.has(`${key}=${value}`))
    if (stranger !== undefined) ground.broken('compaction: made up', JSON.stringify(stranger))
    for (const { key, value, sentMs, offset, isLost } of this.#missing(acknowledged, found, end)) {
      const ageMs = ground.wallMs - sentMs
      if (isLost) ground.broken('compaction: lost', `${key}=${value} at offset ${offset}, the newest of its key`)
      else if (ageMs < this.#plan.minLagMs) ground.broken('compaction: too early', `offset ${offset}, ${ageMs} ms old`)
    }
  }

  /** The acknowledged records below `end` that were not found. One is lost if nothing explains its removal. */
  #missing(acknowledged: readonly Sent[], found: readonly Found[], end: number): (Sent & { isLost: boolean })[] {
    const newest = new Map<string, number>()
    for (const { key, offset } of found) newest.set(key, offset)
    const deletedTo = this.#deletedTo()
    const here = new Set(found.map(({ offset }) => offset))
    return acknowledged.flatMap(sent => {
      const { key, offset } = sent
      if (offset === null || offset >= end || here.has(offset)) return []
      const isReplaced = (newest.get(key) ?? -1) > offset
      // A tombstone may have replaced the record and then been removed itself.
      const isDeleted = (deletedTo.get(key) ?? -1) >= offset
      return { ...sent, isLost: !isReplaced && !isDeleted }
    })
  }

  /** For each key, the offset up to which an expired tombstone may have removed its records. */
  #deletedTo(): Map<string, number> {
    const deletedTo = new Map<string, number>()
    for (const { key, value, sentMs, offset } of this.#sent) {
      if (value !== null || this.#ground.wallMs - sentMs < this.#plan.deleteRetentionMs) continue
      deletedTo.set(key, Math.max(deletedTo.get(key) ?? -1, offset ?? Number.POSITIVE_INFINITY))
    }
    return deletedTo
  }

  /**
   * Checks that removed records never reappear. `before` and `after` are the versions of the partition's metadata
   * record around the read.
   */
  #checkGone(
    acknowledged: readonly Sent[],
    found: readonly Found[],
    end: number,
    [before, after]: readonly [number, number],
  ): void {
    const ground = this.#ground
    const at = new Map(found.map(one => [one.offset, one]))
    const newest = new Map(found.map(one => [one.key, one.offset]))
    for (const { key, value, offset } of acknowledged) {
      if (offset === null || offset >= end) continue
      const here = at.get(offset)
      if (here === undefined) {
        if (!this.#gone.has(offset)) this.#gone.set(offset, after)
        const older = newest.get(key) ?? offset
        // If segments were replaced during the read, the reader may have seen the older record before it was removed.
        if (older < offset && before === after)
          ground.broken('compaction: comes back', `${key} at offset ${older}, without ${value} at offset ${offset}`)
      } else if (here.key !== key || here.value !== value) {
        ground.broken('compaction: changed', `${key}=${value} at offset ${offset} is ${here.key}=${here.value}`)
      } else if ((this.#gone.get(offset) ?? Number.POSITIVE_INFINITY) <= before) {
        ground.broken('compaction: comes back', `${key}=${value} at offset ${offset}`)
      }
    }
  }
}
