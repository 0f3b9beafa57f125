/**
 * Who sent a request: by its login (`Authorization: Basic …` or `Bearer …`), or by the certificate of its connection. A login counts for one
 * request; who sends it with each is asked for no hash each time.
 */
import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { AuthenticationFailed, type Authenticator, type Login, TooBusy } from '../../security/authentication.ts'
import { asUser, isStranger, type Visitor, visitorOn } from '../auth/caller.ts'
import type { TlsSettings } from '../settings/tls-settings.ts'
import { type CertificateVerdict, judgeCertificate, withoutCertificate } from '../tls/client-certificate.ts'
import { HttpProblem, type Problem, problem } from './problem.ts'

const verdicts = new WeakMap<Socket, CertificateVerdict>()

/**
 * Judged once, right after the handshake. A client that renegotiates can show another certificate later, and Node then still says that the
 * socket is authorized.
 */
export function certificateOn(socket: Socket, tls: TlsSettings | null): CertificateVerdict {
  if (tls === null) return withoutCertificate
  const verdict = verdicts.get(socket) ?? judgeCertificate(socket as TLSSocket, tls.clientAuth, tls.nameOf)
  verdicts.set(socket, verdict)
  return verdict
}

export class Callers {
  readonly #authenticator: Authenticator
  readonly #tls: TlsSettings | null

  constructor(authenticator: Authenticator, tls: TlsSettings | null) {
    this.#authenticator = authenticator
    this.#tls = tls
  }

  /** Whether there is anybody to log in as. */
  get areKnown(): boolean {
    return this.#authenticator.mechanisms !== null
  }

  /** Whether no client is served without credentials or a certificate. */
  get areAuthenticated(): boolean {
    return this.areKnown || this.#tls?.clientAuth === 'required'
  }

  /** Without users only certificates close the port. With users, a login does in place of a certificate. */
  certificateRefusal({ socket }: IncomingMessage): Problem | null {
    const { refusal } = certificateOn(socket, this.#tls)
    if (refusal === null || this.areKnown) return null
    const hint = 'connect with a client certificate that this broker accepts (curl --cert FILE --key FILE)'
    return problem('LOGIN_REQUIRED', `the client is refused: ${refusal}`, hint)
  }

  /** Throws `HttpProblem` for who must log in and has not. */
  async of(request: IncomingMessage): Promise<Visitor> {
    const visitor = await this.visitor(request)
    if (!isStranger(visitor, this.#authenticator)) return visitor
    const { refusal } = certificateOn(request.socket, this.#tls)
    const why = refusal === null ? '' : `; no certificate identifies the client: ${refusal}`
    throw loginRequired(
      `this broker requires authentication, and the request has no credentials${why}`,
      'send a user and a password (curl -u USER)',
    )
  }

  /** The same of who may log in later. A login that is wrong is a problem here, too. */
  async visitor(request: IncomingMessage): Promise<Visitor> {
    const visitor = this.#beforeLogin(request)
    const { authorization } = request.headers
    if (authorization === undefined || this.#authenticator.mechanisms === null) return visitor
    try {
      return asUser(visitor, await this.#logIn(authorization, visitor))
    } catch (error) {
      if (error instanceof TooBusy) throw new HttpProblem('BUSY', error.message, 'try again in a moment')
      if (error instanceof AuthenticationFailed) throw loginRequired(error.message, 'check the user and the password')
      throw error
    }
  }

  /** Whether anybody may be told in words what is wrong with the node. */
  isOpenTo(request: IncomingMessage): boolean {
    return this.certificateRefusal(request) === null && !isStranger(this.#beforeLogin(request), this.#authenticator)
  }

  #beforeLogin({ socket }: IncomingMessage): Visitor {
    return visitorOn(socket, certificateOn(socket, this.#tls).identity)
  }

  #logIn(authorization: string, { place }: Visitor): Promise<Login> {
    const [, scheme = '', value = ''] = /^(\w+) +(\S+) *$/.exec(authorization) ?? []
    if (scheme.toLowerCase() === 'bearer') return this.#authenticator.byToken(value, place)
    const [, user, password] = /^([^:]+):(.+)$/s.exec(Buffer.from(value, 'base64').toString('utf8')) ?? []
    if (scheme.toLowerCase() === 'basic' && user !== undefined && password !== undefined) {
      return this.#authenticator.byPassword(user, password, place)
    }
    throw loginRequired('the Authorization header has an unsupported scheme', 'send Basic or Bearer')
  }
}

const loginRequired = (message: string, hint: string) => new HttpProblem('LOGIN_REQUIRED', message, hint)
