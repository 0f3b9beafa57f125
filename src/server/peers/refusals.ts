/**
 * Tracks which nodes refuse this node's connections. If all others keep refusing, this node is misconfigured, so it
 * exits with instructions for the operator. After one successful connection, it exits only if all others report that
 * another process now has its node id.
 */
import { TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { RefusedDiskError } from '../../cluster/refused-disk.ts'
import type { Clock } from '../../io/clock.ts'
import type { Refusal } from '../../wire/peer-handshake.ts'

interface Refused {
  readonly why: Refusal
  readonly sinceMs: number
  readonly untilMs: number
}

export class HandshakeRejectionTracker {
  /** Rejects when this node is permanently refused by the cluster and must exit. */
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

  /**
   * Records that `nodeId` refused a connection attempt. Rejects `final` once all other nodes have kept refusing for
   * long enough.
   */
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

  /**
   * Records that an address of `--join` belongs to another cluster. That is fatal only if no node of this node's own
   * cluster has accepted it yet.
   */
  noteForeignContact(sentence: string): void {
    const nowMs = this.#clock.monotonicMs()
    this.#foreignSinceMs ??= nowMs
    if (!this.#wasLetIn && this.#others().length > 0 && nowMs - this.#foreignSinceMs >= this.#msMax)
      this.end(sentence, 'other cluster')
  }

  /** Rejects `final` at once, so that this node exits without waiting for refusals from the other nodes. */
  end(sentence: string, why: Refusal): void {
    this.#reject(
      why === 'lost disk' || why === 'id in use'
        ? new RefusedDiskError(sentence)
        : new TidelogError('CONFIG', sentence),
    )
  }

  /** Called when `nodeId` no longer refuses this node's connections. */
  forget(nodeId: NodeId): void {
    this.#byNode.delete(nodeId)
  }

  letIn(nodeId: NodeId): void {
    this.#wasLetIn = true
    this.forget(nodeId)
  }
}
