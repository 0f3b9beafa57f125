/**
 * What the transactional clients share: the plan, the oracle (`oracle.ts`), `read_committed` reads, and the final
 * verification. The clients themselves are in `clients.ts`.
 */
import type { Prng } from '../../src/base/prng.ts'
import type { Server, TransactionEnv } from './env.ts'
import { type Placed, TransactionOracle } from './oracle.ts'
import { committedValues } from './records.ts'

export interface TransactionsPlan {
  /** The number of producers, which write to the input topic. */
  readonly producers: number
  /** The number of loops that each consume a partition of the input topic and write to the output topic. */
  readonly loops: number
  /** The number of groups whose members replace each other, each with its own transactional id. */
  readonly teams: number
  readonly readers: number
  readonly partitions: number
  readonly transactionsMax: number
  readonly pauseMs: number
  /** The transaction timeout, after which the coordinator aborts an open transaction. */
  readonly timeoutMs: number
  readonly segmentBytes: number
  /** Whether the topics use tiered storage. */
  readonly isTiered?: boolean
}

export const inputTopic = 'incoming'
export const outputTopic = 'outgoing'
const emptyAnswersMax = 500

/** The result of a `read_committed` read. */
export interface Committed {
  readonly found: readonly Placed[]
  readonly next: number
  readonly lastStableOffset: number
  readonly highWatermark: number
}

export class TransactionWorkload {
  readonly plan: TransactionsPlan
  readonly ground: TransactionEnv
  readonly oracle: TransactionOracle
  readonly ids = new Set<string>()
  /** The partition of the input topic that each group consumes. */
  readonly groups = new Map<string, number>()
  /**
   * By transactional id: its latest transaction, if the id's last request was that transaction's commit and was
   * acknowledged.
   */
  readonly lastCommitted = new Map<string, number>()
  transactionsLeft: number
  #busy = 0

  constructor(ground: TransactionEnv, plan: TransactionsPlan) {
    this.ground = ground
    this.plan = plan
    this.transactionsLeft = plan.transactionsMax
    this.oracle = new TransactionOracle((kind, text) => ground.broken(kind, text))
  }

  /** Whether a client is still running that the end of the scenario must wait for. */
  get isBusy(): boolean {
    return this.#busy > 0
  }

  async during(client: () => Promise<void>): Promise<void> {
    this.#busy++
    await client()
    this.#busy--
  }

  /** Reads as a `read_committed` consumer does. Returns null if the read fails. */
  async read(topic: string, partition: number, from: number, bytesMax: number): Promise<Committed | null> {
    const key = `${topic}-${partition}`
    const { told } = this.oracle
    const answer = await this.ground.ask(`read of ${key}`, server => server.read(topic, partition, from, bytesMax))
    if (answer === null || answer.error !== 'NONE') return null
    const { lastStableOffset, highWatermark } = answer
    this.oracle.stable(key, lastStableOffset, told)
    const { found, next } = committedValues(answer.bytes, answer.aborted, from)
    this.oracle.read(key, found)
    this.ground.count('records seen committed', found.length)
    return { found, next, lastStableOffset, highWatermark }
  }

  async reader(prng: Prng): Promise<void> {
    const topic = prng.pick([inputTopic, outputTopic])
    const partition = prng.between(0, this.plan.partitions)
    let from = 0
    while (!this.ground.isStopping) {
      const answer = await this.read(topic, partition, from, prng.pick([1, 1000, 100_000]))
      if (answer !== null) from = prng.chance(0.02) ? 0 : answer.next
      await this.ground.sleep(2 * this.plan.pauseMs * prng.float())
    }
  }

  /**
   * Fetches a group's committed offset, retrying while a transaction may still change it. Returns null if it is
   * unavailable.
   */
  async position(group: string, partition: number): Promise<number | null> {
    for (let attempt = 0; attempt < 200; attempt++) {
      const answer = await this.ground.ask(`offset of ${group}`, server => server.position(group, partition))
      if (answer === null) return null
      if (answer.error === 'NONE') return Math.max(answer.offset, 0)
      await this.ground.sleep(10)
    }
    return null
  }

