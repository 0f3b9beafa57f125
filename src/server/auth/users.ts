/** Sets up authentication for a running node, and creates the initial users. */

import { TidelogError } from '../../base/errors.ts'
import { mechanismNumbers, type User } from '../../cluster/security-state.ts'
import type { SingleSignOnSettings, TokenSettings } from '../../config/token-settings.ts'
import type { ChangeOutcome } from '../../engine/api/change-outcome.ts'
import { changeOutcomeOf, type SecurityApi } from '../../engine/api/security-api.ts'
import { MetadataNotUploaded } from '../../node/stored-metadata.ts'
import { nodeClock } from '../../platform/clock.ts'
import { nodeRandom } from '../../platform/random.ts'
import { readText } from '../../platform/read-text.ts'
import type { Authenticator, SingleSignOn } from '../../security/authentication.ts'
import { anyAudience } from '../../security/bearer.ts'
import { credentialOf, keysOf, saltPassword, scramMechanisms } from '../../security/scram.ts'
import { type Tokens, UserAuthenticator } from '../../security/users.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'
import type { AuthenticationLog } from '../logging/authentication-log.ts'
import type { Logger } from '../logging/log.ts'
import { isSaslProtocol } from '../settings/kafka-listeners.ts'
import type { Settings } from '../settings/types.ts'
import { enforceSubnetDenies } from './subnet-denies.ts'
import { unusableListeners } from './unusable-listeners.ts'

interface UserDeps {
  readonly settings: Settings
  readonly log: Logger
  readonly authenticationLog: AuthenticationLog
  readonly health: { warnOfSetting(warning: typeof anyAudience): void }
}

/** Adds a note to health, which is there while `problem` returns a text. */
type WatchProblem = (code: ClusterNote['code'], problem: () => string | null) => void

/**
 * Creates the node's authenticator. `store` is called on every use, because the node may reopen its engine on other
 * data.
 */
export function openUsers(
  security: () => SecurityApi,
  { settings, authenticationLog, log, health }: UserDeps,
  watch: WatchProblem,
): Authenticator {
  const onRefusal = (client: string, why: string) => authenticationLog.refused(client, why)
  const { failedLoginDelayMs: failureDelayMs, tokens: how, singleSignOn: provider } = settings.broker.settings
  const tokenLog = log.child({ component: 'security' })
  if (how?.audience.length === 0) {
    tokenLog.warn(anyAudience.message)
    health.warnOfSetting(anyAudience)
  }
  // Load the token validator's module now, because an upgrade may remove its file before the first authentication.
  const load = async (how: TokenSettings) => {
    const validator = new (await import('./tokens.ts')).OAuthTokenValidator(how, nodeClock, tokenLog)
    watch('TOKEN_KEYS_FAILING', () => validator.keys.problem())
    return validator
  }
  const tokens = how === null ? null : whenLoaded(load(how))
  const singleSignOn = provider === null ? null : openSingleSignOn(provider, tokenLog, watch)
  const claimRules = how ?? provider
  const users = () => security().state.users
  watch('JAAS_FILE_MISSING', () => (security().state.readsJaasFile ? whyNoJaasFile(settings) : null))
  return new UserAuthenticator({
    users,
    clock: nodeClock,
    random: nodeRandom,
    failureDelayMs,
    tokens,
    singleSignOn,
    claimRules,
    onRefusal,
    onAttempt: attempt => authenticationLog.audit(attempt),
  })
}

/** For a cluster that takes its users from a JAAS file. Null if this node has one, or was set up to do without. */
function whyNoJaasFile({ jaasFile, jaasUsers, broker }: Settings): string | null {
  if (jaasFile !== undefined)
    return jaasFile.users.length > 0
      ? null
      : "its JAAS file is unusable, so changes in it do not apply; the node's log says why"
  if (jaasUsers !== undefined || broker.given.has('allow.everyone.if.no.acl.found')) return null
  return 'the cluster takes its users from a JAAS file, but this node has none, and may refuse clients that other nodes allow; name the file in KAFKA_OPTS, or set allow.everyone.if.no.acl.found on every node'
}

/**
 * Throws `CONFIG` if the JWK set is a file that is unreadable or has no keys, or if the client secret's file is
 * unreadable or empty. Otherwise the problem would not show until the first authentication. A URL is not checked,
 * because it may become available later.
 */
