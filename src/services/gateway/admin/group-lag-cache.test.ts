import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ListedGroup } from '../../../coordinator/groups/model/requests.ts'
import { GroupLagCache, type LagQuery } from './group-lag-cache.ts'
import type { GroupLag } from './types.ts'

const groups = (length: number) => Array.from({ length }, (_, i) => ({ groupId: `g${i}` }) as ListedGroup)

const reportsOf = (asked: readonly ListedGroup[], lag: number) =>
  asked.map(({ groupId: id }): GroupLag => {
    const figures = { lag, lagSeconds: 0, recordsWithoutCommit: 0 }
    const topics = [{ topic: `of-${id}`, ...figures }]
    return { id, type: 'classic', state: 'Empty', members: 0, jobs: null, topics, ...figures }
  })

const poll = { caller: 'ada', listed: groups(500), maySee: () => true, acceptsRecent: true }

test('the cached lag of a group is reused unless it is too old or includes a topic that the caller may no longer see', async () => {
  const recent = new GroupLagCache()
  const askedAt = async (nowMs: number, more: Partial<LagQuery> = {}) => {
    const lags = await recent.of({ ...poll, nowMs, ask: async asked => reportsOf(asked, nowMs), ...more })
    assert.equal(lags.length, (more.listed ?? poll.listed).length)
    return lags.filter(({ lag }) => lag === nowMs).length
  }
  assert.deepEqual(
    [await askedAt(0), await askedAt(5_000), await askedAt(29_000), await askedAt(30_000)],
    [500, 0, 0, 500],
  )
  assert.equal(await askedAt(30_001, { caller: 'bob' }), 500)
  assert.equal(await askedAt(30_002, { listed: groups(501) }), 1)
  assert.equal(await askedAt(30_003, { maySee: topic => topic !== 'of-g7' }), 1)
  assert.equal(await askedAt(30_004, { acceptsRecent: false }), 500)
  assert.equal(await askedAt(35_004, { listed: groups(80) }), 80)
})

test('a slow, older lag query does not overwrite the result of a newer one', async () => {
  const recent = new GroupLagCache()
  const slow = Promise.withResolvers<GroupLag[]>()
  const before = recent.of({ ...poll, nowMs: 0, ask: () => slow.promise })
  await recent.of({ ...poll, nowMs: 1, acceptsRecent: false, ask: async asked => reportsOf(asked, 0) })
  slow.resolve(reportsOf(poll.listed, 9))
  await before
  const [first] = await recent.of({ ...poll, nowMs: 2, ask: async asked => reportsOf(asked, 5) })
  assert.equal(first?.lag, 0)
})