  /**
   * Runs after the clients have stopped: ends every open transaction, and then checks all guarantees. Returns false if
   * the data could not be read in time.
   */
  async verify(limitMs: number): Promise<boolean> {
    const { ground, plan } = this
    const untilMs = ground.nowMs + limitMs
    const insist = async <T>(what: string, attempt: () => Promise<T | null>): Promise<T | null> => {
      for (;;) {
        const answer = await attempt()
        if (answer !== null || ground.nowMs > untilMs) return answer
        ground.count(`again: ${what}`)
        await ground.sleep(50)
      }
    }
    for (const id of this.ids) {
      const replaced = await insist('init', async () => {
        const answer = await ground.ask(`init of ${id}`, server => server.init(id, plan.timeoutMs))
        return answer?.error === 'NONE' ? answer : null
      })
      if (replaced === null) return false
    }
    for (const topic of [inputTopic, outputTopic]) {
      for (let partition = 0; partition < plan.partitions; partition++) {
        if ((await insist('read', () => this.#readAll(topic, partition))) === null) return false
      }
    }
    for (const [group, partition] of this.groups) {
      const offset = await insist('position', () => this.position(group, partition))
      if (offset === null) return false
      this.oracle.goesOn({ group, partition: `${inputTopic}-${partition}`, offset })
    }
    this.oracle.end()
    ground.count('transactions looked at as a whole')
    return true
  }

  /**
   * Verifies a restore that lost the ends of logs. Every transaction must still end, and no record may be visible whose
   * commit was never requested. `areKnown` means that the coordinators' logs were restored completely, including the
   * last commits. Returns false if the data could not be read in time.
   */
  async verifyRest(server: Server, areKnown: boolean, limitMs: number): Promise<boolean> {
    const { ground, plan, oracle } = this
    const untilMs = ground.nowMs + limitMs
    for (const topic of [inputTopic, outputTopic]) {
      for (let partition = 0; partition < plan.partitions; partition++) {
        const key = `${topic}-${partition}`
        for (let from = 0; ; ) {
          const answer = await server.read(topic, partition, from, 100_000)
          // Either the topic was created after the newest metadata snapshot, or the store lacks these records and the
          // node reports that.
          if (answer.error === 'UNKNOWN_TOPIC_OR_PARTITION' || answer.error === 'CORRUPT_MESSAGE') break
          if (answer.error === 'NONE') {
            const { found, next } = committedValues(answer.bytes, answer.aborted, from)
            oracle.read(key, found)
            if (areKnown) this.#checkLastCommits(key, committedValues(answer.bytes, [], from).found, found)
            if (next === from && answer.lastStableOffset === answer.highWatermark) break
            if (next > from) {
              from = next
              continue
            }
          }
          if (ground.nowMs > untilMs) {
            if (answer.error === 'NONE') ground.broken('hanging transaction', `${key} is stable up to ${from}`)
            return answer.error === 'NONE'
          }
          await ground.sleep(50)
        }
      }
    }
    return true
  }

  #checkLastCommits(key: string, all: readonly Placed[], committed: readonly Placed[]): void {
    const shown = new Set(committed.map(({ value }) => value))
    for (const { value, offset } of all) {
      const [id = '', transaction] = value.split(':')
      if (this.lastCommitted.get(id) !== Number(transaction)) continue
      this.ground.count('records of last commits after a restore')
      if (!shown.has(value))
        this.ground.broken('lost write', `${value} at ${offset} of ${key} was committed, and is hidden`)
    }
  }

  async #readAll(topic: string, partition: number): Promise<true | null> {
    const found: Placed[] = []
    for (let from = 0, emptyLeft = emptyAnswersMax; ; ) {
      const answer = await this.read(topic, partition, from, 100_000)
      if (answer === null) return null
      const { next, lastStableOffset, highWatermark } = answer
      found.push(...answer.found)
      if (next === from && from < lastStableOffset) {
        // The object store was slower than the fetch's wait time.
        if (--emptyLeft === 0) return null
        await this.ground.sleep(20)
      } else if (next === from) {
        this.oracle.readAll(`${topic}-${partition}`, found, next, highWatermark)
        return true
      }
      from = next
    }
  }
}
