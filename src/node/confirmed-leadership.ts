/**
 * Tracks the latest time at which a Raft leader was certainly still the leader. The votes that elected it prove that
 * for the start of its campaign. A majority's responses to a round of heartbeats prove it for the start of that round.
 * The Raft core has no clock, so its driver tracks this time.
 *
 * The list of unconfirmed rounds is bounded, because a leader whose rounds stay unconfirmed steps down within two
 * election timeouts.
 */

import type { Clock } from '../io/clock.ts'
import type { Raft } from '../raft/core.ts'

export class ConfirmedLeadership {
  /** Monotonic time. Meaningless while this node is not the leader. */
  atMs = Number.NEGATIVE_INFINITY
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** The heartbeat rounds that a majority has not confirmed yet, oldest first. */
  #unconfirmed: { readonly round: number; readonly beganMs: number }[] = []
  #round = 0
  #campaignTerm = -1

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /**
   * Updates the confirmed time from Raft's state. Must be called after each step of the Raft core, before its messages
   * are sent.
   */
  follow({ role, term, leading: { round, roundConfirmed } }: Raft): void {
    if (role === 'candidate' && term !== this.#campaignTerm) {
      this.#campaignTerm = term
      this.#unconfirmed = []
      this.atMs = this.#clock.monotonicMs()
    }
    if (role !== 'leader') return
    if (round > this.#round) this.#unconfirmed.push({ round, beganMs: this.#clock.monotonicMs() })
    this.#round = round
    while ((this.#unconfirmed[0]?.round ?? Number.POSITIVE_INFINITY) <= roundConfirmed)
      this.atMs = this.#unconfirmed.shift()!.beganMs
  }
}
