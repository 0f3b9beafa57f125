import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { test } from 'node:test'
import type { TopicId } from '../../../base/ids.ts'
import { type ShareSession, ShareSessions } from './share-sessions.ts'

const topicId = 'ab'.repeat(16) as TopicId
const ada = { groupId: 'g', memberId: 'ada' }
const bob = { groupId: 'g', memberId: 'bob' }

function scene() {
  const ended: string[] = []
  const onEnd = ({ memberId }: { memberId: string }) => void ended.push(memberId)
  return { ended, sessions: new ShareSessions({ sessionsMax: () => 10, onEnd, partitionsMax: 3 }) }
}

const adding = ({ signal }: AbortController, ...partitions: number[]) => ({
  added: partitions.map(partition => ({ topicId, partition })),
  forgotten: [],
  connection: signal,
})

test('the total number of partitions in all share sessions is limited', () => {
  const { sessions } = scene()
  const connection = new AbortController()
  const first = sessions.open(ada, adding(connection, 0, 1)) as ShareSession
  assert.equal(sessions.open(bob, adding(connection, 0, 1)), 'SHARE_SESSION_LIMIT_REACHED')
  assert.equal(sessions.resume(ada, 1, adding(connection, 2, 3)), 'SHARE_SESSION_LIMIT_REACHED')
  assert.equal(sessions.resume(ada, 1, adding(connection, 1, 2)), first)
  sessions.end(first)
  assert.equal(typeof sessions.open(bob, adding(connection, 0, 1, 2)), 'object')
})

test('a share session ends when the connection of its latest fetch closes, not when an earlier one does', () => {
  const { sessions, ended } = scene()
  const one = new AbortController()
  const other = new AbortController()
  const first = sessions.open(ada, adding(one)) as ShareSession
  sessions.open(bob, adding(one))
  assert.equal(getEventListeners(one.signal, 'abort').length, 1)
  sessions.resume(ada, 1, adding(other))
  one.abort()
  assert.deepEqual(ended, ['bob'])
  assert.equal(sessions.open(bob, adding(one)), 'SHARE_SESSION_NOT_FOUND')
  other.abort()
  sessions.end(first)
  assert.deepEqual([ended, sessions.size], [['bob', 'ada'], 0])
})