export async function mustHaveTokenKeys({ broker }: Settings): Promise<void> {
  const secretFile = broker.settings.singleSignOn?.clientSecretFile
  // The message leaves out the value, which may be the secret itself by mistake.
  const noSecret = (error?: unknown) => {
    const why = error instanceof TidelogError ? `: ${error.message}` : ''
    throw new TidelogError(
      'CONFIG',
      `tidelog.sso.client.secret.file must name a readable file that holds the secret${why}.`,
    )
  }
  if (secretFile != null && (await readText(secretFile).catch(noSecret)).trim() === '') noSecret()
  const url = broker.settings.tokens?.keysUrl
  if (url?.protocol !== 'file:') return
  const wrong = (what: string) =>
    new TidelogError('CONFIG', `sasl.oauthbearer.jwks.endpoint.url: the file ${url.pathname} ${what}.`)
  const text = await readText(url).catch((error: Error) => {
    throw wrong(`cannot be read (${error.message})`)
  })
  if (!hasKeys(text)) throw wrong('holds no keys; it must be a JWK set, as in {"keys":[{"kty":"RSA",…}]}')
}

function hasKeys(text: string): boolean {
  try {
    const { keys } = JSON.parse(text) as { readonly keys?: unknown }
    return Array.isArray(keys) && keys.length > 0 && keys.every(key => typeof key?.kty === 'string')
  } catch {
    return false
  }
}

function whenLoaded(loading: Promise<Tokens>): Tokens {
  // Avoid an unhandled rejection. A failure to load the module is reported to each client that presents a token.
  loading.catch(() => {})
  return { check: async token => (await loading).check(token) }
}

function openSingleSignOn(settings: SingleSignOnSettings, log: Logger, watch: WatchProblem): SingleSignOn {
  const loading = import('./single-sign-on.ts').then(({ OpenIdLogin }) => {
    const login = new OpenIdLogin(settings, nodeClock, log)
    watch('SSO_FAILING', () => login.problem())
    return login
  })
  loading.catch(error => log.error({ cause: String(error) }, 'the code for single sign-on cannot be loaded'))
  return { begin: async () => (await loading).begin(), finish: async (...given) => (await loading).finish(...given) }
}

/** Derives a password's SCRAM credentials, in the form that the metadata command needs. */
export async function credentialsOf(user: string, password: string) {
  const keys = await keysOf(password, nodeRandom)
  return keys.map(({ mechanism, ...rest }) => ({ user, mechanism: mechanismNumbers[mechanism], ...rest }))
}

export const namesUsers = ({ firstUser, jaasUsers = [], jaasFile }: Settings): boolean =>
  firstUser !== null || jaasUsers.length > 0 || (jaasFile?.users.length ?? 0) > 0

/**
 * The changes of access that a start makes before it admits clients. Creates the users that the settings name, and warns
 * of listeners at which still no client can authenticate.
 */
export async function makeUsers(
  security: SecurityApi,
  settings: Settings,
  log: Logger,
  isNewCluster = false,
): Promise<void> {
  if (isNewCluster) mustHaveLogin(settings)
  await enforceSubnetDenies(security, log)
  await makeFirstUser(security, settings, log)
  if (!(await putFileUsers(security, settings, log, isNewCluster))) await putJaasUsers(security, settings, log, false)
  for (const warning of unusableListeners(settings, security.state.users.size > 0))
    log.warn({ component: 'security' }, warning)
}

/** Throws `CONFIG` if a new cluster has no users only because its JAAS file is unusable. HTTP and text would be open. */
function mustHaveLogin(settings: Settings): void {
  const { jaasFile, listeners } = settings
  if (jaasFile?.problem === undefined || hasOtherLogin(settings)) return
  if (!listeners?.some(({ protocol }) => isSaslProtocol(protocol))) return
  throw new TidelogError(
    'CONFIG',
    `the JAAS file ${jaasFile.path} is unusable, and the new cluster has no other login: ${jaasFile.problem}. Correct the file, or add TIDELOG_FIRST_USER=NAME:PASSWORD.`,
  )
}

/** Returns whether the users of the JAAS file count. Warns if it has users that do not. */
async function putFileUsers(
  security: SecurityApi,
  settings: Settings,
  log: Logger,
  isNewCluster: boolean,
): Promise<boolean> {
  const { jaasFile, jaasUsers = [] } = settings
  if (jaasFile === undefined || jaasFile.users.length === 0) return false
  const isAllowed = security.state.readsJaasFile || (isNewCluster && !hasOtherLogin(settings))
  const counts = isAllowed && (await putJaasUsers(security, { ...settings, jaasUsers: jaasFile.users }, log, true))
  const warn = (warning: string) => log.warn({ component: 'security' }, warning)
  if (counts) jaasFile.warnings.forEach(warn)
  else if (jaasFile.users.length > jaasUsers.length) {
    const fact = `the JAAS file ${jaasFile.path} has no effect, because the cluster is not new or has another login`
    warn(
      `${fact}; to create its users, copy its PlainLoginModule into KAFKA_SASL_JAAS_CONFIG. Once a user exists, HTTP and text clients must log in too`,
    )
  }
  return counts
}

function hasOtherLogin({ firstUser, jaasUsers, tls, listeners, broker }: Settings): boolean {
  const { tokens, singleSignOn } = broker.settings
  const takesCertificates = [tls, ...(listeners ?? []).map(one => one.tls)].some(
    one => one && one.clientAuth !== 'none',
  )
  return Boolean(firstUser ?? jaasUsers ?? tokens ?? singleSignOn) || takesCertificates
}

