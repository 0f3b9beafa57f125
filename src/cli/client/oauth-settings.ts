/** The OAUTHBEARER settings of a client properties file, under the names of Kafka, librdkafka and Strimzi. */
import { fileURLToPath } from 'node:url'
import { decodeText } from '../../base/text-file.ts'
import { jaasForm, parseJaas } from '../../server/settings/jaas.ts'
import { say } from '../terminal/say.ts'
import { type ClientFile, pathIn, readBytes, tlsIn } from './client-tls.ts'
import { requestToken, runTokenCommand } from './oauth/sources.ts'
import { type TokenSource, Tokens } from './oauth/tokens.ts'

export interface TokenLogin {
  readonly mechanism: 'OAUTHBEARER'
  readonly username?: undefined
  readonly tokens: Tokens
  /** Each is `NAME=VALUE`. */
  readonly extensions: readonly string[]
}

const prefix = 'sasl.oauthbearer.'
const urlSetting = `${prefix}token.endpoint.url`
export const commandSetting = 'tidelog.oauthbearer.token.command'

export function oauthIn(file: ClientFile): TokenLogin {
  const modules = parseJaas(file.find('sasl.jaas.config') ?? '')
  if (modules === null) throw file.wrong(`sasl.jaas.config ${jaasForm}`)
  const jaas = modules[0]?.options ?? new Map<string, string>()
  const extensions = [
    ...[...jaas].flatMap(pair => /^(?:extension_|oauth\.sasl\.extension\.)(.*)/s.exec(pair.join('='))?.[1] ?? []),
    ...(file.find(`${prefix}extensions`)?.split(/\s*,\s*/) ?? []),
  ]
  if (!extensions.every(one => /^(?!auth=)[A-Za-z]+=[ -~]+$/.test(one)))
    throw file.wrong('a SASL extension must be NAME=VALUE, with a name of letters other than auth')
  return { mechanism: 'OAUTHBEARER', tokens: new Tokens(sourceIn(file, jaas), say), extensions }
}

function sourceIn(file: ClientFile, jaas: ReadonlyMap<string, string>): TokenSource {
  const { find, wrong } = file
  const timeoutMs = Number(find('sasl.login.read.timeout.ms') ?? 30_000)
  if (!(Number.isInteger(timeoutMs) && timeoutMs > 0 && timeoutMs < 2 ** 31))
    throw wrong('sasl.login.read.timeout.ms must be a number of milliseconds')
  const command = find(commandSetting)
  if (command !== undefined) return { name: commandSetting, read: () => runTokenCommand(command, timeoutMs) }

  const location = find(urlSetting) ?? jaas.get('oauth.token.endpoint.uri') ?? ''
  const url = URL.parse(location)
  if (url?.protocol === 'file:' && url.host === '') {
    const path = /^file:\//i.test(location) ? fileURLToPath(url) : pathIn(file, location.slice('file:'.length))
    return { name: path, read: async () => decodeText(readBytes(path), path) }
  }
  if (url === null || !/^https?:$/.test(url.protocol))
    throw wrong(`OAUTHBEARER needs ${urlSetting}=https://… or file:PATH, or ${commandSetting}`)

  const credential = (part: string, inJaas: string) => {
    const name = `${prefix}client.credentials.client.${part}`
    const value = find(name, `${prefix}client.${part}`) ?? jaas.get(inJaas) ?? jaas.get(`oauth.client.${part}`)
    if (value) return value
    throw wrong(`${urlSetting} needs ${name}, or ${inJaas} in sasl.jaas.config; other grants need ${commandSetting}`)
  }
  const scope = find(`${prefix}scope`) ?? jaas.get('scope') ?? jaas.get('oauth.scope')
  const audience = jaas.get('oauth.audience')
  const client = {
    url,
    id: credential('id', 'clientId'),
    secret: credential('secret', 'clientSecret'),
    isEncoded: find(`${prefix}header.urlencode`)?.toLowerCase() === 'true',
    parameters: { ...(scope && { scope }), ...(audience && { audience }) },
  }
  // As in Kafka, the provider has TLS settings of its own: the brokers' private CA has seldom signed its certificate.
  const settings = new Map(Array.from(jaas, ([name, value]) => [name.replace(/^oauth\./, ''), value]))
  for (const name of ['ca.location', 'ca.pem']) settings.set(`ssl.${name}`, find(`https.${name}`) ?? '')
  const ofProvider: ClientFile = {
    ...file,
    settings,
    find: (...names) => names.map(one => settings.get(one)).find(Boolean),
  }
  return { name: url.origin + url.pathname, read: () => requestToken({ ...client, tls: tlsIn(ofProvider) }, timeoutMs) }
}
