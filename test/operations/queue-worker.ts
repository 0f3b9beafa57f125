/**
 * A program that works on the queue of `queue-restarts.test.ts`. Its arguments are `frames` or `http`, and the nodes' URLs.
 * It prints a line for each start of a job, before the job has any effect, and stops gracefully when its input ends.
 */
import { EventEmitter, once } from 'node:events'
import { writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../src/queue.ts'

const input = new EventEmitter().setMaxListeners(0)
process.stdin.on('data', () => input.emit('finish'))

await using tidelog = connect(process.argv.slice(3), { upgrade: process.argv[2] === 'frames' })
const jobs = await tidelog.queue<string>('jobs', { timeoutMs: 120_000 })
await jobs.schedule('each-second', { cron: '* * * * * *' }, { value: 'tick' })
await using _worker = jobs.work(
  async ({ value, headers, partition, offset, signal }) => {
    const name = value === 'tick' ? `tick-${headers['tidelog-tick']}` : value
    writeSync(1, `${name} ${partition} ${offset}\n`)
    // The test decides when a long job ends, so that it spans a fault.
    await (name.startsWith('long') ? once(input, 'finish', { signal }) : sleep(20))
  },
  { concurrency: 50 },
)
await once(process.stdin, 'end')
