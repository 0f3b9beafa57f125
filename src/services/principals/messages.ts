/** The requests of `tidelog acl` and `tidelog user` for what Kafka's protocol has no field for. */

import { type Acl, textOfAcl } from '../../security/acl.ts'
import { toolApi } from '../../wire/internal/peer-api.ts'
import {
  array,
  bool,
  bytes,
  int8,
  int16,
  int32,
  nullableString,
  string,
  struct,
  tagged,
} from '../../wire/messages/schema.ts'

export const describePrincipalsApi = toolApi(
  20_232,
  'DescribePrincipals',
  { firstUser: tagged(0, 0, string, '') },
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
    /** Whether the node promotes no first user, neither of the cluster nor of a tenant. */
    namesSuperUsers: tagged(3, 0, bool, false),
    /** Always empty. */
    subnetRefusal: tagged(4, 0, string, ''),
    /** Why `firstUser` would be refused as the cluster's first user. Empty if it would not. */
    firstUserRefusal: tagged(5, 0, string, ''),
    /** Whether the node does not promote the cluster's first user. */
    namesAdministrators: tagged(6, 0, bool, false),
  },
)

/** Creates a user that is a super user. The fields are those of AlterUserScramCredentials. */
export const addSuperUserApi = toolApi(
  20_234,
  'AddSuperUser',
  {
    name: string,
    upsertions: array(struct({ mechanism: int8, iterations: int32, salt: bytes, saltedPassword: bytes })),
  },
  { errorCode: int16, errorMessage: nullableString },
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
