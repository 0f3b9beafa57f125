/** Checks the arguments of `connect()`, and fills in the defaults. */
import { TidelogError } from '../../../base/errors.ts'
import { codecs } from '../../../io/compute.ts'
import { checkOptions, durationMs, oneOf, wholeNumber } from '../../shared/arguments.ts'
import type { Address } from '../api/host.ts'
import type { ConnectOptions } from '../api/types.ts'
import { shortName } from './arguments.ts'

export type Settings = ReturnType<typeof checkedOptions> & { readonly seeds: readonly Address[] }

/** Strongest first. */
export const passwordMechanisms = ['SCRAM-SHA-512', 'SCRAM-SHA-256', 'PLAIN'] as const

const names = [
  ...['clientId', 'tls', 'user', 'password', 'mechanism', 'token', 'tokenExtensions', 'acks', 'compression'],
  ...['bufferBytes', 'timeoutMs', 'requestTimeoutMs', 'transactionalId', 'transactionTimeoutMs', 'onError'],
  ...['requestBytes', 'rack', 'logger'],
] satisfies string[]

/** Options of other clients, and what to use instead. */
const foreignNames: Readonly<Record<string, string>> = {
  ssl: 'tls',
  sasl: 'user and password, or token',
  username: 'user',
  brokers: 'the first argument',
}

/** Throws `CONFIG`. */
export function settingsOf(brokers: string | readonly string[], options: ConnectOptions): Settings {
  try {
    return { seeds: addressesOf(brokers), ...checkedOptions(options) }
  } catch (error) {
    throw error instanceof TidelogError ? new TidelogError('CONFIG', error.message) : error
  }
}

const wrong = (message: string) => new TidelogError('CONFIG', message)

export function checkedOptions(options: ConnectOptions) {
  checkOptions(options, names, 'connect()', foreignNames)
  const { clientId = 'tidelog-kafka', tls = false, acks = 'all', onError, rack, logger } = options
  if (typeof clientId !== 'string' || Buffer.byteLength(clientId) > 1000) {
    throw wrong('clientId must be a string of at most 1,000 bytes.')
  }
  if (typeof tls !== 'boolean' && (typeof tls !== 'object' || tls === null)) {
    throw wrong('tls must be true, false, or an object with the options of tls.connect.')
  }
  if (acks !== 'all' && acks !== 1) throw wrong("acks must be 'all' or 1.")
  if (onError !== undefined && typeof onError !== 'function') throw wrong('onError must be a function.')
  if (logger !== undefined && [logger?.debug, logger?.info, logger?.warn].some(one => typeof one !== 'function'))
    throw wrong('logger must have the functions debug, info and warn, as console does.')
  const { transactionalId = null, transactionTimeoutMs } = options
  if (transactionalId === null && transactionTimeoutMs !== undefined)
    throw wrong('transactionTimeoutMs needs a transactionalId.')
  if (transactionalId !== null && acks !== 'all') throw wrong("Transactions need acks: 'all'.")
  const requestTimeoutMs = Math.min(durationMs('requestTimeoutMs', options.requestTimeoutMs ?? 30_000, 1), 2 ** 30)
  return {
    transactionalId: transactionalId === null ? null : shortName('transactional id', transactionalId),
    transactionTimeoutMs: wholeNumber('transactionTimeoutMs', transactionTimeoutMs ?? 60_000, 100, 2 ** 31 - 1),
    clientId,
    hasTls: tls !== false,
    credentials: credentialsOf(options),
    isIdempotent: acks === 'all',
    compression: oneOf('compression', options.compression ?? 'none', codecs),
    bufferBytes: wholeNumber('bufferBytes', options.bufferBytes ?? 32 << 20, 1024),
    // Azure Event Hubs closes a connection at 1,046,528 bytes.
    requestBytes: wholeNumber('requestBytes', options.requestBytes ?? 1_000_000, 16 << 10),
    timeoutMs: durationMs('timeoutMs', options.timeoutMs ?? 120_000, 1),
    requestTimeoutMs,
    // Shorter, because the client may have other brokers to try.
    connectTimeoutMs: requestTimeoutMs / 3,
    rack: rack === undefined ? null : shortName('rack', rack),
    onError,
    logger,
  }
}

export type Credentials = NonNullable<ReturnType<typeof credentialsOf>>

function credentialsOf({ user, password, mechanism, token, tokenExtensions }: ConnectOptions) {
  const hasPassword = user !== undefined || password !== undefined || mechanism !== undefined
  if (token === undefined && tokenExtensions !== undefined) throw wrong('tokenExtensions needs a token.')
  if (token !== undefined) {
    if (hasPassword) throw wrong('Give either a token, or user and password.')
    if (typeof token !== 'string' && typeof token !== 'function') throw wrong('token must be a string or a function.')
    const extensions = Object.entries(tokenExtensions ?? {}).map(([name, value]) => `${name}=${value}`)
    if (extensions.some(pair => !/^(?!auth=)[A-Za-z]+=[\x20-\x7e]+$/.test(pair))) {
      throw wrong('The names in tokenExtensions must be letters, and the values printable ASCII.')
    }
    return { token, extensions }
  }
  if (!hasPassword) return null
  if (!isLoginText(user) || !(typeof password === 'function' || isLoginText(password)))
    throw wrong('user and password must both be strings that are not empty. password may also be a function.')
  return { user, password, mechanism: mechanism && oneOf('mechanism', mechanism, passwordMechanisms) }
}

export const isLoginText = (text: unknown): text is string =>
  typeof text === 'string' && text !== '' && !text.includes('\0')

/** The option whose function gives the secret, if there is one. */
export function secretFunctionOf(credentials: Credentials | null): 'token' | 'password' | undefined {
  return (['token', 'password'] as const).find(name => typeof credentials?.[name] === 'function')
}

function addressesOf(brokers: unknown): Address[] {
  const list: unknown[] = [brokers].flat()
  const texts = list.flatMap(one => (typeof one === 'string' ? one.split(/[,\s]+/).filter(Boolean) : []))
  if (texts.length === 0 || list.some(one => typeof one !== 'string')) {
    throw wrong("connect() needs the address of at least one broker, as in connect('localhost:9092').")
  }
  return texts.map(text => {
    // The message leaves out the text, which may hold a password.
    if (/:\/\/|@/.test(text))
      throw wrong('The address of a broker is host:port, not a URL. Use the options tls and user.')
    const [, bracketed, name, port = '9092'] = /^(?:\[([\w:.%]+)\]|([^:/[\]'"]+))(?::(\d+))?$/.exec(text) ?? []
    const host = bracketed ?? name
    if (host !== undefined && Number(port) >= 1 && Number(port) <= 65_535) return { host, port: Number(port) }
    throw wrong(`${text} is not the address of a broker. Write host:port, or [address]:port for IPv6.`)
  })
}
