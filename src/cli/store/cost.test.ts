import assert from 'node:assert/strict'
import { it } from 'node:test'
import { sharedRows } from './cost.ts'

it('the journals of diskless topics have a row of their own, where there are any', () => {
  const metadata = { purpose: 'metadata', perDay: 10, dollarsPerDay: 1 }
  const journal = { purpose: 'journal', perDay: 90, dollarsPerDay: 4 }
  const own = { what: 'the cluster itself', room: '', requests: 10, dollars: 1 }
  assert.deepEqual(sharedRows({ requestsPerDay: 10, dollarsPerDay: 1 }, [metadata]), [own])
  assert.deepEqual(sharedRows({ requestsPerDay: 100, dollarsPerDay: 5 }, [metadata, journal]), [
    { what: 'journals of diskless topics', room: '', requests: 90, dollars: 4 },
    own,
  ])
})
