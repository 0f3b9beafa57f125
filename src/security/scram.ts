/**
 * The server side of SCRAM (RFC 5802, RFC 7677). The client proves that it knows the password, and neither side sends
 * it. The server stores only two derived keys, which are not enough to authenticate. User names and passwords are used
 * as UTF-8 without normalization, as in Apache Kafka.
 */
import { createHmac, createSecretKey, hash, pbkdf2, timingSafeEqual } from 'node:crypto'
import type { Random } from '../io/random.ts'
import { AuthenticationFailed, type SaslMechanism } from './authentication.ts'

export type ScramMechanism = Extract<SaslMechanism, `SCRAM-${string}`>
export const scramMechanisms: readonly ScramMechanism[] = ['SCRAM-SHA-256', 'SCRAM-SHA-512']

/** The stored form of a password. */
export interface ScramCredential {
  readonly salt: Buffer
  readonly iterations: number
  readonly storedKey: Buffer
  readonly serverKey: Buffer
}

/** The salt length and the iteration count for new passwords. */
export const saltBytes = 24
export const iterationsOfNew = 8_192
/** The range of PBKDF2 iteration counts that Kafka allows. */
export const iterationsMin = 4_096
export const iterationsMax = 16_384

const hashes = { 'SCRAM-SHA-256': 'sha256', 'SCRAM-SHA-512': 'sha512' } as const
const keyBytes = { 'SCRAM-SHA-256': 32, 'SCRAM-SHA-512': 64 } as const

/** The length of a mechanism's keys, in bytes. */
export const keyLengthOf = (mechanism: ScramMechanism): number => keyBytes[mechanism]

/** Derives the salted password with PBKDF2. This is the slow part, so it runs off the event loop. */
export function saltPassword(
  mechanism: ScramMechanism,
  password: string,
  { salt, iterations }: Pick<ScramCredential, 'salt' | 'iterations'>,
): Promise<Buffer> {
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>()
  pbkdf2(Buffer.from(password), salt, iterations, keyBytes[mechanism], hashes[mechanism], (error, salted) =>
    error === null ? resolve(salted) : reject(error),
  )
  return promise
}

/** Derives the stored credential from a salted password. */
export function credentialOf(
  mechanism: ScramMechanism,
  salted: Buffer,
  { salt, iterations }: Pick<ScramCredential, 'salt' | 'iterations'>,
): ScramCredential {
  const storedKey = hashOf(mechanism, hmac(mechanism, salted, 'Client Key'))
  return { salt, iterations, storedKey, serverKey: hmac(mechanism, salted, 'Server Key') }
}

export interface ScramOptions {
  readonly mechanism: ScramMechanism
  /** The server's part of the nonce, random for each exchange: printable ASCII without a comma. */
  readonly nonce: string
  /**
   * Returns a user's credential. For an unknown user it returns a fake one that no password matches, so the exchange
   * proceeds as for any user.
   */
  credential(user: string): ScramCredential
}

/** The two steps of one SCRAM authentication. Both throw `AuthenticationFailed`. */
export class ScramServer {
  readonly #options: ScramOptions
  #first: FirstRound | null = null

  constructor(options: ScramOptions) {
    this.#options = options
  }

