/**
 * Reads the SASL and TLS settings with which commands connect. They come from a Kafka client properties file
 * (`--client-config FILE` or the variable TIDELOG_CLIENT_CONFIG), the same file that Kafka's tools take with
 * `--command-config`. librdkafka's setting names work too. Other settings in the file are meant for applications and
 * are ignored.
 */
import type { ConnectionOptions } from 'node:tls'
import { type Command, Option } from 'commander'
import { exitCodes } from '../../base/errors.ts'
import { decodeText } from '../../base/text-file.ts'
import { parseConfigFile } from '../../server/settings/config-file.ts'
import type { Findings } from '../../server/settings/given-setting.ts'
import { jaasForm, parseJaas } from '../../server/settings/jaas.ts'
import { isSaslProtocol, securityProtocols, usesTls } from '../../server/settings/kafka-listeners.ts'
import { CliError, noteCredentials } from '../terminal/failure.ts'
import { type ClientFile, readBytes, tlsIn } from './client-tls.ts'
import { securityOfVariables } from './login-variables.ts'
import { commandSetting, oauthIn, type TokenLogin } from './oauth-settings.ts'

export interface PasswordLogin {
  readonly mechanism: 'SCRAM-SHA-512' | 'SCRAM-SHA-256' | 'PLAIN'
  readonly username: string
  readonly password: string
}

export type Sasl = PasswordLogin | TokenLogin

export interface ClientSecurity {
  readonly tls?: ConnectionOptions
  readonly sasl?: Sasl
}

let given: string | undefined
let read: { readonly path: string; readonly text: string } | null = null
let known: ClientSecurity | null = null

/** Reads the file on first use and only once, because it may be a pipe. Returns null if no file is given. */
export function givenFile(): typeof read {
  const path = given ?? process.env['TIDELOG_CLIENT_CONFIG']
  if (path) read ??= { path, text: decodeText(readBytes(path), path) }
  return read
}

export function clientSecurity(): ClientSecurity {
  const file = givenFile()
  known ??= file === null ? securityOfVariables(process.env) : securityIn(file.path, file.text)
  return known
}

/** Advice to append to a refused login. People change a mounted Secret, and expect the password to follow. */
export function mountedLoginAdvice(): string {
  const { TIDELOG_CLIENT_USER: inline, TIDELOG_CLIENT_USER_FILE: path } = process.env
  if (inline || !path || givenFile() !== null) return ''
  return `; a change of ${path} changes no password: run 'tidelog user password NAME' with TIDELOG_CLIENT_USER=NAME:OLD_PASSWORD`
}

/** `clientSecurity()` for a Kafka connection. Errors then no longer advise to add credentials that it has. */
export function kafkaSecurity(): ClientSecurity {
  const security = clientSecurity()
  if ((security.sasl ?? security.tls?.cert) !== undefined) noteCredentials()
  return security
}

/** Changes the login of later connections. */
export function logInAs(sasl: Sasl): void {
  known = { ...clientSecurity(), sasl }
}

/** Null for another mechanism. Call it before connecting, so that a slow provider does not count as a silent broker. */
export async function tokenOf(sasl: Sasl | undefined): Promise<string | null> {
  return sasl?.mechanism === 'OAUTHBEARER' ? (await sasl.tokens.current()).text : null
}

/** Reads a file of a link. `brokers` is undefined if it has no `bootstrap.servers`. */
export function readClientFile(path: string): {
  readonly security: ClientSecurity
  readonly brokers: string | undefined
} {
  const text = decodeText(readBytes(path), path)
  return { security: securityIn(path, text), brokers: bootstrapServersIn(path, text) }
}

