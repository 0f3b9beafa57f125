/**
 * The startup phase that reads certificates and keys, so that an invalid file is reported before any port is opened.
 */
import { nodeClock } from '../platform/clock.ts'
import { readText } from '../platform/read-text.ts'
import { RateLimitedLog } from './logging/log.ts'
import type { PeerTransport } from './peers/transport.ts'
import { ownFiles, type TlsSettings } from './settings/tls-settings.ts'
import type { Startup } from './startup.ts'
import type { TlsCredentials } from './tls/credentials.ts'
import { type CertificateExpiry, earliestOfEach, expiriesIn } from './tls/expiry.ts'
import { makeCertificate } from './tls/make-certificate.ts'

export interface NodeTls {
  /** The credentials for HTTP, the text protocol and other nodes. Null without TLS. */
  readonly main: TlsCredentials | null
  /** Returns the credentials of a Kafka listener, which may have its own. Each set is loaded once. */
  readonly credentialsOf: (settings: TlsSettings) => Promise<TlsCredentials>
  /** The certificates in use now, of all listeners. */
  readonly expiries: () => readonly CertificateExpiry[]
}

export async function openTls({ settings, log, opened }: Startup): Promise<NodeTls> {
  const tlsLog = log.child({ component: 'tls' })
  if (settings.makesCertificate) await makeCertificate(settings, tlsLog)
  const known = new Map<TlsSettings, TlsCredentials>()
  const credentialsOf = async (how: TlsSettings) => {
    const found = known.get(how)
    if (found !== undefined) return found
    const { TlsCredentials } = await import('./tls/credentials.ts')
    const credentials = await TlsCredentials.open(how, nodeClock, tlsLog)
    known.set(how, credentials)
    opened.defer(() => credentials.close())
    return credentials
  }
  const main = settings.tls === null ? null : await credentialsOf(settings.tls)
  for (const listener of settings.listeners ?? []) if (listener.tls !== null) await credentialsOf(listener.tls)
  const ofOwnCa = await ownAuthorityExpiries(settings)
  const expiries = () => earliestOfEach([...known.values()].flatMap(one => one.expiries).concat(ofOwnCa))
  return { main, credentialsOf, expiries }
}

/**
 * The CA of a generated certificate is in neither its chain nor the trust store, and no start renews it. The path
 * identifies that certificate, because a shard does not generate it itself.
 */
async function ownAuthorityExpiries({ tls, dataDir }: Startup['settings']): Promise<CertificateExpiry[]> {
  const files = ownFiles(dataDir)
  const isOwn = tls !== null && 'file' in tls.certificate && tls.certificate.file === files['tls-cert']
  return isOwn ? expiriesIn(await readText(files.authority).catch(() => ''), 'served') : []
}

/**
 * Returns the TLS transport between nodes, or undefined for plaintext. TLS needs a CA here, because nodes identify each
 * other by their certificates. The processes of `--shards` use plaintext: they share a secret, and the names in the
 * certificate are meant for clients.
 */
export async function peerTransport(
  { settings, host, log: parent }: Startup,
  { main: credentials }: NodeTls,
): Promise<PeerTransport | undefined> {
  const { cluster, insecureListen } = settings
  if (credentials === null || credentials.settings.authorities === null) return undefined
  if (cluster === null || cluster.isOneMachine || !host.peersUseSockets) return undefined
  const { TlsTransport } = await import('./peers/tls-transport.ts')
  const log = parent.child({ component: 'peers' })
  if (insecureListen) log.warn('other nodes are also accepted without TLS while --insecure-listen is set')
  return new TlsTransport({
    credentials,
    hosts: cluster.nodes.map(({ address }) => address.host),
    hasSecret: cluster.secret !== null,
    takesBoth: insecureListen,
    log: new RateLimitedLog(log, nodeClock),
  })
}
