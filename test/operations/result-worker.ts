/**
 * A program that works on the queue of `queue-results.test.ts`. Its arguments are `frames` or `http`, and the nodes' URLs.
 * It prints the value of each job that it starts, and of each whose result the broker could not store.
 */
import { writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../src/queue.ts'

const tidelog = connect(process.argv.slice(3), { upgrade: process.argv[2] === 'frames' })
const jobs = await tidelog.queue<string>('jobs', { timeoutMs: 120_000 })
jobs.work(
  ({ value }) => {
    writeSync(1, `ran ${value}\n`)
    return sleep(100, `result of ${value}`)
  },
  {
    concurrency: 100,
    onError: (error, job) =>
      void (/result was not stored/.test(`${error}`) && writeSync(1, `unstored ${job?.value}\n`)),
  },
)
process.stdin.resume().on('end', () => process.exit())
