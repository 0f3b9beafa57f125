/**
 * Builds shell commands that produce and consume a first record through one listener. Secrets and file paths are left
 * as shell variables.
 */
import type { ClientListener } from '../../server/http/cluster/types.ts'

export type Tool = 'tidelog' | 'kcat'

export interface Client {
  readonly listener: ClientListener
  /** The host by which the browser reached this node. */
  readonly pageHost: string
  readonly user: string | null
  /** What the topic's name must begin with, for a tenant's user. */
  readonly prefix?: string
  /** The command that runs tidelog's CLI in this installation. */
  readonly command: string
}

export interface FirstLines {
  /** The shell variables that the user must set first, each with its meaning. */
  readonly variables: readonly (readonly [name: string, meaning: string])[]
  readonly produce: string
  readonly consume: string
}

export const firstTopic = 'hello'

const passwordMechanisms = ['SCRAM-SHA-512', 'SCRAM-SHA-256', 'PLAIN']

/** Returns null for a listener that accepts only OAuth tokens. */
export function firstLines(tool: Tool, { listener, pageHost, user, command, prefix = '' }: Client): FirstLines | null {
  const { tls, clientCertificate, mechanisms, port } = listener
  const mechanism = passwordMechanisms.find(one => mechanisms.includes(one))
  if (mechanisms.length > 0 && mechanism === undefined) return null
  const variables: [string, string][] = []
  const settings: string[] = []
  const fromVariable = (setting: string, name: string, meaning: string) => {
    variables.push([name, meaning])
    settings.push(`${setting}=$${name}`)
  }
  if (tls || mechanism) settings.push(`security.protocol=${mechanism ? 'SASL_' : ''}${tls ? 'SSL' : 'PLAINTEXT'}`)
  if (mechanism) {
    settings.push(`sasl.mechanism=${mechanism}`)
    // Write the user name into the command only if it needs no quoting, because quoting differs for each tool.
    if (user !== null && /^[\w.@-]+$/.test(user)) settings.push(`sasl.username=${user}`)
    else fromVariable('sasl.username', 'KAFKA_USER', 'your user name')
    fromVariable('sasl.password', 'KAFKA_PASSWORD', 'your password')
  }
  if (tls) fromVariable('ssl.ca.location', 'CA_FILE', 'the PEM file of the CA that signed the broker’s certificate')
  if (clientCertificate) {
    fromVariable('ssl.certificate.location', 'CERT_FILE', 'your client certificate')
    fromVariable('ssl.key.location', 'KEY_FILE', 'its private key')
  }
  const host = listener.host ?? pageHost.replace(/^\[|\]$/g, '')
  const address = shellWord(`${host.includes(':') ? `[${host}]` : host}:${port}`)
  const record = `echo 'the sea is calm tonight' |`
  if (tool === 'kcat') {
    const options = settings.map(setting => ` \\\n  -X "${setting}"`).join('')
    const kcat = (action: string) => `kcat -b ${address} -t ${prefix}${firstTopic} ${action}${options}`
    return { variables, produce: `${record} ${kcat('-P')}`, consume: kcat('-C -e -q') }
  }
  const isPlain = settings.length === 0
  const file = isPlain ? '' : `(umask 077; cat > ${firstTopic}.properties) <<END\n${settings.join('\n')}\nEND\n`
  const options = `${prefix}${firstTopic} -b ${address}${isPlain ? '' : ` --client-config ${firstTopic}.properties`}`
  return {
    variables,
    produce: `${file}${record} ${command} produce --create ${options}`,
    consume: `${command} consume ${options}`,
  }
}

export const shellWord = (word: string) => (/^[\w.:-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`)
