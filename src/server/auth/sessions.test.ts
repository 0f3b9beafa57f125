import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Clock } from '../../io/clock.ts'
import { nodeRandom } from '../../platform/random.ts'
import { ConsoleSessions, sessionBounds } from './sessions.ts'

const { lifetimeMsMax, unusedMsMax, perUserMax, sessionsMax } = sessionBounds

function open(reauthMs = 0) {
  const time = { nowMs: 0 }
  const sessions = new ConsoleSessions({ clock: { nowMs: () => time.nowMs } as Clock, random: nodeRandom, reauthMs })
  const begin = (user: string, expiresAtMs: number | null = null) =>
    sessions.begin({ login: { principal: `User:${user}`, mechanism: 'PLAIN', expiresAtMs }, credentials: null })
  return { time, sessions, begin, isOpen: ({ secret }: { secret: string }) => sessions.find(secret) !== null }
}

describe('a session', () => {
  it('is found by its secret only, until it is ended', () => {
    const { sessions, begin } = open()
    const { secret, session } = begin('ada')
    assert.equal(sessions.find(secret), session)
    assert.equal(sessions.find(session.id), null)
    sessions.end(session.id)
    assert.equal(sessions.find(secret), null)
  })

  it('ends after an hour without use, and after twelve hours in any case', () => {
    const { time, begin, isOpen } = open()
    const [used, unused] = [begin('ada'), begin('ada')]
    for (time.nowMs = unusedMsMax - 1; time.nowMs < lifetimeMsMax; time.nowMs += unusedMsMax - 1) {
      assert.ok(isOpen(used))
      if (time.nowMs > unusedMsMax) assert.ok(!isOpen(unused))
    }
    time.nowMs = lifetimeMsMax
    assert.ok(!isOpen(used))
  })

  it('ends with its token, and when Kafka clients must authenticate again', () => {
    assert.equal(open().begin('ada', 5_000).session.expiresAtMs, 5_000)
    assert.equal(open(3_000).begin('ada', 5_000).session.expiresAtMs, 3_000)
    assert.equal(open(2 * lifetimeMsMax).begin('ada').session.expiresAtMs, lifetimeMsMax)
  })

  it("makes room among its user's own sessions, the least recently used first", () => {
    const { begin, isOpen } = open()
    const [other, kept, dropped] = [begin('bob'), begin('ada'), begin('ada')]
    assert.ok(isOpen(kept))
    for (let count = 2; count <= perUserMax; count++) begin('ada')
    assert.deepEqual([other, kept, dropped].map(isOpen), [true, true, false])
  })

  it('is one of a bounded number', () => {
    const { begin, isOpen } = open()
    const all = Array.from({ length: sessionsMax + 1 }, (_, index) => begin(`user-${index}`))
    assert.deepEqual(all.slice(0, 2).map(isOpen), [false, true])
  })
})
