/**
 * The console's login through an OpenID provider: the authorization code flow with PKCE (decision 66).
 *
 *     begin → the browser visits the provider, and returns to the console's page with a code → finish
 *
 * The browser's tab keeps one secret meanwhile, from which the state and the nonce follow. A node keeps nothing, so any
 * node can finish a login.
 */
import { hash } from 'node:crypto'
import { decodeJwt } from 'jose'
import * as openId from 'openid-client'
import { readFailureOf } from '../../base/text-file.ts'
import type { SingleSignOnSettings } from '../../config/token-settings.ts'
import type { Clock } from '../../io/clock.ts'
import { readText } from '../../platform/read-text.ts'
import { reasonInJson } from '../../platform/store/credentials-endpoint.ts'
import { printable, untrustedCode, untrustedHint } from '../../platform/store/failures.ts'
import { AuthenticationBusy, AuthenticationFailed, type SingleSignOn } from '../../security/authentication.ts'
import { type Claims, claimAt, hasGroups, identityIn, personIn } from '../../security/token-claims.ts'
import type { Logger } from '../logging/log.ts'
import { ProviderClient } from './provider-client.ts'

const timeoutSeconds = 5
const metadataAgeMsMax = 10 * 60_000
/** The minimum time between two loads of the metadata that health causes. */
const pauseMs = 10_000
/** The most logins that may finish at once, since any client can make the node call the provider. Others must retry. */
const finishingMax = 32

export class OpenIdLogin implements SingleSignOn {
  readonly #settings: SingleSignOnSettings
  readonly #clock: Clock
  readonly #log: Logger
  #discovery: { readonly metadata: Promise<openId.ServerMetadata>; readonly atMs: number } | null = null
  readonly #http: ProviderClient
  /** Why the last load of the metadata failed, and when. */
  #outage: { readonly why: string; readonly atMs: number } | null = null
  /** The provider's last refusal of this node's client credentials, and the secret that it refused. */
  #refusal: { readonly why: string; readonly secret: string | null } | null = null
  /** Why the file of the client secret was unusable when it was last read. */
  #fileProblem: string | null = null
  #finishing = 0

  constructor(settings: SingleSignOnSettings, clock: Clock, log: Logger) {
    this.#settings = settings
    this.#clock = clock
    this.#log = log
    this.#http = new ProviderClient(process.env, clock, log)
    // Log a wrong issuer at the start, and not only at the first login.
    this.#metadata().catch(() => {})
  }

