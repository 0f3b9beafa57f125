/**
 * Authenticates users by password. An unknown user gets the same responses and timing as a known user with a wrong
 * password. The unknown user's salt is fake, but the same on every attempt.
 */
import { hash, timingSafeEqual } from 'node:crypto'
import { BoundedMap } from '../base/bounded-map.ts'
import type { Clock } from '../io/clock.ts'
import type { Random } from '../io/random.ts'
import {
  AuthenticationBusy,
  AuthenticationFailed,
  type Authenticator,
  type ClientOrigin,
  type Login,
  type LoginAttempt,
  type SaslExchange,
  type SaslMechanism,
  type SaslStep,
  type SingleSignOn,
} from './authentication.ts'
import { AuthenticationThrottle } from './authentication-throttle.ts'
import { readBearer } from './bearer.ts'
import { readPlain, userInPlain, wrongPassword } from './plain.ts'
import { principalOf, userOf } from './principal.ts'
import {
  credentialOf,
  hmacOf,
  iterationsMin,
  keyLengthOf,
  type ScramCredential,
  type ScramMechanism,
  ScramServer,
  saltPassword,
  scramMechanisms,
} from './scram.ts'
import { type ClaimRules, fitsRules } from './token-claims.ts'

/** A user's credentials. Any change produces a new object, so they can be compared by identity. */
export type UserCredentials = Readonly<Partial<Record<ScramMechanism, ScramCredential>>>

interface KnownUser {
  readonly credentials: UserCredentials
  /** A password is not checked against this mechanism's credential, because the other was set later. */
  readonly earlierPassword?: ScramMechanism | undefined
}

/** The current users, by name. */
export type Users = Pick<ReadonlyMap<string, KnownUser>, 'get' | 'size' | 'values'>

/** Validates OAUTHBEARER tokens and maps them to principals. */
export interface Tokens {
  /** Rejects with `AuthenticationFailed`. */
  check(token: string): Promise<Omit<Login, 'mechanism'>>
}

export interface UserAuthenticatorOptions {
  readonly users: () => Users
  readonly clock: Clock
  readonly random: Random
  /** `connection.failed.authentication.delay.ms` */
  readonly failureDelayMs: number
  readonly tokens?: Tokens | null
  readonly singleSignOn?: SingleSignOn | null
  /** The claim configs that a token's session from another node must fit to be valid here. */
  readonly claimRules?: ClaimRules | null
  /** Called for every failed authentication, on any listener. `why` is the message that the client receives. */
  readonly onRefusal?: (address: string, why: string) => void
  /** Called for every authentication that has ended, on any listener. */
  readonly onAttempt?: (attempt: LoginAttempt) => void
}

const nonceBytes = 24
/** Random bytes are generated for this many nonces at once, because the call costs more than its bytes. */
const noncesDrawn = 100
/**
 * The size of the cache of verified passwords. With it, a client that sends its password with every request does not
 * cost a PBKDF2 hash each time.
 */
const rememberedMax = 1_000
const regularsMax = 10_000
/**
 * The most passwords that may wait to be hashed. They are hashed one at a time, because hashing uses the same thread
 * pool as fsync.
 */
const hashingMax = 200
/**
 * The most passwords from one address that may wait to be hashed. The limit is lower after a recent failure, so that a
 * guessing client leaves capacity for the others.
 */
const hashingPerAddressMax = 100
const hashingPerGuesserMax = 20

