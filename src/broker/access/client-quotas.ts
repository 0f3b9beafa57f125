/**
 * Client quotas. A client that exceeds its quota still gets its response, with a throttle time, and the broker stops
 * reading from its connection for that long. As in Apache Kafka, each node counts usage separately.
 * A tenant's rates apply in addition to the quotas of its users.
 */

import type { QuotaSettings } from '../../config/access-settings.ts'
import type { SecurityApi } from '../../engine/api/security-api.ts'
import type { Clock } from '../../io/clock.ts'
import { type Identity, userOf } from '../../security/principal.ts'
import { type QuotaEntity, type QuotaKey, quotaKeyOfAddresses, textOfEntity } from '../../security/quota.ts'
import { type Meter, RateMeter } from '../../security/rate-meter.ts'
import { TokenBucket } from '../../security/token-bucket.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { TenantTraffic } from './tenant-traffic.ts'

export interface Client extends Identity {
  readonly clientId: string
}

interface Requester {
  readonly principal: string
  readonly clientId: string | null
  readonly version: number
  readonly connection?: Identity
}

/** For each API that changes partition counts, the first version whose clients understand THROTTLING_QUOTA_EXCEEDED. */
const refusableFrom: ReadonlyMap<Api, number> = new Map<Api, number>([
  [apis.createTopics, 6],
  [apis.deleteTopics, 5],
  [apis.createPartitions, 3],
])

interface Usage {
  readonly api: Api
  /** How long the request kept the event loop busy. */
  readonly busyMs: number
  readonly requestBytes: number
  readonly responseBytes: number
}

interface Limit {
  readonly perSecond: number
  readonly meter: Meter
}

/**
 * Entry limit for both the cache of quota lookups and the map of usage meters. At the limit the cache is cleared, or
 * the idle meters are dropped.
 */
const rememberedMax = 10_000
/** Maximum throttle time. A client that is throttled for longer would consider the connection dead. */
const quietMsMax = 30_000

export class ClientQuotas {
  readonly tenants: TenantTraffic
  readonly #security: SecurityApi
  readonly #clock: Clock
  readonly #settings: QuotaSettings
  readonly #meters = new Map<string, Meter>()
  readonly #limits = new Map<string, Limit | null>()
  /**
   * Requests whose client must be throttled under `controller_mutation_rate`, whether their changes were accepted or
   * refused.
   */
  readonly #changedTooMuch = new WeakSet<Requester>()
  #versionThen = -1
  #stateThen: unknown = null

  constructor(security: SecurityApi, clock: Clock, settings: QuotaSettings) {
    this.#security = security
    this.#clock = clock
    this.#settings = settings
    this.tenants = new TenantTraffic(security, clock)
  }

  /** Whether any quota or tenant exists. Without one, usage is not counted. */
  get isOn(): boolean {
    const { quotas, tenants } = this.#security.state
    return quotas.size > 0 || tenants.byName.size > 0
  }

