/** Checks a client's certificate on a listener: whether the client is admitted, and as which principal. */
import type { TLSSocket } from 'node:tls'
import type { NameMapping } from '../../security/certificate-names.ts'
import type { Identity } from '../../security/principal.ts'
import type { ClientAuth } from '../settings/tls-settings.ts'
import { subjectOf } from './subject.ts'

export interface CertificateVerdict {
  /** Why the client is refused, or null if it is admitted. */
  readonly refusal: string | null
  /** Null if no certificate identifies the client. */
  readonly identity: Identity | null
}

export const withoutCertificate: CertificateVerdict = { refusal: null, identity: null }

/** `nameOf` is null if the certificate only admits the client and does not determine its principal. Never throws. */
export function judgeCertificate(
  socket: TLSSocket,
  clientAuth: ClientAuth,
  nameOf: NameMapping | null,
): CertificateVerdict {
  if (clientAuth === 'none') return withoutCertificate
  try {
    const certificate = socket.getPeerX509Certificate()
    if (certificate === undefined) {
      if (clientAuth === 'requested') return withoutCertificate
      return refused('it presented no certificate, and ssl.client.auth=required')
    }
    if (!socket.authorized) return refused(`its certificate is refused (${socket.authorizationError})`)
    if (nameOf === null) return withoutCertificate
    const subject = subjectOf(certificate)
    const identity = nameOf(subject)
    if (identity !== null) return { refusal: null, identity }
    return refused(`no rule of ssl.principal.mapping.rules matches its subject '${subject.java.slice(0, 500)}'`)
  } catch (error) {
    return refused(`its certificate cannot be read (${(error as Error).message})`)
  }
}

const refused = (refusal: string): CertificateVerdict => ({ refusal, identity: null })
