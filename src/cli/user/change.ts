/**
 * `user ls`, `user add`, `user password`, `user demote` and `user rm`. The broker receives only the salted SCRAM
 * password, never the password itself.
 */

import { randomBytes } from 'node:crypto'
import { exitCodes } from '../../base/errors.ts'
import { mechanismNumbers, mechanismsByNumber } from '../../cluster/security-state.ts'
import type { Acl } from '../../security/acl.ts'
import { nameProblem } from '../../security/acl-warnings.ts'
import { principalOf } from '../../security/principal.ts'
import { iterationsOfNew, saltBytes, saltPassword, scramMechanisms } from '../../security/scram.ts'
import { prefixOfUser } from '../../security/tenants.ts'
import { tokenNameProblem } from '../../security/token-prefix.ts'
import { addSuperUserApi, demoteUserApi } from '../../services/principals/messages.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Draft } from '../../wire/messages/schema.ts'
import { aclLine, findAcls, rowOf } from '../acl/change.ts'
import { type ClusterConnection, withCluster } from '../client/connection.ts'
import { requireSuccess } from '../client/direct-request.ts'
import { describePrincipals } from '../client/principals.ts'
import { sendToAnyBroker } from '../cluster/any-broker.ts'
import { readTenants, waitMs } from '../tenant/show.ts'
import { attempt, CliError, kafkaErrorName } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, note, printable, show, tableOf } from '../terminal/output.ts'
import { readPassword } from '../terminal/password.ts'

interface PasswordFlags extends BrokerFlags {
  readonly passwordFile?: string
}

type CredentialChanges = Draft<typeof apis.alterUserScramCredentials.request>

interface UserRow {
  readonly name: string
  readonly mechanisms: readonly string[]
}

export async function listUsers({ brokers, output }: BrokerFlags & OutputFlags): Promise<void> {
  await withCluster(brokers, async cluster => {
    const users = await attempt('list users', () => usersOf(cluster))
    const earlier = await earlierPasswords(cluster, users)
    const textOf = (name: string, mechanism: string) =>
      earlier?.get(name) === mechanism ? `${mechanism} (earlier password)` : mechanism
    await show(output, {
      data: users.map(user => ({ ...user, earlierPassword: earlier?.get(user.name) ?? null })),
      names: () => users.map(({ name }) => name),
      table: () =>
        tableOf<UserRow>(
          [
            { title: 'name', of: row => row.name },
            { title: 'logs in by', of: ({ name, mechanisms }) => mechanisms.map(one => textOf(name, one)).join(', ') },
          ],
          users,
        ),
    })
    if (earlier === null) note('the broker does not say whether a mechanism still has an earlier password')
    else if (earlier.size > 0)
      note("an earlier password still logs in with its mechanism; 'tidelog user password' sets both mechanisms")
  })
}

/** By user, the mechanism that kept its password when the other got a new one. Null if the broker does not tell. */
export async function earlierPasswords(cluster: ClusterConnection, users: readonly UserRow[]) {
  const hasTwo = users.some(({ mechanisms }) => mechanisms.length > 1)
  const told = hasTwo ? (await describePrincipals(cluster))?.earlierPasswords : []
  return told === undefined ? null : new Map(told.map(({ user, mechanism }) => [user, mechanism]))
}

