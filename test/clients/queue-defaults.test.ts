/** A queue without settings, as users meet it: under ACLs, beside the command line, and on several nodes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Queue, startBroker } from '../../src/index.ts'
import { realPause } from '../../src/platform/real-time.ts'
import { connect } from '../../src/queue.ts'
import { ownLetterTopicOf } from '../../src/security/own-letter-topics.ts'
import { startCluster } from '../../src/testing.ts'
import { Cli } from '../support/cli.ts'

const dayMs = 86_400_000

async function kill(queue: Queue<unknown>, value: string): Promise<void> {
  await queue.add({ value })
  await (await queue.take({ waitMs: 20_000 }))[0]?.reject()
  while (!(await deadOf(queue)).includes(value)) await realPause(10)
}

const deadOf = async (queue: Queue<unknown>) => (await queue.jobs({ state: 'dead' })).jobs.map(({ value }) => value)

test("a worker's ACLs suffice for its dead jobs, and no ACL on other topics reveals them", async () => {
  await using broker = await startBroker({ http: true, users: { admin: 'secret-a', app: 'secret-b', eve: 'secret-c' } })
  await broker.addRule({ user: 'app', operations: ['create', 'read', 'write'], topic: 'mail' })
  await broker.addRule({ user: 'app', operations: 'read', group: 'mail' })
  await broker.addRule({ user: 'eve', operations: 'all', topic: '*', group: '*' })
  await broker.addRule({ user: 'eve', operations: 'read', topic: 'mail', isDenied: true })
  await using app = connect(`http://${broker.http}`, { user: 'app', password: 'secret-b' })
  await using eve = connect(`http://${broker.http}`, { user: 'eve', password: 'secret-c' })
  const mail = await app.queue('mail')
  await kill(mail, 'private')

  const letters = ownLetterTopicOf('mail')
  const seenByEve = await eve.queue('mail')
  assert.deepEqual(await deadOf(seenByEve), [])
  await assert.rejects(seenByEve.retryDead(), /NOT_ALLOWED/)
  await assert.rejects(eve.queue(letters, { group: 'spies' }), /NOT_ALLOWED/)
  await assert.rejects(eve.queue('other', { deadLetters: letters }), /NOT_ALLOWED/)
  assert.deepEqual(await mail.retryDead(), { retried: 1, skipped: 0 })
  await app.queue('mail', { keepUnfinished: false })
})

test('a producer without an ACL on the group creates a topic that keeps its jobs for the first worker', async () => {
  await using broker = await startBroker({ http: true, users: { admin: 'secret-a', app: 'secret-b' } })
  await broker.addRule({ user: 'app', operations: ['create', 'write'], topic: 'mail' })
  await using app = connect(`http://${broker.http}`, { user: 'app', password: 'secret-b' })
  await (await app.queue('mail')).add({ value: 'waits' })
  for (let weeks = 0; weeks < 3; weeks++) await broker.clock.advance(7 * dayMs)
  assert.equal((await (await broker.queue('mail')).take())[0]?.value, 'waits')
})

test('`queue rm` is refused while a worker runs, and ends a paused one instead of repeating its jobs', async () => {
  await using cluster = await startCluster({ configs: { 'offsets.topic.num.partitions': '1' } })
  const cli = new Cli(cluster.broker(3).bootstrap)
  const mail = await cluster.queue('mail', { partitions: 3, onError() {} })
  await kill(mail, 'dead')
  await mail.add({ value: 'once' })
  const ran: unknown[] = []
  const worker = mail.work(job => void ran.push(job.value))
  await mail.idle({ timeoutMs: 20_000 })
  const refused = await cli.run(['queue', 'rm', 'mail', '--yes'])
  assert.equal(refused.code, 1)
  assert.match(refused.stderr, /active workers/)

  worker.pause()
  await cli.text(['queue', 'rm', 'mail', '--yes'])
  assert.doesNotMatch(await cli.text(['topic', 'ls']), /dlq/)
  worker.resume()
  await assert.rejects(worker.done, { message: /The queue mail was deleted/ })
  assert.deepEqual(ran, ['once'])
})

test('`deadLetters: false` reaches the broker over HTTP', async () => {
  await using broker = await startBroker({ http: true })
  await using app = connect(`http://${broker.http}`)
  await assert.rejects((await app.queue('mail', { deadLetters: false })).retryDead(), /only counted/)
})
