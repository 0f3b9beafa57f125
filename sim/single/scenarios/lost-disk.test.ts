/** What the check of a restore excuses, and what it still refuses. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { compare } from './lost-disk.ts'

/** A log is written with one letter for the batch at each offset, and a space where it has none. */
function findings({ before = 'abc', after = 'abc', earlier = '', holeAt = -1, logStart = 0 }): string[] {
  const contents = (log: string) => ({
    partition: { key: 'p' },
    logStart,
    batches: [...log].flatMap((fingerprint, base) => (fingerprint === ' ' ? [] : { base, end: base + 1, fingerprint })),
  })
  const archive = [0, 1, 2].map(base => ({ base, end: base + 1, length: base === holeAt ? 0 : 100 }))
  const found: string[] = []
  const world = { count() {}, broken: (_: string, text: string) => found.push(text.replace(/,.*/, '')) }
  const compared = {
    before: contents(before).batches,
    earlier: [contents(earlier)],
    after: contents(after),
    uploadedEnd: 3,
    metadata: { partition: () => ({ chain: [{ archive }] }) },
  }
  compare({ world } as never, compared as never)
  return found
}

test('the restore checker lets a late upload fill only a recorded gap, and only with the original batch', () => {
  const late = { before: 'a c', earlier: 'abc', holeAt: 1 }
  assert.deepEqual(findings(late), [])
  assert.deepEqual(findings({ ...late, holeAt: 2 }), ['p has something else at 1'])
  assert.deepEqual(findings({ ...late, after: 'axc' }), ['p has something else at 1'])
})

test('the restore checker lets a late upload extend the log only with a batch that the log once had', () => {
  assert.deepEqual(findings({ after: 'abcd', earlier: 'abcd' }), [])
  assert.deepEqual(findings({ after: 'abcx', earlier: 'abcd' }), ['p has something else at 3'])
})

test('the restore checker lets a restored log lack only records that expired or were not uploaded', () => {
  assert.deepEqual(findings({ before: 'abcd', after: ' bc', logStart: 1 }), [])
  assert.deepEqual(findings({ after: '  c', logStart: 1 }), ['p lacks 1'])
  assert.deepEqual(findings({ after: 'ab' }), ['p lacks 2'])
})
