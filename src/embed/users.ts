/** The users and ACLs of an embedded broker. Calls of the embedding program itself are always authorized. */
import { TidelogError } from '../base/errors.ts'
import { mechanismNumbers } from '../cluster/security-state.ts'
import type { AccessSettings } from '../config/access-settings.ts'
import type { ChangeOutcome } from '../engine/api/change-outcome.ts'
import type { SecurityApi } from '../engine/api/security-api.ts'
import {
  aclsOf,
  type NamedResources,
  operationOf,
  resourcesOf,
  specProblem,
  storedForms,
  type WrittenOperation,
  writtenAcls,
  writtenOperations,
} from '../security/acl-spec.ts'
import { credentialsOf } from '../server/auth/users.ts'
import { orThrow, shown, wrongOption, wrongUse } from './failure.ts'

/**
 * An ACL that allows or denies a user operations on one or more of `topic`, `group`, `transactionalId` and `cluster`.
 */
export interface Rule extends NamedResources {
  /** `'*'` for all users. */
  readonly user: string
  readonly operations: WrittenOperation | readonly WrittenOperation[]
  /** Whether the resource names are prefixes. */
  readonly isPrefix?: boolean
  /** Makes this a deny ACL, which overrides every allow. */
  readonly isDenied?: boolean
  /** Restricts the ACL to clients from this one IP address. */
  readonly host?: string
}

/** Passwords by name. */
export type GivenUsers = ReadonlyMap<string, string>

/** Validates the `users` option. Throws `CONFIG` if it is invalid. Error messages never contain a password. */
export function checkUsers(users: Readonly<Record<string, string>> = {}): GivenUsers {
  if (typeof users !== 'object' || users === null) throw wrongOption('users must be an object of names and passwords.')
  for (const [name, password] of Object.entries(users)) {
    if (name === '' || typeof password !== 'string' || password === '')
      throw wrongOption(`The user ${shown(name)} must have a name and a password.`)
  }
  return new Map(Object.entries(users))
}

/** Creates the users that do not exist yet, in order. The very first user becomes a super user. */
export async function createMissingUsers(security: SecurityApi, users: GivenUsers): Promise<void> {
  for (const [name, password] of users) if (!security.state.users.has(name)) await putUser(security, name, password)
}

/** Creates a user, or changes an existing user's password. Without `access`, a first user is always promoted. */
export async function putUser(
  security: SecurityApi,
  name: string,
  password: string,
  access?: AccessSettings,
): Promise<void> {
  for (const [what, text] of Object.entries({ name, password })) {
    if (typeof text !== 'string' || text === '') throw wrongUse(`The ${what} of a user must be a non-empty string.`)
  }
  const credentials = await credentialsOf(name, password)
  const hasNamedSuperUsers = access !== undefined && security.withholdsPromotion(access, name)
  checked(await security.change({ do: 'changeUsers', removals: [], credentials, isFirst: false, hasNamedSuperUsers }))
}

export async function removeUser(security: SecurityApi, name: string): Promise<void> {
  const user = security.state.users.get(name)
  if (user === undefined) throw new TidelogError('NOT_FOUND', `There is no user ${shown(name)}.`)
  const removals = Object.entries(mechanismNumbers).flatMap(([mechanism, number]) =>
    mechanism in user.credentials ? [{ user: name, mechanism: number }] : [],
  )
  checked(await security.change({ do: 'changeUsers', removals, credentials: [], isFirst: false }))
}

export async function changeAcl(security: SecurityApi, rule: Rule, change: 'add' | 'remove'): Promise<void> {
  if (typeof rule?.user !== 'string' || resourcesOf(rule).length === 0) {
    throw wrongUse('An ACL needs a user, and a topic, a group, a transactionalId or the cluster.')
  }
  const operations = [rule.operations].flat().map(word => {
    const operation = operationOf(String(word))
    if (operation !== null) return operation
    throw wrongUse(`There is no operation ${shown(word)}: ${writtenOperations.join(', ')}.`)
  })
  const spec = { ...rule, operations }
  const problem = change === 'add' ? specProblem(spec) : null
  if (problem !== null) throw wrongUse(`The ACL is not valid: ${problem}.`)
  const [additions, removals] = change === 'add' ? [aclsOf(spec), []] : [[], writtenAcls(spec).flatMap(storedForms)]
  checked(await security.changeAcls(removals, additions))
}

function checked({ error, message }: ChangeOutcome): void {
  if (error !== 'NONE') orThrow({ error, message: message ?? 'It was refused' })
}
