/** The verdicts of the suite `large`, at their bounds. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { problemsOf } from '../bench/large/growth.ts'
import type { Measurement } from '../bench/large/probe.ts'

const step = (units: number, cpuMs: number, more: Partial<Measurement> = {}): Measurement[] => [
  { name: 'step', units, cpuMs, tookMs: 0, notes: [], ...more },
]

it('the growth benchmark accepts twice the CPU time for each unit, and no more', () => {
  assert.deepEqual(problemsOf(step(1, 500), step(10, 10_000)), [])
  assert.match(problemsOf(step(1, 500), step(10, 10_500)).join(), /2.1 times the CPU time/)
})

it('the growth benchmark fails on a stall that grows with the size, but not on one that is noise', () => {
  const small = step(1, 500, { stallMs: 10 })
  assert.deepEqual(problemsOf(small, step(10, 5_000, { stallMs: 300 })), [])
  assert.match(problemsOf(small, step(10, 5_000, { stallMs: 310 })).join(), /longest stall/)
})

it('the growth benchmark fails on work that failed, however little it cost', () => {
  assert.deepEqual(problemsOf(step(1, 500), step(10, 0, { failure: 'timed out' })), ['step: timed out'])
})
