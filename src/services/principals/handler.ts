/**
 * Handles DescribePrincipals, AddSuperUser and DemoteUser. Any node serves them. A tenant's super user reaches only the
 * tenant's users.
 */
import { managedBy } from '../../broker/access/acl-authorizer.ts'
import { accessRules, clusterResource } from '../../broker/access/api-permissions.ts'
import { firstUserProblem, hasOtherAdministrator } from '../../broker/admin/lockout.ts'
import { alterUsers } from '../../broker/handlers/scram-credentials.ts'
import { auditDenial, audited } from '../../broker/request/audit.ts'
import { internalHandler } from '../../broker/request/handler.ts'
import { sharedListeners } from '../../cluster/shared-address.ts'
import { promotesFirstUser } from '../../config/access-settings.ts'
import { readsGroups, userPrefixOf } from '../../config/token-settings.ts'
import { textOfAcl } from '../../security/acl.ts'
import { principalOf, userOf } from '../../security/principal.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { addSuperUserApi, demoteUserApi, describePrincipalsApi } from './messages.ts'

const nothing = {
  readsGroups: false,
  userPrefix: '',
  takesCertificates: false,
  users: [],
  superPrincipals: [],
  earlierPasswords: [],
}

export const describePrincipals = internalHandler(describePrincipalsApi, async ({ firstUser }, { deps, principal }) => {
  const rule = accessRules.describeAcls
  const managed = managedBy(deps.access, principal, rule)
  if (managed === null) return { errorCode: kafkaErrors[rule.refusal], ...nothing }
  await deps.storage.catchUp()
  const { settings, takesCertificates = false } = deps.configs
  const userPrefix = userPrefixOf(settings)
  const users = []
  const superPrincipals = [...settings.access.superUsers].filter(one => managed.whyNotUser(userOf(one) ?? '') === null)
  const earlierPasswords = []
  for (const [user, { isSuper, earlierPassword: mechanism }] of deps.storage.security.state.users) {
    if (managed.whyNotUser(user) !== null) continue
    if (userPrefix !== '') users.push(user)
    if (isSuper) superPrincipals.push(principalOf(user))
    if (mechanism !== undefined) earlierPasswords.push({ user, mechanism })
  }
  const { acls } = deps.storage.security.state
  const ignored = [...acls.all()].filter(acl => acls.ignoresSubnet(acl) && managed.whyNotAcl(acl) === null)
  const { namesSuperUsers = false } = settings.access
  const namesAdministrators = !promotesFirstUser(settings.access, false)
  const isFirst = firstUser !== '' && namesAdministrators && deps.storage.security.state.users.size === 0
  return {
    errorCode: kafkaErrors.NONE,
    readsGroups: readsGroups(settings),
    userPrefix,
    takesCertificates,
    users,
    superPrincipals,
    earlierPasswords,
    matchesSubnets: true,
    ignoredSubnets: ignored.map(textOfAcl),
    hasSharedListener: sharedListeners(deps.storage.nodes()).length > 0,
    namesSuperUsers,
    firstUserRefusal: (isFirst && firstUserProblem(deps, firstUser)) || '',
    namesAdministrators,
  }
})

const coded = (error: KafkaErrorName, errorMessage: string | null) => ({ errorCode: kafkaErrors[error], errorMessage })

const mayBeApplied = () => ({ errorMessage: 'the request failed; the change may still be applied' })

/** Needs no more than a change of users does, which can already set the password of any super user. */
export const addSuperUser = internalHandler(
  addSuperUserApi,
  async ({ name, upsertions }, context) => {
    const request = { deletions: [], upsertions: upsertions.map(one => ({ ...one, name })) }
    const [result = coded('INVALID_REQUEST', 'a user needs a password')] = (await alterUsers(request, context, true))
      .results
    return { errorCode: result.errorCode, errorMessage: result.errorMessage }
  },
  mayBeApplied,
)

export const demoteUser = internalHandler(
  demoteUserApi,
  async ({ user }, context) => {
    const { deps, principal } = context
    const { storage } = deps
    const rule = accessRules.alterUserScramCredentials
    const managed = managedBy(deps.access, principal, rule)
    if (managed === null) return coded(rule.refusal, 'that needs ALTER on the cluster')
    const foreign = managed.whyNotUser(user)
    if (foreign !== null) {
      auditDenial(context, rule, clusterResource)
      return coded(rule.refusal, foreign)
    }
    if (!(await storage.catchUp())) return coded('REQUEST_TIMED_OUT', 'no majority of the nodes responds; try again')
    const stored = storage.security.state.users.get(user)
    if (stored === undefined) return coded('RESOURCE_NOT_FOUND', 'there is no such user')
    const { access } = deps.configs.settings
    if (access.superUsers.has(principalOf(user)))
      return coded('INVALID_REQUEST', 'super.users names this user; remove it there on every node first')
    if (!stored.isSuper) return coded('NONE', null)
    const isOfTenant = storage.security.state.tenants.ofUser(user) !== undefined
    const hasNamedSuperUsers =
      !promotesFirstUser(access, isOfTenant) &&
      (isOfTenant || hasOtherAdministrator(deps, [...storage.security.state.users.keys()]))
    if (!hasNamedSuperUsers && storage.security.state.isLastSuperUser(user)) {
      const unless = isOfTenant
        ? 'authorizer.class.name and super.users are set'
        : 'a principal of super.users can log in'
      return coded('INVALID_REQUEST', `the last super user stays, unless ${unless}`)
    }
    const command = { do: 'changeUsers', removals: [], credentials: [], isFirst: false } as const
    const demoting = storage.security.change({ ...command, hasNamedSuperUsers, demotions: [user] })
    const { error, message } = await audited(context, demoting, [{ event: 'user demoted', user }])
    return coded(error, message)
  },
  mayBeApplied,
)