export async function addUser(name: string, flags: PasswordFlags & { readonly super?: boolean }): Promise<void> {
  if (name.startsWith('User:'))
    throw new CliError(
      exitCodes.usage,
      `${name} is a principal, as used in ACLs; the user name is ${name.slice('User:'.length)}`,
    )
  const problem = nameProblem(name)
  if (problem !== null) throw new CliError(exitCodes.usage, `the user name ${problem}`)
  await withCluster(flags.brokers, async cluster => {
    const doing = `add user ${name}`
    const all = await attempt(doing, () => usersOf(cluster))
    if (all.some(user => user.name === name)) {
      throw new CliError(exitCodes.runtime, `user ${name} already exists; 'tidelog user password' changes the password`)
    }
    await refuseTokenName(cluster, name)
    // Ask first, because the first user may end this client's access.
    const told = all.length === 0 ? await describePrincipals(cluster) : null
    const password = await readPassword(name, flags.passwordFile)
    if (flags.super) await addSuperUser(flags.brokers, name, password)
    else await attempt(doing, () => givePassword(cluster, name, password))
    if (name.includes(':'))
      note('warning: a name with a colon cannot log in over HTTP or with TIDELOG_CLIENT_USER; Kafka clients can use it')
    const prefix = prefixOfUser(name)
    // The prefix may be no tenant, and the broker may know no tenants.
    const [tenant] = prefix === '' ? [] : await readTenants(flags.brokers, prefix).catch(() => [])
    if (tenant?.superUsers.includes(name)) return note(`user ${name} added as the super user of tenant ${prefix}`)
    if (all.length === 0) {
      const how =
        flags.super || isFirstUserSuper(told, name, false)
          ? ' as a super user'
          : ', with only the permissions that ACLs give it'
      return note(`user ${name} added${how}; from now on all clients must authenticate`)
    }
    if (flags.super) return note(`user ${name} added as a super user`)
    const acls = await aclsOfUsers(cluster, [name])
    if (acls === null) return note(`user ${name} added; any ACLs that this name had before still apply`)
    if (acls.length === 0) return note(`user ${name} added, without permissions; grant them with 'tidelog acl add'`)
    noteAcls(`user ${name} added, with the ${counted(acls.length, 'ACL')} that this name already had`, acls)
  })
}

async function addSuperUser(brokers: string, name: string, password: string): Promise<void> {
  const request = { name, upsertions: await upsertionsOf(name, password) }
  requireSuccess(`add user ${name}`, [await sendToAnyBroker({ brokers, waitMs }, addSuperUserApi, request)])
}

/** Whether this user would be a super user as the first of the cluster or of its tenant. */
export function isFirstUserSuper(
  told: Awaited<ReturnType<typeof describePrincipals>>,
  name: string,
  isOfTenant: boolean,
): boolean {
  if (told === null || told.superPrincipals.includes(principalOf(name))) return true
  return !told.namesSuperUsers && (isOfTenant || !told.namesAdministrators)
}

export async function demoteUser(user: string, { brokers }: BrokerFlags): Promise<void> {
  const response = await sendToAnyBroker({ brokers, waitMs }, demoteUserApi, { user })
  if (response.errorCode === kafkaErrors.RESOURCE_NOT_FOUND)
    throw new CliError(exitCodes.notFound, `there is no user ${user}`)
  requireSuccess(`demote user ${user}`, [response])
  note(`user ${user} is no super user now, and may do only what ACLs allow`)
}

/** Refuses a name with the token prefix. Kafka's API accepts it, but the user would get the ACLs of a token's user. */
export async function refuseTokenName(cluster: ClusterConnection, name: string): Promise<void> {
  // Every prefix ends with a colon.
  const told = name.includes(':') ? await describePrincipals(cluster) : null
  const problem = tokenNameProblem(name, told?.userPrefix ?? '')
  if (problem !== null) throw new CliError(exitCodes.usage, problem)
}

export async function changePassword(name: string, flags: PasswordFlags): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const doing = `change the password of ${name}`
    await attempt(doing, () => existing(cluster, [name]))
    await attempt(doing, async () => givePassword(cluster, name, await readPassword(name, flags.passwordFile)))
    note(
      `the password of user ${name} was changed; open Kafka connections stay authenticated, but queue workers and other HTTP clients need the new password now`,
    )
  })
}

