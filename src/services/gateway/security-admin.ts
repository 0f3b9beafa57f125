/**
 * Manages users and ACLs for clients that do not use Kafka's protocol. Changes go through Kafka's handlers and their
 * checks.
 */

import type { Decision } from '../../broker/access/acl-authorizer.ts'
import { type Managed, managedBy } from '../../broker/access/acl-authorizer.ts'
import { type AccessRule, accessRules, clusterResource } from '../../broker/access/api-permissions.ts'
import { aclProblem, createAcls, deleteAcls } from '../../broker/handlers/acls.ts'
import { alterUserScramCredentials } from '../../broker/handlers/scram-credentials.ts'
import { auditDenial } from '../../broker/request/audit.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import { mechanismNumbers, type SecurityState } from '../../cluster/security-state.ts'
import { sharedListeners } from '../../cluster/shared-address.ts'
import { readsGroups, userPrefixOf } from '../../config/token-settings.ts'
import type { Done, Refused } from '../../engine/api/refusals.ts'
import type { Random } from '../../io/random.ts'
import {
  type Acl,
  everyResource,
  everywhere,
  operations,
  patternTypes,
  permissions,
  resourceTypes,
} from '../../security/acl.ts'
import { AclIndex, type AuthorizationRequest } from '../../security/acl-index.ts'
import type { KnownPrincipals } from '../../security/acl-warnings.ts'
import { clientAddressOf } from '../../security/addresses.ts'
import { anonymous, everyGroup, everyone, groupNameOf, principalOf, userOf } from '../../security/principal.ts'
import { iterationsOfNew, type ScramMechanism, saltBytes, saltPassword, scramMechanisms } from '../../security/scram.ts'
import { prefixOf } from '../../security/tenants.ts'
import { tokenNameProblem } from '../../security/token-prefix.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { AlterUserScramCredentialsRequest } from '../../wire/messages/alter-user-scram-credentials.ts'
import type { Gateway } from './gateway.ts'
import { denied } from './outcomes.ts'
import { handleHere } from './requests.ts'

export interface ListedUser {
  readonly name: string
  readonly isSuper: boolean
  readonly mechanisms: readonly ScramMechanism[]
  readonly earlierPassword: ScramMechanism | null
}

interface ListedAcls {
  readonly acls: readonly Acl[]
  readonly isOn: boolean
  readonly isOpenWithoutAcls: boolean
  readonly hasSharedListener: boolean
  readonly known: KnownPrincipals
}

export interface AclChange {
  readonly additions: readonly Acl[]
  readonly removals: readonly Acl[]
}

/** Runs `work` on current metadata, if the client has the permission on the cluster or is a tenant's super user. */
function asAdmin<T>(
  gateway: Gateway,
  rule: AccessRule,
  work: (context: RequestContext, managed: Managed) => Done<T> | Promise<Done<T>>,
) {
  return gateway.withContext<Done<T>>('users and ACLs', async context => {
    const managed = managedBy(context.deps.access, context.principal, rule)
    if (managed === null) return denied(rule, clusterResource)
    await context.deps.storage.catchUp()
    return work(context, managed)
  })
}

function outsideTenant(context: RequestContext, why: string | null): Refused | null {
  if (why === null) return null
  auditDenial(context, accessRules.createAcls, clusterResource)
  return { error: 'CLUSTER_AUTHORIZATION_FAILED', message: why }
}

/** Lists the users, sorted by name. `otherSupers` are the groups in `super.users`, and its users without a password. */
export function listUsers(
  gateway: Gateway,
): Promise<Done<{ readonly users: readonly ListedUser[]; readonly otherSupers: readonly string[] }>> {
  return asAdmin(gateway, accessRules.describeUserScramCredentials, ({ deps: { storage, acls, configs } }, managed) => {
    const seen = [...storage.security.state.users].filter(([name]) => managed.whyNotUser(name) === null)
    const users = seen.map(([name, { credentials, earlierPassword = null }]) => ({
      name,
      isSuper: acls.isSuper(principalOf(name)),
      mechanisms: scramMechanisms.filter(mechanism => mechanism in credentials),
      earlierPassword,
    }))
    const otherSupers = [...configs.settings.access.superUsers].filter(principal => {
      const name = userOf(principal) ?? ''
      return managed.whyNotUser(name) === null && !storage.security.state.users.has(name)
    })
    return { error: 'NONE', users: users.sort((a, b) => (a.name < b.name ? -1 : 1)), otherSupers }
  })
}