/**
 * Stores users in the metadata at startup. An object store outage must not keep the broker down, so the change only has
 * to take effect locally. It is uploaded when the object store is back.
 */
async function putAtStart(
  security: SecurityApi,
  credentials: Awaited<ReturnType<typeof credentialsOf>>,
  how: { readonly isFirst: boolean; readonly isOfJaasFile?: boolean; readonly hasNamedSuperUsers?: boolean },
  log: Logger,
): Promise<ChangeOutcome> {
  try {
    return await security.change({ do: 'changeUsers', removals: [], credentials, ...how })
  } catch (error) {
    if (!(error instanceof MetadataNotUploaded)) throw error
    log.warn({ component: 'security' }, 'the object store has not confirmed the users of this start yet')
    return changeOutcomeOf(error.outcome)
  }
}

/**
 * Creates the first user as a super user. An existing user with that name is left alone, so a changed password is not
 * reset.
 */
async function makeFirstUser(security: SecurityApi, { firstUser }: Settings, log: Logger): Promise<void> {
  if (firstUser === null) return
  const { name: user, password } = firstUser
  const warnIfIgnored = async () => {
    const stored = security.state.users.get(user)
    if (stored === undefined || (await hasPassword(stored, password))) return
    const fact = `the first user's password is ignored, because ${user} exists with another one`
    log.warn(
      { component: 'security' },
      `${fact}; to change it, log in with that one and run 'tidelog user password ${user}'`,
    )
  }
  if (security.state.users.has(user)) return warnIfIgnored()
  const credentials = await credentialsOf(user, password)
  const { error, message } = await putAtStart(security, credentials, { isFirst: true }, log)
  // Another node of the cluster created the user first.
  if (error === 'DUPLICATE_RESOURCE') return warnIfIgnored()
  if (error !== 'NONE') throw new TidelogError('REFUSED', `the first user cannot be created: ${message}`)
  log.info({ component: 'security' }, `created the super user ${user}: from now on all clients must authenticate`)
}

/**
 * Creates or updates the users of the JAAS config. As in Kafka, a password changed there takes effect at the next
 * start. Returns false if the cluster does not take users from a JAAS file after all.
 */
async function putJaasUsers(
  security: SecurityApi,
  { jaasUsers, firstUser, broker }: Settings,
  log: Logger,
  isOfJaasFile: boolean,
): Promise<boolean> {
  if (jaasUsers === undefined) return true
  const credentials = []
  for (const { name, password } of jaasUsers)
    if (!(await hasPassword(security.state.users.get(name), password)))
      credentials.push(...(await credentialsOf(name, password)))
  if (credentials[0] !== undefined) {
    const hasNamedSuperUsers = security.withholdsPromotion(broker.settings.access, credentials[0].user)
    const { error, message } = await putAtStart(
      security,
      credentials,
      { isFirst: false, isOfJaasFile, hasNamedSuperUsers },
      log,
    )
    // Another node has created other users.
    if (isOfJaasFile && error === 'DUPLICATE_RESOURCE') return false
    if (error !== 'NONE')
      throw new TidelogError('REFUSED', `the users of sasl.jaas.config cannot be created: ${message}`)
  }
  const warn = (what: string, names: readonly string[], remedy: string) => {
    const shown = `${names.slice(0, namesShownMax).join(', ')}${names.length > namesShownMax ? ' …' : ''}`
    if (names.length > 0) log.warn({ component: 'security' }, `${what}: ${shown}; ${remedy}`)
  }
  // Unlike in Kafka, removing a user from the config does not delete the user.
  const listed = new Set(jaasUsers.map(({ name }) => name))
  const stored = [...security.state.users].filter(
    ([name]) => name !== firstUser?.name && security.state.tenants.ofUser(name) === undefined,
  )
  const unlisted = stored.map(([name]) => name).filter(name => !listed.has(name))
  warn('users that are not in the JAAS config can still authenticate', unlisted, "'tidelog user rm' removes a user")
  if (!broker.given.get('authorizer.class.name')) return true
  const named = (broker.given.get('super.users') ?? '').split(';').map(each => each.trim())
  const unnamed = stored
    .filter(([name, { isSuper }]) => isSuper && !named.includes(`User:${name}`))
    .map(([name]) => name)
  warn('super users that are not in super.users', unnamed, 'the first user of a cluster stays a super user')
  return true
}

const namesShownMax = 10

async function hasPassword(user: User | undefined, password: string): Promise<boolean> {
  for (const mechanism of scramMechanisms) {
    const known = user?.credentials[mechanism]
    if (known === undefined) return false
    const { storedKey } = credentialOf(mechanism, await saltPassword(mechanism, password, known), known)
    if (!storedKey.equals(known.storedKey)) return false
  }
  return true
}