export class UserAuthenticator implements Authenticator {
  readonly singleSignOn: Authenticator['singleSignOn']
  readonly #options: UserAuthenticatorOptions
  readonly #brakes: AuthenticationThrottle
  /** The HMAC key for the cache of verified passwords, which holds only their HMACs. */
  readonly #memoryKey: Buffer
  /** Random bytes for the nonces of the next SCRAM exchanges. */
  #chance: Buffer = Buffer.alloc(0)
  readonly #remembered = new BoundedMap<string, { readonly known: UserCredentials; readonly mark: Buffer }>(
    rememberedMax,
  )
  /**
   * Pairs of user and address that have authenticated before. They skip the throttling queue that other clients'
   * failures cause at the same address.
   */
  readonly #regulars = new BoundedMap<string, true>(regularsMax)
  /**
   * Password checks in progress. All connections of a client arrive at once after a restart, and share one queued hash.
   */
  readonly #checks = new Map<
    string,
    { readonly known: UserCredentials | undefined; readonly isRight: Promise<boolean> }
  >()
  #hashing: Promise<unknown> = Promise.resolve()
  /** The number of passwords that wait to be hashed, by address. */
  readonly #waiting = new Map<string, number>()
  #waitingCount = 0

  constructor(options: UserAuthenticatorOptions) {
    this.#options = options
    this.#brakes = new AuthenticationThrottle(options)
    this.#memoryKey = options.random.bytes(32)
    const provider = options.singleSignOn ?? undefined
    this.singleSignOn = provider && {
      begin: () => provider.begin(),
      finish: (secret, query, place) =>
        this.#free(place, 'openid', async () => ({
          ...(await provider.finish(secret, query)),
          mechanism: 'OAUTHBEARER',
        })),
    }
  }

  get mechanisms(): readonly SaslMechanism[] | null {
    const { users, tokens = null } = this.#options
    if (users().size === 0 && tokens === null && this.singleSignOn === undefined) return null
    return [...scramMechanisms, 'PLAIN', ...(tokens === null ? [] : (['OAUTHBEARER'] as const))]
  }

  begin(mechanism: SaslMechanism, place: ClientOrigin): SaslExchange {
    if (mechanism === 'PLAIN') return { next: message => this.#plain(message, place) }
    if (mechanism === 'OAUTHBEARER') return { next: message => this.#bearer(message, place) }
    return this.#scram(mechanism, place)
  }

  byPassword(user: string, password: string, place: ClientOrigin): Promise<Login> {
    return this.#braked(place, 'PLAIN', user, () => this.#checkPassword({ user, password }, place))
  }

  byToken(token: string, place: ClientOrigin): Promise<Login> {
    return this.#free(place, 'OAUTHBEARER', () => this.#checkToken(token))
  }

  isStillValid(login: Login): boolean {
    const { principal, mechanism, expiresAtMs } = login
    if (expiresAtMs !== null && expiresAtMs <= this.#options.clock.nowMs()) return false
    const { claimRules } = this.#options
    if (mechanism === 'OAUTHBEARER') return claimRules == null || fitsRules(login, claimRules)
    return this.#options.users().get(userOf(principal) ?? '') !== undefined
  }

  #scram(mechanism: ScramMechanism, place: ClientOrigin): SaslExchange {
    let user = ''
    const server = new ScramServer({
      mechanism,
      nonce: this.#nonce(),
      credential: name => {
        user = name
        return this.#options.users().get(name)?.credentials[mechanism] ?? this.#madeUp(name, mechanism)
      },
    })
    const challenge = async (message: Buffer) => ({ toClient: server.challenge(message), login: null })
    const conclude = async (message: Buffer) => {
      const { user, toClient } = server.conclude(message)
      return { toClient, login: this.#loggedIn(user, mechanism, place) }
    }
    let isChallenged = false
    return {
      next: message => {
        // Only the second message is throttled. The first tests no password, and only names the user.
        if (isChallenged) return this.#braked(place, mechanism, user, () => conclude(message))
        isChallenged = true
        return this.#free(place, mechanism, () => challenge(message))
      },
    }
  }

  #nonce(): string {
    if (this.#chance.length === 0) this.#chance = this.#options.random.bytes(nonceBytes * noncesDrawn)
    const nonce = this.#chance.toString('base64url', 0, nonceBytes)
    this.#chance = this.#chance.subarray(nonceBytes)
    return nonce
  }

  #plain(message: Buffer, place: ClientOrigin) {
    const check = async () => ({
      toClient: Buffer.alloc(0),
      login: await this.#checkPassword(readPlain(message), place),
    })
    return this.#braked(place, 'PLAIN', userInPlain(message), check)
  }

  #bearer(message: Buffer, place: ClientOrigin) {
    const check = async () => ({
      toClient: Buffer.alloc(0),
      login: await this.#checkToken(readBearer(message)),
    })
    return this.#free(place, 'OAUTHBEARER', check)
  }

  /**
   * Runs a password check through the authentication throttle. A user who has authenticated from this address before
   * skips the throttle's queue, unless that user name has had many failures. A failure has the same message and timing
   * either way. `user` is empty if the attempt names no user.
   */
  #braked<Result extends Login | SaslStep>(
    place: ClientOrigin,
    mechanism: SaslMechanism,
    user: string,
    login: () => Promise<Result>,
  ): Promise<Result> {
    const { address } = place
    const mark = user && markOf(user)
    const isRegular = user !== '' && this.#regulars.get(regularOf(place, user)) === true
    const isAtOnce = isRegular && !this.#brakes.isGuessed(address, mark)
    return this.#told(place, mechanism, user, this.#brakes.check({ address, user: mark, isAtOnce }, login))
  }

  /** Runs an unthrottled check that cannot be a password guess: SCRAM's first message, or a signed token. */
  #free<Result extends Login | SaslStep>(
    place: ClientOrigin,
    mechanism: string,
    login: () => Promise<Result>,
  ): Promise<Result> {
    return this.#told(place, mechanism, '', this.#brakes.checkUnthrottled(login))
  }

  async #told<Result extends Login | SaslStep>(
    { address }: ClientOrigin,
    mechanism: string,
    user: string,
    check: Promise<Result>,
  ): Promise<Result> {
    const { onAttempt, onRefusal, users } = this.#options
    try {
      const result: Login | SaslStep = await check
      const login = 'login' in result ? result.login : result
      if (login !== null) {
        const { principal, displayName, groups } = login
        onAttempt?.({ address, mechanism, principal, displayName, groups, cause: null })
      }
      return result as Result
    } catch (error) {
      const refusal = error instanceof AuthenticationFailed ? error : uncheckable(error)
      const principal = users().get(user) === undefined ? null : principalOf(user)
      onAttempt?.({ address, mechanism, principal, ...refusal.person, cause: causeOf(refusal, principal !== null) })
      onRefusal?.(address, refusal.message)
      throw refusal
    }
  }

  #loggedIn(user: string, mechanism: SaslMechanism, place: ClientOrigin): Login {
    this.#regulars.set(regularOf(place, user), true)
    return { principal: principalOf(user), mechanism, expiresAtMs: null }
  }

  async #checkToken(token: string): Promise<Login> {
    const { tokens = null } = this.#options
    if (tokens === null) throw new AuthenticationFailed('Authentication failed: no tokens are taken here')
    return { ...(await tokens.check(token)), mechanism: 'OAUTHBEARER' }
  }

  async #checkPassword({ user, password }: ReturnType<typeof readPlain>, place: ClientOrigin): Promise<Login> {
    if (!place.isPrivate) {
      throw new AuthenticationFailed('Authentication failed: passwords are taken inside TLS only; use SCRAM or TLS')
    }
    const stored = this.#options.users().get(user)
    const known = stored?.credentials
    const mark = hmacOf('sha256', this.#memoryKey, password)
    const name = markOf(user)
    const remembered = this.#remembered.get(name)
    if (remembered !== undefined && remembered.known === known && timingSafeEqual(remembered.mark, mark)) {
      return this.#loggedIn(user, 'PLAIN', place)
    }
    const key = `${name} ${mark.toString('base64')}`
    let check = this.#checks.get(key)
    if (check === undefined || check.known !== known) {
      check = { known, isRight: this.#isRight(user, password, stored, place) }
      this.#checks.set(key, check)
    }
    try {
      if (!(await check.isRight) || known === undefined) throw wrongPassword
    } finally {
      if (this.#checks.get(key) === check) this.#checks.delete(key)
    }
    this.#remembered.set(name, { known, mark })
    return this.#loggedIn(user, 'PLAIN', place)
  }

  /** Verifies a password. For an unknown user the check takes just as long, and its result is meaningless. */
  async #isRight(user: string, password: string, known: KnownUser | undefined, place: ClientOrigin) {
    const { credentials, earlierPassword } = known ?? this.#example()
    const mechanism = scramMechanisms.find(one => one in credentials && one !== earlierPassword) ?? 'SCRAM-SHA-256'
    const credential = known?.credentials[mechanism] ?? this.#madeUp(user, mechanism)
    const salted = await this.#hashInTurn(place, () => saltPassword(mechanism, password, credential))
    return timingSafeEqual(credentialOf(mechanism, salted, credential).storedKey, credential.storedKey)
  }

  async #hashInTurn({ address }: ClientOrigin, hash: () => Promise<Buffer>): Promise<Buffer> {
    const fromThere = this.#waiting.get(address) ?? 0
    // Addresses with recent failures may fill only half of the hashing queue, so that many guessing addresses leave
    // capacity for the others.
    const hasFailed = this.#brakes.hasFailed(address)
    const waitingMax = hasFailed ? hashingMax / 2 : hashingMax
    if (this.#waitingCount >= waitingMax || fromThere >= (hasFailed ? hashingPerGuesserMax : hashingPerAddressMax))
      throw new AuthenticationBusy('Too many logins at once; try again later')
    this.#waitingCount++
    this.#waiting.set(address, fromThere + 1)
    const turn = this.#hashing.then(hash)
    this.#hashing = turn.catch(() => {})
    try {
      return await turn
    } finally {
      this.#waitingCount--
      const left = (this.#waiting.get(address) ?? 1) - 1
      if (left > 0) this.#waiting.set(address, left)
      else this.#waiting.delete(address)
    }
  }

  /**
   * Builds a realistic fake credential for a user who has none. It is derived from another user's keys, which only the
   * nodes know. It is therefore stable over time and the same on every node.
   */
  #madeUp(user: string, mechanism: ScramMechanism): ScramCredential {
    const example = this.#example().credentials
    const model = example[mechanism] ?? Object.values(example)[0]
    const make = (what: string, length: number) =>
      hmacOf('sha512', model?.serverKey ?? this.#memoryKey, `${what} of ${user}`).subarray(0, length)
    return {
      salt: make('salt', Math.min(model?.salt.length ?? 32, 64)),
      iterations: model?.iterations ?? iterationsMin,
      storedKey: make('storedKey', keyLengthOf(mechanism)),
      serverKey: make('serverKey', keyLengthOf(mechanism)),
    }
  }

  /** The first user, as the model for fake credentials. */
  #example(): KnownUser {
    const [first] = this.#options.users().values()
    return first ?? { credentials: {} }
  }
}

