/** Tests the service against a broker with SASL, ACLs and TLS, as in production. */
import assert from 'node:assert/strict'
import { after, before, it } from 'node:test'
import { type EmbeddedBroker, startBroker } from 'tidelog'
import { pay } from './payments.ts'

let broker: EmbeddedBroker
before(async () => {
  broker = await startBroker({ tls: true, users: { admin: 'open sesame', payments: 'secret', reports: 'hidden' } })
  await broker.createTopic('payments')
  await broker.addRule({ user: 'payments', operations: 'write', topic: 'payments' })
})
after(() => broker.close())

const as = (user: string, password: string) => ({ tls: broker.tlsFor(), user, password })

it('writes a payment when an ACL allows it', async () => {
  await pay(broker.bootstrap, as('payments', 'secret'), 'ada', 3)
  const paid: string[] = []
  for await (const { key, value } of broker.read('payments')) paid.push(`${key} ${value}`)
  assert.deepEqual(paid, ['ada 3'])
})

it('reports an error when no ACL allows it', async () => {
  await assert.rejects(pay(broker.bootstrap, as('reports', 'hidden'), 'ada', 3), {
    brokerError: 'TOPIC_AUTHORIZATION_FAILED',
  })
  await assert.rejects(pay(broker.bootstrap, as('payments', 'guess'), 'ada', 3), {
    brokerError: 'SASL_AUTHENTICATION_FAILED',
  })
})
