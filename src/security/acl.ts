/** ACLs as in Apache Kafka, with the numeric codes of its protocol. */
export const resourceTypes = {
  TOPIC: 2,
  GROUP: 3,
  CLUSTER: 4,
  TRANSACTIONAL_ID: 5,
  DELEGATION_TOKEN: 6,
  USER: 7,
} as const

export const operations = {
  ALL: 2,
  READ: 3,
  WRITE: 4,
  CREATE: 5,
  DELETE: 6,
  ALTER: 7,
  DESCRIBE: 8,
  CLUSTER_ACTION: 9,
  DESCRIBE_CONFIGS: 10,
  ALTER_CONFIGS: 11,
  IDEMPOTENT_WRITE: 12,
  CREATE_TOKENS: 13,
  DESCRIBE_TOKENS: 14,
  TWO_PHASE_COMMIT: 15,
} as const

/** `MATCH` is for filters only: it selects every ACL that applies to a resource with the given name. */
export const patternTypes = { ANY: 1, MATCH: 2, LITERAL: 3, PREFIXED: 4 } as const
export const permissions = { DENY: 2, ALLOW: 3 } as const
/** In a filter, matches any value. */
export const any = 1

/** The name of a code in one of these tables, or else the code itself. */
export const nameOfCode = (codes: Readonly<Record<string, number>>, code: number): string =>
  Object.keys(codes).find(name => codes[name] === code) ?? String(code)

export const everywhere = '*'
/** As a literal resource name, matches all resources of the type. */
export const everyResource = '*'
/** The name of the one resource of type cluster. */
export const clusterResource = 'kafka-cluster'

export interface Acl {
  readonly resourceType: number
  readonly patternType: number
  readonly resourceName: string
  /** `User:alice`, or `User:*`. */
  readonly principal: string
  /** An address, a subnet, or `*`. */
  readonly host: string
  readonly operation: number
  readonly permission: number
}

/** A field that is `null` or `any` matches every value. */
export interface AclFilter {
  readonly resourceType: number
  readonly patternType: number
  readonly resourceName: string | null
  readonly principal: string | null
  readonly host: string | null
  readonly operation: number
  readonly permission: number
}

/** A key for an ACL. Two ACLs have the same key only if they are equal. */
export function textOfAcl(acl: Acl): string {
  const { resourceType, patternType, resourceName, principal, host, operation, permission } = acl
  return JSON.stringify([resourceType, patternType, resourceName, principal, host, operation, permission])
}

export function matches(filter: AclFilter, acl: Acl): boolean {
  const fits = <T>(wanted: T | null, found: T) => wanted === null || wanted === any || wanted === found
  return (
    fits(filter.resourceType, acl.resourceType) &&
    fits(filter.principal, acl.principal) &&
    fits(filter.host, acl.host) &&
    fits(filter.operation, acl.operation) &&
    fits(filter.permission, acl.permission) &&
    matchesPattern(filter, acl)
  )
}

function matchesPattern({ patternType, resourceName: name }: AclFilter, acl: Acl): boolean {
  if (patternType !== any && patternType !== patternTypes.MATCH && patternType !== acl.patternType) return false
  if (name === null || name === acl.resourceName) return true
  return patternType === patternTypes.MATCH && holdsFor(acl, name)
}

/** Whether the ACL's pattern matches a resource name. */
export function holdsFor({ patternType, resourceName }: Acl, name: string): boolean {
  if (patternType === patternTypes.PREFIXED) return name.startsWith(resourceName)
  return resourceName === name || resourceName === everyResource
}

/** Whether a client that this ACL matches cannot change ACLs, and so cannot remove this one. */
export const deniesAlteringCluster = ({ permission, resourceType, operation }: Acl): boolean =>
  permission === permissions.DENY &&
  resourceType === resourceTypes.CLUSTER &&
  (operation === operations.ALTER || operation === operations.ALL)
