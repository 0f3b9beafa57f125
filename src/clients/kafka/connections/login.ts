/** The client's side of SASL: PLAIN (RFC 4616), SCRAM (RFC 5802) and OAUTHBEARER (RFC 7628). */
import { printable } from '../../../base/printable.ts'
import type { Api } from '../../../wire/api-keys.ts'
import { kafkaErrorName, kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../../wire/messages/schema.ts'
import { causesOf } from '../../shared/error-text.ts'
import { KafkaError } from '../api/errors.ts'
import type { HashName, Host } from '../api/host.ts'
import { messageOf } from '../core/failures.ts'
import { type Credentials, isLoginText, passwordMechanisms, secretFunctionOf } from '../core/settings.ts'
import { quoted } from './broker-errors.ts'
import { type Request, requests } from './requests.ts'

export type Send = <A extends Api>(request: Request<A>, body: Draft<A['request']>) => Promise<Body<A['response']>>
type Step = (message: string) => Promise<string>

/** Fewer iterations would make a recorded exchange easy to crack, and more would let a server stall the client. */
const iterationsMin = 4096
const iterationsMax = 1_000_000

export interface Session {
  /** 0 for no limit. */
  readonly lifetimeMs: number
  /** If not, only a new connection can log in again. */
  readonly isRenewable: boolean
}

/** Logs in the connections of one client. */
export interface Login {
  /** `broker` is the broker's address, for errors. The signal aborts when the connection closes. */
  run(send: Send, broker: string, signal?: AbortSignal): Promise<Session>
}

export class SaslLogin implements Login {
  readonly #host: Host
  readonly #credentials: Credentials
  /** The mechanisms that the client may use, the one that it tries first. */
  #mechanisms: readonly string[]
  #hasSucceeded = false
  #derived: { readonly from: string; readonly key: Promise<Buffer> } | null = null

  constructor(host: Host, credentials: Credentials, hasTls: boolean) {
    this.#host = host
    this.#credentials = credentials
    if (credentials.user === undefined) this.#mechanisms = ['OAUTHBEARER']
    else if (credentials.mechanism !== undefined) this.#mechanisms = [credentials.mechanism]
    // Without TLS, anyone on the path could ask for PLAIN and read the password.
    else this.#mechanisms = passwordMechanisms.filter(name => hasTls || name !== 'PLAIN')
  }

  async run(send: Send, broker: string, signal: AbortSignal = new AbortController().signal): Promise<Session> {
    const { user, extensions } = this.#credentials
    const mechanism = this.#mechanisms[0] as string
    const { errorCode, mechanisms: offered } = await send(requests.saslHandshake, { mechanism })
    if (errorCode !== 0) throw this.#handshakeError(broker, mechanism, errorCode, offered)
    let lifetimeMs = 0
    const step: Step = async message => {
      const response = await send(requests.saslAuthenticate, { authBytes: Buffer.from(message) })
      if (response.errorCode !== 0) throw this.#refusal(broker, mechanism, offered, response)
      lifetimeMs = response.sessionLifetimeMs
      return response.authBytes.toString()
    }
    const secret = await this.#currentSecret(signal)
    if (user === undefined) await this.#bearer(step, secret, extensions, broker)
    else if (!isLoginText(secret)) throw new KafkaError('CONFIG', 'The password must be a string that is not empty.')
    else if (mechanism === 'PLAIN') await step(`\0${user}\0${secret}`)
    else await this.#scram(step, user, secret, mechanism === 'SCRAM-SHA-512' ? 'sha512' : 'sha256', broker)
    this.#hasSucceeded = true
    return { lifetimeMs, isRenewable: lifetimeMs > 0 }
  }

  #handshakeError(broker: string, mechanism: string, errorCode: number, offered: readonly string[]): KafkaError {
    const brokerError = kafkaErrorName(errorCode)
    if (errorCode !== kafkaErrors.UNSUPPORTED_SASL_MECHANISM) {
      const message = `The listener at ${broker} has no SASL. Check the port, or leave out user, password and token.`
      return new KafkaError('CONFIG', message, { brokerError, reason: 'the listener has no SASL' })
    }
    const lack = `does not offer ${mechanism}, only ${printable(offered.join(', ').slice(0, 200))}`
    const problem = `The broker at ${broker} ${lack}.`
    const details = { brokerError, reason: `it ${lack}` }
    const common = this.#mechanisms.find(name => name !== mechanism && offered.includes(name))
    if (common !== undefined) {
      // The broker closes this connection, and the next one uses the other mechanism.
      this.#mechanisms = [common, ...this.#mechanisms.filter(name => name !== common)]
      return new KafkaError('UNREACHABLE', problem, details)
    }
    const advice = offered.includes('PLAIN')
      ? "PLAIN sends the password as it is: set mechanism: 'PLAIN' if the network is safe, or use TLS."
      : 'Give the mechanism, or the kind of credentials, that it offers.'
    return new KafkaError('CONFIG', `${problem} ${advice}`, details)
  }

  #refusal(
    broker: string,
    mechanism: string,
    offered: readonly string[],
    { errorCode, errorMessage }: { readonly errorCode: number; readonly errorMessage: string | null },
  ): KafkaError {
    const { user } = this.#credentials
    const others = passwordMechanisms.filter(name => name !== mechanism && offered.includes(name))
    const orElse = others.length === 0 ? '' : `, or set mechanism to the one that the user has: ${others.join(' or ')}`
    const advice = user === undefined ? 'Check the token.' : `Check user and password${orElse}.`
    // A function whose secrets have worked may have returned one just as it expired or was rotated.
    const mayPass = secretFunctionOf(this.#credentials) !== undefined && this.#hasSucceeded
    const isDenied = errorCode === kafkaErrors.SASL_AUTHENTICATION_FAILED && !mayPass
    const message = `The broker at ${broker} refused the login with ${mechanism}${quoted(errorMessage)}. ${advice}`
    const details = { brokerError: kafkaErrorName(errorCode), reason: errorMessage || undefined }
    return new KafkaError(isDenied ? 'REFUSED' : 'UNREACHABLE', message, details)
  }

  async #currentSecret(signal: AbortSignal): Promise<unknown> {
    const secret = this.#credentials.token ?? this.#credentials.password
    try {
      return typeof secret === 'function' ? await secret({ signal }) : secret
    } catch (cause) {
      const problem = `The ${secretFunctionOf(this.#credentials)} function failed`
      throw new KafkaError('UNREACHABLE', `${problem}: ${messageOf(cause)}${causesOf(cause)}`, { cause })
    }
  }

  async #bearer(step: Step, current: unknown, extensions: readonly string[], broker: string): Promise<void> {
    if (typeof current !== 'string' || !/^[\x21-\x7e]+$/.test(current.trim())) {
      throw new KafkaError('CONFIG', 'The token must be a string without spaces, and without "Bearer" before it.')
    }
    const challenge = await step(['n,,', `auth=Bearer ${current.trim()}`, ...extensions, '', ''].join('\x01'))
    if (challenge === '') return
    // A challenge announces a refusal, which the broker sends once the client has acknowledged it.
    await step('\x01')
    throw new KafkaError('REFUSED', `The broker at ${broker} refused the token${quoted(challenge)}.`)
  }

  /** As in Kafka, the name and the password are used as UTF-8, without normalization. */
  async #scram(step: Step, user: string, password: string, hash: HashName, broker: string): Promise<void> {
    const { hashes, random } = this.#host
    const impostor = (problem: string) =>
      new KafkaError('CONFIG', `The server at ${broker} ${problem}, so it may not be the broker. Check the address.`)
    const nonce = random.bytes(18).toString('hex')
    const first = `n=${user.replaceAll('=', '=3D').replaceAll(',', '=2C')},r=${nonce}`
    const challenge = await step(`n,,${first}`)
    const [, bothNonces = '', salt = '', count] = /^r=([^,]+),s=([^,]+),i=(\d+)(?:,|$)/.exec(challenge) ?? []
    const iterations = Number(count)
    if (!bothNonces.startsWith(nonce) || !(iterations >= iterationsMin && iterations <= iterationsMax)) {
      throw impostor('sent an invalid SCRAM challenge')
    }
    const from = `${hash} ${iterations} ${salt} ${password}`
    if (this.#derived?.from !== from) {
      this.#derived = { from, key: hashes.derive(hash, password, Buffer.from(salt, 'base64'), iterations) }
    }
    const salted = await this.#derived.key
    const last = `c=biws,r=${bothNonces}`
    const exchange = `${first},${challenge},${last}`
    const clientKey = hashes.hmac(hash, salted, 'Client Key')
    const signature = hashes.hmac(hash, hashes.hash(hash, clientKey), exchange)
    const proof = Buffer.from(clientKey.map((byte, at) => byte ^ (signature[at] as number)))
    const [verifier] = (await step(`${last},p=${proof.toString('base64')}`)).split(',')
    const expected = hashes.hmac(hash, hashes.hmac(hash, salted, 'Server Key'), exchange)
    if (verifier !== `v=${expected.toString('base64')}`) throw impostor('did not prove that it knows the password')
  }
}