  /** Responds to the client's first message with the nonce, the salt and the iteration count. */
  challenge(clientFirst: Buffer): Buffer {
    const { mechanism, nonce } = this.#options
    const message = clientFirstPattern.exec(textOf(clientFirst))
    if (message === null || this.#first !== null) throw refusals[mechanism]
    const [, header = '', authorizationId = '', bare = '', name = '', clientNonce = ''] = message
    const user = nameOf(name)
    if (user === null || (authorizationId !== '' && nameOf(authorizationId) !== user)) throw refusals[mechanism]
    const credential = this.#options.credential(user)
    const both = clientNonce + nonce
    const answer = `r=${both},s=${credential.salt.toString('base64')},i=${credential.iterations}`
    this.#first = { user, credential, clientNonce, nonce: both, header, messages: `${bare},${answer}` }
    return Buffer.from(answer)
  }

  /** Verifies the client's proof, and responds with the server's signature. */
  conclude(clientFinal: Buffer): { readonly user: string; readonly toClient: Buffer } {
    const { mechanism } = this.#options
    const first = this.#first
    const message = clientFinalPattern.exec(textOf(clientFinal))
    if (first === null || message === null) throw refusals[mechanism]
    this.#first = null
    const [, withoutProof = '', binding = '', nonce = '', proof = ''] = message
    // The nonce binds the proof to this exchange, and the echoed GS2 header shows that no attacker downgraded the
    // mechanism. librdkafka before 2.6.1 repeats its own part of the nonce, which is accepted because the proof covers
    // it too.
    const isNonce = nonce === first.nonce || nonce === first.clientNonce + first.nonce
    const isThisExchange = isNonce && binding === Buffer.from(first.header).toString('base64')
    const { storedKey, serverKey } = first.credential
    const signed = `${first.messages},${withoutProof}`
    const signature = hmac(mechanism, storedKey, signed)
    const clientKey = exclusiveOr(Buffer.from(proof, 'base64'), signature)
    const isKnown = timingSafeEqual(hashOf(mechanism, clientKey), storedKey)
    if (!isThisExchange || !isKnown) throw refusals[mechanism]
    return { user: first.user, toClient: Buffer.from(`v=${hmac(mechanism, serverKey, signed).toString('base64')}`) }
  }
}

interface FirstRound {
  readonly user: string
  readonly credential: ScramCredential
  readonly clientNonce: string
  readonly nonce: string
  /** The GS2 header of the client's first message: its channel binding flag and authorization id. */
  readonly header: string
  readonly messages: string
}

/**
 * Matches the client's first message: `n,,n=alice,r=…`, optionally followed by extensions. Channel binding (`p=`) is
 * not offered, and a client that requires it is rejected.
 */
const clientFirstPattern = /^([ny],(?:a=([^,]+))?,)(n=([^,]+),r=([\x21-\x2b\x2d-\x7e]+)(?:,[A-Za-z]=[^,]*)*)$/
/** Matches the client's final message: `c=biws,r=…,p=…` */
const clientFinalPattern = /^(c=([A-Za-z0-9+/=]+),r=([\x21-\x2b\x2d-\x7e]+)(?:,[A-Za-z]=[^,]*)*),p=([A-Za-z0-9+/=]+)$/

const textOf = (message: Buffer) => message.toString('utf8')

/**
 * Decodes a user name, in which `=2C` stands for a comma and `=3D` for an equals sign. Returns null for any other
 * escape.
 */
function nameOf(written: string): string | null {
  if (/=(?!2C|3D)/.test(written)) return null
  return written.replaceAll('=2C', ',').replaceAll('=3D', '=')
}

/**
 * Kafka's error message, the same for every cause. The errors are created once, because capturing a stack trace costs
 * more than the check itself.
 */
const refusalOf = (mechanism: ScramMechanism) =>
  new AuthenticationFailed(
    `Authentication failed during authentication due to invalid credentials with SASL mechanism ${mechanism}`,
  )
const refusals = { 'SCRAM-SHA-256': refusalOf('SCRAM-SHA-256'), 'SCRAM-SHA-512': refusalOf('SCRAM-SHA-512') } as const

/**
 * Computes an HMAC. The key is passed as a `KeyObject`, because for raw bytes Node detects the type by catching an
 * internal error, which takes longer than the HMAC.
 */
export const hmacOf = (digest: 'sha256' | 'sha512', key: Buffer, message: string): Buffer =>
  createHmac(digest, createSecretKey(key)).update(message).digest()

const hmac = (mechanism: ScramMechanism, key: Buffer, message: string) => hmacOf(hashes[mechanism], key, message)

const hashOf = (mechanism: ScramMechanism, bytes: Buffer) => hash(hashes[mechanism], bytes, 'buffer')

/**
 * Recovers the client key by XORing the proof with the signature. A proof of the wrong length gives zeros, which match
 * no stored key.
 */
function exclusiveOr(proof: Buffer, signature: Buffer): Buffer {
  const result = Buffer.alloc(signature.length)
  if (proof.length === signature.length) for (let i = 0; i < result.length; i++) result[i] = proof[i]! ^ signature[i]!
  return result
}

/** Derives the stored credentials of a new password for every SCRAM mechanism, with salts from `random`. */
export function keysOf(password: string, random: Random): Promise<(ScramCredential & { mechanism: ScramMechanism })[]> {
  return Promise.all(
    scramMechanisms.map(async mechanism => {
      const how = { salt: random.bytes(saltBytes), iterations: iterationsOfNew }
      return { mechanism, ...credentialOf(mechanism, await saltPassword(mechanism, password, how), how) }
    }),
  )
}
