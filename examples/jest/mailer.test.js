/** Tests the service against a real broker. The tests run under Jest, and unchanged under Vitest with `--globals`. */
import { startBroker } from 'tidelog'
import { underFaults } from 'tidelog/testing'
import { startMailer } from './mailer.js'

let broker

beforeAll(async () => {
  broker = await startBroker()
})
// Each test starts with one empty topic.
beforeEach(async () => {
  await broker.reset()
  await broker.createTopic('orders')
})
afterAll(() => broker.close())

async function mailsFor(broker, ...orders) {
  const mails = []
  const mailer = startMailer(broker.bootstrap, mail => mails.push(mail))
  await broker.produce('orders', orders)
  await broker.waitForLag('mailer', 0, { timeoutMs: 30_000 }).finally(mailer.stop)
  return mails
}

test('mails each customer who has ordered', async () => {
  expect(await mailsFor(broker, { key: 'ada', value: 'tea' })).toEqual(['to ada: tea'])
})

test('mails in order', async () => {
  const orders = [
    { key: 'bob', value: 'tea' },
    { key: 'bob', value: 'milk' },
  ]
  expect(await mailsFor(broker, ...orders)).toEqual(['to bob: tea', 'to bob: milk'])
})

test('mails once, whichever fault it meets', async () => {
  await underFaults(async broker => {
    await broker.createTopic('orders')
    expect(await mailsFor(broker, { key: 'ada', value: 'tea' })).toEqual(['to ada: tea'])
  })
}, 120_000)
