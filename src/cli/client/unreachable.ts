/** Turns a failure to connect or authenticate to a broker into an error with advice and an exit code. */
import { exitCodes, systemCode } from '../../base/errors.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import {
  CliError,
  closedLoginAdvice,
  everyError,
  failureOf,
  isConnectionFailure,
  LoginError,
} from '../terminal/failure.ts'

/** A node of a cluster may only be down. A new broker would then take its port, and its clients. */
const noBrokerAdvice =
  'give the address of a running broker with --brokers HOST:PORT, or run tidelog start if you have none yet'

export const credentialsAdvice = 'if it uses SASL or TLS, add --client-config FILE'

export const isConnectionRefused = (error: unknown): boolean =>
  everyError(error).some(each => systemCode(each) === 'ECONNREFUSED')

/** `errors` says why each address failed. A broker with users closes the connection of a client without credentials. */
export function noBrokerResponds(where: string, errors: readonly unknown[] = []): CliError {
  const refusal = errors.map(loginRefusal).find(Boolean)
  if (refusal) return new CliError(exitCodes.denied, `${where}: ${refusal}`)
  const advice = errors.every(isConnectionRefused)
    ? noBrokerAdvice
    : `${credentialsAdvice}; if it runs but is not ready, tidelog health --http HOST:PORT says why; otherwise ${noBrokerAdvice}`
  return new CliError(exitCodes.unreachable, `no broker responds at ${where}; ${advice}`)
}

export function unreachable(addresses: readonly Address[], error: unknown): CliError {
  const where = addresses.map(addressText).join(',')
  const codes = everyError(error).map(each => (each as { code?: unknown }).code)
  if (isConnectionRefused(error))
    return new CliError(exitCodes.unreachable, `no broker listens at ${where}; ${noBrokerAdvice}`)
  if (codes.includes('ENOTFOUND') || codes.includes('EAI_AGAIN')) {
    return new CliError(exitCodes.unreachable, `${where}: no such host; ${noBrokerAdvice}`)
  }
  const refusal = loginRefusal(error) ?? certificateRefusal(error)
  if (refusal !== null) return new CliError(exitCodes.denied, `${where}: ${refusal}`)
  if (everyError(error).some(isConnectionFailure)) {
    const advice = closedLoginAdvice()
    if (advice !== null) {
      const fact = `the server at ${where} closed the connection or did not respond`
      return new CliError(exitCodes.unreachable, `${fact}; check the address and security.protocol; ${advice}`)
    }
    return new CliError(
      exitCodes.unreachable,
      `the server at ${where} does not respond like a Kafka broker; if it uses TLS, add --client-config FILE, otherwise ${noBrokerAdvice}`,
    )
  }
  return failureOf(error, `broker ${where}`)
}

/** Returns why the login failed, or null if the error is not an authentication failure. */
export function loginRefusal(error: unknown): string | null {
  return everyError(error).find(each => each instanceof LoginError)?.message ?? null
}

export function certificateRefusal(error: unknown): string | null {
  const codes = everyError(error).map(each => String((each as { code?: unknown }).code))
  const code = codes.find(each => /CERT|UNABLE_TO_VERIFY|UNABLE_TO_GET_ISSUER/.test(each))
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID')
    return `its certificate is not valid for this host name (${code}); connect by a name that the certificate has, or add this one to it`
  if (code === 'CERT_HAS_EXPIRED') return `its certificate, or that of its CA, has expired (${code}); renew it`
  return code === undefined
    ? null
    : `its certificate is not trusted (${code}); set ssl.truststore.location to its CA certificate`
}
