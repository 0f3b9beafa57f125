/**
 * The authentication interface between the listeners, which carry SASL messages, and the user store. A listener begins
 * an exchange and passes it each client message. It sends each result back to the client, until authentication succeeds
 * or fails.
 */
import type { Identity, Principal } from './principal.ts'

export type SaslMechanism = 'PLAIN' | 'SCRAM-SHA-256' | 'SCRAM-SHA-512' | 'OAUTHBEARER'

/**
 * The origin of an authentication attempt. Failures are counted by address, and a cleartext password is accepted only
 * on a connection that cannot be eavesdropped on.
 */
export interface ClientOrigin {
  readonly address: string
  /** True for a TLS or loopback connection. */
  readonly isPrivate: boolean
}

export interface Login extends Omit<Identity, 'alias'> {
  readonly mechanism: SaslMechanism
  /** The time by which the client must re-authenticate, in ms since 1970. Null if it never has to. */
  readonly expiresAtMs: number | null
  /** The name that the identity provider has for the user. Users can often edit it, so it never decides access. */
  readonly displayName?: string | undefined
}

/** What the audit trail records about the user of an authentication. */
export interface Person extends Pick<Login, 'displayName' | 'groups'> {
  /** Null if the user is not known. An unknown user's name may be a password in the wrong field. */
  readonly principal: Principal | null
  /** The claim `sub` of a refused token that has no valid name. */
  readonly subject?: string | undefined
}

/** An authentication, for the audit trail. */
export interface LoginAttempt extends Person {
  readonly address: string
  /** A SASL mechanism, `certificate` or `openid`. */
  readonly mechanism: string
  /** Why the attempt failed, or null if it succeeded. It must not quote the client's credentials. */
  readonly cause: string | null
}

/** One SASL authentication, processed message by message. */
export interface SaslExchange {
  /** Rejects with `AuthenticationFailed` after the failure delay, which ends the exchange. */
  next(fromClient: Buffer): Promise<SaslStep>
}

export interface SaslStep {
  readonly toClient: Buffer
  /** Null until the client has authenticated. */
  readonly login: Login | null
}

/** The console's login through an identity provider. Both methods reject with `AuthenticationFailed`. */
export interface SingleSignOn {
  /** Returns the provider's page for the browser, and a secret that the browser keeps until it is back. */
  begin(): Promise<{ readonly url: string; readonly secret: string }>
  /** `query` is what the provider has added to the console's URL. */
  finish(secret: string, query: string): Promise<Omit<Login, 'mechanism'>>
}

export interface Authenticator {
  /**
   * All supported mechanisms. A listener may enable only some of them. Null while there are no users, in which case
   * every client is `anonymous`.
   */
  readonly mechanisms: readonly SaslMechanism[] | null
  begin(mechanism: SaslMechanism, place: ClientOrigin): SaslExchange
  /** For the text protocol's AUTH and for HTTP Basic authentication. Rejects like `SaslExchange.next`. */
  byPassword(user: string, password: string, place: ClientOrigin): Promise<Login>
  /** For HTTP Bearer authentication. Rejects like `SaslExchange.next`. */
  byToken(token: string, place: ClientOrigin): Promise<Login>
  /** Undefined unless single sign-on is configured. */
  readonly singleSignOn?:
    | (Pick<SingleSignOn, 'begin'> & { finish(secret: string, query: string, place: ClientOrigin): Promise<Login> })
    | undefined
  /**
   * Whether an earlier authentication is still valid. The connections of a deleted user are closed. Called when users
   * are deleted, and about once a second.
   */
  isStillValid(login: Login): boolean
}

/** Authentication failed. The message is sent to the client, and does not reveal whether the user exists. */
export class AuthenticationFailed extends Error {
  override readonly name: string = 'AuthenticationFailed'
  /** The user of a refused token. Set only if the token's signature was verified. */
  person: Person | undefined
}

/** The attempt was rejected without being checked. The credentials may be right, and the client should retry. */
export class AuthenticationBusy extends AuthenticationFailed {
  override readonly name = 'AuthenticationBusy'
}
