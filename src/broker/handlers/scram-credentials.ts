/**
 * DescribeUserScramCredentials and AlterUserScramCredentials: manage users and their passwords. Clients send a salted
 * password. The broker stores only the keys derived from it, and never returns them. A tenant's super user sees and
 * changes only the tenant's users.
 */

import { mechanismsByNumber, type User } from '../../cluster/security-state.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { principalOf } from '../../security/principal.ts'
import { credentialOf, iterationsMax, iterationsMin, keyLengthOf } from '../../security/scram.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  AlterUserScramCredentialsRequest,
  AlterUserScramCredentialsResponse,
} from '../../wire/messages/alter-user-scram-credentials.ts'
import type {
  DescribeUserScramCredentialsRequest,
  DescribeUserScramCredentialsResponse,
} from '../../wire/messages/describe-user-scram-credentials.ts'
import { managedBy } from '../access/acl-authorizer.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { firstUserProblem, removalProblem } from '../admin/lockout.ts'
import type { AuditEvent } from '../audit/events.ts'
import { auditDenial, audited } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'

export const describeUserScramCredentials = handler({
  api: apis.describeUserScramCredentials,

  async handle(
    { users: asked }: DescribeUserScramCredentialsRequest,
    { deps, principal },
  ): Promise<DescribeUserScramCredentialsResponse> {
    const rule = accessRules.describeUserScramCredentials
    const managed = managedBy(deps.access, principal, rule)
    if (managed === null) return notDescribed(rule.refusal)
    await deps.storage.catchUp()
    const users = new Map([...deps.storage.security.state.users].filter(([name]) => managed.whyNotUser(name) === null))
    const names = (asked ?? []).map(({ name }) => name)
    const wanted = names.length === 0 ? [...users.keys()] : [...new Set(names)]
    const results = wanted.map(name => {
      if (names.indexOf(name) !== names.lastIndexOf(name)) {
        const errorMessage = `Cannot describe SCRAM credentials for the same user twice in a single request: ${name}`
        return { user: name, errorCode: kafkaErrors.DUPLICATE_RESOURCE, errorMessage, credentialInfos: [] }
      }
      const user = users.get(name)
      if (user !== undefined) return { user: name, errorCode: 0, errorMessage: null, credentialInfos: infosOf(user) }
      const errorMessage = `Attempt to describe a user credential that does not exist: ${name}`
      return { user: name, errorCode: kafkaErrors.RESOURCE_NOT_FOUND, errorMessage, credentialInfos: [] }
    })
    return { errorCode: kafkaErrors.NONE, errorMessage: null, results }
  },

  failed: (_request: DescribeUserScramCredentialsRequest, error) => notDescribed(error),
})

function infosOf({ credentials }: User) {
  return [...mechanismsByNumber].flatMap(([mechanism, name]) => {
    const iterations = credentials[name]?.iterations
    return iterations === undefined ? [] : [{ mechanism, iterations }]
  })
}

function notDescribed(error: KafkaErrorName): DescribeUserScramCredentialsResponse {
  return { errorCode: kafkaErrors[error], errorMessage: null, results: [] }
}

export const alterUserScramCredentials = handler({
  api: apis.alterUserScramCredentials,

  handle: (request: AlterUserScramCredentialsRequest, context) => alterUsers(request, context, false),

  failed: notAltered,
})

/** With `asSuper`, the users must be new, and become super users. */
export async function alterUsers(
  request: AlterUserScramCredentialsRequest,
  context: RequestContext,
  asSuper: boolean,
): Promise<AlterUserScramCredentialsResponse> {
  const { deps, principal } = context
  const rule = accessRules.alterUserScramCredentials
  if (managedBy(deps.access, principal, rule) === null) return notAltered(request, rule.refusal)
  // A tenant's super user can be removed only after its other users.
  const rankOf = (user: string) => Number(deps.acls.tenantOf({ principal: principalOf(user) })?.isSuper === true)
  const results = []
  for (const user of usersOf(request).sort((a, b) => rankOf(a) - rankOf(b)))
    results.push({ user, ...(await alter(user)) })
  return { results }

  /** Each user is changed separately, so an error for one does not affect the others. */
  async function alter(user: string): Promise<Result> {
    // The client may have lost its rights while an earlier user was changed.
    const managed = managedBy(deps.access, principal, rule)
    const foreign = managed === null ? 'Not authorised.' : managed.whyNotUser(user)
    if (managed !== null && foreign !== null) auditDenial(context, rule, clusterResource)
    if (foreign !== null) return refusal(rule.refusal, foreign)
    const removals = request.deletions.filter(({ name }) => name === user)
    const upsertions = request.upsertions.filter(({ name }) => name === user)
    const problem = whyNot(user, removals, upsertions)
    if (problem !== null) return problem
    const credentials = upsertions.map(({ mechanism, saltedPassword, ...how }) => {
      const name = mechanismsByNumber.get(mechanism) ?? 'SCRAM-SHA-256'
      return { user, mechanism, ...credentialOf(name, saltedPassword, how) }
    })
    const keeping = await keptCredential(deps.storage, user, removals, upsertions)
    if (keeping !== null && 'errorCode' in keeping) return keeping
    const { security } = deps.storage
    const hasNamedSuperUsers =
      credentials.length > 0 && !asSuper && security.withholdsPromotion(deps.configs.settings.access, user)
    const lockout = hasNamedSuperUsers ? await refuseFirstUser(deps, user) : null
    if (lockout !== null) return lockout
    const before = security.state.users.get(user)
    const isDeleted = eventOf(user, before, removals, upsertions).event === 'user deleted'
    const needed = isDeleted ? removalProblem(deps, user) : null
    if (needed !== null) return refusal('INVALID_REQUEST', needed)
    const mayBePromoted = before === undefined && credentials.length > 0 && !hasNamedSuperUsers
    // If the outcome is unknown, the user may not exist yet.
    const isPromoted = () =>
      mayBePromoted && (security.state.users.get(user)?.isSuper ?? (asSuper || security.state.wouldBeFirst(user)))
    /** Read after the change. */
    function* events(): Iterable<AuditEvent> {
      yield eventOf(user, before, removals, upsertions)
      if (isPromoted()) yield { event: 'user promoted', user }
    }
    const changing = security.change({
      do: 'changeUsers',
      removals: removals.map(({ mechanism }) => ({ user, mechanism })),
      credentials,
      isFirst: asSuper,
      hasNamedSuperUsers,
    })
    const { error, message } = await audited(context, changing, events())
    if (error === 'NONE' && isPromoted() && !asSuper) deps.onEvent?.({ event: 'user promoted', user })
    if (error === 'NONE' && keeping !== null) deps.onEvent?.(keeping)
    const isMissing = error === 'RESOURCE_NOT_FOUND'
    return {
      errorCode: kafkaErrors[error],
      errorMessage: isMissing ? 'Attempt to delete a user credential that does not exist' : message,
    }
  }
}

