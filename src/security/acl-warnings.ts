/**
 * Finds ACLs that do not do what they seem to. Kafka's API accepts them all, so they may be stored. Our own tools refuse
 * the plain mistakes, and warn of the rest.
 */
import { type Acl, everyResource, everywhere, patternTypes, permissions, resourceTypes } from './acl.ts'
import { clientAddressOf, hasHostBits, subnetOf } from './addresses.ts'
import { anonymous, groupNameOf, userOf } from './principal.ts'
import { hasTokenPrefix, withTokenPrefix } from './token-prefix.ts'

/** The facts about principals that only a broker knows. */
export interface KnownPrincipals {
  readonly readsGroups: boolean
  /** `tidelog.token.user.prefix` */
  readonly userPrefix: string
  readonly takesCertificates: boolean
  /** The users with a password. */
  readonly users: { has(name: string): boolean }
  isSuper(principal: string): boolean
  /** Whether the ACL names a subnet, and was stored by a release that ignores subnets. */
  ignoresSubnet(acl: Acl): boolean
}

/** Why the ACL has no effect, or null. Without `known`, it finds only what the ACL itself shows. */
export function aclWarning(acl: Acl, known: KnownPrincipals | null): string | null {
  const { principal, host, resourceType, patternType, resourceName, permission } = acl
  const name = userOf(principal) ?? groupNameOf(principal)
  if (name === null) return 'no client has this type of principal; a user is written User:NAME'
  if (subnetOf(host) !== null) {
    if (known?.ignoresSubnet(acl)) return 'an earlier release stored this subnet; add the ACL again to give it effect'
  } else if (host !== everywhere) {
    const address = clientAddressOf(host)
    if (address === null) return 'no client has this host, which is neither an IP address nor a subnet'
    if (address !== host) return `no client has this host; the broker writes that address as ${address}`
  }
  const blank = nameProblem(name) ?? nameProblem(resourceName)
  if (blank !== null) return `a name ${blank}, and matches only a name that does too`
  const isAll = patternType === patternTypes.LITERAL && resourceName === everyResource
  if ((name !== '*' && name.endsWith('*')) || (!isAll && resourceName.endsWith('*')))
    return '* is a wildcard only as a whole name, and not in a prefix'
  if (resourceType === resourceTypes.TOPIC && !isAll && /[^\w.-]/.test(resourceName))
    return 'no topic can have this name'
  if (known?.readsGroups === false && groupNameOf(principal) !== null)
    return 'no client has a group, because tidelog.groups.claim is not set'
  if (permission !== permissions.DENY || known === null) return null
  if (known.isSuper(principal)) return 'no deny applies to a super user'
  return groupNameOf(principal) !== null || name === '*' || principal === anonymous ? null : prefixWarning(name, known)
}

function prefixWarning(name: string, { userPrefix, takesCertificates, users }: KnownPrincipals): string | null {
  if (userPrefix === '' || users.has(name)) return null
  const hasPrefix = hasTokenPrefix(name, userPrefix)
  if (hasPrefix ? !name.startsWith(userPrefix) : takesCertificates) return null
  const ofToken = withTokenPrefix(hasPrefix ? name.slice(userPrefix.length) : name, userPrefix)
  return ofToken === name ? null : `no user with a password has this name, and a token's user is named ${ofToken}`
}

/**
 * What is wrong with a name, as the end of a sentence, or null. An escaped trailing space is allowed, because a
 * certificate's subject may have one.
 */
export function nameProblem(name: string): string | null {
  if (/^\s|(?<!\\)\s$/.test(name)) return 'begins or ends with white space'
  return /[\r\n]/.test(name) ? 'has a line break' : null
}

/** Like `nameProblem`, for the user of a new ACL as it was typed. */
export function userProblem(user: string): string | null {
  if (user === '') return 'is empty'
  const [, type, name = user] = /^(user|group):(.*)/is.exec(user) ?? []
  if (type === undefined || type === 'User' || type === 'Group') return nameProblem(name)
  return `begins with ${type}:; write User: or Group:, or User:${type}: if that is part of the user's name`
}

export function hostProblem(host: string): string | null {
  if (hasHostBits(host))
    return 'has bits beyond its prefix length; give the first address of the subnet, as in 10.1.0.0/16'
  if (host === everywhere || (clientAddressOf(host) ?? subnetOf(host)) !== null) return null
  return 'must be one IP address of a client, a subnet such as 10.1.0.0/16, or *; host names match nothing'
}

/** A warning for ACLs that name hosts in a cluster with shared listeners, or null. */
export function sharedAddressWarning(acls: readonly Pick<Acl, 'host'>[], hasSharedListener: boolean): string | null {
  if (!hasSharedListener || acls.every(({ host }) => host === everywhere)) return null
  return "all clients behind this cluster's one address have the host of the load balancer, so an ACL's host cannot tell them apart"
}
