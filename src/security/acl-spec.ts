/**
 * ACLs in the short form that users write: one principal with several operations and resources. Kafka has one ACL for
 * each combination of operation and resource.
 */
import { type Acl, clusterResource, everywhere, operations, patternTypes, permissions, resourceTypes } from './acl.ts'
import { hostProblem, nameProblem, userProblem } from './acl-warnings.ts'
import { clientAddressOf } from './addresses.ts'
import { groupNameOf, principalOf, userOf } from './principal.ts'

/** The resources that an ACL names. Each is optional. */
export interface NamedResources {
  readonly topic?: string
  readonly group?: string
  readonly transactionalId?: string
  readonly cluster?: boolean
}

export interface AclSpec extends NamedResources {
  /** A user name, or a full principal such as `User:alice`. */
  readonly user: string
  readonly operations: readonly number[]
  /** If true, the resource names are prefixes. */
  readonly isPrefix?: boolean
  readonly isDenied?: boolean
  readonly host?: string
}

/** Why our tools refuse to add the ACLs, or null. */
export function specProblem(rule: AclSpec): string | null {
  const problems = [
    ['user', userProblem(rule.user)],
    ['host', hostProblem(rule.host ?? everywhere)],
    ...resourcesOf(rule).map(({ resourceName }) => ["resource's name", nameProblem(resourceName)]),
  ]
  const [what, problem] = problems.find(([, problem]) => problem !== null) ?? []
  return what === undefined ? null : `the ${what} ${problem}`
}

/** The ACLs as they are stored. */
export const aclsOf = (rule: AclSpec): Acl[] => writtenAcls(rule).map(storedForm)

/** The ACLs with the user and the host as they were written. */
export function writtenAcls(rule: AclSpec): Acl[] {
  const { user, isPrefix = false, isDenied = false, host = everywhere } = rule
  return resourcesOf(rule).flatMap(resource =>
    rule.operations.map(operation => ({
      ...resource,
      patternType: isPrefix && resource.resourceName !== clusterResource ? patternTypes.PREFIXED : patternTypes.LITERAL,
      principal: user,
      host,
      operation,
      permission: isDenied ? permissions.DENY : permissions.ALLOW,
    })),
  )
}

export interface ResourceLists {
  readonly topic?: readonly string[]
  readonly group?: readonly string[]
  readonly transactionalId?: readonly string[]
  readonly cluster?: boolean
}

/** One entry for each resource. */
export function namedIn(lists: ResourceLists): NamedResources[] {
  const kinds = ['topic', 'group', 'transactionalId'] as const
  const named = kinds.flatMap(kind => (lists[kind] ?? []).map(name => ({ [kind]: name })))
  return lists.cluster === true ? [...named, { cluster: true }] : named
}

export function resourcesOf({ topic, group, transactionalId, cluster = false }: NamedResources) {
  const named = [
    [resourceTypes.TOPIC, topic],
    [resourceTypes.GROUP, group],
    [resourceTypes.TRANSACTIONAL_ID, transactionalId],
    [resourceTypes.CLUSTER, cluster ? clusterResource : undefined],
  ] as const
  return named.flatMap(([resourceType, resourceName]) =>
    resourceName === undefined ? [] : [{ resourceType, resourceName }],
  )
}

/**
 * Adds `User:` unless the name has a principal type. A colon does not prove one: Kubernetes service accounts have
 * colons in their names.
 */
export const writtenPrincipal = (user: string) =>
  (userOf(user) ?? groupNameOf(user)) === null ? principalOf(user) : user

/** The principals that a written user may be stored as. Up to release 0.6.0, a name with a colon got no prefix. */
export const storedPrincipals = (user: string): string[] => [
  ...new Set([writtenPrincipal(user), ...(user.includes(':') ? [user] : [])]),
]

export const storedForm = (acl: Acl): Acl => ({
  ...acl,
  principal: writtenPrincipal(acl.principal),
  host: clientAddressOf(acl.host) ?? acl.host,
})

/** Every form in which this or an earlier release may have stored a written ACL. */
export function storedForms(acl: Acl): Acl[] {
  const hosts = [...new Set([storedForm(acl).host, acl.host])]
  return storedPrincipals(acl.principal).flatMap(principal => hosts.map(host => ({ ...acl, principal, host })))
}

/** Converts a constant's name to lowercase, with `-` between words. */
export const written = (name: string) => name.toLowerCase().replaceAll('_', '-')

export const writtenOperations: readonly string[] = Object.keys(operations).map(written)
export type WrittenOperation = Written<keyof typeof operations>
type Written<Name extends string> = Name extends `${infer First}_${infer Rest}`
  ? `${Lowercase<First>}-${Written<Rest>}`
  : Lowercase<Name>

/** Returns null if no operation has this name. */
export function operationOf(word: string): number | null {
  // Kafka's tools write AlterConfigs, and its protocol ALTER_CONFIGS.
  const letters = (text: string) => text.trim().toLowerCase().replace(/[-_]/g, '')
  const name = Object.keys(operations).find(each => letters(each) === letters(word))
  return name === undefined ? null : operations[name as keyof typeof operations]
}
