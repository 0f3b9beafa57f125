/**
 * Parses an OAUTHBEARER message (RFC 7628): `n,,` followed by attributes, each terminated by the byte 0x01. One
 * attribute is `auth=Bearer <token>`.
 */
import { AuthenticationFailed } from './authentication.ts'

const separator = String.fromCharCode(1)

/** The token in the client's message. Throws `AuthenticationFailed`. */
export function readBearer(message: Buffer): string {
  const [header = '', ...attributes] = message.toString('latin1').split(separator)
  const given = attributes.find(attribute => attribute.startsWith('auth='))
  const token = /^auth=Bearer +([\w.~+/=-]+)$/i.exec(given ?? '')?.[1]
  if (token === undefined || !/^n,(a=[^,]*)?,$/.test(header)) {
    throw new AuthenticationFailed('Authentication failed: there is no bearer token')
  }
  return token
}

/** The warning that the broker logs if it accepts OAuth tokens but has no expected audience configured. */
export const anyAudience = {
  code: 'ANY_AUDIENCE',
  message: 'tokens that were issued for other applications are accepted; set sasl.oauthbearer.expected.audience',
} as const
