/** A certificate's last weeks show in the metrics and in health, until it is renewed. */
import assert from 'node:assert/strict'
import { createPrivateKey } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { it } from 'node:test'
import { ownFiles } from '../../src/server/settings/tls-settings.ts'
import { issue, issueAuthority } from '../../src/server/tls/certificate.ts'
import { writeIssued } from '../../src/server/tls/certificate-files.ts'
import { makeOwnCertificate } from '../../src/server/tls/own-certificate.ts'
import type { ClusterNote } from '../../src/wire/internal/cluster-findings.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const nowMs = 1000 * Math.floor(Date.now() / 1000)
const days = (from: number, to: number) => ({ fromMs: nowMs + from * 86_400_000, toMs: nowMs + to * 86_400_000 })
const readPage = ({ httpPort }: Tidelog, ca: string, page: string) =>
  new Promise<IncomingMessage>((resolve, reject) => {
    get(`https://127.0.0.1:${httpPort}${page}`, { ca }, resolve).on('error', reject)
  }).then(text)

it('the broker warns of its expiring certificate and of an expired trusted CA, until both are renewed', async () => {
  await using dir = await tempDir()
  const path = (name: string) => join(dir.path, name)
  const root = issueAuthority({ name: 'root', ...days(-1000, 1000) })
  let trusted = ''
  const install = async (own: ReturnType<typeof days>, ofClients: ReturnType<typeof days>) => {
    const signer = { name: 'root', key: createPrivateKey(root.key) }
    const { certificate, key } = issue({ name: 'node', hosts: ['127.0.0.1'], ...own }, signer)
    trusted += issueAuthority({ name: 'clients', ...ofClients }).certificate
    const files = { cert: certificate + root.certificate, key, ca: trusted }
    for (const [name, pem] of Object.entries(files)) await writeFile(path(name), pem)
  }
  await install(days(-300, 20), days(-300, -1))
  const flags = ['cert', 'key', 'ca'].flatMap(name => [`--tls-${name}`, path(name)])
  await using tidelog = await Tidelog.start({ dataDir: path('data'), httpPort: 0, flags })
  const read = (page: string) => readPage(tidelog, root.certificate, page)
  const notes = async (): Promise<ClusterNote[]> => JSON.parse(await read('/api/v1/cluster')).notes
  const series = async () => (await read('/metrics')).split('\n').filter(line => line.startsWith('tidelog_certificate'))
  const line = (use: string, name: string, left: number) =>
    `tidelog_certificate_expiry_timestamp_seconds{use="${use}",subject="CN=${name}"} ${days(0, left).toMs / 1000}`

  const before = [line('trusted', 'clients', -1), line('served', 'node', 20), line('served', 'root', 1000)]
  assert.deepEqual(await series(), [...before, 'tidelog_certificates_expiring 2'])
  assert.deepEqual(
    (await notes()).map(({ code, message }) => [code, /^node \d+ (.*) at /.exec(message)?.[1]]),
    [
      ['CERTIFICATE_EXPIRING', 'trusts the certificate CN=clients, which expired'],
      ['CERTIFICATE_EXPIRING', 'serves the certificate CN=node, which expires'],
    ],
  )

  // A short-lived certificate is no reason to warn, and neither is the former CA beside its successor.
  await install(days(-1, 5), days(-1, 300))
  await eventually(30_000, 'the renewal', async () => (await series()).includes('tidelog_certificates_expiring 0'))
  assert.ok((await series()).includes(line('served', 'node', 5)))
  assert.deepEqual(await notes(), [])
})

it('the broker warns when the CA that it generated is about to expire', async () => {
  await using dir = await tempDir()
  const authority = issueAuthority({ name: 'own', ...days(-3640, 10) })
  await mkdir(join(dir.path, 'tls'))
  await writeIssued(join(dir.path, 'tls'), 'authority', authority)
  // On a loopback address, the broker would not do this itself.
  await makeOwnCertificate(dir.path, [])
  const flags = (['tls-cert', 'tls-key'] as const).flatMap(name => [`--${name}`, ownFiles(dir.path)[name]])
  await using tidelog = await Tidelog.start({ dataDir: dir.path, httpPort: 0, flags })
  const { notes } = JSON.parse(await readPage(tidelog, authority.certificate, '/api/v1/cluster'))
  assert.match(String(notes[0]?.message), /CN=own, which expires/)
})
