/**
 * Makes OpenSSL trust every certificate of a trust store, as Java does, so that an intermediate CA is enough. OpenSSL
 * follows each certificate chain to a self-signed root, unless a certificate is marked as trusted, as `openssl x509
 * -addtrust` does. Node's option `allowPartialTrustChain` has the same effect, but Node's servers ignore it.
 */
import { X509Certificate } from 'node:crypto'
import { oid, sequence } from './der.ts'

/**
 * OpenSSL's X509_CERT_AUX structure. Appended to a certificate, it marks the certificate as trusted for TLS servers and
 * TLS clients.
 */
const trusted = sequence(sequence(oid('1.3.6.1.5.5.7.3.1'), oid('1.3.6.1.5.5.7.3.2')))

/** Converts a PEM trust store for the `ca` option of `node:tls`, making every certificate a trust anchor. */
export function trustAnchors(pem: string): string {
  return pem.replaceAll(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g, asAnchor)
}

function asAnchor(block: string): string {
  let certificate: X509Certificate
  try {
    certificate = new X509Certificate(block)
  } catch {
    // Leave an unreadable block for OpenSSL to handle, like all other text in the file.
    return block
  }
  if (certificate.checkIssued(certificate)) return block
  const base64 = Buffer.concat([certificate.raw, trusted]).toString('base64')
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${base64.replaceAll(/.{1,64}/g, '$&\n')}-----END TRUSTED CERTIFICATE-----`
}
