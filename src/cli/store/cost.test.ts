import assert from 'node:assert/strict'
import { it } from 'node:test'
import { perDayAt, sharedRows } from './cost.ts'

it('the object store cost report has a row for diskless topics only if they cause requests', () => {
  const metadata = { purpose: 'metadata', perDay: 10, dollarsPerDay: 1 }
  const journal = { purpose: 'journal', perDay: 90, dollarsPerDay: 4 }
  const own = { what: 'the cluster itself', room: '', requests: 10, dollars: 1 }
  assert.deepEqual(sharedRows({ requestsPerDay: 10, dollarsPerDay: 1 }, [metadata]), [own])
  assert.deepEqual(sharedRows({ requestsPerDay: 100, dollarsPerDay: 5 }, [metadata, journal]), [
    { what: 'journals of diskless topics', room: '', requests: 90, dollars: 4 },
    own,
  ])
})

it('the object store cost report projects daily requests from the recent rate, and refuses a broker without one', () => {
  const total = 'tidelog_store_requests_total{op="put",why="journal"} 2400\n'
  const recent = 'tidelog_store_recent_seconds 600\ntidelog_store_recent_requests{op="put",why="journal"} 2400\n'
  const perDay = (text: string) => perDayAt(text, 'tidelog_store_requests_total')[0]?.value
  assert.equal(perDay(total + recent), 4 * 86_400)
  assert.throws(() => perDay(total), /use the command line of the broker's release/)
})
