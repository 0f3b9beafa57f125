/**
 * Measures a client's recent usage as Apache Kafka does: in windows of `sampleMs`, of which the newest `samples` count.
 * The rate of a previously idle client is averaged over the whole period, so a large first batch does not violate the
 * quota.
 */
export interface Meter {
  /** Records usage. */
  note(amount: number, nowMs: number, perSecond: number): void
  /** The throttle time: how long the client must pause for its rate to fall to `perSecond`. */
  excessMs(perSecond: number, nowMs: number): number
  isIdle(nowMs: number): boolean
}

export interface MeterSettings {
  /** `quota.window.num` */
  readonly samples: number
  /** `quota.window.size.seconds` */
  readonly sampleMs: number
}

export class RateMeter implements Meter {
  readonly #settings: MeterSettings
  readonly #samples: { readonly beganMs: number; amount: number }[] = []

  constructor(settings: MeterSettings) {
    this.#settings = settings
  }

  note(amount: number, nowMs: number): void {
    const { sampleMs } = this.#settings
    const last = this.#samples.at(-1)
    if (last !== undefined && nowMs - last.beganMs < sampleMs) last.amount += amount
    else this.#samples.push({ beganMs: nowMs, amount })
    this.#forget(nowMs)
  }

  excessMs(perSecond: number, nowMs: number): number {
    this.#forget(nowMs)
    const total = this.#samples.reduce((sum, { amount }) => sum + amount, 0)
    const elapsedMs = this.#elapsedMs(nowMs)
    const allowed = (perSecond * elapsedMs) / 1000
    return total <= allowed ? 0 : Math.ceil(((total - allowed) / perSecond) * 1000)
  }

  perSecond(nowMs: number): number {
    this.#forget(nowMs)
    return (1000 * this.#samples.reduce((sum, { amount }) => sum + amount, 0)) / this.#elapsedMs(nowMs)
  }

  isIdle(nowMs: number): boolean {
    this.#forget(nowMs)
    return this.#samples.length === 0
  }

  #elapsedMs(nowMs: number): number {
    const { samples, sampleMs } = this.#settings
    return Math.max(nowMs - (this.#samples[0]?.beganMs ?? nowMs), (samples - 1) * sampleMs)
  }

  #forget(nowMs: number): void {
    const { samples, sampleMs } = this.#settings
    while (this.#samples[0] !== undefined && nowMs - this.#samples[0].beganMs >= samples * sampleMs)
      this.#samples.shift()
  }
}