  async begin(): ReturnType<SingleSignOn['begin']> {
    const { consoleUrl, scopes } = this.#settings
    const secret = openId.randomPKCECodeVerifier()
    const url = openId.buildAuthorizationUrl(await this.#client(await this.#clientSecret()), {
      redirect_uri: consoleUrl.href,
      scope: scopes.join(' '),
      state: derived('state', secret),
      nonce: derived('nonce', secret),
      code_challenge: await openId.calculatePKCECodeChallenge(secret),
      code_challenge_method: 'S256',
    })
    return { url: url.href, secret }
  }

  async finish(secret: string, query: string): ReturnType<SingleSignOn['finish']> {
    if (this.#finishing >= finishingMax) throw new AuthenticationBusy('Too many logins at once; try again later')
    this.#finishing++
    let verified: Claims | undefined
    try {
      const clientSecret = await this.#clientSecret()
      const client = await this.#client(clientSecret)
      const tokens = await this.#redeem(client, clientSecret, secret, query)
      const ofIdToken = tokens.claims() as openId.IDToken
      verified = ofIdToken
      const claims = await this.#claimsFor(client, ofIdToken, tokens.access_token)
      // An ID token often lasts only minutes, so its expiry does not end the session.
      return {
        ...identityIn(claims, this.#settings),
        expiresAtMs: Math.floor(this.#clock.nowMs()) + this.#settings.sessionMs,
      }
    } catch (error) {
      const refusal = error instanceof AuthenticationFailed ? error : refusalFor(error)
      if (verified !== undefined) refusal.person ??= personIn(verified, this.#settings)
      throw refusal
    } finally {
      this.#finishing--
    }
  }

  /**
   * Why logins fail at this node, for health, or else null. Also checks whether the cause is gone, because the next
   * login may not come to this node for a long time.
   */
  problem(): string | null {
    if (this.#refusal !== null || this.#fileProblem !== null) this.#clientSecret().catch(() => {})
    if (this.#outage !== null && this.#clock.monotonicMs() - this.#outage.atMs >= pauseMs)
      this.#metadata().catch(() => {})
    return this.#fileProblem ?? (this.#outage ?? this.#refusal)?.why ?? null
  }

  /** Exchanges the code in `query` for the tokens, and verifies the ID token. */
  async #redeem(client: openId.Configuration, clientSecret: string | null, secret: string, query: string) {
    try {
      const tokens = await openId.authorizationCodeGrant(client, new URL(`?${query}`, this.#settings.consoleUrl), {
        pkceCodeVerifier: secret,
        expectedState: derived('state', secret),
        expectedNonce: derived('nonce', secret),
      })
      this.#refusal = null
      return tokens
    } catch (error) {
      const reason = await clientRefusalIn(error)
      if (reason !== null) this.#noteRefusal(reason, clientSecret)
      throw error
    }
  }

  #noteRefusal(reason: string, secret: string | null): void {
    const sent =
      secret === null ? [] : [secret, encodeURIComponent(secret), `${new URLSearchParams({ s: secret })}`.slice(2)]
    const why = `the identity provider refused this node's client (${printable(reason, sent)}), so single sign-on fails: ${checkClient}`
    if (this.#refusal === null) this.#log.warn(why)
    this.#refusal = { why, secret }
  }

  /** Collects claims from the ID token, access token and UserInfo, because providers differ in where they put them. */
  async #claimsFor(client: openId.Configuration, ofIdToken: openId.IDToken, accessToken: string): Promise<Claims> {
    const { nameClaim, groupsClaim } = this.#settings
    const lacksGroups = (claims: Claims) => groupsClaim !== '' && claimAt(claims, groupsClaim) == null
    const ofAccess = accessClaimsOf(accessToken)
    const isOwn = isOfSameUser(ofAccess, ofIdToken)
    let claims = withMissing(ofIdToken, isOwn ? ofAccess : {}, groupsClaim)
    if ((!(nameClaim in claims) || lacksGroups(claims)) && client.serverMetadata().userinfo_endpoint !== undefined) {
      // If this fails, so does the login: the user may have groups that ACLs deny something.
      const userInfo = await openId.fetchUserInfo(client, accessToken, ofIdToken.sub)
      claims = withMissing({ ...userInfo, ...claims }, userInfo, groupsClaim)
    }
    const hasNone = isOwn ? lacksGroups(claims) : !hasGroups(claims, groupsClaim)
    if (groupsClaim !== '' && hasNone && hasGroups(ofAccess, groupsClaim)) {
      throw new AuthenticationFailed(
        `Authentication failed: the groups are only in an access token that cannot be used; have the identity provider put the claim ${groupsClaim} into the ID token`,
      )
    }
    return claims
  }

  /** Creates the OpenID client. Each login gets a new one, so that a new secret or new provider keys apply at once. */
  async #client(secret: string | null): Promise<openId.Configuration> {
    const { clientId, clockSkewSeconds } = this.#settings
    const metadata = await this.#metadata()
    const tolerance = { [openId.clockTolerance]: clockSkewSeconds }
    const client = new openId.Configuration(metadata, clientId, tolerance, credentialsFor(metadata, secret))
    client.timeout = timeoutSeconds
    client[openId.customFetch] = this.#http.fetch
    for (const extend of [...this.#allowances, openId.enableNonRepudiationChecks]) extend(client)
    return client
  }

  /** Null for a public client. A refusal of another secret than the file's is over. */
  async #clientSecret(): Promise<string | null> {
    const { clientSecretFile } = this.#settings
    if (clientSecretFile === null) return null
    let fault = 'is empty'
    const text = await readText(clientSecretFile).catch(error => {
      fault = `cannot be read (${readFailureOf(error)})`
      return ''
    })
    if (text.trim() === '') {
      const problem = `tidelog.sso.client.secret.file ${fault}, so single sign-on fails`
      if (this.#fileProblem === null) this.#log.warn(problem)
      this.#fileProblem = problem
      throw new AuthenticationBusy(`The node's tidelog.sso.client.secret.file ${fault}`)
    }
    this.#fileProblem = null
    if (this.#refusal?.secret !== text.trim()) this.#refusal = null
    return text.trim()
  }

  /** Lets the library call an `http:` issuer, which the config accepts only on this machine. */
  get #allowances() {
    return this.#settings.issuer.protocol === 'http:' ? [openId.allowInsecureRequests] : []
  }

  #metadata(): Promise<openId.ServerMetadata> {
    const nowMs = this.#clock.monotonicMs()
    if (this.#discovery === null || nowMs - this.#discovery.atMs >= metadataAgeMsMax)
      this.#discovery = { metadata: this.#discover(), atMs: nowMs }
    return this.#discovery.metadata
  }

  async #discover(): Promise<openId.ServerMetadata> {
    const { issuer, clientId } = this.#settings
    try {
      const options = { timeout: timeoutSeconds, execute: this.#allowances, [openId.customFetch]: this.#http.fetch }
      const found = await openId.discovery(issuer, clientId, undefined, undefined, options)
      if (this.#outage !== null) this.#log.info('loaded the metadata of tidelog.sso.issuer')
      this.#outage = null
      return found.serverMetadata()
    } catch (error) {
      const why = `metadata of tidelog.sso.issuer cannot be loaded (${causeOf(error)})`
      const outage = { why: `the ${why}; single sign-on fails meanwhile`, atMs: this.#clock.monotonicMs() }
      if (this.#outage === null) this.#log.warn(outage.why)
      this.#outage = outage
      this.#discovery = null
      throw new AuthenticationBusy(`The ${why}`)
    }
  }
}

/**
 * Chooses how to send the client secret. Prefers the request's body, because providers disagree on how Basic encodes
 * special characters.
 */
function credentialsFor(metadata: openId.ServerMetadata, secret: string | null): openId.ClientAuth {
  if (secret === null) return openId.None()
  const takesBody = metadata.token_endpoint_auth_methods_supported?.includes('client_secret_post')
  return (takesBody ? openId.ClientSecretPost : openId.ClientSecretBasic)(secret)
}

/**
 * The token endpoint's reason if it has refused the client's id or secret, and otherwise null. An error in the query
 * that the browser brings has another class, so no client can put its own text into health.
 */
async function clientRefusalIn(error: unknown): Promise<string | null> {
  if (error instanceof openId.WWWAuthenticateChallengeError) {
    const { error: code, error_description: description } = error.cause[0]?.parameters ?? {}
    const body = reasonInJson(await error.response.text().catch(() => ''))
    return error.status === 401 ? body || [code, description].filter(Boolean).join(': ') : null
  }
  if (!(error instanceof openId.ResponseBodyError)) return null
  const isOfClient = error.status === 401 || ['invalid_client', 'unauthorized_client'].includes(error.error)
  return isOfClient ? reasonInJson(JSON.stringify(error.cause)) : null
}

/** Derives the state or the nonce. They appear in URLs, so they must not reveal the secret. */
const derived = (purpose: string, secret: string) => hash('sha256', `${purpose} ${secret}`, 'base64url')

/** Adds the groups at a path from `other`, unless `claims` lists some. */
function withMissing(claims: Claims, other: Claims, path: string): Claims {
  const [first, second] = hasGroups(claims, path) ? [claims, other] : [other, claims]
  const value = claimAt(first, path) ?? claimAt(second, path)
  return value === undefined ? claims : { ...claims, [path]: value }
}

/**
 * The claims of an access token, or none unless it is a JWT. The signature is not checked, because the provider sent
 * the token directly to this node.
 */
function accessClaimsOf(token: string): Claims {
  try {
    return decodeJwt(token)
  } catch {
    return {}
  }
}

/** Okta's access token has the login name in `sub`, and the ID token's subject in `uid`. */
const isOfSameUser = ({ iss, sub, uid }: Claims, ofIdToken: openId.IDToken) =>
  iss === ofIdToken.iss && (sub === ofIdToken.sub || uid === ofIdToken.sub)

const checkClient = 'check tidelog.sso.client.id and tidelog.sso.client.secret.file'
const advice: ReadonlyMap<string, string> = new Map([
  ['access_denied', 'the login was cancelled, or the user is not assigned to this application'],
  ['invalid_client', checkClient],
  ['invalid_grant', 'the login has expired or was finished before'],
  ['invalid_scope', 'check tidelog.sso.scopes'],
])

function refusalFor(error: unknown): AuthenticationFailed {
  const { error: named, code, cause } = error as { error?: unknown; code?: string; cause?: unknown }
  // The client can choose the error's text, and the log quotes this message.
  const refused = error instanceof openId.WWWAuthenticateChallengeError ? error.cause[0]?.parameters.error : named
  if (typeof refused === 'string') {
    const what = /^\w{1,40}$/.test(refused) ? refused : 'an error'
    const hint = advice.has(what) ? `: ${advice.get(what)}` : ''
    return new AuthenticationFailed(`Authentication failed: the identity provider responded with ${what}${hint}`)
  }
  const isDown = code === 'OAUTH_TIMEOUT' || (cause instanceof Response ? cause.status >= 500 : code === undefined)
  return isDown
    ? new AuthenticationBusy(`The identity provider is not available (${causeOf(error)})`)
    : new AuthenticationFailed(
        `Authentication failed: the identity provider's response is not valid (${causeOf(error)})`,
      )
}

/**
 * Describes an error using only the library's texts and system codes. A parser's message quotes the response, which may
 * hold a token.
 */
function causeOf(error: unknown): string {
  const { message, cause } = error as Error
  if (cause instanceof Response) return `HTTP status ${cause.status}`
  const { code, message: detail } = (cause ?? {}) as NodeJS.ErrnoException
  if (typeof code !== 'string') return message
  if (untrustedCode.test(code)) return `${code}; ${untrustedHint}`
  return code.startsWith('OAUTH_') ? (detail as string) : `${message}: ${code}`
}
