/**
 * Who refuses this node. Where all others do, and go on doing so, something is wrong with this one, and only a person can mend that: it
 * ends with the sentence that says how. A node that was let in once ends only when all say that somebody else has its id by now.
 */
import { TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { RefusedDisk } from '../../cluster/refused-disk.ts'
import type { Clock } from '../../io/clock.ts'
import type { Refusal } from '../../wire/peer-handshake.ts'

interface Refused {
  readonly why: Refusal
  readonly sinceMs: number
  readonly untilMs: number
}

export class Refusals {
  /** Rejects when it is certain. */
  readonly final: Promise<never>
  readonly #reject: (error: Error) => void
  readonly #clock: Clock
  readonly #others: () => readonly NodeId[]
  readonly #msMax: number
  readonly #byNode = new Map<NodeId, Refused>()
  #wasLetIn = false
  #foreignSinceMs: number | null = null

  constructor(clock: Clock, others: () => readonly NodeId[], msMax: number) {
    const { promise, reject } = Promise.withResolvers<never>()
    promise.catch(() => {})
    this.final = promise
    this.#reject = reject
    this.#clock = clock
    this.#others = others
    this.#msMax = msMax
  }

  /** Said again at every attempt. */
  note(nodeId: NodeId, why: Refusal, sentence: string): void {
    const nowMs = this.#clock.monotonicMs()
    const before = this.#byNode.get(nodeId)
    const sinceMs = before?.why === why ? before.sinceMs : nowMs
    this.#byNode.set(nodeId, { why, sinceMs, untilMs: nowMs })
    const all = this.#others().map(other => this.#byNode.get(other))
    const isFinal = ({ why, sinceMs, untilMs }: Refused) =>
      untilMs - sinceMs >= this.#msMax && (!this.#wasLetIn || why === 'id in use')
    if (all.length > 0 && all.every(refused => refused !== undefined && isFinal(refused))) this.end(sentence, why)
  }

  /** An address of `--join` is another cluster's. That is final only while no node of this one's own has let it in. */
  noteForeignContact(sentence: string): void {
    const nowMs = this.#clock.monotonicMs()
    this.#foreignSinceMs ??= nowMs
    if (!this.#wasLetIn && this.#others().length > 0 && nowMs - this.#foreignSinceMs >= this.#msMax)
      this.end(sentence, 'other cluster')
  }

  /** The word of one node is enough here. */
  end(sentence: string, why: Refusal): void {
    this.#reject(
      why === 'lost disk' || why === 'id in use' ? new RefusedDisk(sentence) : new TidelogError('CONFIG', sentence),
    )
  }

  /** It has nothing against this node. */
  forget(nodeId: NodeId): void {
    this.#byNode.delete(nodeId)
  }

  letIn(nodeId: NodeId): void {
    this.#wasLetIn = true
    this.forget(nodeId)
  }
}
