/**
 * Limits the rate of new connections. Listeners with authentication have a default limit, because each authentication
 * takes half a millisecond of the event loop. A flood of attempts then gets only a bounded share of the loop. Each
 * address also has a small allowance of its own, so a flooding client blocks only its own address.
 */
import { BoundedMap } from '../../base/bounded-map.ts'
import { TokenBucket } from '../../security/token-bucket.ts'

/** The default of `max.connection.creation.rate`, which means no limit. */
export const unbounded = 0x7fff_ffff
const loginsPerSecondMax = 500
/**
 * The token bucket that all addresses share allows a burst of only one second's worth of connections, because other
 * connections wait to be accepted during a burst.
 */
const together = { samples: 1, sampleMs: 1_000 }
/**
 * The connections per second that one address may open while the shared token bucket is empty. The burst is enough for
 * a machine that starts many clients at once.
 */
const ownPerSecond = 20
const own = { samples: 5, sampleMs: 1_000 }
/**
 * Load shedding. If the accept queue has been backed up for `ms`, this machine cannot sustain the configured connection
 * rate. Only one in `oneOf` connections may then take a token from the shared bucket. Rejecting a connection is ten
 * times cheaper than serving it, so the queue drains.
 */
const late = { ms: 200, oneOf: 20 }
/** The most addresses tracked. Beyond that, the least recently seen are forgotten. */
const addressesMax = 10_000

export interface ConnectionAttempt {
  /** Whether the client has to authenticate. */
  readonly logsIn: boolean
  readonly nowMs: number
  /** How long the accept queue has been backed up. */
  readonly waitMs: number
}

export class ConnectionRate {
  readonly #perSecondMax: () => number
  readonly #together = new TokenBucket(together)
  /** Counts the connections that arrived while the accept queue was backed up. */
  #passedOver = 0
  /** Per-address token buckets. An address gets one only after the shared bucket has denied it a token. */
  readonly #byAddress = new BoundedMap<string, TokenBucket>(addressesMax)

  /** `perSecondMax` returns `max.connection.creation.rate`. */
  constructor(perSecondMax: () => number) {
    this.#perSecondMax = perSecondMax
  }

  /**
   * Returns why a new connection is rejected. Otherwise counts the connection against the rate limit and returns null.
   */
  whyNot(address: string, { logsIn, nowMs, waitMs }: ConnectionAttempt): string | null {
    const perSecondMax = this.#perSecondMax()
    const isSet = perSecondMax < unbounded
    if (!isSet && !logsIn) return null
    const perSecond = isSet ? perSecondMax : loginsPerSecondMax
    const hasTurn = waitMs < late.ms || ++this.#passedOver % late.oneOf === 0
    if (hasTurn && take(this.#together, perSecond, nowMs)) return null
    const bucket = this.#byAddress.get(address) ?? new TokenBucket(own)
    this.#byAddress.set(address, bucket)
    if (take(bucket, ownPerSecond, nowMs)) return null
    return isSet ? 'max.connection.creation.rate is reached' : 'too many new connections are waiting to authenticate'
  }
}

function take(bucket: TokenBucket, perSecond: number, nowMs: number): boolean {
  if (bucket.excessMs(perSecond, nowMs) > 0) return false
  bucket.note(1, nowMs, perSecond)
  return true
}