/** Creates a user if `isNew`, and otherwise changes the password of one that exists. */
export function setPassword(
  gateway: Gateway,
  { name, password, isNew }: { readonly name: string; readonly password: string; readonly isNew: boolean },
  random: Random,
): Promise<Done> {
  return asAdmin(gateway, accessRules.alterUserScramCredentials, async (context, managed) => {
    const refusal = outsideTenant(context, managed.whyNotUser(name))
    if (refusal !== null) return refusal
    const reserved = isNew ? tokenNameProblem(name, userPrefixOf(context.deps.configs.settings)) : null
    if (reserved !== null) return { error: 'INVALID_REQUEST', message: `${reserved}.` }
    const upsertions = []
    // Hash the password for one mechanism at a time, because hashing occupies a pool thread that disk syncs also need.
    for (const mechanism of scramMechanisms) {
      const how = { salt: random.bytes(saltBytes), iterations: iterationsOfNew }
      const saltedPassword = await saltPassword(mechanism, password, how)
      upsertions.push({ name, mechanism: mechanismNumbers[mechanism], ...how, saltedPassword })
    }
    const exists = context.deps.storage.security.state.users.has(name)
    if (isNew && exists) return { error: 'DUPLICATE_RESOURCE', message: `The user ${name} already exists.` }
    return isNew || exists ? alterUser({ deletions: [], upsertions }, context) : unknownUser(name)
  })
}

export function deleteUser(gateway: Gateway, name: string): Promise<Done> {
  return asAdmin(gateway, accessRules.alterUserScramCredentials, (context, managed) => {
    const refusal = outsideTenant(context, managed.whyNotUser(name))
    if (refusal !== null) return refusal
    const user = context.deps.storage.security.state.users.get(name)
    if (user === undefined) return unknownUser(name)
    const mechanisms = scramMechanisms.filter(mechanism => mechanism in user.credentials)
    const deletions = mechanisms.map(mechanism => ({ name, mechanism: mechanismNumbers[mechanism] }))
    return alterUser({ deletions, upsertions: [] }, context)
  })
}

async function alterUser(body: AlterUserScramCredentialsRequest, context: RequestContext): Promise<Done> {
  const request = { api: apis.alterUserScramCredentials, handler: alterUserScramCredentials, body }
  const { results } = await handleHere(context, request)
  return firstRefusal(results) ?? { error: 'NONE' }
}

const unknownUser = (name: string): Refused => ({ error: 'RESOURCE_NOT_FOUND', message: `There is no user ${name}.` })

/** Lists the ACLs in order of creation. With `principal`, only its own and those for every user that can apply to it. */
export function listAcls(gateway: Gateway, principal?: string): Promise<Done<ListedAcls>> {
  return asAdmin(gateway, accessRules.describeAcls, ({ deps: { storage, acls, configs } }, managed) => ({
    error: 'NONE',
    acls: [...storage.security.state.acls.all()].filter(
      acl =>
        managed.whyNotAcl(acl) === null &&
        (principal === undefined || appliesTo(principal, acl, storage.security.state)),
    ),
    isOn: acls.isOn,
    hasSharedListener: sharedListeners(storage.nodes()).length > 0,
    isOpenWithoutAcls: acls.isOpenWithoutAcls,
    known: {
      readsGroups: readsGroups(configs.settings),
      userPrefix: userPrefixOf(configs.settings),
      takesCertificates: configs.takesCertificates === true,
      users: storage.security.state.users,
      isSuper: principal => acls.isSuper(principal),
      ignoresSubnet: acl => storage.security.state.acls.ignoresSubnet(acl),
    },
  }))
}

function appliesTo(principal: string, acl: Acl, { tenants }: SecurityState): boolean {
  if (acl.principal !== everyone) return acl.principal === principal
  const tenant = tenants.ofClient({ principal })?.name
  const { resourceType, resourceName, patternType } = acl
  if (tenant === undefined || prefixOf(resourceType, resourceName) === tenant) return true
  return patternType === patternTypes.PREFIXED ? tenant.startsWith(resourceName) : resourceName === everyResource
}

/** Adds all the ACLs, or none of them. */
export function addAcls(gateway: Gateway, acls: readonly Acl[]): Promise<Done> {
  return asAdmin(gateway, accessRules.createAcls, async (context, managed) => {
    const invalid = acls.map(aclProblem).find(why => why !== null)
    if (invalid !== undefined) return { error: 'INVALID_REQUEST', message: invalid }
    const refusal = outsideTenant(context, acls.map(managed.whyNotAcl).find(why => why !== null) ?? null)
    if (refusal !== null) return refusal
    const creations = acls.map(({ patternType, permission, ...rest }) => ({
      ...rest,
      resourcePatternType: patternType,
      permissionType: permission,
    }))
    const { results } = await handleHere(context, { api: apis.createAcls, handler: createAcls, body: { creations } })
    return firstRefusal(results) ?? { error: 'NONE' }
  })
}

