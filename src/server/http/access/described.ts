/** The OpenAPI description of sessions, users and ACLs. */
import { array, integer, named, object, string } from '../../../base/json-schema.ts'
import { type Operations, pageQuery } from '../openapi/operation.ts'
import * as schemas from './types.ts'

const givenAcls = {
  ...array(
    named(
      'GivenAcl',
      object(schemas.aclHead, schemas.aclRest),
      'By default it allows, is literal, and applies to all hosts.',
    ),
  ),
  minItems: 1,
  maxItems: 100,
}

const empty = object({})
const needsDescribe = 'Needs Describe on the cluster.'
const needsAlter = 'Needs Alter on the cluster.'

export const accessOperations: Operations = {
  'GET /api/v1/session': {
    id: 'describeSession',
    summary: 'Who the client is, and whether it may change things and read records',
    description: 'Needs no authentication.',
    response: schemas.sessionInfo,
  },
  'POST /api/v1/session': {
    id: 'logIn',
    summary: 'Begin a session',
    description: 'The password or token is in the Authorization header. The session is valid at this node only.',
    body: empty,
    response: schemas.newSession,
  },
  'DELETE /api/v1/session': { id: 'logOut', summary: "End the request's session", response: empty },
  'GET /api/v1/users': {
    id: 'listUsers',
    summary: 'List the users that have a password',
    description: needsDescribe,
    query: { q: string('Only names that contain this text, in either case.'), ...pageQuery },
    response: schemas.userList,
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
    response: schemas.aclList,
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
    response: schemas.preview,
  },
  'GET /api/v1/acls/decision': {
    id: 'decideAccess',
    summary: 'Whether a principal may do something, and the ACL that decides',
    description: needsDescribe,
    query: {
      principal: schemas.principal,
      operation: schemas.operation,
      resourceType: schemas.resourceType,
      resourceName: string('Required, except for the cluster.'),
      host: string("The client's IP address. Without it, only the ACLs for all hosts match."),
    },
    requiredQuery: ['principal', 'operation', 'resourceType'],
    response: schemas.decision,
  },
}
