/** The routes of users and ACLs, and those of sessions. */

import { array, boolean, integer, named, object, string } from '../../../base/json-schema.ts'
import { accessRules, clusterResource } from '../../../broker/access/api-permissions.ts'
import type { Done, Refused } from '../../../engine/api/refusals.ts'
import { nodeRandom } from '../../../platform/random.ts'
import { type Acl, operations, resourceTypes } from '../../../security/acl.ts'
import { storedPrincipals } from '../../../security/acl-spec.ts'
import { aclWarning, sharedAddressWarning } from '../../../security/acl-warnings.ts'
import { anonymous, everyone, groupNameOf, groupPrincipalOf, principalOf } from '../../../security/principal.ts'
import * as admin from '../../../services/gateway/security-admin.ts'
import * as sessionAdmin from '../../../services/sessions/admin.ts'
import { pageByName, pageByNumber, pageQuery, parsePageParams } from '../paging.ts'
import { HttpProblem, type Problem, problem } from '../problem.ts'
import { type ReadCall, type Reply, type Routes, read, type WriteCall } from '../route.ts'
import type { CallerView } from '../subject.ts'
import { booleanIn, listIn, objectIn, textIn, wrongField } from '../writes/fields.ts'
import { problemOf } from '../writes/refusals.ts'
import { aclRow, addressIn, newAclIn, numberNamed, oldAclIn, principalIn } from './acl-json.ts'
import * as session from './session-routes.ts'
import type { AclDecision, AclList, AclPreview, EndedSessions, SessionList, UserList } from './types.ts'
import * as schemas from './types.ts'

const quotas = ['request_percentage'] as const
const aclsMax = 100
const nameCharsMax = 1_000
const passwordCharsMax = 1_000

const givenAcls = {
  ...array(
    named(
      'GivenAcl',
      object(schemas.aclHead, schemas.aclRest),
      'By default it allows, is literal, and applies to all hosts.',
    ),
  ),
  minItems: 1,
  maxItems: aclsMax,
}

const exact = boolean(
  'Delete only the ACLs that are stored with exactly this principal and host. Otherwise `a:b` also finds `User:a:b`.',
)

const empty = object({})
const orTenant = "A tenant's super user can do this inside the tenant."
const needsDescribe = `Needs Describe on the cluster. ${orTenant}`
const needsAlter = `Needs Alter on the cluster. ${orTenant}`
const needsSuper = `Needs a super user. ${orTenant}`

