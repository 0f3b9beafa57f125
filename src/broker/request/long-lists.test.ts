import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { apis } from '../../wire/api-keys.ts'
import type { RequestContext } from './context.ts'
import { listCollector } from './long-lists.ts'

test('a long list waits until the previous one is sent, or for two seconds, and a short list does not wait', async () => {
  const clock = new ManualClock()
  const deps = { clock, storage: {} }
  const begun: string[] = []
  const list = (name: string, entries: number) => {
    const releases: (() => void)[] = []
    const context = { deps, releases, version: 0, connection: { listener: 'PLAINTEXT' } } as unknown as RequestContext
    void listCollector(context, [apis.listGroups, 'groups'])
      .prepare(entries)
      .then(() => begun.push(name))
    return releases
  }
  const onSent = list('read', 20_000)
  list('unread', 20_000)
  list('last', 20_000)
  list('short', 100)
  await clock.run(100)
  assert.deepEqual(begun, ['short', 'read'])
  for (const release of onSent) release()
  await clock.run(1_900)
  assert.deepEqual(begun, ['short', 'read', 'unread'])
  await clock.run(200)
  assert.deepEqual(begun, ['short', 'read', 'unread', 'last'])
})
