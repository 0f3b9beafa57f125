/** ACLs in JSON: the names that `tidelog acl` uses, in place of Kafka's numbers. */
import { type Acl, everywhere, operations, patternTypes, permissions, resourceTypes } from '../../../security/acl.ts'
import { storedForm, storedForms, written, writtenPrincipal } from '../../../security/acl-spec.ts'
import { hostProblem, nameProblem, userProblem } from '../../../security/acl-warnings.ts'
import { clientAddressOf } from '../../../security/addresses.ts'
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

/** Parses an ACL as it is written, so that any ACL created by Kafka's tools can be deleted. */
function aclIn(value: unknown, at: string): Acl {
  // A client may send back a row of the list, which has a warning.
  const given = objectIn(value, at, [...fields, 'warning'])
  return {
    principal: userIn(given.principal, `${at}.principal`),
    permission: numberNamed(permissions, given.permission ?? 'allow', `${at}.permission`),
    operation: numberNamed(operations, given.operation, `${at}.operation`),
    resourceType: numberNamed(resourceTypes, given.resourceType, `${at}.resourceType`),
    patternType: numberNamed(storedPatterns, given.patternType ?? 'literal', `${at}.patternType`),
    resourceName: textIn(given.resourceName, `${at}.resourceName`),
    host: textIn(given.host ?? everywhere, `${at}.host`),
  }
}

/** Parses an ACL to create. Rejects the mistakes with which a deny would silently deny nothing. */
export function newAclIn(value: unknown, at: string): Acl {
  const acl = aclIn(value, at)
  const problems = {
    principal: userProblem(acl.principal),
    host: hostProblem(acl.host),
    resourceName: nameProblem(acl.resourceName),
  }
  for (const [field, problem] of Object.entries(problems))
    if (problem !== null) throw wrongField(`${at}.${field}`, problem)
  return storedForm(acl)
}

/** Parses an ACL to delete, into the forms in which it may be stored. */
export function oldAclIn(value: unknown, at: string, isExact: boolean): Acl[] {
  const acl = aclIn(value, at)
  return isExact ? [acl] : storedForms(acl)
}

export const principalIn = (value: unknown, field: string): string => writtenPrincipal(userIn(value, field))

function userIn(value: unknown, field: string): string {
  const name = textIn(value, field)
  if (name === '') throw wrongField(field, 'must not be empty')
  return name
}

/** Parses an IP address, and normalizes it to the authorizer's format for client addresses. */
export function addressIn(value: unknown, field: string): string {
  const address = clientAddressOf(textIn(value, field))
  if (address === null) throw wrongField(field, 'must be one IP address')
  return address
}

export function numberNamed(numbers: Numbers, value: unknown, field: string): number {
  const found = Object.entries(numbers).find(([name]) => written(name) === value)
  if (found !== undefined) return found[1]
  throw wrongField(field, `must be one of ${Object.keys(numbers).map(written).join(', ')}`)
}
