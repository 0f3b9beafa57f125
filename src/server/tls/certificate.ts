/**
 * Issues X.509 certificates (RFC 5280) from a private CA, for nodes and clients. They are signed with ECDSA on P-256,
 * which every Kafka client supports. Node provides the keys and signatures, and this file encodes the structure around
 * them. Parsing is left to OpenSSL.
 */
import { createHash, createPublicKey, generateKeyPairSync, type KeyObject, randomBytes, sign } from 'node:crypto'
import { isIP, isIPv4 } from 'node:net'
import { bits, integer, octets, oid, sequence, set, tagged, time, utf8, yes } from './der.ts'

export interface Issued {
  /** PEM. */
  readonly certificate: string
  /** PEM, PKCS #8. */
  readonly key: string
}

export interface CertificateSpec {
  /** The subject's common name. */
  readonly name: string
  /** The host names and addresses at which clients reach the node. Empty for a client certificate. */
  readonly hosts?: readonly string[]
  readonly fromMs: number
  readonly toMs: number
}

/** A CA that can sign certificates: its name and its private key. */
export interface Authority {
  /** The common name of its certificate. */
  readonly name: string
  readonly key: KeyObject
}

/** Creates a CA with a self-signed certificate. */
export function issueAuthority(wish: CertificateSpec): Issued {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  return issued(wish, privateKey, { name: wish.name, key: privateKey }, [
    extension(oids.basicConstraints, sequence(yes), true),
    // keyCertSign and cRLSign.
    extension(oids.keyUsage, bits(Buffer.from([0x06]), 1), true),
  ])
}

/**
 * Issues a certificate. A node's is valid for both server and client authentication, because nodes connect to each
 * other.
 */
export function issue(wish: CertificateSpec, authority: Authority): Issued {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const { hosts = [] } = wish
  const purposes = hosts.length === 0 ? [oids.clientAuth] : [oids.serverAuth, oids.clientAuth]
  return issued(wish, privateKey, authority, [
    extension(oids.basicConstraints, sequence(), true),
    // digitalSignature.
    extension(oids.keyUsage, bits(Buffer.from([0x80]), 7), true),
    extension(oids.extendedKeyUsage, sequence(...purposes.map(oid))),
    ...(hosts.length === 0 ? [] : [extension(oids.subjectAltName, sequence(...hosts.map(hostName)))]),
  ])
}

const oids = {
  ecdsaWithSha256: '1.2.840.10045.4.3.2',
  commonName: '2.5.4.3',
  subjectKeyIdentifier: '2.5.29.14',
  keyUsage: '2.5.29.15',
  subjectAltName: '2.5.29.17',
  basicConstraints: '2.5.29.19',
  authorityKeyIdentifier: '2.5.29.35',
  extendedKeyUsage: '2.5.29.37',
  serverAuth: '1.3.6.1.5.5.7.3.1',
  clientAuth: '1.3.6.1.5.5.7.3.2',
} as const

function issued(
  { name, fromMs, toMs }: CertificateSpec,
  privateKey: KeyObject,
  authority: Authority,
  extensions: readonly Buffer[],
): Issued {
  const algorithm = sequence(oid(oids.ecdsaWithSha256))
  const publicKey = publicKeyOf(privateKey)
  const content = sequence(
    // Version 3, which has extensions.
    tagged(0xa0, integer(Buffer.from([2]))),
    integer(randomBytes(16)),
    algorithm,
    distinguishedName(authority.name),
    sequence(time(fromMs), time(toMs)),
    distinguishedName(name),
    publicKey,
    tagged(
      0xa3,
      sequence(
        ...extensions,
        extension(oids.subjectKeyIdentifier, octets(identifierOf(publicKey))),
        extension(oids.authorityKeyIdentifier, sequence(tagged(0x80, identifierOf(publicKeyOf(authority.key))))),
      ),
    ),
  )
  const signature = sign('sha256', content, authority.key)
  const der = sequence(content, algorithm, bits(signature))
  const lines = der.toString('base64').match(/.{1,64}/g) ?? []
  return {
    certificate: ['-----BEGIN CERTIFICATE-----', ...lines, '-----END CERTIFICATE-----', ''].join('\n'),
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }) as string,
  }
}

const publicKeyOf = (key: KeyObject) => createPublicKey(key).export({ type: 'spki', format: 'der' })
const identifierOf = (publicKey: Buffer) => createHash('sha256').update(publicKey).digest().subarray(0, 20)
const distinguishedName = (name: string) => sequence(set(sequence(oid(oids.commonName), utf8(name))))

function extension(id: string, value: Buffer, isCritical = false): Buffer {
  return sequence(oid(id), ...(isCritical ? [yes] : []), octets(value))
}

function hostName(host: string): Buffer {
  return isIP(host) === 0 ? tagged(0x82, Buffer.from(host, 'latin1')) : tagged(0x87, addressBytes(host))
}

function addressBytes(address: string): Buffer {
  if (isIPv4(address)) return Buffer.from(address.split('.').map(Number))
  // A URL spells a dotted IPv4 tail in hexadecimal groups. It takes no zone, and neither does a certificate.
  const groups = new URL(`http://[${address.split('%')[0]}]`).hostname.slice(1, -1)
  const [head = [], tail = []] = groups.split('::').map(part => part.split(':').filter(Boolean))
  const zeros = Array.from({ length: 8 - head.length - tail.length }, () => '0')
  return Buffer.from([...head, ...zeros, ...tail].map(part => part.padStart(4, '0')).join(''), 'hex')
}
