/** `ping()`, and through it the deadline and the signal of all calls of the administration. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { account, requireLogins } from '../testing/logins.ts'
import { rigged } from '../testing/rig.ts'

describe('ping', () => {
  it(
    'asks a broker each time, on one connection',
    rigged({}, async rig => {
      const kafka = rig.connect()
      await kafka.ping()
      await kafka.ping()
      assert.deepEqual([rig.network.sent(apis.metadata).length, rig.network.dialed.length], [2, 1])
    }),
  )

  it(
    'names the cause at its deadline once the broker has gone, and waits for one that returns',
    rigged({}, async rig => {
      const kafka = rig.connect()
      await kafka.ping()
      rig.network.refusing.add(1)
      rig.network.cut()
      await assert.rejects(kafka.ping({ timeoutMs: 500 }), { code: 'TIMED_OUT', message: /500 ms.*nothing listens/ })
      await Promise.all([kafka.ping(), rig.sleep(3000).then(() => rig.network.refusing.clear())])
    }),
  )

  it(
    'rejects at once for a wrong password',
    rigged({}, async rig => {
      requireLogins(rig, ['SCRAM-SHA-512'])
      await assert.rejects(rig.connect({ ...account, password: 'wrong' }).ping(), { code: 'REFUSED' })
    }),
  )

  it(
    'ends with its signal, and with the client',
    rigged({}, async rig => {
      rig.network.on(apis.metadata, () => 'silence')
      const kafka = rig.connect()
      const stop = new AbortController()
      void rig.sleep(100).then(() => stop.abort())
      await assert.rejects(kafka.ping({ signal: stop.signal }), { code: 'CANCELLED' })
      await Promise.all([assert.rejects(kafka.ping(), { code: 'CLOSED' }), kafka.close()])
      await assert.rejects(kafka.ping(), { code: 'CLOSED' })
    }),
  )
})
