/** The subject of a certificate as text, in the order of RFC 2253: the most specific part first. */
import type { X509Certificate } from 'node:crypto'
import type { Subject } from '../../security/certificate-names.ts'
import { type DerValue, oidText, readValues } from './der.ts'

/**
 * The attributes that Java writes by keyword in a distinguished name. It writes every other attribute as its OID, and
 * the value as DER in hex.
 */
const keywords: Readonly<Record<string, string>> = {
  '2.5.4.3': 'CN',
  '2.5.4.6': 'C',
  '2.5.4.7': 'L',
  '2.5.4.8': 'ST',
  '2.5.4.9': 'STREET',
  '2.5.4.10': 'O',
  '2.5.4.11': 'OU',
  '0.9.2342.19200300.100.1.1': 'UID',
  '0.9.2342.19200300.100.1.25': 'DC',
}
/** UTF8String, PrintableString, T61String, IA5String, GeneralString and BMPString. Java 17 reads them all as UTF-8. */
const stringTags: ReadonlySet<number> = new Set([0x0c, 0x13, 0x14, 0x16, 0x1b, 0x1e])
const versionTag = 0xa0

/**
 * Returns the certificate's subject as Java formats it and as OpenSSL does. Both are empty for a certificate that has
 * its names only in subjectAltName. Throws if the certificate is not valid DER.
 */
export function subjectOf(certificate: X509Certificate): Subject {
  // For an empty subject Node returns undefined, contrary to its types.
  const lines: string | undefined = certificate.subject
  return { java: javaSpelling(subjectIn(certificate.raw)), openssl: opensslSpelling(lines ?? '') }
}

function subjectIn(certificate: Buffer): DerValue {
  const [signed] = partsOf(readValues(certificate)[0])
  const [, , , , subject] = partsOf(signed).filter(({ tag }) => tag !== versionTag)
  return present(subject)
}

function javaSpelling(name: DerValue): string {
  return partsOf(name)
    .map(relativeName => partsOf(relativeName).map(attributeText).join('+'))
    .toReversed()
    .join(',')
}

function attributeText(attribute: DerValue): string {
  const [type, value] = partsOf(attribute)
  const id = oidText(present(type).content)
  const { tag, content, bytes } = present(value)
  const keyword = keywords[id]
  if (keyword === undefined || !stringTags.has(tag)) return `${keyword ?? id}=#${bytes.toString('hex')}`
  const text = content
    .toString('utf8')
    .replaceAll(/[,=+<>#;"\\]/g, '\\$&')
    .replaceAll('\0', '\\00')
    .replaceAll(/^[ \r]+|(?<![ \r])[ \r]+$/g, blanks => blanks.replaceAll(/[ \r]/g, '\\$&'))
  return `${keyword}=${text}`
}

/**
 * Converts OpenSSL's subject text to the order of RFC 2253. OpenSSL gives a line for each attribute, from the root down
 * (`C=DE\nO=example\nCN=alice`), and already escapes the special characters of RFC 2253.
 */
function opensslSpelling(lines: string): string {
  return lines
    .split('\n')
    .filter(line => line !== '')
    .toReversed()
    .map(line => line.replaceAll(' + ', '+'))
    .join(',')
}

const partsOf = (value: DerValue | undefined) => readValues(present(value).content)

function present(value: DerValue | undefined): DerValue {
  if (value === undefined) throw new RangeError('a part of the certificate is missing')
  return value
}
