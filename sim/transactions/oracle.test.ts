/** One history for each anomaly, and the same without it. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TransactionOracle, transactionAnomalies } from './oracle.ts'

interface Steps {
  readonly good: (oracle: TransactionOracle) => void
  readonly bad: (oracle: TransactionOracle) => void
}

/** A transaction with these values, all acknowledged, in partitions `p0`, `p1` …. */
function written(oracle: TransactionOracle, ...values: string[]): number {
  const transaction = oracle.begins()
  for (const [i, value] of values.entries()) {
    oracle.writes(transaction, `p${i}`, value)
    oracle.wrote(transaction, value)
  }
  return transaction
}

function committed(oracle: TransactionOracle, ...values: string[]): void {
  const transaction = written(oracle, ...values)
  oracle.commits(transaction)
  oracle.committed(transaction)
}

const at = (offset: number, value: string) => ({ offset, value })

/** A program consumed `in` of one record and made one of it. */
function consumed(oracle: TransactionOracle, made: readonly string[], goesOnAt: number): void {
  committed(oracle, 'in')
  for (const value of made) {
    const transaction = oracle.begins()
    oracle.writes(transaction, 'out', value, { group: 'g', partition: 'p0', offset: 0 })
    oracle.wrote(transaction, value)
    oracle.commits(transaction)
    oracle.committed(transaction)
  }
  oracle.readAll('p0', [at(0, 'in')], 2, 2)
  oracle.readAll(
    'out',
    made.map((value, offset) => at(offset, value)),
    9,
    9,
  )
  oracle.goesOn({ group: 'g', partition: 'p0', offset: goesOnAt })
  oracle.end()
}

const histories: Record<(typeof transactionAnomalies)[number], Steps> = {
  'aborted read': {
    good: oracle => {
      const transaction = written(oracle, 'a')
      oracle.commits(transaction)
      oracle.over(transaction)
      oracle.read('p0', [at(0, 'a')])
    },
    bad: oracle => {
      oracle.over(written(oracle, 'a'))
      oracle.read('p0', [at(0, 'a')])
    },
  },
  'read before its commit': {
    good: oracle => {
      oracle.commits(written(oracle, 'a'))
      oracle.read('p0', [at(0, 'a')])
    },
    bad: oracle => {
      const transaction = written(oracle, 'a')
      oracle.read('p0', [at(0, 'a')])
      oracle.commits(transaction)
    },
  },
  'torn transaction': {
    good: oracle => {
      oracle.commits(written(oracle, 'a', 'b'))
      oracle.readAll('p0', [], 3, 3)
      oracle.readAll('p1', [], 3, 3)
      oracle.end()
    },
    bad: oracle => {
      oracle.commits(written(oracle, 'a', 'b'))
      oracle.readAll('p0', [at(0, 'a')], 3, 3)
      oracle.readAll('p1', [], 3, 3)
      oracle.end()
    },
  },
  'lost write': {
    good: oracle => {
      committed(oracle, 'a')
      oracle.readAll('p0', [at(0, 'a')], 2, 2)
      oracle.end()
    },
    bad: oracle => {
      committed(oracle, 'a')
      oracle.readAll('p0', [], 2, 2)
      oracle.end()
    },
  },
  'written twice': {
    good: oracle => {
      committed(oracle, 'a')
      oracle.read('p0', [at(0, 'a')])
      oracle.readAll('p0', [at(0, 'a')], 2, 2)
      oracle.end()
    },
    bad: oracle => {
      committed(oracle, 'a')
      oracle.readAll('p0', [at(0, 'a'), at(1, 'a')], 3, 3)
      oracle.end()
    },
  },
  invented: {
    good: oracle => {
      committed(oracle, 'a', 'b')
      oracle.read('p1', [at(0, 'b')])
    },
    bad: oracle => {
      committed(oracle, 'a', 'b')
      oracle.read('p1', [at(0, 'a')])
    },
  },
  'last stable offset went back': {
    good: oracle => {
      oracle.stable('p0', 3)
      oracle.stable('p1', 2)
      const { told } = oracle
      oracle.stable('p0', 4)
      // Asked before the other, answered behind it.
      oracle.stable('p0', 3, told)
    },
    bad: oracle => {
      oracle.stable('p0', 3)
      oracle.stable('p0', 2)
    },
  },
  'hanging transaction': {
    good: oracle => oracle.readAll('p0', [], 3, 3),
    bad: oracle => oracle.readAll('p0', [], 2, 3),
  },
  'offsets without their records': {
    good: oracle => consumed(oracle, [], 0),
    bad: oracle => consumed(oracle, [], 1),
  },
  'records without their offsets': {
    good: oracle => consumed(oracle, ['a'], 1),
    bad: oracle => consumed(oracle, ['a'], 0),
  },
  'consumed twice': {
    good: oracle => consumed(oracle, ['a'], 1),
    bad: oracle => consumed(oracle, ['a', 'b'], 1),
  },
}

function foundIn(history: (oracle: TransactionOracle) => void): string[] {
  const found: string[] = []
  history(new TransactionOracle(kind => found.push(kind)))
  return found
}

for (const kind of transactionAnomalies) {
  test(`the transaction checker reports "${kind}" in a faulty history, and not in a valid one`, () => {
    const { good, bad } = histories[kind]
    assert.deepEqual(foundIn(good), [])
    assert.deepEqual(foundIn(bad), [kind])
  })
}
