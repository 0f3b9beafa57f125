/**
 * SASL/PLAIN (RFC 4616). The user name and the password are sent in cleartext, so it is only for connections that
 * cannot be eavesdropped on.
 */
import { AuthenticationFailed } from './authentication.ts'

/** Reads the client's one message. Throws `AuthenticationFailed`. */
export function readPlain(message: Buffer): { readonly user: string; readonly password: string } {
  const parts = message.toString('utf8').split('\0')
  const [authorizationId = '', user = '', password = ''] = parts
  const isForAnother = authorizationId !== '' && authorizationId !== user
  if (parts.length !== 3 || user === '' || password === '' || isForAnother) throw wrongPassword
  return { user, password }
}

/** The user name in a PLAIN message, even if the rest is malformed. */
export const userInPlain = (message: Buffer) => message.toString('utf8').split('\0')[1] ?? ''

/**
 * Kafka's error for a wrong password, also used for an unknown user. It is created once, because capturing a stack
 * trace is costly.
 */
export const wrongPassword = new AuthenticationFailed('Authentication failed: Invalid username or password')
