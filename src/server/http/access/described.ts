/** The OpenAPI description of sessions, users and ACLs. */
import { writtenOperations } from '../../../security/written-rule.ts'
import { nextPage, type Operations, pageQuery } from '../openapi/operation.ts'
import { array, boolean, integer, named, nullable, object, oneOf, type Schema, string } from '../openapi/schema.ts'
import {
  type AclDecision,
  type AclList,
  type AclPreview,
  type AclRow,
  aclResourceTypes,
  decisionReasons,
  type NewSession,
  type Permission,
  type SessionInfo,
  type UserList,
} from './types.ts'

const permission: Schema<Permission> = named(
  'Permission',
  object({ allowed: boolean(), reason: nullable(string('Why not, and what would allow it.')) }),
  "What the node's settings allow this client. ACLs apply besides.",
)

const sessionInfo: Schema<SessionInfo> = object({
  user: nullable(string('Null where the node has no users, and before a login.')),
  authentication: oneOf(
    ['none', 'required', 'session', 'certificate', 'header'],
    '`none`: the node asks for none. `required`: the client has yet to log in.',
  ),
  methods: array(oneOf(['password', 'token']), 'How a client can log in on this connection.'),
  expiresAtMs: nullable(integer('When the session ends at the latest.')),
  changes: permission,
  records: permission,
})

const newSession: Schema<NewSession> = object({
  session: string('A secret. Send it to this node as `Authorization: Session …`.'),
  expiresAtMs: integer(),
})

const userList: Schema<UserList> = object({
  users: array(object({ name: string(), superUser: boolean(), mechanisms: array(string()) })),
  next: nextPage,
})

const operation = named('AclOperation', oneOf(writtenOperations))
const resourceType = named('AclResourceType', oneOf(aclResourceTypes))
const principal = string('As in `User:alice` or `User:*`. In a request, a name without a colon is a user.')
const aclHead = {
  principal,
  operation,
  resourceType,
  resourceName: string('The literal name `*` matches all names. The cluster is `kafka-cluster`.'),
}
const aclRest = {
  permission: oneOf(['allow', 'deny']),
  patternType: oneOf(['literal', 'prefixed']),
  host: string('An IP address, or `*`.'),
}
const acl: Schema<AclRow> = named('Acl', object({ ...aclHead, ...aclRest }))
const givenAcls = {
  ...array(named('GivenAcl', object(aclHead, aclRest), 'By default it allows, is literal, and applies to all hosts.')),
  minItems: 1,
  maxItems: 100,
}

const aclList: Schema<AclList> = object({
  enforced: boolean('False while there is no user and no authorizer.'),
  openWithoutAcls: boolean('The value of `allow.everyone.if.no.acl.found`.'),
  acls: array(acl),
  total: integer('The number on all pages.'),
  next: nextPage,
})
const decision: Schema<AclDecision> = object({ allowed: boolean(), reason: oneOf(decisionReasons), acl: nullable(acl) })
const preview: Schema<AclPreview> = object({ lost: array(oneOf(['describe', 'alter'])) })

const empty = object({})
const needsDescribe = 'Needs Describe on the cluster.'
const needsAlter = 'Needs Alter on the cluster.'

export const accessOperations: Operations = {
  'GET /api/v1/session': {
    id: 'describeSession',
    summary: 'Who the client is, and whether it may change things and read records',
    description: 'Needs no authentication.',
    response: sessionInfo,
  },
  'POST /api/v1/session': {
    id: 'logIn',
    summary: 'Begin a session',
    description: 'The password or token is in the Authorization header. The session is valid at this node only.',
    body: empty,
    response: newSession,
  },
  'DELETE /api/v1/session': { id: 'logOut', summary: "End the request's session", response: empty },
  'GET /api/v1/users': {
    id: 'listUsers',
    summary: 'List the users that have a password',
    description: needsDescribe,
    query: { q: string('Only names that contain this text, in either case.'), ...pageQuery },
    response: userList,
  },
  'POST /api/v1/users': {
    id: 'createUser',
    summary: 'Create a user',
    description: `${needsAlter} Needs TLS or loopback. The first user is a super user, and turns authentication on.`,
    body: object({ name: string(), password: string() }),
    response: empty,
  },
  'PUT /api/v1/users/:name/password': {
    id: 'changePassword',
    summary: "Change a user's password, and end the user's sessions",
    description: `${needsAlter} Needs TLS or loopback.`,
    body: object({ password: string() }),
    response: empty,
  },
  'DELETE /api/v1/users/:name': {
    id: 'deleteUser',
    summary: 'Delete a user',
    description: `${needsAlter} The user's ACLs stay. The last super user cannot be deleted.`,
    response: empty,
  },
  'GET /api/v1/acls': {
    id: 'listAcls',
    summary: 'List the ACLs, oldest first',
    description: needsDescribe,
    query: {
      q: string('Only ACLs whose principal or resource name contains this text, in either case.'),
      ...pageQuery,
    },
    response: aclList,
  },
  'POST /api/v1/acls': {
    id: 'createAcls',
    summary: 'Create ACLs, all or none',
    description: needsAlter,
    body: object({ acls: givenAcls }),
    response: empty,
  },
  'POST /api/v1/acls/delete': {
    id: 'deleteAcls',
    summary: 'Delete exactly these ACLs',
    description: needsAlter,
    body: object({ acls: givenAcls }),
    response: object({ deleted: integer('The number of those that existed.') }),
  },
  'POST /api/v1/acls/preview': {
    id: 'previewAcls',
    summary: 'The operations on the cluster that the client would lose by a change of ACLs',
    description: `${needsDescribe} Changes nothing.`,
    body: object({}, { create: givenAcls, delete: givenAcls }),
    response: preview,
  },
  'GET /api/v1/acls/decision': {
    id: 'decideAccess',
    summary: 'Whether a principal may do something, and the ACL that decides',
    description: needsDescribe,
    query: {
      principal,
      operation,
      resourceType,
      resourceName: string('Required, except for the cluster.'),
      host: string("The client's IP address. Without it, only the ACLs for all hosts match."),
    },
    requiredQuery: ['principal', 'operation', 'resourceType'],
    response: decision,
  },
}
