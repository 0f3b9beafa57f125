/** Handles DescribePrincipals. Any node serves it. A tenant's super user sees only the tenant's users. */
import { managedBy } from '../../broker/access/acl-authorizer.ts'
import { accessRules } from '../../broker/access/api-permissions.ts'
import { internalHandler } from '../../broker/request/handler.ts'
import { sharedListeners } from '../../cluster/shared-address.ts'
import { readsGroups, userPrefixOf } from '../../config/token-settings.ts'
import { textOfAcl } from '../../security/acl.ts'
import { principalOf, userOf } from '../../security/principal.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { describePrincipalsApi } from './messages.ts'

const nothing = {
  readsGroups: false,
  userPrefix: '',
  takesCertificates: false,
  users: [],
  superPrincipals: [],
  earlierPasswords: [],
}

export const describePrincipals = internalHandler(describePrincipalsApi, async (_, { deps, principal }) => {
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
  }
})