export const accessRoutes: Routes = {
  'GET /api/v1/session': read({
    id: 'describeSession',
    summary: 'Who the client is, and whether it may change things and read records',
    description: 'Needs no authentication.',
    response: schemas.sessionInfo,
    rule: { open: 'it tells the client about itself' },
    isPublic: true,
    run: async (seen, call) => session.describeSession(seen, call),
  }),
  'GET /api/v1/session/sso': read({
    id: 'beginSingleSignOn',
    summary: 'Begin a login through the identity provider',
    description: 'Needs no authentication, and stores nothing. `login` is null if the node has no single sign-on.',
    response: schemas.providerLogin,
    rule: { open: 'it comes before the login' },
    isPublic: true,
    run: async (_, { client }) => ({ login: await client().beginAtProvider() }),
  }),
  'POST /api/v1/session': {
    id: 'logIn',
    summary: 'Begin a session',
    description:
      "The password, the token or the identity provider's response is in the Authorization header. The session is valid at every node.",
    body: empty,
    response: schemas.newSession,
    action: 'log in',
    isAboutSession: true,
    quotas,
    run: session.logIn,
  },
  'DELETE /api/v1/session': {
    id: 'logOut',
    summary: "End the request's session",
    response: empty,
    action: 'log out',
    isAboutSession: true,
    quotas: [],
    run: session.logOut,
  },
  'GET /api/v1/sessions': read({
    id: 'listSessions',
    summary: 'List the users that have console sessions, at any node',
    description: needsSuper,
    query: { q: string('Only names and display names that contain this text, in either case.'), ...pageQuery },
    response: schemas.sessionList,
    rule: { open: 'it checks that the client is a super user' },
    run: listSessions,
  }),
  'DELETE /api/v1/users/:name/sessions': {
    id: 'endSessions',
    summary: "End a user's console sessions, at every node",
    description: `${needsSuper} The user needs no password here, and can log in again.`,
    response: schemas.endedSessions,
    action: 'end sessions',
    quotas,
    run: endSessions,
  },
  'GET /api/v1/users': read({
    id: 'listUsers',
    summary: 'List the users that have a password',
    description: needsDescribe,
    query: { q: string('Only names that contain this text, in either case.'), ...pageQuery },
    response: schemas.userList,
    rule: accessRules.describeUserScramCredentials,
    servesTenants: true,
    run: listUsers,
  }),
  'POST /api/v1/users': {
    id: 'createUser',
    summary: 'Create a user',
    description: `${needsAlter} Needs TLS or loopback. The first user turns authentication on. It is a super user, unless super.users names the administrators; it is refused if none of them could log in.`,
    body: object({ name: string(), password: string() }),
    response: empty,
    action: 'create user',
    quotas,
    run: createUser,
  },
  'PUT /api/v1/users/:name/password': {
    id: 'changePassword',
    summary: "Change a user's password, and end the user's sessions",
    description: `${needsAlter} Needs TLS or loopback.`,
    body: object({ password: string() }),
    response: empty,
    action: 'change password',
    quotas,
    run: changePassword,
  },
  'DELETE /api/v1/users/:name': {
    id: 'deleteUser',
    summary: 'Delete a user',
    description: `${needsAlter} The user's ACLs stay. The last super user cannot be deleted.`,
    response: empty,
    action: 'delete user',
    quotas,
    run: deleteUser,
  },
  'GET /api/v1/acls': read({
    id: 'listAcls',
    summary: 'List the ACLs, oldest first',
    description: needsDescribe,
    query: {
      q: string('Only ACLs whose principal or resource name contains this text, in either case.'),
      principal: string('Only the ACLs of this principal.'),
      appliesTo: string('Only the ACLs of this principal, and those for every user.'),
      ...pageQuery,
    },
    response: schemas.aclList,
    rule: accessRules.describeAcls,
    servesTenants: true,
    run: listAcls,
  }),
  'POST /api/v1/acls': {
    id: 'createAcls',
    summary: 'Create ACLs, all or none',
    description: needsAlter,
    body: object({ acls: givenAcls }),
    response: empty,
    action: 'create ACLs',
    quotas,
    run: createAcls,
  },
  'POST /api/v1/acls/delete': {
    id: 'deleteAcls',
    summary: 'Delete these ACLs',
    description: needsAlter,
    body: object({ acls: givenAcls }, { exact }),
    response: object({ deleted: integer('The number of those that existed.') }),
    action: 'delete ACLs',
    quotas,
    run: deleteAcls,
  },
  'POST /api/v1/acls/preview': {
    id: 'previewAcls',
    summary: 'The operations on the cluster that the client would lose by a change of ACLs',
    description: `${needsDescribe} Changes nothing.`,
    body: object({}, { create: givenAcls, delete: givenAcls, exact }),
    response: schemas.preview,
    action: null,
    quotas,
    run: previewAcls,
  },
  'GET /api/v1/acls/decision': read({
    id: 'decideAccess',
    summary: 'Whether a principal may do something, and the ACL that decides',
    description: needsDescribe,
    query: {
      principal: schemas.principal,
      operation: schemas.operation,
      resourceType: schemas.resourceType,
      resourceName: string('Required, except for the cluster.'),
      host: string("The client's IP address. Without it, the answer may depend on the address."),
      groups: string("The names of the groups in the user's token, one on each line."),
    },
    requiredQuery: ['principal', 'operation', 'resourceType'],
    response: schemas.decision,
    rule: accessRules.describeAcls,
    servesTenants: true,
    run: decide,
  }),
}

async function listSessions({ gateway, caller, broker }: CallerView, { query }: ReadCall): Promise<SessionList> {
  const { q, ...page } = query
  const text = filterIn(q)
  const ask = parsePageParams(page)
  const call = { gateway: gateway(), caller, sessions: broker().sessions }
  const { users, unreached } = orThrow(await sessionAdmin.listSessions(call))
  const found = users.filter(({ name, displayName }) => `${name}\n${displayName ?? ''}`.toLowerCase().includes(text))
  const { items, next } = pageByName(found, ({ name }) => name, ask)
  const rows = items.map(({ isSuper, groups, usedAtMs, expiresAtMs, ...user }) => ({
    ...user,
    groups: groups?.flatMap(group => groupNameOf(group) ?? []) ?? null,
    superUser: isSuper,
    usedAtMs: Math.floor(usedAtMs),
    expiresAtMs: Math.floor(expiresAtMs),
  }))
  return { users: rows, unreachedNodes: unreached, next }
}

