/** Each loss or duplicate that the judge blames on the client, and the closest case that it blames on the broker. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { type Attempt, judge } from './judge.ts'

/** A batch of one record. Without a sequence number it has no producer id. */
const batch = (key: string, offset: number, sequence = -1, error = 'NONE') => ({
  producer: sequence < 0 ? null : '1/0',
  sequence,
  keys: [key],
  offset,
  sentAtMs: 0,
  response: { error, offset, atMs: 1 },
})
const causes = (attempts: Attempt[], log: ReturnType<typeof batch>[], confirmed = ['a'], notStored: string[] = []) =>
  judge({ attempts, log, confirmed, notStored }).map(({ cause }) => cause)

it('the checker blames the broker for a missing record only if the broker acknowledged it', () => {
  const refused = batch('a', -1, 0, 'NOT_LEADER_OR_FOLLOWER')
  assert.deepEqual(causes([refused], [], []), [])
  assert.deepEqual(causes([refused], []), ['lost without a successful response'])
  assert.deepEqual(causes([batch('a', 0)], [batch('b', 0)], []), ['lost by the broker'])
})

it('the checker finds a record in the log that the library reported as not stored', () => {
  const unanswered = { ...batch('a', 0), response: null }
  assert.deepEqual(causes([unanswered], [batch('a', 0)], [], ['a']), ['stored, but reported as not stored'])
  assert.deepEqual(causes([unanswered], [batch('a', 0)], [], []), [])
  assert.deepEqual(causes([unanswered], [], [], ['a']), [])
})

it('the checker blames a loss on the client if it reused a sequence number of the last five batches', () => {
  const log = [0, 1, 2, 3, 4, 5].map(at => batch(`earlier ${at}`, at, at))
  const reusing = (offset: number, sequence: number, sentAtMs = 2) =>
    causes([...log, { ...batch('a', offset, sequence), sentAtMs }], log)
  for (const found of [reusing(1, 1), reusing(0, 0, 0)])
    assert.deepEqual(found, ['lost with the sequence numbers of a recent batch'])
  for (const found of [reusing(0, 0), reusing(-1, 1), reusing(1, 2)]) assert.deepEqual(found, ['lost by the broker'])
})

it('the checker blames the broker for a duplicate unless the client retried a send that may have succeeded', () => {
  const log = [batch('a', 0), batch('a', 1)]
  const after = (error: string) => causes([batch('a', -1, -1, error), batch('a', 1)], log)
  assert.deepEqual(after('REQUEST_TIMED_OUT'), ['doubled by a retry without idempotence'])
  assert.deepEqual(after('NOT_ENOUGH_REPLICAS'), ['doubled by the broker'])
  assert.deepEqual(causes(log.slice(1), log), ['doubled by the broker'])
})

it('the checker blames an idempotent producer for a duplicate only if it has new sequence numbers', () => {
  const [renumbered, repeated] = [1, 0].map(sequence => [batch('a', 0, 0), batch('a', 1, sequence)])
  assert.deepEqual(causes(renumbered!, renumbered!), ['doubled with new sequence numbers'])
  assert.deepEqual(causes(repeated!, repeated!), ['doubled by the broker'])
})
