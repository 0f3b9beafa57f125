/** One network thread, for tests of listeners. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { connect } from 'node:tls'
import { pino } from 'pino'
import { TestAuthority } from '../../../test/support/certificates.ts'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { nodeClock } from '../../platform/clock.ts'
import { RateLimitedLog } from '../logging/log.ts'
import { NetworkThreads } from '../net/threads/network-threads.ts'
import { readTls, type TlsSettings } from '../settings/tls-settings.ts'
import { TlsCredentials } from '../tls/credentials.ts'
import { TlsHandshaker } from '../tls/handshake.ts'

export type ThreadedTls = Awaited<ReturnType<typeof openThreadedTls>>

export async function openThreadedTls() {
  await using dir = await tempDir()
  const authority = await TestAuthority.make(dir.path)
  const { certFile, keyFile } = await authority.files('node')
  const files: Record<string, string> = { 'tls-cert': certFile, 'tls-key': keyFile }
  const given = (name: string) => (name in files ? { name, text: files[name] as string, place: name } : undefined)
  const log = pino({ enabled: false })
  const credentials = await TlsCredentials.open(readTls(given, []) as TlsSettings, nodeClock, log)
  credentials.close()
  const threads = new NetworkThreads(1, error => {
    throw error
  })
  const handshaker = new TlsHandshaker(credentials, new RateLimitedLog(log, nodeClock), 'none', 'clients', threads)
  const server = createServer({ pauseOnConnect: true, noDelay: true }, accepted =>
    handshaker.enter(handshaker.adopt(accepted), entered =>
      entered?.socket.on('data', () => entered.socket.write('.')),
    ),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const trust = { host: '127.0.0.1', ca: authority.certificate }
  const probe = connect({ ...trust, port: (server.address() as AddressInfo).port }).setNoDelay()
  await once(probe, 'secureConnect')
  let lastTrip: Promise<unknown> = Promise.resolve()
  return {
    handshaker,
    wrap: (socket: Socket): Socket => connect({ ...trust, socket }),
    /** Resolves when the thread has had turns of its event loop, however busy the machine is. */
    roundTrip(): Promise<unknown> {
      lastTrip = lastTrip.then(() => new Promise(resolve => probe.once('data', resolve).write('.')))
      return lastTrip
    },
    async close(): Promise<void> {
      probe.destroy()
      server.close()
      await threads.close()
    },
  }
}
