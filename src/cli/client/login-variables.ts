/**
 * Reads a command's credentials from environment variables instead of a client properties file. A container has its
 * user and CA certificate as mounted files, and cannot turn them into a properties file.
 */
import { existsSync } from 'node:fs'
import { exitCodes } from '../../base/errors.ts'
import { decodeText } from '../../base/text-file.ts'
import { readFirstUser } from '../../server/settings/first-user.ts'
import { trustAnchors } from '../../server/tls/trust-anchors.ts'
import { CliError } from '../terminal/failure.ts'
import { readBytes } from './client-tls.ts'

export function securityOfVariables(environment: NodeJS.ProcessEnv) {
  const [inline, file, ca] = ['USER', 'USER_FILE', 'TLS_CA'].map(name => {
    const place = `TIDELOG_CLIENT_${name}`
    const text = environment[place]
    return text ? { name, text, place } : undefined
  })
  // The error omits the variable's value, which may be the credentials instead of a path.
  if (!inline && file && !existsSync(file.text))
    throw new CliError(exitCodes.notFound, `the file that ${file.place} names cannot be read`)
  const errors: string[] = []
  const user = readFirstUser(inline, file, readBytes, errors, 'the user')
  if (errors.length > 0) throw new CliError(exitCodes.usage, errors.join(' '))
  return {
    ...(ca && { tls: { ca: authoritiesAt(ca.text, ca.place) } }),
    ...(user && { sasl: { mechanism: 'SCRAM-SHA-512', username: user.name, password: user.password } as const }),
  }
}

function authoritiesAt(path: string, variable: string) {
  const pem = decodeText(readBytes(path), path)
  if (pem.includes('CERTIFICATE-----')) return trustAnchors(pem)
  throw new CliError(exitCodes.usage, `${variable}: ${path} contains no certificate in PEM`)
}
