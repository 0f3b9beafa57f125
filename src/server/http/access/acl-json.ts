/** ACLs in JSON: the names that `tidelog acl` uses, in place of Kafka's numbers. */
import { isIP } from 'node:net'
import { kafkaHost } from '../../../platform/sockets/address.ts'
import { type Acl, everywhere, operations, patternTypes, permissions, resourceTypes } from '../../../security/acl.ts'
import { written, writtenPrincipal } from '../../../security/acl-spec.ts'
import { objectIn, textIn, wrongField } from '../writes/fields.ts'
import type { AclRow } from './types.ts'

type Numbers = Readonly<Record<string, number>>

const storedPatterns = { LITERAL: patternTypes.LITERAL, PREFIXED: patternTypes.PREFIXED }
const fields = ['principal', 'permission', 'operation', 'resourceType', 'patternType', 'resourceName', 'host'] as const

export function aclRow(acl: Acl): AclRow {
  return {
    principal: acl.principal,
    permission: nameOf(permissions, acl.permission) as AclRow['permission'],
    operation: nameOf(operations, acl.operation),
    resourceType: nameOf(resourceTypes, acl.resourceType) as AclRow['resourceType'],
    patternType: nameOf(storedPatterns, acl.patternType) as AclRow['patternType'],
    resourceName: acl.resourceName,
    host: acl.host,
  }
}

const nameOf = (numbers: Numbers, number: number) =>
  written(Object.keys(numbers).find(name => numbers[name] === number) ?? '')

/** Parses an ACL without validating its host, so that any ACL created by Kafka's tools can be deleted. */
export function aclIn(value: unknown, at: string): Acl {
  const given = objectIn(value, at, fields)
  return {
    principal: principalIn(given.principal, `${at}.principal`),
    permission: numberNamed(permissions, given.permission ?? 'allow', `${at}.permission`),
    operation: numberNamed(operations, given.operation, `${at}.operation`),
    resourceType: numberNamed(resourceTypes, given.resourceType, `${at}.resourceType`),
    patternType: numberNamed(storedPatterns, given.patternType ?? 'literal', `${at}.patternType`),
    resourceName: textIn(given.resourceName, `${at}.resourceName`),
    host: textIn(given.host ?? everywhere, `${at}.host`),
  }
}

/**
 * Parses an ACL to create. Rejects a host that is not an IP address or `*`, because such a deny ACL would silently deny
 * nothing.
 */
export function newAclIn(value: unknown, at: string): Acl {
  const acl = aclIn(value, at)
  return acl.host === everywhere ? acl : { ...acl, host: addressIn(acl.host, `${at}.host`) }
}

export function principalIn(value: unknown, field: string): string {
  const name = textIn(value, field)
  if (name === '') throw wrongField(field, 'must not be empty')
  return writtenPrincipal(name)
}

/** Parses an IP address, and normalizes it to the authorizer's format for client addresses. */
export function addressIn(value: unknown, field: string): string {
  const address = textIn(value, field)
  if (isIP(address) === 0) throw wrongField(field, 'must be one IP address')
  return kafkaHost(address).slice(1)
}

export function numberNamed(numbers: Numbers, value: unknown, field: string): number {
  const found = Object.entries(numbers).find(([name]) => written(name) === value)
  if (found !== undefined) return found[1]
  throw wrongField(field, `must be one of ${Object.keys(numbers).map(written).join(', ')}`)
}
