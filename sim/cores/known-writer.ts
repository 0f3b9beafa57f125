/**
 * A client's cached view of a partition's writer. It is fetched from a random node, and kept until a request to that
 * writer fails.
 */
import type { Prng } from '../../src/base/prng.ts'
import { roundingMs, type Workload } from './workload.ts'

/** The mean pause between a lookup's response and the next lookup. */
const askAgainMs = 40
/** A lookup without a response in this time counts as lost. */
const timeoutMs = 250

export class KnownWriter {
  readonly #workload: Workload
  readonly #prng: Prng
  readonly #partition: number
  readonly #onKnown: () => void
  #node: number | null = null
  /** The number of the current lookup. Responses to earlier ones are ignored. */
  #question = 0
  #isAsking = false
  /** The earliest time for the next lookup. During a lookup, this is its timeout. */
  #notBeforeMs = 0

  constructor(workload: Workload, prng: Prng, partition: number, onKnown: () => void) {
    this.#workload = workload
    this.#prng = prng
    this.#partition = partition
    this.#onKnown = onKnown
  }

  get node(): number | null {
    return this.#node
  }

  forget(): void {
    this.#node = null
  }

  /** Starts a lookup if one is due. Returns the time at which to call again if no response has arrived. */
  ask(): number {
    const { gateway } = this.#workload
    if (gateway.nowMs + roundingMs < this.#notBeforeMs) return this.#notBeforeMs
    if (this.#isAsking) this.#settle()
    this.#isAsking = true
    this.#workload.waiting += 1
    this.#notBeforeMs = gateway.nowMs + timeoutMs
    const question = ++this.#question
    gateway.findWriter(this.#prng.pick(gateway.nodes), this.#partition, writer => {
      if (question !== this.#question || !this.#isAsking) return
      this.#settle()
      this.#node = writer
      // Back off even after a result, because the named node may not know yet that it is the writer.
      this.#notBeforeMs = gateway.nowMs + askAgainMs * (0.5 + this.#prng.float())
      this.#onKnown()
    })
    return this.#notBeforeMs
  }

  /** Abandons the lookup in progress. */
  stop(): void {
    if (this.#isAsking) this.#settle()
  }

  #settle(): void {
    this.#isAsking = false
    this.#workload.waiting -= 1
  }
}
