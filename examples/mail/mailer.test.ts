/** Tests the sender as it runs in production, over HTTP, against a broker in the test process. */
import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { type EmbeddedBroker, startBroker } from 'tidelog'
import { type Connection, connect, type Queue } from 'tidelog/queue'
import { type Mail, openOutbox, post, remind, type Send, startSender, UnknownRecipient } from './mailer.ts'

/** A mail server that accepts a mail unless `check` throws. */
function mailServer(check: (mail: Mail) => void = () => {}) {
  const subjects: string[] = []
  const events = new EventEmitter()
  const send: Send = async mail => {
    check(mail)
    subjects.push(mail.subject)
    events.emit('mail')
  }
  const received = async (count: number) => {
    while (subjects.length < count) await once(events, 'mail')
    return subjects
  }
  return { send, received }
}

describe('the mail sender', () => {
  let broker: EmbeddedBroker
  let tidelog: Connection
  let outbox: Queue<Mail>

  beforeEach(async () => {
    broker = await startBroker({ http: true })
    tidelog = connect(`http://${broker.http}`)
    outbox = await openOutbox(tidelog, 10)
  })
  afterEach(async () => {
    await tidelog.close()
    await broker.close()
  })

  it('retries while the mail server is down, and keeps the order of a recipient', async () => {
    const errors: unknown[] = []
    const server = mailServer(() => {
      if (errors.length < 3) throw new Error('421 try again later')
    })
    await post(outbox, { to: 'ada@example.org', subject: 'Order received' })
    await post(outbox, { to: 'ada@example.org', subject: 'Order shipped' })
    startSender(outbox, server.send, error => errors.push(error))
    assert.deepEqual(await server.received(2), ['Order received', 'Order shipped'])
    assert.equal(errors.length, 3)
  })

  it('holds a reminder back', async () => {
    const server = mailServer()
    await remind(outbox, { to: 'ada@example.org', subject: 'How was it?' }, 3_600_000)
    await post(outbox, { to: 'ada@example.org', subject: 'Welcome' })
    startSender(outbox, server.send, console.error)
    assert.deepEqual(await server.received(1), ['Welcome'])
    assert.equal((await outbox.info()).delayed, 1)
  })

  it('keeps a mail to an unknown recipient as a dead letter, which can be retried', async () => {
    const mailboxes = new Set<string>()
    const server = mailServer(({ to }) => {
      if (!mailboxes.has(to)) throw new UnknownRecipient(to)
    })
    await post(outbox, { to: 'bob@example.org', subject: 'Welcome' })
    startSender(outbox, server.send, console.error)
    const letters = await tidelog.queue<Mail>('dlq.mail', { group: 'support' })
    const [letter] = await letters.take({ waitMs: 30_000 })
    assert.equal(letter?.value.to, 'bob@example.org')

    mailboxes.add('bob@example.org')
    await outbox.retryDead()
    assert.deepEqual(await server.received(1), ['Welcome'])
  })
})
