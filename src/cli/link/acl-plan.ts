/**
 * Copies ACLs. They are selected by principal and not by resource, so that no allow arrives without the denies that limit
 * it, and no application without the ACLs of its groups and transactional ids.
 */
import { aclProblem } from '../../broker/handlers/acls.ts'
import { slices } from '../../link/linked-topics.ts'
import { errorText, messageOf, type RemoteCluster } from '../../link/remote-cluster.ts'
import { type Acl, any, everywhere, permissions, textOfAcl } from '../../security/acl.ts'
import { sharedAddressWarning } from '../../security/acl-warnings.ts'
import { subnetOf } from '../../security/addresses.ts'
import { describePrincipalsApi, ignoredSubnetsIn } from '../../services/principals/messages.ts'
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
  /** Those that would never match here, such as for a group of users, and subnets that the source ignores. */
  readonly unsupported: readonly Acl[]
  readonly onlyHere: readonly Acl[]
  /** The allows of `User:*` that are not chosen. The chosen principals may depend on them. */
  readonly forAll: readonly Acl[]
  readonly present: number
  readonly warning: string | null
}

const aclsAtOnce = 500
/** Kafka's `metadata.version` 4.4-IV1, from which its ACLs can name subnets. */
const kafkaSubnetsLevel = 32

export const isDeny = ({ permission }: Acl): boolean => permission === permissions.DENY

export async function planAcls(
  source: RemoteCluster,
  target: RemoteCluster,
  hasPrincipal: (principal: string) => boolean,
): Promise<AclPlan> {
  const all = await aclsAt(source)
  const here = await aclsAt(target)
  const hasAny = all.some(({ principal }) => hasPrincipal(principal))
  const isChosen = (acl: Acl) => hasPrincipal(acl.principal) || (hasAny && isDeny(acl) && acl.principal === 'User:*')
  const hasHosts = all.some(acl => isChosen(acl) && acl.host !== everywhere)
  const [there, ours] = hasHosts ? [await hostsAt(source), await hostsAt(target)] : []
  const hasHost = (acl: Acl) =>
    !acl.host.includes('/') ||
    (subnetOf(acl.host) !== null && there?.ignores(acl) === false && ours?.matchesSubnets === true)
  const isSupported = (acl: Acl) => aclProblem(acl) === null && acl.principal.startsWith('User:') && hasHost(acl)
  const supported = all.filter(acl => isChosen(acl) && isSupported(acl))
  const missing = without(
    supported,
    here.filter(acl => subnetOf(acl.host) === null || !ours?.ignores(acl)),
  )
  return {
    missing,
    unsupported: all.filter(acl => isChosen(acl) && !isSupported(acl)),
    onlyHere: without(here.filter(isChosen), all),
    forAll: all.filter(acl => acl.principal === 'User:*' && !isChosen(acl)),
    present: supported.length - missing.length,
    warning: sharedAddressWarning(supported, ours?.hasSharedListener === true),
  }
}

/** How a cluster treats the hosts of ACLs. One that does not say is taken to ignore subnets. */
async function hostsAt(cluster: RemoteCluster) {
  const software = { clientSoftwareName: 'tidelog', clientSoftwareVersion: 'link' }
  const { finalizedFeatures } = await cluster.ask(null, apis.apiVersions, software, 3)
  const level = finalizedFeatures.find(({ name }) => name === 'metadata.version')?.maxVersionLevel
  const told =
    level === undefined
      ? await cluster.ask(null, describePrincipalsApi, {}).catch(error => void messageOf(error))
      : null
  const matchesSubnets = told?.matchesSubnets ?? (level ?? 0) >= kafkaSubnetsLevel
  const ignores = ignoredSubnetsIn({ matchesSubnets, ignoredSubnets: told?.ignoredSubnets ?? [] })
  return { matchesSubnets, ignores, hasSharedListener: told?.hasSharedListener === true }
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
    resourceTypeFilter: any,
    patternTypeFilter: any,
    operation: any,
    permissionType: any,
    resourceNameFilter: null,
    principalFilter: null,
    hostFilter: null,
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
