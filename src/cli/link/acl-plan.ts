/**
 * Copies ACLs. They are selected by principal and not by resource, so that no allow arrives without the denies that limit
 * it, and no application without the ACLs of its groups and transactional ids.
 */
import { aclProblem } from '../../broker/handlers/acls.ts'
import { slices } from '../../link/linked-topics.ts'
import { errorText, type RemoteCluster } from '../../link/remote-cluster.ts'
import { type Acl, any, permissions, textOfAcl } from '../../security/acl.ts'
import { apis } from '../../wire/api-keys.ts'

export class AclRefusal extends Error {
  readonly errorCode: number

  constructor(what: string, result: { readonly errorCode: number; readonly errorMessage?: string | null }) {
    super(`${what}: ${errorText(result)}`)
    this.errorCode = result.errorCode
  }
}

export interface AclPlan {
  readonly missing: readonly Acl[]
  /** Those of other authorizers, such as for a group of users or a range of addresses. They would never match here. */
  readonly unsupported: readonly Acl[]
  readonly onlyHere: readonly Acl[]
  /** The allows of `User:*` that are not chosen. The chosen principals may depend on them. */
  readonly forAll: readonly Acl[]
  readonly present: number
}

const aclsAtOnce = 500

export const isDeny = ({ permission }: Acl): boolean => permission === permissions.DENY

export async function planAcls(
  source: RemoteCluster,
  target: RemoteCluster,
  hasPrincipal: (principal: string) => boolean,
): Promise<AclPlan> {
  const [all, here] = [await aclsAt(source), await aclsAt(target)]
  const hasAny = all.some(({ principal }) => hasPrincipal(principal))
  const isChosen = (acl: Acl) => hasPrincipal(acl.principal) || (hasAny && isDeny(acl) && acl.principal === 'User:*')
  const isSupported = (acl: Acl) =>
    aclProblem(acl) === null && acl.principal.startsWith('User:') && !acl.host.includes('/')
  const supported = all.filter(acl => isChosen(acl) && isSupported(acl))
  const missing = without(supported, here)
  return {
    missing,
    unsupported: all.filter(acl => isChosen(acl) && !isSupported(acl)),
    onlyHere: without(here.filter(isChosen), all),
    forAll: all.filter(acl => acl.principal === 'User:*' && !isChosen(acl)),
    present: supported.length - missing.length,
  }
}

/** Stops at the first refusal. The denies come first, so that an interruption allows nothing that the source denies. */
export async function createAcls(target: RemoteCluster, acls: readonly Acl[]): Promise<void> {
  for (const ofKind of [acls.filter(isDeny), acls.filter(acl => !isDeny(acl))]) {
    for (const some of slices(ofKind, aclsAtOnce)) {
      const creations = some.map(acl => ({
        ...acl,
        resourcePatternType: acl.patternType,
        permissionType: acl.permission,
      }))
      const { results } = await target.ask(null, apis.createAcls, { creations })
      for (const [i, { principal, resourceName }] of some.entries()) {
        const result = results[i] ?? { errorCode: -1 }
        if (result.errorCode !== 0)
          throw new AclRefusal(`${target.name} refuses an ACL of ${principal} for ${resourceName}`, result)
      }
    }
  }
}

async function aclsAt(cluster: RemoteCluster): Promise<Acl[]> {
  const response = await cluster.ask(null, apis.describeAcls, {
    ...{ resourceTypeFilter: any, patternTypeFilter: any, operation: any, permissionType: any },
    ...{ resourceNameFilter: null, principalFilter: null, hostFilter: null },
  })
  if (response.errorCode !== 0) throw new AclRefusal(`${cluster.name} does not list its ACLs`, response)
  const all = response.resources.flatMap(({ acls, ...resource }) =>
    acls.map(({ permissionType: permission, ...acl }) => ({ ...resource, ...acl, permission })),
  )
  return all.sort((a, b) => (a.principal + textOfAcl(a) < b.principal + textOfAcl(b) ? -1 : 1))
}

function without(acls: readonly Acl[], others: readonly Acl[]): Acl[] {
  const known = new Set(others.map(textOfAcl))
  return acls.filter(acl => !known.has(textOfAcl(acl)))
}
