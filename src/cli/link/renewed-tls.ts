/** A link runs for longer than certificates are valid, so it reads its TLS settings again for each new connection. */
import { type ConnectionOptions, createSecureContext } from 'node:tls'
import { checkRenewal } from '../../server/tls/expiry.ts'
import { readClientFile } from '../client/client-config.ts'
import { say } from '../terminal/say.ts'

/** Returns a function that gives the TLS settings in the client file at `path`, or the previous ones while those are unusable. */
export function renewedTls(path: string, first: ConnectionOptions): () => ConnectionOptions {
  let current = first
  let lastProblem = ''
  return () => {
    try {
      const { tls } = readClientFile(path).security
      if (tls === undefined) throw new Error('security.protocol no longer has TLS')
      // Throws in the middle of a renewal, when the key is not that of the certificate.
      createSecureContext(tls)
      checkRenewal(String(current.cert ?? ''), String(tls.cert ?? ''), Date.now())
      current = tls
      lastProblem = ''
    } catch (error) {
      const { message } = error as Error
      if (message !== lastProblem)
        say(`the TLS settings of ${path} are unusable, so the link keeps its previous ones: ${message}`)
      lastProblem = message
    }
    return current
  }
}
