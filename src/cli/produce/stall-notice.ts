/**
 * Explains a stalled producer to the user. The producer retries until `--delivery-timeout`, because a broker may come
 * back. After a few seconds without an acknowledgement, the user is shown the broker's error, or else the cluster's
 * health problem.
 */
import { failureOf, kafkaErrorName } from '../terminal/failure.ts'
import type { BrokerFlags } from '../terminal/options.ts'

/** How long a send may stall before the user is notified. Longer than a failover takes. */
const heldUpMs = 5_000

export class ProducerStallWarning {
  readonly #flags: BrokerFlags
  #refusal: string | null = null
  #clusterProblem: string | null = null

  constructor(flags: BrokerFlags) {
    this.#flags = flags
  }

  /** Why nothing is being acknowledged, or null if no broker has given a reason. */
  get reason(): string | null {
    return this.#refusal ?? this.#clusterProblem
  }

  /** Records the error of a failed attempt. Timeouts and missing leaders are ignored: they do not explain the stall. */
  noteFailure(error: unknown): void {
    const name = kafkaErrorName(error)
    if (name !== null && name !== 'REQUEST_TIMED_OUT' && name !== 'LEADER_NOT_AVAILABLE')
      this.#refusal = failureOf(error).message
  }

  /** Settles when `sending` does. Calls `tell` with an explanation if that takes long. */
  async during(sending: Promise<void>, tell: (sentence: string) => void): Promise<void> {
    let isUnderWay = true
    const timer = setTimeout(async () => {
      if (this.#refusal === null) this.#clusterProblem = await this.#askCluster()
      const reason = this.reason ?? 'the broker has not responded yet'
      if (isUnderWay) tell(`nothing was acknowledged for ${heldUpMs / 1000} s; retrying: ${reason}`)
    }, heldUpMs)
    try {
      await sending
      this.#refusal = null
      this.#clusterProblem = null
    } finally {
      isUnderWay = false
      clearTimeout(timer)
    }
  }

  /**
   * Returns the worst problem of a failing cluster. Null if it is not failing or its health is unavailable, as with
   * brokers other than tidelog.
   */
  async #askCluster(): Promise<string | null> {
    const { askCluster } = await import('../cluster/show.ts')
    const { status, problems } = await askCluster(this.#flags).catch(() => ({ status: '', problems: [] }))
    const [worst] = problems
    if (status !== 'failing' || worst === undefined) return null
    // Drop the part of the message after the colon, which only describes the problem's consequences.
    return `${worst.message.split(': ')[0]}; 'tidelog cluster health' says more`
  }
}