async function endSessions(call: WriteCall): Promise<Reply> {
  objectIn(call.body, 'the body', [])
  const { ended, unreached: unreachedNodes } = orThrow(await sessionAdmin.endSessions(call, call.name))
  return { status: 200, body: { ended, unreachedNodes } satisfies EndedSessions, logged: { ended, unreachedNodes } }
}

async function listUsers({ gateway }: CallerView, { query }: ReadCall): Promise<UserList> {
  const { q, ...page } = query
  const text = filterIn(q)
  const ask = parsePageParams(page)
  const { users, otherSupers } = orThrow(await admin.listUsers(gateway()))
  const found = users.filter(({ name }) => name.toLowerCase().includes(text))
  const { items, next } = pageByName(found, ({ name }) => name, ask)
  const rows = items.map(({ name, isSuper, ...passwords }) => ({ name, superUser: isSuper, ...passwords }))
  return { users: rows, otherSuperUsers: otherSupers, next }
}

async function createUser(call: WriteCall): Promise<Reply> {
  const given = objectIn(call.body, 'the body', ['name', 'password'])
  const name = newNameIn(given.name)
  const password = passwordIn(call, given.password)
  orThrow(await admin.setPassword(call.gateway, { name, password, isNew: true }, nodeRandom))
  return { status: 200, body: {}, logged: { name } }
}

async function changePassword(call: WriteCall): Promise<Reply> {
  const password = passwordIn(call, objectIn(call.body, 'the body', ['password']).password)
  orThrow(await admin.setPassword(call.gateway, { name: call.name, password, isNew: false }, nodeRandom))
  return { status: 200, body: {} }
}

async function deleteUser({ gateway, name, body }: WriteCall): Promise<Reply> {
  objectIn(body, 'the body', [])
  orThrow(await admin.deleteUser(gateway, name))
  return { status: 200, body: {} }
}

/**
 * Validates a new user's name, and rejects names that could not authenticate over HTTP. As the first user, such a name
 * would lock out its creator.
 */
function newNameIn(value: unknown): string {
  const name = textIn(value, 'name')
  if (name === '' || name.length > nameCharsMax) throw wrongField('name', `must have 1 to ${nameCharsMax} characters`)
  if (name.includes(':')) throw wrongField('name', 'must not contain a colon; the user of User:alice is alice')
  if (name !== name.trim() || /\p{Cc}/u.test(name)) {
    throw wrongField('name', 'must not contain control characters, or begin or end with a space')
  }
  const isReserved = name === '.' || name === '..' || [anonymous, everyone].includes(principalOf(name))
  if (isReserved) throw wrongField('name', `must not be '${name}', which has another meaning`)
  return name
}

function passwordIn({ caller }: WriteCall, value: unknown): string {
  if (!caller.place.isPrivate) {
    const hint = "use 'tidelog user', which does not send the password, or give the node a certificate"
    throw new HttpProblem('NOT_ALLOWED', 'passwords are accepted only over TLS or from the same machine', hint)
  }
  const password = textIn(value, 'password')
  if (password !== '' && password.length <= passwordCharsMax) return password
  throw wrongField('password', `must have 1 to ${passwordCharsMax} characters`)
}

async function listAcls({ gateway }: CallerView, { query }: ReadCall): Promise<AclList> {
  const { q, principal, appliesTo, ...page } = query
  const user = appliesTo === undefined ? undefined : principalIn(appliesTo, 'appliesTo')
  const text = filterIn(q)
  const ask = parsePageParams(page)
  const { acls, isOn, isOpenWithoutAcls, hasSharedListener, known } = orThrow(await admin.listAcls(gateway(), user))
  const has = (name: string) => name.toLowerCase().includes(text)
  const wanted = principal === undefined ? null : storedPrincipals(textIn(principal, 'principal'))
  const own = wanted === null ? acls : acls.filter(acl => wanted.includes(acl.principal))
  const found = text === '' ? own : own.filter(acl => has(acl.principal) || has(acl.resourceName))
  const { items, next } = pageByNumber(found, ask)
  const rows = items.map(acl => ({ ...aclRow(acl), warning: aclWarning(acl, known) }))
  const warning = sharedAddressWarning(found, hasSharedListener)
  return { enforced: isOn, openWithoutAcls: isOpenWithoutAcls, warning, acls: rows, total: found.length, next }
}

const filterIn = (value: unknown) => textIn(value ?? '', 'q').toLowerCase()

