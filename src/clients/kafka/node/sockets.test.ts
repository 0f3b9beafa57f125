/** The options of TLS are checked before any connection. `test/clients/kafka-client-connections.test.ts` has real sockets. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { issueAuthority } from '../../../server/tls/certificate.ts'
import { connect } from './connect.ts'

it('connect refuses the path of a PEM file in place of its contents', () => {
  for (const tls of [{ ca: 'ca.pem' }, { ca: ['ca.pem'] }, { cert: 'client.pem' }, { key: 'client.key' }])
    assert.throws(() => connect('unused.example', { tls }), {
      code: 'CONFIG',
      message: /contents of a PEM file, not its path/,
    })
})

it("connect refuses a key that is not the certificate's", () => {
  const [one, other] = ['one', 'other'].map(name => issueAuthority({ name, fromMs: 0, toMs: 1000 }))
  const tls = { cert: one!.certificate, key: other!.key }
  assert.throws(() => connect('unused.example', { tls }), { code: 'CONFIG', message: /key or certificate.*mismatch/ })
})
