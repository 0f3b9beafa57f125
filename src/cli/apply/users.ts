/** Plans the users of `tidelog apply`. No request returns credentials, so a password is compared by logging in with it. */

import { userOf } from '../../security/principal.ts'
import { scramMechanisms } from '../../security/scram.ts'
import { prefixOfUser } from '../../security/tenants.ts'
import { openBroker } from '../client/broker-connection.ts'
import { kafkaSecurity, logInAs, type PasswordLogin } from '../client/client-config.ts'
import type { ClusterConnection } from '../client/connection.ts'
import { describePrincipals } from '../client/principals.ts'
import { loginRefusal, unreachable } from '../client/unreachable.ts'
import { readTenants } from '../tenant/show.ts'
import { kafkaErrorName, refusalOf } from '../terminal/failure.ts'
import { counted, note } from '../terminal/output.ts'
import {
  aclsOfUsers,
  earlierPasswords,
  givePassword,
  isFirstUserSuper,
  refuseTokenName,
  usersOf,
} from '../user/change.ts'
import type { WantedUser } from './file.ts'
import type { Change, Plan } from './plan.ts'

const loginMsMax = 10_000

export async function planUsers(
  plan: Plan,
  cluster: ClusterConnection,
  wanted: readonly WantedUser[],
  mayChangePasswords: boolean,
): Promise<void> {
  const rows = await usersOf(cluster)
  const existing = new Map(rows.map(({ name, mechanisms }) => [name, mechanisms]))
  const earlier = await earlierPasswords(cluster, rows)
  const newNames = wanted.flatMap(({ name }) => (existing.has(name) ? [] : name))
  const oldAcls = Map.groupBy((await aclsOfUsers(cluster, newNames)) ?? [], ({ principal }) => userOf(principal))
  const tenants = wanted.some(({ name }) => prefixOfUser(name) !== '') ? await readTenants(cluster.name, null) : []
  const emptyTenants = new Set(tenants.map(({ name }) => name))
  for (const name of existing.keys()) emptyTenants.delete(prefixOfUser(name))
  const told = existing.size === 0 || emptyTenants.size > 0 ? await describePrincipals(cluster, wanted[0]?.name) : null
  for (const user of wanted) {
    const { line, name, password } = user
    const mechanisms = existing.get(name)
    if (mechanisms === undefined) await plan.check(line, `user ${name}`, () => refuseTokenName(cluster, name))
    const sasl = { mechanism: mechanismFor(mechanisms), username: name, password }
    const isFirst = existing.size === 0 && user === wanted[0]
    const isFirstOfTenant = !isFirst && emptyTenants.delete(prefixOfUser(name))
    if (isFirst && told?.firstUserRefusal) {
      const { message, exitCode } = refusalOf(`user ${name}`, 'INVALID_REQUEST', told.firstUserRefusal)
      plan.problems.push({ line, message, exitCode })
    }
    const isSuper = isFirstUserSuper(told, name, isFirstOfTenant)
    const endsConnection = (isFirst && isSuper) || name === kafkaSecurity().sasl?.username
    const run = async (cluster: ClusterConnection) => {
      await givePassword(cluster, name, password)
      if (endsConnection && (await logsIn(cluster, sasl)) !== null) logInAs(sasl)
    }
    const add = (action: Change['action'], detail: string, needs: Change['needs']) =>
      plan.steps.push({ changes: [{ line, action, kind: 'user', name, detail, needs }], endsConnection, run })
    const role = isSuper ? 'a super user, so list an administrator first' : 'the first user'
    if (isFirst) add('create', `${role}; all clients must then log in`, 'first-user')
    else if (isFirstOfTenant && isSuper) add('create', `the super user of tenant ${prefixOfUser(name)}`, 'first-user')
    else if (mechanisms === undefined) {
      const count = oldAcls.get(name)?.length
      add('create', count === undefined ? '' : `with the ${counted(count, 'ACL')} that this name already has`, null)
    } else {
      let isSame = await logsIn(cluster, sasl)
      // Check both mechanisms if they were set separately, because their passwords may differ.
      for (const mechanism of earlier?.has(name) ? scramMechanisms : [])
        if (isSame && (await logsIn(cluster, { ...sasl, mechanism })) === false) isSame = false
      if (isSame === false) add('update', 'another password', 'password-change')
      else if (isSame === null && mayChangePasswords)
        add('update', 'a password that cannot be compared', 'password-change')
      else if (isSame === null)
        note(`user ${name}: this listener cannot compare the password; --allow password-change sets it`)
    }
  }
}

/** Prefers the mechanism of the command's own login, which the listener is known to offer. */
function mechanismFor(stored: readonly string[] = ['SCRAM-SHA-256', 'SCRAM-SHA-512']): PasswordLogin['mechanism'] {
  const own = kafkaSecurity().sasl?.mechanism
  if (own !== undefined && own !== 'OAUTHBEARER' && (own === 'PLAIN' || stored.includes(own))) return own
  return stored.includes('SCRAM-SHA-512') ? 'SCRAM-SHA-512' : 'SCRAM-SHA-256'
}

/** Whether the credentials are accepted. Null if the listener cannot check them, as when it uses only certificates. */
async function logsIn({ addresses }: ClusterConnection, sasl: PasswordLogin): Promise<boolean | null> {
  let failure: unknown
  for (const address of addresses) {
    try {
      ;(await openBroker(address, { ...kafkaSecurity(), sasl }, loginMsMax)).close()
      return true
    } catch (error) {
      if (/invalid (?:credentials|username or password)/i.test(loginRefusal(error) ?? '')) return false
      if (/^(?:ILLEGAL_SASL_STATE|UNSUPPORTED_SASL_MECHANISM)$/.test(kafkaErrorName(error) ?? '')) return null
      failure = error
    }
  }
  throw unreachable(addresses, failure)
}
