/** The service starts once and connects over HTTP, as in production. Each test begins on 15 March, and none sleeps. */
import assert from 'node:assert/strict'
import { after, beforeEach, it } from 'node:test'
import { startBroker } from 'tidelog'
import { connect } from 'tidelog/queue'
import { day, type Send, startOnboarding, type Users } from './onboarding.ts'

const users: Users = new Map()
const mails: { to: string; text: string }[] = []
const errors: unknown[] = []
let refusals = 0
const send: Send = async (to, text) => {
  if (to === 'ada@example.org' && refusals-- > 0) throw new Error('421 try again later')
  mails.push({ to, text })
}
const inboxOf = (address: string) => mails.filter(({ to }) => to === address).map(({ text }) => text)

const broker = await startBroker({ http: true, now: new Date('2030-03-15T12:00:00Z') })
const tidelog = connect(`http://${broker.http}`)
const service = await startOnboarding(tidelog, users, send, error => errors.push(error))
const started = await broker.snapshot()

async function pass(ms: number): Promise<void> {
  await broker.clock.advance(ms)
  for (const queue of service.queues) await queue.idle()
}

beforeEach(async () => {
  await broker.reset(started)
  users.clear()
  mails.length = errors.length = refusals = 0
})
after(async () => {
  await tidelog.close()
  await broker.close()
})

it('reminds after three days, unless the user has confirmed', async () => {
  await service.signUp('ada@example.org')
  await service.signUp('bob@example.org')
  await pass(2.9 * day)
  assert.deepEqual(inboxOf('ada@example.org'), [])
  users.set('bob@example.org', { isConfirmed: true })
  await pass(0.2 * day)
  assert.deepEqual(inboxOf('ada@example.org'), ['Please confirm your address'])
  assert.deepEqual(inboxOf('bob@example.org'), [])
})

it('reminds once, though the broker and the mail server fail at first', async () => {
  const fault = broker.faults.once('Produce', { drop: true })
  refusals = 3
  await service.signUp('ada@example.org')
  await pass(10 * day)
  assert.equal(fault.met, 1)
  assert.equal(errors.filter(error => String(error).includes('421 try')).length, 3)
  assert.equal(inboxOf('ada@example.org').length, 1)
})

it('sends a digest every night, also when summer time skips its hour', async () => {
  await pass(30 * day)
  const digests = inboxOf('team@example.org')
  assert.equal(digests.length, 30)
  assert.deepEqual(digests.slice(14, 17), ['2030-03-30: 0 users', '2030-03-31: 0 users', '2030-04-01: 0 users'])
})