export async function removeUsers(
  names: readonly string[],
  { brokers, yes = false }: BrokerFlags & { readonly yes?: boolean },
): Promise<void> {
  await withCluster(brokers, async cluster => {
    const what = names.join(', ')
    const users = await attempt(`remove ${what}`, () => existing(cluster, names))
    if (!yes) return note(`no user was removed; add --yes to remove ${what}`)
    // List the ACLs first, because a client that deletes its own user cannot list them afterwards.
    const acls = await aclsOfUsers(cluster, names)
    const deletions = users.flatMap(({ name, mechanisms }) =>
      [...mechanismsByNumber].flatMap(([mechanism, text]) => (mechanisms.includes(text) ? [{ name, mechanism }] : [])),
    )
    await attempt(`remove ${what}`, () => alterCredentials(cluster, { deletions, upsertions: [] }))
    if (acls === null) return note(`removed ${what}; any ACLs remain, and apply to a later user with the same name`)
    if (acls.length === 0) return note(`removed ${what}`)
    noteAcls(
      `removed ${what}, but not the ${counted(acls.length, 'ACL')} that a later user with the same name would get`,
      acls,
    )
  })
}

/** The ACLs of these users. Null if they cannot be listed, because that must not fail the change of a user. */
export function aclsOfUsers(cluster: ClusterConnection, names: readonly string[]): Promise<Acl[] | null> {
  return findAcls(cluster, { user: names.map(principalOf) }).catch(() => null)
}

const aclsShownMax = 20

function noteAcls(fact: string, acls: readonly Acl[]): void {
  note(`${fact}; 'tidelog acl rm --user NAME' removes them:`)
  for (const acl of acls.slice(0, aclsShownMax)) note(printable(aclLine(rowOf(acl))))
  if (acls.length > aclsShownMax) note(`and ${acls.length - aclsShownMax} more`)
}

export async function givePassword(cluster: ClusterConnection, name: string, password: string): Promise<void> {
  await alterCredentials(cluster, { deletions: [], upsertions: await upsertionsOf(name, password) })
}

function upsertionsOf(name: string, password: string) {
  const upsertions = scramMechanisms.map(async mechanism => {
    const how = { salt: randomBytes(saltBytes), iterations: iterationsOfNew }
    const saltedPassword = await saltPassword(mechanism, password, how)
    return { name, mechanism: mechanismNumbers[mechanism], ...how, saltedPassword }
  })
  return Promise.all(upsertions)
}

/** tidelog makes all changes at once. Apache Kafka refuses a request that names a user twice, so it gets one for each. */
async function alterCredentials(cluster: ClusterConnection, changes: CredentialChanges): Promise<void> {
  const send = (body: CredentialChanges) => cluster.call(apis.alterUserScramCredentials, body)
  await send(changes).catch(async error => {
    if (kafkaErrorName(error) !== 'DUPLICATE_RESOURCE') throw error
    // Kafka has already deleted the users that have only one mechanism.
    for (const own of Map.groupBy(changes.deletions, ({ name }) => name).values())
      for (const one of own.length > 1 ? own : []) await send({ deletions: [one], upsertions: [] })
    for (const one of changes.upsertions) await send({ deletions: [], upsertions: [one] })
  })
}

async function existing(cluster: ClusterConnection, names: readonly string[]): Promise<UserRow[]> {
  const all = await usersOf(cluster)
  const missing = names.find(name => !all.some(user => user.name === name))
  if (missing !== undefined) throw new CliError(exitCodes.notFound, `there is no user ${missing}`)
  return all.filter(({ name }) => names.includes(name))
}

export async function usersOf(cluster: ClusterConnection): Promise<UserRow[]> {
  try {
    const { results } = await cluster.call(apis.describeUserScramCredentials, { users: [] })
    const rows = results.map(({ user, credentialInfos }) => ({
      name: user,
      mechanisms: credentialInfos.map(({ mechanism }) => mechanismsByNumber.get(mechanism) ?? `mechanism ${mechanism}`),
    }))
    return rows.sort((a, b) => (a.name < b.name ? -1 : 1))
  } catch (error) {
    if (kafkaErrorName(error) === 'RESOURCE_NOT_FOUND') return []
    throw error
  }
}
