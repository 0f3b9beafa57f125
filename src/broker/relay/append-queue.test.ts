import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { AppendOutcome, PartitionApi, Refused } from '../../engine/api/storage.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { notLeaderYet } from '../records/append.ts'
import { settle } from '../testing/test-broker.ts'
import { ForwardingAppendQueue } from './append-queue.ts'

const appended = { error: 'NONE' } as AppendOutcome
const unknown: Refused = { error: 'NOT_LEADER_OR_FOLLOWER', message: 'may have been written' }
const gap: Refused = { error: 'OUT_OF_ORDER_SEQUENCE_NUMBER', message: '' }
const tooLarge: Refused = { error: 'MESSAGE_TOO_LARGE', message: '' }

/** A queue whose leaders respond when the test says so. `sent` has `a@1` for batch a at node 1. */
function queueAt(leader: number) {
  const clock = new ManualClock()
  const listeners = new Set<() => void>()
  const onChange = (listener: () => void) => {
    listeners.add(listener)
    return () => listeners.delete(listener)
  }
  const partition = { leader, onChange, expedite() {} }
  const node = { mayWait: true }
  let rounds = 0
  const deps = { clock, nextRoundId: () => ++rounds, mayWait: () => node.mayWait }
  const queue = new ForwardingAppendQueue(partition as unknown as PartitionApi, deps)
  const sent: string[] = []
  const told: Record<string, string> = {}
  const underWay = new Map<string, (outcome: AppendOutcome) => void>()
  return {
    clock,
    sent,
    told,
    node,
    listeners,
    add(names: string, timeoutMs = 30_000) {
      for (const name of names) {
        const adding = queue.add({
          orderSlot: null,
          untilMs: clock.monotonicMs() + timeoutMs,
          restore() {},
          attempt({ round }) {
            sent.push(`${name}@${round.leader}`)
            return round.leader < 0 ? notLeaderYet : new Promise(resolve => underWay.set(name, resolve))
          },
        })
        void adding.then(({ error }) => (told[name] = error))
      }
    },
    async respond(names: string, outcome: AppendOutcome) {
      for (const name of names) underWay.get(name)?.(outcome)
      await settle()
    },
    async move(to: number) {
      partition.leader = to
      for (const listener of [...listeners]) listener()
      await settle()
    },
  }
}

test('after a leader change, a forwarding broker resends refused batches in order before new ones', async () => {
  const at = queueAt(1)
  at.add('abc')
  await at.move(2)
  at.add('d')
  await at.respond('cb', notLeaderYet)
  assert.deepEqual(at.sent, ['a@1', 'b@1', 'c@1'])
  await at.respond('a', appended)
  assert.deepEqual(at.sent.slice(3), ['b@2', 'c@2', 'd@2'])
  await at.respond('bcd', appended)
  assert.deepEqual(Object.values(at.told), ['NONE', 'NONE', 'NONE', 'NONE'])
  assert.equal(at.listeners.size, 0)
})

test('a forwarded batch that may have been written is not resent, and later batches get the same error', async () => {
  const at = queueAt(1)
  at.add('abc')
  await at.move(2)
  at.add('d')
  await at.respond('ac', notLeaderYet)
  await at.respond('b', unknown)
  assert.deepEqual(at.sent.slice(3), ['a@2'])
  assert.deepEqual(at.told, { b: unknown.error, c: unknown.error, d: unknown.error })
})

test('a forwarded batch gets OUT_OF_ORDER_SEQUENCE_NUMBER unless the batch before it is being resent', async () => {
  const at = queueAt(1)
  at.add('ab')
  await at.respond('b', gap)
  await at.respond('a', notLeaderYet)
  await at.move(2)
  assert.deepEqual(at.sent.slice(2), ['a@2', 'b@2'])
  await at.respond('a', appended)
  await at.respond('b', gap)
  assert.deepEqual(at.told, { a: 'NONE', b: gap.error })
})

test('a batch to be forwarded waits up to ten seconds for a leader, but never past its request timeout', async () => {
  for (const [timeoutMs, waitMs] of [
    [30_000, 10_000],
    [3000, 2750],
  ] as const) {
    const at = queueAt(-1)
    at.add('a', timeoutMs)
    await at.clock.run(waitMs - 10)
    assert.deepEqual(at.told, {})
    await at.clock.run(220)
    assert.deepEqual(at.told, { a: 'NOT_LEADER_OR_FOLLOWER' })
    assert.ok(at.sent.length < 60, 'attempts back off')
  }
})

test('a broker that is isolated from the cluster refuses a batch at once instead of waiting for a leader', async () => {
  const at = queueAt(-1)
  at.node.mayWait = false
  at.add('a')
  await settle()
  assert.deepEqual(at.told, { a: 'NOT_LEADER_OR_FOLLOWER' })
})

test('a forwarded batch gets its full wait for a leader, even if an earlier batch was refused', async () => {
  const at = queueAt(1)
  at.add('a')
  await at.respond('a', notLeaderYet)
  await at.move(2)
  await at.respond('a', tooLarge)
  await at.clock.run(11_000)
  at.add('b')
  await at.respond('b', notLeaderYet)
  assert.deepEqual(at.told, { a: tooLarge.error })
})

test('a batch to be forwarded times out behind an earlier one that the old leader does not answer', async () => {
  const at = queueAt(1)
  at.add('a')
  await at.move(2)
  at.add('b', 1000)
  await at.clock.run(1000)
  at.add('c')
  await at.respond('a', notLeaderYet)
  assert.deepEqual(at.sent, ['a@1', 'c@2'])
  assert.deepEqual(at.told, { a: 'NOT_LEADER_OR_FOLLOWER', b: 'REQUEST_TIMED_OUT' })
})