async function createAcls({ gateway, body }: WriteCall): Promise<Reply> {
  const acls = aclsIn(objectIn(body, 'the body', ['acls']).acls, 'acls', newAclIn)
  orThrow(await admin.addAcls(gateway, acls))
  return { status: 200, body: {}, logged: { acls: acls.map(aclLine) } }
}

async function deleteAcls({ gateway, body }: WriteCall): Promise<Reply> {
  const given = objectIn(body, 'the body', ['acls', 'exact'])
  const acls = removalsIn(given.acls, 'acls', given.exact)
  const { count } = orThrow(await admin.removeAcls(gateway, acls))
  return { status: 200, body: { deleted: count }, logged: { acls: acls.map(aclLine), deleted: count } }
}

async function previewAcls({ gateway, caller, body }: WriteCall): Promise<Reply> {
  const given = objectIn(body, 'the body', ['create', 'delete', 'exact'])
  const additions = given.create === undefined ? [] : aclsIn(given.create, 'create', newAclIn)
  const removals = given.delete === undefined ? [] : removalsIn(given.delete, 'delete', given.exact)
  const client = { principal: caller.principal, alias: caller.alias, groups: caller.groups, host: caller.place.address }
  const { lost } = orThrow(await admin.lostByChange(gateway, client, { additions, removals }))
  return {
    status: 200,
    body: { lost: lost.map(name => (name === 'ALTER' ? 'alter' : 'describe')) } satisfies AclPreview,
  }
}

function aclsIn(value: unknown, field: string, read: (value: unknown, at: string) => Acl | Acl[]): Acl[] {
  return listIn(value, field, aclsMax).flatMap((acl, index) => read(acl, `${field}[${index}]`))
}

function removalsIn(value: unknown, field: string, exact: unknown): Acl[] {
  const isExact = booleanIn(exact ?? false, 'exact')
  return aclsIn(value, field, (acl, at) => oldAclIn(acl, at, isExact))
}

function aclLine(acl: Acl): string {
  const { permission, principal, operation, patternType, resourceType, resourceName, host } = aclRow(acl)
  return `${permission} ${principal} ${operation} on ${patternType} ${resourceType} ${resourceName} from ${host}`
}

const { ALL: _, ...singleOperations } = operations

async function decide({ gateway }: CallerView, { query }: ReadCall): Promise<AclDecision> {
  const given = objectIn(query, 'the query', [
    'principal',
    'operation',
    'resourceType',
    'resourceName',
    'host',
    'groups',
  ])
  const resourceType = numberNamed(resourceTypes, given.resourceType, 'resourceType')
  const question = {
    principal: principalIn(given.principal, 'principal'),
    groups: (textIn(given.groups ?? '', 'groups').match(/[^\r\n]+/g) ?? []).map(groupPrincipalOf),
    operation: numberNamed(singleOperations, given.operation, 'operation'),
    resourceType,
    resourceName: resourceType === resourceTypes.CLUSTER ? clusterResource : textIn(given.resourceName, 'resourceName'),
    host: given.host === undefined ? '*' : addressIn(given.host, 'host'),
  }
  const { decision, byAddress, isUnknownUser } = orThrow(await admin.explainAccess(gateway(), question))
  const { isAllowed, by } = decision
  const common = { acl: typeof by === 'string' ? null : aclRow(by), ...(isUnknownUser && { unknownUser: true }) }
  if (byAddress.length > 0)
    return { allowed: null, reason: 'address', ...common, hostAcls: byAddress.slice(0, aclsMax).map(aclRow) }
  return { allowed: isAllowed, reason: typeof by === 'string' ? by : 'acl', ...common }
}

function orThrow<T>(done: Done<T>): T {
  if (done.error === 'NONE') return done
  const { code, message, hint } = problemFor(done)
  throw new HttpProblem(code, message, hint)
}

function problemFor(refused: Refused): Problem {
  const { error, message } = refused
  if (error === 'DUPLICATE_RESOURCE') return problem('CONFLICT', message, 'choose another name, or change the password')
  if (error === 'RESOURCE_NOT_FOUND') return problem('UNKNOWN_USER', message, '/api/v1/users lists the users')
  if (error === 'SECURITY_DISABLED') {
    return problem('CONFLICT', 'ACLs are not enforced yet', 'create a user first, or set authorizer.class.name')
  }
  const usual = problemOf(refused)
  return usual.code === 'BAD_REQUEST' || usual.code === 'NOT_ALLOWED'
    ? { ...usual, hint: 'see docs/security.md' }
    : usual
}
