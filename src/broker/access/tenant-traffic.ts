/** Counts the bytes and connections of each tenant's clients at this node, over all protocols, and limits them. */
import type { SecurityApi } from '../../engine/api/security-api.ts'
import type { Clock } from '../../io/clock.ts'
import type { Identity } from '../../security/principal.ts'
import type { QuotaKey } from '../../security/quota.ts'
import { RateMeter } from '../../security/rate-meter.ts'
import { noTenants, type Tenant } from '../../security/tenants.ts'
import { TokenBucket } from '../../security/token-bucket.ts'

/** A connection of any protocol. The signal aborts when it closes, and is read only for a tenant's client. */
export interface OpenConnection {
  readonly signal: AbortSignal
}

export class Traffic {
  connections = 0
  refusedConnections = 0
  readonly produceRate = new ByteFlow()
  readonly consumeRate = new ByteFlow()
}

class ByteFlow {
  bytes = 0
  readonly recent = new RateMeter({ samples: 11, sampleMs: 1000 })
  /**
   * Kafka's meter allows ten seconds' worth at once, and forgets an excess after eleven. Many clients that share one
   * would exceed the rate for good. A bucket keeps the debt.
   */
  readonly bucket = new TokenBucket({ samples: 1, sampleMs: 1000 })
}

const rates: Partial<Record<QuotaKey, 'produceRate' | 'consumeRate'>> = {
  producer_byte_rate: 'produceRate',
  consumer_byte_rate: 'consumeRate',
}

export class TenantTraffic {
  readonly #security: SecurityApi
  readonly #clock: Clock
  readonly #byTenant = new Map<string, Traffic>()
  /** Null once the connection has changed to a user without a tenant. */
  readonly #counted = new WeakMap<OpenConnection, Traffic | null>()
  #followed = noTenants

  constructor(security: SecurityApi, clock: Clock) {
    this.#security = security
    this.#clock = clock
  }

  of({ name }: Tenant): Traffic {
    const { byName } = this.#security.state.tenants
    if (byName !== this.#followed) {
      for (const known of this.#byTenant.keys()) if (!byName.has(known)) this.#byTenant.delete(known)
      this.#followed = byName
    }
    const traffic = this.#byTenant.get(name) ?? new Traffic()
    this.#byTenant.set(name, traffic)
    return traffic
  }

  charge(quota: QuotaKey, client: Identity, bytes: number): void {
    const rate = rates[quota]
    const tenant = rate && this.#security.state.tenants.ofClient(client)
    if (rate === undefined || tenant === undefined) return
    const flow = this.of(tenant)[rate]
    const perSecond = tenant.limits[rate]
    const nowMs = this.#clock.monotonicMs()
    flow.bytes += bytes
    flow.recent.note(bytes, nowMs)
    if (perSecond !== undefined) flow.bucket.note(bytes, nowMs, perSecond)
  }

  owedMs(quota: QuotaKey, client: Identity): number {
    const rate = rates[quota]
    const tenant = rate && this.#security.state.tenants.ofClient(client)
    if (rate === undefined || tenant?.limits[rate] === undefined) return 0
    return this.of(tenant)[rate].bucket.excessMs(tenant.limits[rate], this.#clock.monotonicMs())
  }

  /**
   * Counts the connection for the client's tenant until it closes, or returns why it is refused. Call it for every
   * request: a connection counts once, and the text protocol and HTTP can change users on it.
   */
  admit(client: Identity, connection: OpenConnection): string | null {
    const tenant = this.#security.state.tenants.ofClient(client)
    const traffic = tenant === undefined ? null : this.of(tenant)
    const before = this.#counted.get(connection)
    if (traffic === (before ?? null)) return null
    const limit = tenant?.limits.connections ?? Number.POSITIVE_INFINITY
    if (traffic !== null && traffic.connections >= limit) {
      traffic.refusedConnections++
      return `the tenant ${tenant?.name} has reached its limit of ${limit} connections to this node`
    }
    if (connection.signal.aborted) return null
    if (before === undefined) connection.signal.addEventListener('abort', () => this.#count(connection, null))
    this.#count(connection, traffic)
    return null
  }

  #count(connection: OpenConnection, traffic: Traffic | null): void {
    const before = this.#counted.get(connection)
    if (before) before.connections--
    if (traffic) traffic.connections++
    this.#counted.set(connection, traffic)
  }
}
