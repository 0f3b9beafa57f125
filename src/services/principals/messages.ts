/** The requests of `tidelog acl` and `tidelog user` for what Kafka's protocol has no field for. */

import { toolApi } from '../../engine/api/peer-api.ts'
import { type Acl, textOfAcl } from '../../security/acl.ts'
import { array, bool, int16, nullableString, string, struct, tagged } from '../../wire/messages/schema.ts'

export const describePrincipalsApi = toolApi(
  20_232,
  'DescribePrincipals',
  {},
  {
    errorCode: int16,
    readsGroups: bool,
    userPrefix: string,
    takesCertificates: bool,
    /** The users with a password. Empty without a `userPrefix`. */
    users: array(string),
    superPrincipals: array(string),
    earlierPasswords: array(struct({ user: string, mechanism: string })),
    /** Always true. The command line of release 0.9.0 reads it. */
    matchesSubnets: tagged(0, 0, bool, false),
    /** The ACLs whose subnets an earlier release stored, as `textOfAcl` writes them. */
    ignoredSubnets: tagged(1, 0, array(string), []),
    hasSharedListener: tagged(2, 0, bool, false),
    /** Whether the node's configs name the super users, so that it promotes no first user. */
    namesSuperUsers: tagged(3, 0, bool, false),
    /** Always empty. */
    subnetRefusal: tagged(4, 0, string, ''),
    /** Why the cluster's first user would be refused now. Empty if it would not. */
    firstUserRefusal: tagged(5, 0, string, ''),
  },
)

export const demoteUserApi = toolApi(
  20_233,
  'DemoteUser',
  { user: string },
  { errorCode: int16, errorMessage: nullableString },
)

/** Tells from a response whether the broker ignores the subnet that an ACL names. */
export function ignoredSubnetsIn(response: {
  matchesSubnets: boolean
  ignoredSubnets: readonly string[]
}): (acl: Acl) => boolean {
  const ignored = new Set(response.ignoredSubnets)
  return acl => !response.matchesSubnets || ignored.has(textOfAcl(acl))
}
