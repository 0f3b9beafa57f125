/**
 * Quotas as in Apache Kafka: limits for a user, a client id, the pair of both, or an IP address. The most specific
 * match applies.
 */
export type QuotaEntityType = 'user' | 'client-id' | 'ip'
/**
 * Maps each entity type to a name. Null is the default entity, which applies to clients without a quota of their own.
 */
export type QuotaEntity = ReadonlyMap<QuotaEntityType, string | null>

export const quotaKeys = [
  'producer_byte_rate',
  'consumer_byte_rate',
  'request_percentage',
  'controller_mutation_rate',
  'connection_creation_rate',
] as const
export type QuotaKey = (typeof quotaKeys)[number]

const entityTypes: readonly QuotaEntityType[] = ['user', 'client-id', 'ip']
export const isQuotaEntityType = (type: string): type is QuotaEntityType =>
  entityTypes.includes(type as QuotaEntityType)

/** The only quota for IP addresses. All others are for users and client ids. */
export const quotaKeyOfAddresses = 'connection_creation_rate' satisfies QuotaKey
/** The quotas whose values may be fractional. */
export const fractionalQuotas: ReadonlySet<string> = new Set<QuotaKey>([
  'request_percentage',
  'controller_mutation_rate',
])

export interface Quotas {
  readonly entity: QuotaEntity
  readonly limits: ReadonlyMap<string, number>
}

/**
 * A key for an entity, independent of the order of its parts. Two entities have the same key only if they are equal.
 */
export function textOfEntity(entity: QuotaEntity): string {
  return JSON.stringify(entityTypes.filter(type => entity.has(type)).map(type => [type, entity.get(type) ?? null]))
}
