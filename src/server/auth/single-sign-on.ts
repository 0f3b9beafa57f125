/**
 * The console's login through an OpenID provider: the authorization code flow with PKCE (decision 128).
 *
 *     begin → the browser visits the provider, and returns to the console's page with a code → finish
 *
 * The browser's tab keeps one secret meanwhile, from which the state and the nonce follow. A node keeps nothing, so any
 * node can finish a login.
 */
import { hash } from 'node:crypto'
import { decodeJwt } from 'jose'
import * as openId from 'openid-client'
import type { SingleSignOnSettings } from '../../config/token-settings.ts'
import type { Clock } from '../../io/clock.ts'
import { readText } from '../../platform/read-text.ts'
import { AuthenticationBusy, AuthenticationFailed, type SingleSignOn } from '../../security/authentication.ts'
import { type Claims, claimAt, identityIn } from '../../security/token-claims.ts'
import type { Logger } from '../logging/log.ts'

const timeoutSeconds = 5
const metadataAgeMsMax = 10 * 60_000
/** The most logins that may finish at once, since any client can make the node call the provider. Others must retry. */
const finishingMax = 32

export class OpenIdLogin implements SingleSignOn {
  readonly #settings: SingleSignOnSettings
  readonly #clock: Clock
  readonly #log: Logger
  #discovery: { readonly metadata: Promise<openId.ServerMetadata>; readonly atMs: number } | null = null
  #isFailing = false
  #finishing = 0

  constructor(settings: SingleSignOnSettings, clock: Clock, log: Logger) {
    this.#settings = settings
    this.#clock = clock
    this.#log = log
    // Log a wrong issuer at the start, and not only at the first login.
    this.#metadata().catch(() => {})
  }

  async begin(): ReturnType<SingleSignOn['begin']> {
    const { consoleUrl, scopes } = this.#settings
    const secret = openId.randomPKCECodeVerifier()
    const url = openId.buildAuthorizationUrl(await this.#client(), {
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
    try {
      const claims = await this.#claimsFor(secret, query)
      // Refuse an unverified email address, because some providers let users enter any address.
      if (this.#settings.nameClaim === 'email' && String(claims['email_verified']) === 'false')
        throw new AuthenticationFailed(
          'Authentication failed: the identity provider has not verified the e-mail address',
        )
      // An ID token often lasts only minutes, so its expiry does not end the session.
      return {
        ...identityIn(claims, this.#settings),
        expiresAtMs: Math.floor(this.#clock.nowMs()) + this.#settings.sessionMs,
      }
    } catch (error) {
      throw error instanceof AuthenticationFailed ? error : refusalFor(error)
    } finally {
      this.#finishing--
    }
  }

  /** Collects claims from the ID token, access token and UserInfo, because providers differ in where they put them. */
  async #claimsFor(secret: string, query: string): Promise<Claims> {
    const { consoleUrl, nameClaim, groupsClaim } = this.#settings
    const client = await this.#client()
    const tokens = await openId.authorizationCodeGrant(client, new URL(`?${query}`, consoleUrl), {
      pkceCodeVerifier: secret,
      expectedState: derived('state', secret),
      expectedNonce: derived('nonce', secret),
    })
    const ofIdToken = tokens.claims() as openId.IDToken
    const claims = withMissing(ofIdToken, accessClaimsOf(tokens.access_token, ofIdToken), groupsClaim)
    const isComplete = nameClaim in claims && (groupsClaim === '' || claimAt(claims, groupsClaim) !== undefined)
    if (isComplete || client.serverMetadata().userinfo_endpoint === undefined) return claims
    // If this fails, so does the login: the user may have groups that ACLs deny something.
    const userInfo = await openId.fetchUserInfo(client, tokens.access_token, ofIdToken.sub)
    return withMissing({ ...userInfo, ...claims }, userInfo, groupsClaim)
  }

  /** Creates the OpenID client. Each login gets a new one, so that a new secret or new provider keys apply at once. */
  async #client(): Promise<openId.Configuration> {
    const { clientId, clockSkewSeconds } = this.#settings
    const metadata = await this.#metadata()
    const tolerance = { [openId.clockTolerance]: clockSkewSeconds }
    const client = new openId.Configuration(metadata, clientId, tolerance, await this.#credentials(metadata))
    client.timeout = timeoutSeconds
    for (const extend of [...this.#allowances, openId.enableNonRepudiationChecks]) extend(client)
    return client
  }

  /**
   * Chooses how to send the client secret. Prefers the request's body, because providers disagree on how Basic encodes
   * special characters.
   */
  async #credentials(metadata: openId.ServerMetadata): Promise<openId.ClientAuth> {
    const { clientSecretFile } = this.#settings
    if (clientSecretFile === null) return openId.None()
    const secret = await readText(clientSecretFile).catch(({ code }: NodeJS.ErrnoException) => {
      throw new AuthenticationBusy(`The node cannot read tidelog.sso.client.secret.file (${code})`)
    })
    const takesBody = metadata.token_endpoint_auth_methods_supported?.includes('client_secret_post')
    return (takesBody ? openId.ClientSecretPost : openId.ClientSecretBasic)(secret.trim())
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
      const options = { timeout: timeoutSeconds, execute: this.#allowances }
      const found = await openId.discovery(issuer, clientId, undefined, undefined, options)
      if (this.#isFailing) this.#log.info('loaded the metadata of tidelog.sso.issuer')
      this.#isFailing = false
      return found.serverMetadata()
    } catch (error) {
      const why = `metadata of tidelog.sso.issuer cannot be loaded (${causeOf(error)})`
      if (!this.#isFailing) this.#log.warn(`the ${why}; single sign-on fails meanwhile`)
      this.#isFailing = true
      this.#discovery = null
      throw new AuthenticationBusy(`The ${why}`)
    }
  }
}

/** Derives the state or the nonce. They appear in URLs, so they must not reveal the secret. */
const derived = (purpose: string, secret: string) => hash('sha256', `${purpose} ${secret}`, 'base64url')

/** Adds the value at a path from `other`, unless `claims` has one. */
function withMissing(claims: Claims, other: Claims, path: string): Claims {
  const value = claimAt(claims, path) ?? claimAt(other, path)
  return value === undefined ? claims : { ...claims, [path]: value }
}

/**
 * The claims of an access token, or none unless it is a JWT with the ID token's issuer and subject. The signature is
 * not checked, because the provider sent the token directly to this node.
 */
function accessClaimsOf(token: string, { iss, sub }: openId.IDToken): Claims {
  try {
    const claims = decodeJwt(token)
    return claims.iss === iss && claims.sub === sub ? claims : {}
  } catch {
    return {}
  }
}

const advice: ReadonlyMap<string, string> = new Map([
  ['access_denied', 'the login was cancelled, or the user is not assigned to this application'],
  ['invalid_client', 'check tidelog.sso.client.id and tidelog.sso.client.secret.file'],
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
  return code.startsWith('OAUTH_') ? (detail as string) : `${message}: ${code}`
}
