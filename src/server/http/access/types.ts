/** The JSON of sessions, users and ACLs. The console imports the types, so this file imports nothing that needs Node. */
import {
  array,
  boolean,
  integer,
  named,
  nextPage,
  nullable,
  object,
  oneOf,
  string,
  type TypeOf,
} from '../../../base/json-schema.ts'
import { writtenOperations } from '../../../security/acl-spec.ts'

export type Permission = TypeOf<typeof permission>
export const permission = named(
  'Permission',
  object({ allowed: boolean(), reason: nullable(string('Why not, and what would allow it.')) }),
  "What the node's settings allow this client. ACLs apply besides.",
)

const displayName = nullable(string("The user's name at the identity provider. It never decides access."))

export type SessionInfo = TypeOf<typeof sessionInfo>
export const sessionInfo = object({
  user: nullable(string('Null where the node has no users, and before a login.')),
  displayName,
  tenant: nullable(string("The user's tenant.")),
  groups: nullable(array(string(), "The groups from the user's token. Null if none were read.")),
  authentication: oneOf(
    ['none', 'required', 'session', 'certificate', 'header'],
    '`none`: the node asks for none. `required`: the client has yet to log in.',
  ),
  methods: array(oneOf(['password', 'token', 'sso']), 'How a client can log in on this connection.'),
  expiresAtMs: nullable(integer('When the session ends at the latest.')),
  managesSessions: boolean('Whether the client may list and end sessions.'),
  altersCluster: boolean('Whether the client has Alter on the cluster, which changes of users, ACLs and nodes need.'),
  readsAuditTopic: boolean('Whether there is an audit topic that the client may read.'),
  changes: permission,
  records: permission,
})

export type NewSession = TypeOf<typeof newSession>
export const newSession = object({
  session: string('A secret. Send it to any node as `Authorization: Session …`.'),
  expiresAtMs: integer(),
})

export type ProviderLogin = TypeOf<typeof providerLogin>
export const providerLogin = object({
  login: nullable(
    object({
      url: string("The identity provider's page, which sends the browser back to the console with a query."),
      secret: string('Finish the login with `Authorization: OpenID SECRET?QUERY` in `POST /api/v1/session`.'),
    }),
  ),
})

const unreachedNodes = (what: string) => array(integer(), `The nodes that could not be reached. ${what}`)

export type SessionList = TypeOf<typeof sessionList>
export type SessionRow = SessionList['users'][number]
export const sessionList = object({
  users: array(
    object({
      name: string(),
      displayName,
      groups: nullable(array(string(), 'Those of the session that was used last. Null if none were read.')),
      superUser: boolean("Whether any of the sessions has a super user's rights."),
      sessions: integer(),
      usedAtMs: integer('When a session was last used, to a minute.'),
      expiresAtMs: integer('When the last session ends at the latest.'),
    }),
  ),
  unreachedNodes: unreachedNodes('They may have other sessions.'),
  next: nextPage,
})

export type EndedSessions = TypeOf<typeof endedSessions>
export const endedSessions = object({
  ended: integer(),
  unreachedNodes: unreachedNodes(
    'They may still accept sessions of the user, so repeat the request when they are back.',
  ),
})

export type UserList = TypeOf<typeof userList>
export type UserRow = UserList['users'][number]
export const userList = object({
  users: array(
    object({
      name: string(),
      superUser: boolean(),
      mechanisms: array(string()),
      earlierPassword: nullable(string('The mechanism that kept its password when the other got a new one.')),
    }),
  ),
  otherSuperUsers: array(string(), 'The groups in `super.users`, and its users without a password, as principals.'),
  next: nextPage,
})

export const operation = named('AclOperation', oneOf(writtenOperations))
export type AclResourceType = TypeOf<typeof resourceType>
export const resourceType = named(
  'AclResourceType',
  oneOf(['topic', 'group', 'cluster', 'transactional-id', 'delegation-token', 'user']),
)
export const principal = string(
  'As in `User:alice` or `User:*`. In a request, a name without `User:` or `Group:` is a user.',
)
export const aclHead = {
  principal,
  operation,
  resourceType,
  resourceName: string('The literal name `*` matches all names. The cluster is `kafka-cluster`.'),
}
export const aclRest = {
  permission: oneOf(['allow', 'deny']),
  patternType: oneOf(['literal', 'prefixed']),
  host: string('An IP address, a subnet such as `10.1.0.0/16`, or `*`.'),
}
export type AclRow = TypeOf<typeof acl>
export const acl = named('Acl', object({ ...aclHead, ...aclRest }))

export type AclList = TypeOf<typeof aclList>
export type ListedAcl = AclList['acls'][number]
export const aclList = object({
  enforced: boolean('False while there is no user and no authorizer.'),
  openWithoutAcls: boolean('The value of `allow.everyone.if.no.acl.found`.'),
  warning: nullable(string('Says if ACLs name hosts, but a shared listener hides the hosts of its clients.')),
  acls: array(object({ ...aclHead, ...aclRest, warning: nullable(string('Why the ACL has no effect.')) })),
  total: integer('The number on all pages.'),
  next: nextPage,
})

export type AclDecision = TypeOf<typeof decision>
export const decision = object(
  {
    allowed: nullable(boolean('Null if no host was given, and the answer depends on it.')),
    reason: oneOf([
      'not-enforced',
      'super-user',
      'acl',
      'no-matching-acl',
      'resource-without-acls',
      'tenant',
      'address',
    ]),
    /** The deciding ACL, if `reason` is `acl`. If it is `address`, the one that allows all other hosts. */
    acl: nullable(acl),
  },
  {
    hostAcls: array(acl, 'If `reason` is `address`: the first 100 matching ACLs that name a host.'),
    unknownUser: boolean('Only if no user with this name is stored. A token or a certificate can still give the name.'),
  },
)

export type AclPreview = TypeOf<typeof preview>
export const preview = object({
  /** The operations on the cluster that the client has now and would lose. Without `alter` it cannot undo the change. */
  lost: array(oneOf(['describe', 'alter'])),
})