/** A `PROTOCOL://` prefix is ignored, as in Kafka's clients. */
function bootstrapServersIn(path: string, text: string): string | undefined {
  return parseClientFile(path, text)
    .find('bootstrap.servers')
    ?.replaceAll(/[\w-]+:\/\//g, '')
}

/** Uses the file's `bootstrap.servers` if neither `--brokers` nor TIDELOG_BROKERS is given. */
function useBootstrapServers(command: Command): void {
  const source = command.getOptionValueSource('brokers')
  const isUnset = source === 'default' || (source === 'env' && !process.env['TIDELOG_BROKERS'])
  const file = isUnset ? givenFile() : null
  const servers = file && bootstrapServersIn(file.path, file.text)
  if (servers) command.setOptionValueWithSource('brokers', servers, 'config')
}

/** The Authorization header of HTTP requests, or null if no SASL credentials are configured. */
export async function httpAuthorization(): Promise<string | null> {
  const { sasl } = clientSecurity()
  if (sasl === undefined) return null
  return sasl.mechanism === 'OAUTHBEARER'
    ? `Bearer ${await tokenOf(sasl)}`
    : `Basic ${Buffer.from(`${sasl.username}:${sasl.password}`).toString('base64')}`
}

/** Adds `--client-config` to every command that connects to a broker. */
export function takeClientConfig(command: Command): void {
  for (const each of command.commands) takeClientConfig(each)
  if (!command.options.some(({ long }) => long === '--brokers')) return
  command.hook('preAction', useBootstrapServers)
  const option = new Option('--client-config <FILE>', 'a Kafka client properties file with SASL and TLS settings')
  const kafkas = new Option('--command-config <FILE>').hideHelp()
  kafkas.attributeName = () => option.attributeName()
  for (const each of [option, kafkas]) {
    command.addOption(
      each.argParser(path => {
        given = path
        return path
      }),
    )
  }
}

export function securityIn(path: string, text: string): ClientSecurity {
  const file = parseClientFile(path, text)
  const asked = (file.find('security.protocol') ?? 'PLAINTEXT').toUpperCase()
  const protocol = securityProtocols.find(each => each === asked)
  if (protocol === undefined) throw file.wrong(`security.protocol must be one of ${securityProtocols.join(', ')}`)
  return {
    ...(usesTls(protocol) && { tls: tlsIn(file) }),
    ...(isSaslProtocol(protocol) && { sasl: saslIn(file) }),
  }
}

function parseClientFile(path: string, text: string): ClientFile {
  const findings: Findings = { errors: [], warnings: [] }
  const settings = new Map(parseConfigFile(path, Buffer.from(text), findings).map(each => [each.name, each.text]))
  if (findings.errors.length > 0) throw new CliError(exitCodes.usage, findings.errors.join(' '))
  const wrong = (sentence: string) => new CliError(exitCodes.usage, `${path}: ${sentence}`)
  const find = (...names: readonly string[]) => {
    const name = names.find(each => settings.get(each))
    const value = name === undefined ? undefined : settings.get(name)
    if (settings.has('config.providers') && /\$\{\w+:.*\}/.test(value ?? ''))
      throw wrong(`${name} has a placeholder, and config.providers is not supported; write the value itself`)
    return value
  }
  return { path, settings, find, wrong }
}

function saslIn(file: ClientFile): Sasl {
  const { find, wrong } = file
  const asked = find('sasl.mechanism', 'sasl.mechanisms') ?? 'SCRAM-SHA-512'
  if (asked.toUpperCase() === 'OAUTHBEARER') return oauthIn(file)
  if (asked === 'AWS_MSK_IAM')
    throw wrong(`for IAM, set sasl.mechanism=OAUTHBEARER, and ${commandSetting} to a command that prints MSK's token`)
  const mechanism = (['SCRAM-SHA-512', 'SCRAM-SHA-256', 'PLAIN'] as const).find(each => each === asked.toUpperCase())
  if (mechanism === undefined)
    throw wrong(`sasl.mechanism=${asked} is not supported; use SCRAM-SHA-512, SCRAM-SHA-256, PLAIN or OAUTHBEARER`)
  const inJaas = (name: string) => {
    const jaas = find('sasl.jaas.config')
    if (jaas === undefined) return undefined
    const modules = parseJaas(jaas)
    if (modules === null) throw wrong(`sasl.jaas.config ${jaasForm}`)
    const value = modules[0]?.options.get(name)
    if (value !== undefined) return value
    const hint = jaas.endsWith(';') ? '' : '; end each of its lines but the last with a backslash'
    throw wrong(`sasl.jaas.config has no ${name}${hint}`)
  }
  const username = find('sasl.username') ?? inJaas('username')
  const password = find('sasl.password') ?? inJaas('password')
  if (username === undefined || password === undefined) {
    throw wrong('SASL needs a user and a password: sasl.username and sasl.password, or sasl.jaas.config')
  }
  return { mechanism, username, password }
}
