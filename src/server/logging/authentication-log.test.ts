import assert from 'node:assert/strict'
import { test } from 'node:test'
import { pino } from 'pino'
import { ManualClock } from '../../io/testing/clock.ts'
import { AuthenticationLog } from './authentication-log.ts'

test('failed authentications and closed connections are logged in at most one line per ten seconds, with counts', async () => {
  const lines: string[] = []
  const clock = new ManualClock()
  const log = new AuthenticationLog(
    pino({ base: null, timestamp: false }, { write: line => void lines.push(line) }),
    clock,
  )
  const flood = () => {
    log.refused('192.0.2.1', 'wrong password')
    for (let i = 0; i < 5; i++) log.closed('192.0.2.1', 'closed a connection: too many')
  }
  for (let i = 0; i < 3; i++) flood()
  await clock.run(10_000)
  log.closed('192.0.2.2', 'closed a connection: too many')
  await clock.run(10_000)
  log.refused('192.0.2.3', 'wrong password')
  const [first, second, third] = lines.map(line => JSON.parse(line))
  assert.equal(lines.length, 3)
  assert.deepEqual([first.client, first.refused, first.closed], ['192.0.2.1', 1, 0])
  assert.match(first.msg, /rejected an authentication attempt: wrong password/)
  assert.deepEqual([second.client, second.refused, second.closed], ['192.0.2.2', 2, 16])
  assert.deepEqual([third.client, third.refused, third.closed], ['192.0.2.3', 1, 0])
})
