/**
 * The `ssl.*` settings of a Kafka client properties file. Certificates and keys are PEM, inline or in files. Other
 * formats are refused with an error that shows the command to convert them.
 */
import { createPrivateKey } from 'node:crypto'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import type { ConnectionOptions } from 'node:tls'
import { exitCodes } from '../../base/errors.ts'
import { decodeText } from '../../base/text-file.ts'
import { pemFrom } from '../../server/settings/tls-settings.ts'
import { trustAnchors } from '../../server/tls/trust-anchors.ts'
import { CliError } from '../terminal/failure.ts'

export interface ClientFile {
  readonly path: string
  /** The file's settings by name. A value may be empty. */
  readonly settings: ReadonlyMap<string, string>
  /** Returns the value of the first of these settings that is not empty. */
  find(...names: readonly string[]): string | undefined
  wrong(sentence: string): CliError
}

/**
 * The setting names, Kafka's and librdkafka's, for the CA, the certificate and the key. The first one that is set is
 * used.
 */
const parts = {
  ca: ['ssl.truststore.location', 'ssl.ca.location', 'ssl.truststore.certificates', 'ssl.ca.pem'],
  cert: ['ssl.certificate.location', 'ssl.keystore.certificate.chain', 'ssl.certificate.pem', 'ssl.keystore.location'],
  key: ['ssl.key.location', 'ssl.keystore.key', 'ssl.key.pem', 'ssl.keystore.location'],
} as const
type Part = keyof typeof parts

export function tlsIn(file: ClientFile): ConnectionOptions {
  const [ca, key, cert] = (['ca', 'key', 'cert'] as const).map(part => pemIn(file, part))
  const passphrase = file.find('ssl.key.password')
  if (key !== undefined && cert === undefined) throw file.wrong('there is a key and no certificate for it')
  if (cert !== undefined && key === undefined) throw file.wrong('there is a certificate and no key for it')
  try {
    if (key !== undefined) createPrivateKey({ key, passphrase: passphrase ?? '' })
  } catch {
    throw file.wrong(`the private key cannot be read${key?.includes('ENCRYPTED') ? '; check ssl.key.password' : ''}`)
  }
  const checksNames = !/^(none)?$/i.test(file.settings.get('ssl.endpoint.identification.algorithm') ?? 'https')
  return {
    ...(ca !== undefined && { ca: trustAnchors(ca) }),
    ...(cert !== undefined && key !== undefined && { cert, key }),
    ...(passphrase !== undefined && { passphrase }),
    ...(!checksNames && { checkServerIdentity: () => undefined }),
  }
}

function pemIn(file: ClientFile, part: Part): string | undefined {
  const name = parts[part].find(each => file.find(each) !== undefined)
  if (name === undefined) return undefined
  const value = file.find(name) as string
  const pem = name.endsWith('.location') ? pemAt(file, name, value, part) : pemFrom(value)
  if (pem.includes(part === 'key' ? 'PRIVATE KEY-----' : 'CERTIFICATE-----')) return pem
  throw file.wrong(`${name} contains no ${part === 'key' ? 'private key' : 'certificate'} in PEM`)
}

/**
 * A relative path is resolved against the directory of the properties file. If no file is there, it
 * is resolved against the working directory, as in Kafka's tools.
 */
export function pathIn(file: ClientFile, location: string): string {
  const beside = resolve(dirname(file.path), location)
  return existsSync(beside) || !existsSync(location) ? beside : resolve(location)
}

function pemAt(file: ClientFile, name: string, location: string, part: Part): string {
  const path = pathIn(file, location)
  const bytes = readBytes(path)
  const format = formatOf(bytes)
  if (format === null) return decodeText(bytes, path)
  const converted = part === 'ca' ? 'ca.pem' : name === 'ssl.key.location' ? 'client.key' : 'client.pem'
  const what = format === 'DER' ? 'in DER' : `a ${format} store`
  throw file.wrong(
    `${path} is ${what}, and only PEM is supported; run ${conversion(format, part, `"${path}"`, converted)} and set ${name}=${converted}`,
  )
}

type Format = 'JKS' | 'PKCS12' | 'DER'

/**
 * Detects the format from the first bytes, not from the file name or `ssl.*.type`: since Java 9, keytool writes PKCS12
 * even to a file named `*.jks`.
 */
function formatOf(bytes: Buffer): Format | null {
  const head = bytes.toString('hex', 0, 8)
  if (/^(feedfeed|cececece)/.test(head)) return 'JKS'
  if (/^30(80|81..|82....|83......)020103/.test(head)) return 'PKCS12'
  return /^308[12]/.test(head) ? 'DER' : null
}

function conversion(format: Format, part: Part, from: string, to: string): string {
  if (format === 'DER') return `openssl ${part === 'key' ? 'pkey' : 'x509'} -inform DER -in ${from} -out ${to}`
  if (part === 'ca') return `keytool -list -rfc -keystore ${from} > ${to}`
  if (format === 'PKCS12') return `openssl pkcs12 -in ${from} -nodes -out ${to}`
  const asPkcs12 = `keytool -importkeystore -srckeystore ${from} -destkeystore client.p12 -deststoretype PKCS12`
  return `${asPkcs12} && ${conversion('PKCS12', part, 'client.p12', to)}`
}

/** What pipes have given, by path. A link reads its files again, and a second read of a pipe could block for ever. */
const piped = new Map<string, Buffer>()

export function readBytes(path: string): Buffer {
  try {
    const isPipe = statSync(path, { throwIfNoEntry: false })?.isFile() === false
    const bytes = piped.get(path) ?? readFileSync(path)
    if (isPipe) piped.set(path, bytes)
    return bytes
  } catch (error) {
    throw new CliError(exitCodes.notFound, `${path} cannot be read (${(error as Error).message})`)
  }
}