/** Removes the ACLs and returns how many of them existed. */
export function removeAcls(gateway: Gateway, acls: readonly Acl[]): Promise<Done<{ readonly count: number }>> {
  return asAdmin(gateway, accessRules.deleteAcls, async context => {
    const filters = acls.map(acl => ({
      resourceTypeFilter: acl.resourceType,
      resourceNameFilter: acl.resourceName,
      patternTypeFilter: acl.patternType,
      principalFilter: acl.principal,
      hostFilter: acl.host,
      operation: acl.operation,
      permissionType: acl.permission,
    }))
    const { filterResults } = await handleHere(context, {
      api: apis.deleteAcls,
      handler: deleteAcls,
      body: { filters },
    })
    const matched = filterResults.flatMap(({ matchingAcls }) => matchingAcls)
    return firstRefusal([...filterResults, ...matched]) ?? { error: 'NONE', count: matched.length }
  })
}

export interface Explanation {
  readonly decision: Decision
  /** The matching ACLs that name a host, if the question has none and they change the decision for some clients. */
  readonly byAddress: readonly Acl[]
  readonly isUnknownUser: boolean
}

/** A `host` of `*` stands for an address that is not known. */
export function explainAccess(gateway: Gateway, question: AuthorizationRequest): Promise<Done<Explanation>> {
  return asAdmin(gateway, accessRules.describeAcls, (context, managed) => {
    const { deps } = context
    const refusal = outsideTenant(context, managed.whyNotUser(userOf(question.principal) ?? ''))
    // A group in place of the user stands for a member that has no ACLs of its own.
    const isGroup = groupNameOf(question.principal) !== null
    const principal = isGroup ? principalOf('') : question.principal
    const named = [...(question.groups ?? []), ...(isGroup ? [question.principal] : [])]
    const groups = readsGroups(deps.configs.settings) ? named : undefined
    if (refusal !== null) return refusal
    const asked = { ...question, principal, groups }
    const decision = deps.acls.explain(asked)
    const isStored = deps.storage.security.state.users.has(userOf(principal) ?? '')
    const isUnknownUser = deps.acls.isOn && !isStored && !isGroup && principal !== anonymous && principal !== everyone
    const byAddress = question.host === everywhere ? decidingByAddress(context, asked, decision) : []
    return { error: 'NONE', decision, byAddress, isUnknownUser }
  })
}

function decidingByAddress(
  { deps }: RequestContext,
  question: AuthorizationRequest,
  { isAllowed, by }: Decision,
): Acl[] {
  // A deny for all hosts overrides every other ACL.
  if (!isAllowed && typeof by !== 'string') return []
  const { acls } = deps.storage.security.state
  const { principal, groups = [] } = question
  const principals = new Set([principal, everyone, ...groups, everyGroup])
  const matching = [...principals]
    .flatMap(one => [...acls.of(one)])
    .filter(acl => clientAddressOf(acl.host) === acl.host || acls.matchesSubnet(acl))
    .filter(acl => {
      const alone = new AclIndex()
      alone.add({ ...acl, host: everywhere })
      return typeof deps.acls.explain(question, alone).by !== 'string'
    })
  return matching.some(({ permission }) => (permission === permissions.ALLOW) !== isAllowed) ? matching : []
}

/** Returns the cluster operations that `client` may perform now, but would lose through the ACL change. */
export function lostByChange(
  gateway: Gateway,
  client: Pick<AuthorizationRequest, 'principal' | 'alias' | 'groups' | 'host'>,
  { additions, removals }: AclChange,
): Promise<Done<{ readonly lost: readonly ('DESCRIBE' | 'ALTER')[] }>> {
  return asAdmin(gateway, accessRules.describeAcls, ({ deps: { storage, acls } }) => {
    const after = new AclIndex()
    const before = storage.security.state.acls
    for (const acl of before.all())
      if (acl.resourceType === resourceTypes.CLUSTER) after.add(acl, before.matchesSubnet(acl))
    // An ACL with an ignored subnet takes effect when it is added again.
    for (const acl of [...removals, ...additions]) after.remove(acl)
    for (const acl of additions) after.add(acl)
    const lost = (['DESCRIBE', 'ALTER'] as const).filter(name => {
      const resource = { resourceType: resourceTypes.CLUSTER, resourceName: clusterResource }
      const question = { ...client, ...resource, operation: operations[name] }
      return acls.explain(question).isAllowed && !acls.explain(question, after).isAllowed
    })
    return { error: 'NONE', lost }
  })
}

function firstRefusal(results: readonly { errorCode: number; errorMessage: string | null }[]): Refused | null {
  for (const { errorCode, errorMessage } of results) {
    const error = kafkaErrorName(errorCode)
    if (error !== 'NONE') return { error, message: errorMessage ?? error }
  }
  return null
}
