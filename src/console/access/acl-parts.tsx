/**
 * Code shared by the ACL list, its dialogs and the access check: the operations of each resource type, and how an ACL
 * is displayed.
 */
import type { AclResourceType, AclRow, UserList } from '../../server/http/access/types.ts'
import { useApi } from '../core/load.ts'
import { Badge } from '../ui/badge.tsx'
import { classes, Text } from '../ui/text.tsx'

/** The operations that the broker checks on each kind of resource. */
export const operationsOf = {
  topic: ['read', 'write', 'create', 'delete', 'alter', 'describe', 'describe-configs', 'alter-configs'],
  group: ['read', 'delete', 'describe', 'describe-configs', 'alter-configs'],
  cluster: ['describe', 'alter', 'create', 'describe-configs', 'alter-configs', 'cluster-action', 'idempotent-write'],
  'transactional-id': ['write', 'describe'],
} as const satisfies Partial<Record<AclResourceType, readonly string[]>>

export type ResourceType = keyof typeof operationsOf

export const words = (name: string): string => name.replaceAll('-', ' ').replace(/ id$/, ' ID')
export const labelOf = (name: string): string => words(name).replace(/^./, first => first.toUpperCase())

export const resourceOptions = (Object.keys(operationsOf) as ResourceType[]).map(type => [type, labelOf(type)] as const)

export function useUserNames(): string[] {
  return useApi<UserList>('users?limit=200').data?.users.map(({ name }) => name) ?? []
}

export function Principal({ acl: { principal } }: { readonly acl: AclRow }) {
  return principal === 'User:*' ? <em>Every user</em> : <Text value={principal.replace(/^User:(?=.)/, '')} max={200} />
}

export function Permission({ acl: { permission } }: { readonly acl: AclRow }) {
  return <Badge tone={permission === 'allow' ? 'good' : 'bad'}>{labelOf(permission)}</Badge>
}

export function Resource({ acl: { resourceType, patternType, resourceName } }: { readonly acl: AclRow }) {
  const kind = words(resourceType)
  if (resourceType === 'cluster') return <>the cluster</>
  if (patternType === 'literal' && resourceName === '*') return <>all {kind}s</>
  return (
    <>
      <span class="muted">{patternType === 'prefixed' ? `${kind}s starting with` : kind}</span>{' '}
      <Text value={resourceName} mono max={300} />
    </>
  )
}

/** Shows an ACL as a sentence, such as "Allow Read on topic orders for alice". */
export function AclSentence({ acl, boxed = true }: { readonly acl: AclRow; readonly boxed?: boolean }) {
  return (
    <p class={classes('access-sentence', boxed && 'boxed')}>
      <Permission acl={acl} /> <strong>{acl.operation === 'all' ? 'All operations' : labelOf(acl.operation)}</strong> on{' '}
      <Resource acl={acl} /> for <strong>{acl.principal === 'User:*' ? 'every user' : <Principal acl={acl} />}</strong>
      {acl.host !== '*' && (
        <>
          {' '}
          from <Text value={acl.host} mono max={100} />
        </>
      )}
    </p>
  )
}
