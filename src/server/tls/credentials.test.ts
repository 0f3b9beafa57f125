import assert from 'node:assert/strict'
import files from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { pino } from 'pino'
import { ManualClock, virtualEpochMs } from '../../io/testing/clock.ts'
import { nodeClock } from '../../platform/clock.ts'
import { readTls, type TlsSettings } from '../settings/tls-settings.ts'
import { type Issued, issueAuthority } from './certificate.ts'
import { TlsCredentials } from './credentials.ts'

it('if several TLS files are unreadable, the error names the certificate file, whichever read fails first', async t => {
  const given: Readonly<Record<string, string>> = { 'tls-cert': 'no.pem', 'tls-key': 'no.key', 'tls-ca': 'no-ca.pem' }
  const errors: string[] = []
  const settings = readTls(name => {
    const text = given[name]
    return text === undefined ? undefined : { name, text, place: `--${name}` }
  }, errors)
  assert.ok(settings !== null, errors.join())
  t.mock.method(files, 'readFile', async (path: string) => {
    if (path === 'no.pem') await sleep(20)
    throw new Error('gone')
  })
  t.after(() => {
    t.mock.restoreAll()
    syncBuiltinESMExports()
  })
  syncBuiltinESMExports()
  const opening = TlsCredentials.open(settings, nodeClock, pino({ level: 'silent' }))
  await assert.rejects(opening, { code: 'CONFIG', message: 'TLS: no.pem cannot be read (gone)' })
})

const minuteMs = 60_000
const validIn = (from: number, to: number) =>
  issueAuthority({ name: 'node', fromMs: virtualEpochMs + from * minuteMs, toMs: virtualEpochMs + to * minuteMs })
const withExpiredIssuer = (own: Issued) => ({ ...own, certificate: own.certificate + validIn(-9, -1).certificate })

for (const [what, first, next, taken] of [
  ['keeps the valid old one if the new one has expired', validIn(-9, 9), validIn(-9, -1), [false, false]],
  ['waits until the new certificate is valid', validIn(-9, 9), validIn(1, 99), [false, true]],
  [
    'accepts one with an expired issuer only after the old one has expired',
    validIn(-9, 1),
    withExpiredIssuer(validIn(-9, 9)),
    [false, true],
  ],
  [
    'keeps one with an expired issuer if the new one has itself expired',
    withExpiredIssuer(validIn(-9, 9)),
    validIn(-9, -1),
    [false, false],
  ],
  ['replaces an expired one even if the new one has expired too', validIn(-9, -2), validIn(-9, -1), [true, true]],
] as const) {
  it(`a reload of the TLS certificate ${what}`, async () => {
    const clock = new ManualClock()
    const pems = ({ certificate, key }: Issued) => ({ certificate: { text: certificate }, key: { text: key } })
    const settings = { ...pems(first), authorities: null, keyPassword: null, versions: {} } as TlsSettings
    const lines: string[] = []
    const credentials = await TlsCredentials.open(settings, clock, pino({}, { write: line => lines.push(line) }))
    Object.assign(settings, pems(next))
    for (const isTaken of taken) {
      await clock.run(0.75 * minuteMs)
      assert.equal(credentials.options.cert === next.certificate, isTaken)
    }
    assert.equal(lines.filter(line => /CN=node .* stays in use/.test(line)).length, taken[0] ? 0 : 1)
    credentials.close()
  })
}
