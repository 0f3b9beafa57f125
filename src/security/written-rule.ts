/** Rules as people write them: who may do what with which things. Kafka has an entry for each operation on each of them. */
import { type Acl, clusterResource, everywhere, operations, patternTypes, permissions, resourceTypes } from './acl.ts'
import { principalOf } from './principal.ts'

/** Each is there by its name, if at all. */
export interface NamedResources {
  readonly topic?: string
  readonly group?: string
  readonly transactionalId?: string
  readonly cluster?: boolean
}

export interface WrittenRule extends NamedResources {
  /** A name, or with its type as in `User:alice`. */
  readonly user: string
  readonly operations: readonly number[]
  /** The names are how those of the things begin. */
  readonly isPrefix?: boolean
  readonly isDenied?: boolean
  readonly host?: string
}

export function aclsOf(rule: WrittenRule): Acl[] {
  const { user, isPrefix = false, isDenied = false, host = everywhere } = rule
  return resourcesOf(rule).flatMap(resource =>
    rule.operations.map(operation => ({
      ...resource,
      patternType: isPrefix && resource.resourceName !== clusterResource ? patternTypes.PREFIXED : patternTypes.LITERAL,
      principal: writtenPrincipal(user),
      host,
      operation,
      permission: isDenied ? permissions.DENY : permissions.ALLOW,
    })),
  )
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

export const writtenPrincipal = (user: string) => (user.includes(':') ? user : principalOf(user))

/** In lower case, with `-` between words. */
export const written = (name: string) => name.toLowerCase().replaceAll('_', '-')

export const writtenOperations: readonly string[] = Object.keys(operations).map(written)
export type WrittenOperation = Written<keyof typeof operations>
type Written<Name extends string> = Name extends `${infer First}_${infer Rest}`
  ? `${Lowercase<First>}-${Written<Rest>}`
  : Lowercase<Name>

/** Null where there is none of that name. */
export function operationOf(word: string): number | null {
  // Kafka's tools write AlterConfigs, and its protocol ALTER_CONFIGS.
  const letters = (text: string) => text.trim().toLowerCase().replace(/[-_]/g, '')
  const name = Object.keys(operations).find(each => letters(each) === letters(word))
  return name === undefined ? null : operations[name as keyof typeof operations]
}
