import assert from 'node:assert/strict'
import { it } from 'node:test'
import { isClosed } from '../../base/errors.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { type BackgroundUse, StoreRequestLimiter } from './request-limiter.ts'

const turn = () => new Promise<void>(resolve => setImmediate(resolve))

it('at most eight background requests to the object store run at once, the most urgent first', async () => {
  const lifetime = new ServiceLifetime(new ManualClock())
  const gate = new StoreRequestLimiter(lifetime)
  const begun: BackgroundUse[] = []
  const ends: (() => void)[] = []
  const ask = (use: BackgroundUse) =>
    gate.run(use, () => {
      begun.push(use)
      return new Promise<void>(resolve => ends.push(resolve))
    })
  const first = Array.from({ length: 8 }, () => ask('scrub'))
  const later = [ask('scrub'), ask('delete'), ask('upload'), ask('metadata')]
  await turn()
  assert.equal(begun.length, 8)
  for (let i = 0; i < 4; i++) {
    ends.shift()?.()
    await turn()
  }
  assert.deepEqual(begun.slice(8), ['metadata', 'upload', 'delete', 'scrub'])
  for (const end of ends.splice(0)) end()
  await Promise.all([...first, ...later])
  for (let i = 0; i < 9; i++)
    await assert.rejects(
      gate.run('upload', () => Promise.reject(new Error('refused'))),
      /refused/,
    )
  const last = ask('scrub')
  await turn()
  assert.equal(begun.length, 13)
  ends[0]?.()
  await last
  const full = Array.from({ length: 8 }, () => ask('scrub'))
  const waiting = ask('metadata')
  lifetime.end()
  await assert.rejects(waiting, isClosed)
  for (const end of ends) end()
  await Promise.all(full)
})
