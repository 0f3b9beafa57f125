/** Who may come into a broker inside a program, and what he may do there. The program itself is stopped by nothing. */
import { TidelogError } from '../base/errors.ts'
import { mechanismNumbers } from '../cluster/security-state.ts'
import type { ChangeOutcome } from '../engine/api/change-outcome.ts'
import type { SecurityStore } from '../engine/api/security-store.ts'
import {
  aclsOf,
  type NamedResources,
  operationOf,
  resourcesOf,
  type WrittenOperation,
  writtenOperations,
} from '../security/written-rule.ts'
import { credentialsOf } from '../server/auth/users.ts'
import { orThrow, shown, wrongOption, wrongUse } from './failure.ts'

/** Allows a user something, or denies it: one or more of `topic`, `group`, `transactionalId` and `cluster`. */
export interface Rule extends NamedResources {
  /** `'*'` for everybody. */
  readonly user: string
  readonly operations: WrittenOperation | readonly WrittenOperation[]
  /** The names stand for all that begin with them. */
  readonly isPrefix?: boolean
  /** A deny wins over every allow. */
  readonly isDenied?: boolean
  /** From one address only. */
  readonly host?: string
}

/** Passwords by name. */
export type GivenUsers = ReadonlyMap<string, string>

/** Throws `CONFIG`; passwords are not repeated. */
export function checkUsers(users: Readonly<Record<string, string>> = {}): GivenUsers {
  if (typeof users !== 'object' || users === null) throw wrongOption('users must be an object of names and passwords.')
  for (const [name, password] of Object.entries(users)) {
    if (name === '' || typeof password !== 'string' || password === '')
      throw wrongOption(`The user ${shown(name)} must have a name and a password.`)
  }
  return new Map(Object.entries(users))
}

/** Those who are not there yet, in order: the first of all is a super user. */
export async function settleUsers(store: SecurityStore, users: GivenUsers): Promise<void> {
  for (const [name, password] of users) if (!store.state.users.has(name)) await putUser(store, name, password)
}

/** A new one, or another password for one who is there. */
export async function putUser(store: SecurityStore, name: string, password: string): Promise<void> {
  for (const [what, text] of Object.entries({ name, password })) {
    if (typeof text !== 'string' || text === '') throw wrongUse(`The ${what} of a user must be a non-empty string.`)
  }
  const credentials = await credentialsOf(name, password)
  checked(await store.change({ do: 'changeUsers', removals: [], credentials, isFirst: false }))
}

export async function removeUser(store: SecurityStore, name: string): Promise<void> {
  const user = store.state.users.get(name)
  if (user === undefined) throw new TidelogError('NOT_FOUND', `There is no user ${shown(name)}.`)
  const removals = Object.entries(mechanismNumbers).flatMap(([mechanism, number]) =>
    mechanism in user.credentials ? [{ user: name, mechanism: number }] : [],
  )
  checked(await store.change({ do: 'changeUsers', removals, credentials: [], isFirst: false }))
}

export async function changeRule(store: SecurityStore, rule: Rule, change: 'add' | 'remove'): Promise<void> {
  if (typeof rule?.user !== 'string' || resourcesOf(rule).length === 0) {
    throw wrongUse('An ACL needs a user, and a topic, a group, a transactionalId or the cluster.')
  }
  const operations = [rule.operations].flat().map(word => {
    const operation = operationOf(String(word))
    if (operation !== null) return operation
    throw wrongUse(`There is no operation ${shown(word)}: ${writtenOperations.join(', ')}.`)
  })
  const acls = aclsOf({ ...rule, operations })
  const [additions, removals] = change === 'add' ? [acls, []] : [[], acls]
  checked(await store.change({ do: 'changeAcls', additions, removals }))
}

function checked({ error, message }: ChangeOutcome): void {
  if (error !== 'NONE') orThrow({ error, message: message ?? 'It was refused' })
}