  /** Records a client's usage, in bytes or in ms of event loop time. Returns its throttle time in ms. */
  charge(quota: QuotaKey, client: Client, amount: number): number {
    if (amount === 0) return 0
    this.tenants.charge(quota, client, amount)
    const limit = this.#limitOf(quota, client)
    limit?.meter.note(amount, this.#clock.monotonicMs(), limit.perSecond)
    return this.owedMs(quota, client)
  }

  /** Returns the client's throttle time in ms for its usage so far, over all protocols. */
  owedMs(quota: QuotaKey, client: Client): number {
    const limit = this.#limitOf(quota, client)
    const ownMs = limit?.meter.excessMs(limit.perSecond, this.#clock.monotonicMs()) ?? 0
    return Math.min(Math.max(ownMs, this.tenants.owedMs(quota, client)), quietMsMax)
  }

  /**
   * Whether a request may create or delete this many partitions (`controller_mutation_rate`). A client over its quota
   * is refused if its API version supports the error. An older client is only throttled afterwards.
   */
  mayChange(asker: Requester, api: Api, partitions: number): boolean {
    const limit = this.isOn ? this.#limitOf('controller_mutation_rate', clientOf(asker)) : null
    if (limit === null) return true
    const { perSecond, meter } = limit
    const nowMs = this.#clock.monotonicMs()
    const isRefusable = asker.version >= (refusableFrom.get(api) ?? Number.POSITIVE_INFINITY)
    const isRefused = isRefusable && meter.excessMs(perSecond, nowMs) > 0
    if (!isRefused) meter.note(partitions, nowMs, perSecond)
    if (isRefused || !isRefusable) this.#changedTooMuch.add(asker)
    return !isRefused
  }

  /**
   * Returns how long to leave a new connection from `address` unserved before closing it (`connection_creation_rate`),
   * or 0 to accept it. Rejected connections do not count towards the quota.
   */
  holdMs(address: string): number {
    const limit = this.isOn ? this.#limitOf(quotaKeyOfAddresses, { principal: '', clientId: address }) : null
    if (limit === null) return 0
    const nowMs = this.#clock.monotonicMs()
    limit.meter.note(1, nowMs, limit.perSecond)
    const excessMs = limit.meter.excessMs(limit.perSecond, nowMs)
    if (excessMs > 0) limit.meter.note(-1, nowMs, limit.perSecond)
    return Math.min(excessMs, this.#settings.rates.sampleMs)
  }

  /** Charges a request's usage to all quotas that apply to it. Returns the longest throttle time in ms. */
  chargeRequest(asker: Requester, { api, busyMs, requestBytes, responseBytes }: Usage): number {
    const client = clientOf(asker)
    const busy = this.charge('request_percentage', client, busyMs)
    if (this.#changedTooMuch.has(asker)) return Math.max(busy, this.#changeExcessMs(client))
    if (api === apis.produce || api.name === 'CopyBatches')
      return Math.max(busy, this.charge('producer_byte_rate', client, requestBytes))
    if (api === apis.fetch || api === apis.shareFetch)
      return Math.max(busy, this.charge('consumer_byte_rate', client, responseBytes))
    return busy
  }

  #changeExcessMs(client: Client): number {
    const limit = this.#limitOf('controller_mutation_rate', client)
    return limit === null ? 0 : Math.min(limit.meter.excessMs(limit.perSecond, this.#clock.monotonicMs()), quietMsMax)
  }

  #limitOf(quota: QuotaKey, client: Client): Limit | null {
    const { state } = this.#security
    if (state.quotas.size === 0) return null
    if (this.#stateThen !== state || this.#versionThen !== state.version || this.#limits.size >= rememberedMax) {
      this.#limits.clear()
      this.#stateThen = state
      this.#versionThen = state.version
    }
    const key = JSON.stringify([quota, client.principal, client.alias, client.clientId])
    const known = this.#limits.get(key)
    if (known !== undefined) return known
    const limit = this.#find(quota, client)
    this.#limits.set(key, limit)
    return limit
  }

  #find(quota: QuotaKey, client: Client): Limit | null {
    const candidates = quota === quotaKeyOfAddresses ? addressesOf(client.clientId) : candidatesOfNames(client)
    for (const { entity, counts } of candidates) {
      const value = this.#security.state.quotas.get(textOfEntity(entity))?.limits.get(quota)
      if (value === undefined) continue
      // The quota is a percentage of event loop time; convert it to ms per second.
      const perSecond = quota === 'request_percentage' ? value * 10 : value
      return { perSecond, meter: this.#meterOf(quota, textOfEntity(counts)) }
    }
    return null
  }

  #meterOf(quota: QuotaKey, counts: string): Meter {
    const key = `${quota} ${counts}`
    const known = this.#meters.get(key)
    if (known !== undefined) return known
    const nowMs = this.#clock.monotonicMs()
    if (this.#meters.size >= rememberedMax) {
      for (const [each, meter] of this.#meters) if (meter.isIdle(nowMs)) this.#meters.delete(each)
    }
    const { rates, changes } = this.#settings
    const meter = quota === 'controller_mutation_rate' ? new TokenBucket(changes) : new RateMeter(rates)
    this.#meters.set(key, meter)
    return meter
  }
}

const clientOf = ({ principal, connection, clientId }: Requester): Client => ({
  principal,
  alias: connection?.alias,
  clientId: clientId ?? '',
})

interface Candidate {
  readonly entity: QuotaEntity
  readonly counts: QuotaEntity
}

function addressesOf(address: string): Candidate[] {
  const counts: QuotaEntity = new Map([['ip', address]])
  return [counts, new Map([['ip', null]]) as QuotaEntity].map(entity => ({ entity, counts }))
}

/**
 * Returns the quota entities to try for a client. At each level of Kafka's quota precedence, the principal comes before
 * its alias (the second name from its certificate).
 */
function candidatesOfNames({ principal, alias, clientId }: Client): Candidate[] {
  const of = (name: string) => candidatesOf(userOf(name) ?? name, clientId)
  if (alias === undefined) return of(principal)
  const ofAlias = of(alias)
  return of(principal).flatMap((candidate, step) => [candidate, ofAlias[step] as Candidate])
}

/**
 * Returns the quota entities to try, most specific first. `counts` is the entity that usage is charged to: clients with
 * the same name share a quota, but different names under a default quota do not.
 */
function candidatesOf(user: string, clientId: string): Candidate[] {
  const ofUser: QuotaEntity = new Map([['user', user]])
  const ofClient: QuotaEntity = new Map([['client-id', clientId]])
  const pair = (userName: string | null, clientName: string | null): QuotaEntity =>
    new Map([
      ['user', userName],
      ['client-id', clientName],
    ])
  const both = pair(user, clientId)
  return [
    { entity: both, counts: both },
    { entity: pair(user, null), counts: both },
    { entity: ofUser, counts: ofUser },
    { entity: pair(null, clientId), counts: both },
    { entity: pair(null, null), counts: both },
    { entity: new Map([['user', null]]), counts: ofUser },
    { entity: ofClient, counts: ofClient },
    { entity: new Map([['client-id', null]]), counts: ofClient },
  ]
}