/**
 * The cause of a failed authentication, in more detail than the client gets. For a token, it adds the validator's error
 * code and the claim, if any.
 */
function causeOf(refusal: AuthenticationFailed, isUser: boolean): string {
  if (/invalid (username|credentials)/i.test(refusal.message)) return isUser ? 'wrong password' : 'unknown user'
  const { code, claim } = (refusal.cause ?? {}) as { readonly code?: string; readonly claim?: string }
  const text = refusal.message.replace(/^Authentication failed: /, '')
  return code === undefined ? text : `${text} (${code}${claim === undefined ? '' : `, claim ${claim}`})`
}

/**
 * Turns an unexpected error into a retriable failure of this one authentication, so that the broker keeps running. The
 * error's message is omitted, because it may quote a password or a token.
 */
function uncheckable(cause: unknown): AuthenticationBusy {
  const { code, name } = (cause ?? {}) as NodeJS.ErrnoException
  return new AuthenticationBusy(`The credentials could not be checked (${code ?? name}); try again later`, { cause })
}

/**
 * Hashes a user name into a cache key. The hash is short, and does not keep the request in memory, as a slice of the
 * request's string would in V8.
 */
const markOf = (name: string) => hash('sha256', name, 'base64')
/** The key in `#regulars` for a user and an address. */
const regularOf = ({ address }: ClientOrigin, user: string) => markOf(`${user} at ${address}`)