interface Result {
  readonly errorCode: number
  readonly errorMessage: string | null
}

type Upsertion = AlterUserScramCredentialsRequest['upsertions'][number]

type Mechanisms = readonly { readonly mechanism: number }[]

/** Returns a warning for the log if a request sets one mechanism, as Kafka's tools do, and the other keeps its password. */
async function keptCredential(
  storage: Storage,
  user: string,
  removals: Mechanisms,
  upsertions: Mechanisms,
): Promise<BrokerEvent | Result | null> {
  if (upsertions.length !== 1 || removals.length > 0) return null
  if (!(await storage.catchUp())) return refusal('REQUEST_TIMED_OUT', 'The controller did not respond; try again.')
  const [, kept] = [...mechanismsByNumber].find(([number]) => number !== upsertions[0]?.mechanism) ?? []
  if (kept === undefined || storage.security.state.users.get(user)?.credentials[kept] === undefined) return null
  return { event: 'password kept', user, mechanism: kept }
}

/** Refuses an ordinary user that would be the cluster's first, and would leave it without an administrator. */
async function refuseFirstUser(deps: RequestContext['deps'], user: string): Promise<Result | null> {
  const hasUsers = () => deps.storage.security.state.users.size > 0
  if (hasUsers()) return null
  if (!(await deps.storage.catchUp())) return refusal('REQUEST_TIMED_OUT', 'The controller did not respond; try again.')
  const problem = hasUsers() ? null : firstUserProblem(deps, user)
  return problem === null ? null : refusal('INVALID_REQUEST', problem)
}

function eventOf(user: string, before: User | undefined, removals: Mechanisms, upsertions: Mechanisms): AuditEvent {
  const namesOf = (all: Mechanisms) => all.flatMap(({ mechanism }) => mechanismsByNumber.get(mechanism) ?? [])
  const set = namesOf(upsertions)
  const removed = namesOf(removals)
  if (before === undefined) return { event: 'user created', user, set, removed }
  const isGone = set.length === 0 && removed.length === infosOf(before).length
  return { event: isGone ? 'user deleted' : 'user changed', user, set, removed }
}

/** Validates one user's changes. Returns an error with Apache Kafka's message, or null if they are valid. */
function whyNot(user: string, removals: Mechanisms, upsertions: readonly Upsertion[]): Result | null {
  const mechanisms = [...removals, ...upsertions].map(({ mechanism }) => mechanism)
  if (user === '') return refusal('UNACCEPTABLE_CREDENTIAL', 'Username must not be empty')
  if (mechanisms.some(mechanism => !mechanismsByNumber.has(mechanism))) {
    return refusal('UNSUPPORTED_SASL_MECHANISM', 'Unknown SCRAM mechanism')
  }
  if (new Set(mechanisms).size < mechanisms.length) {
    const what = 'A user credential cannot be altered twice in the same request'
    return refusal('DUPLICATE_RESOURCE', what)
  }
  for (const { mechanism, iterations, salt, saltedPassword } of upsertions) {
    if (iterations < iterationsMin) return refusal('UNACCEPTABLE_CREDENTIAL', 'Too few iterations')
    if (iterations > iterationsMax) return refusal('UNACCEPTABLE_CREDENTIAL', 'Too many iterations')
    const name = mechanismsByNumber.get(mechanism)
    if (salt.length === 0 || salt.length > saltBytesMax) return refusal('UNACCEPTABLE_CREDENTIAL', 'No usable salt')
    if (name === undefined || saltedPassword.length !== keyLengthOf(name)) {
      return refusal('UNACCEPTABLE_CREDENTIAL', 'The length of the salted password does not match the hash')
    }
  }
  return null
}

const saltBytesMax = 1_024

const refusal = (error: KafkaErrorName, errorMessage: string): Result => ({
  errorCode: kafkaErrors[error],
  errorMessage,
})

function notAltered(request: AlterUserScramCredentialsRequest, error: KafkaErrorName) {
  return { results: usersOf(request).map(user => ({ user, errorCode: kafkaErrors[error], errorMessage: null })) }
}

function usersOf({ deletions, upsertions }: AlterUserScramCredentialsRequest): string[] {
  return [...new Set([...deletions, ...upsertions].map(({ name }) => name))]
}
