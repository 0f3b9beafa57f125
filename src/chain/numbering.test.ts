import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { numberingOf, numbersMax, withNumbersUpdated } from './numbering.ts'
import type { Partition } from './segment.ts'

/** The last segment is open. */
function partitionOf(bases: readonly number[], logStartOffset = 0): Partition {
  const chain = bases.map((base, at) => ({ base, end: bases[at + 1] ?? null, state: 'sealed' }))
  return { chain, logStartOffset } as unknown as Partition
}

/** Numbers the first state of a partition, and takes it through the others. */
function numbersAfter(first: Partition, ...later: Partition[]) {
  let partition: Partition = { ...first, numbering: numberingOf(first) }
  for (const after of later) partition = withNumbersUpdated(partition, { ...partition, ...after })
  return partition.numbering
}

describe('the segment numbers of the text protocol', () => {
  const three = partitionOf([0, 10, 20])

  it('keep their bases through a merge, a split and retention', () => {
    const merged = [partitionOf([0, 20]), partitionOf([0, 20, 30]), partitionOf([0, 20, 25, 30])]
    assert.deepEqual(numbersAfter(three, ...merged), { first: 1, bases: [0, 10, 20, 30] })
    assert.deepEqual(numbersAfter(three, ...merged, partitionOf([0, 20, 25, 30], 12)), {
      first: 2,
      bases: [10, 20, 30],
    })
    assert.deepEqual(numbersAfter(three, partitionOf([20], 20), partitionOf([25], 25)), { first: 4, bases: [25] })
  })

  it('are given again with the offsets of a lost tail', () => {
    const numbers = numbersAfter(three, partitionOf([0, 10]), partitionOf([0, 10, 15]))
    assert.deepEqual(numbers, { first: 1, bases: [0, 10, 15] })
  })

  it('are bounded: the newest goes on, and no position in it changes when retention makes room', () => {
    const bases = Array.from({ length: numbersMax }, (_, at) => at)
    const steps = [partitionOf([0, 20_000]), partitionOf([0, 20_000], 1), partitionOf([0, 20_000, 30_000], 1)]
    assert.deepEqual(numbersAfter(partitionOf(bases), ...steps), { first: 2, bases: [...bases.slice(1), 30_000] })
  })

  it('are not stored for a partition that nobody has read by them', () => {
    assert.equal(withNumbersUpdated(three, partitionOf([10, 20], 10)).numbering, undefined)
  })
})
