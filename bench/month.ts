/**
 * How long a test waits for a month with a nightly schedule: from `clock.advance` until a worker has run every job.
 *
 *     node bench/month.ts [--rounds 10] [--days 31]
 *
 * Each round has a new broker or cluster in memory. The first round of the process runs code that is not compiled yet.
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { startBroker } from '../src/index.ts'
import { startCluster } from '../src/testing.ts'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '10' }, days: { type: 'string', default: '31' } },
})
const days = Number(values.days)

async function round(start: typeof startBroker | typeof startCluster): Promise<number> {
  await using host = await start({ now: new Date('2030-01-01T12:00:00Z') })
  const queue = await host.queue('digests')
  await queue.schedule('nightly', { cron: '0 3 * * *' }, { value: 'digest' })
  let jobs = 0
  queue.work(() => jobs++)
  const beganMs = performance.now()
  await host.clock.advance(days * 86_400_000)
  await queue.idle()
  assert.equal(jobs, days)
  return Math.round(performance.now() - beganMs)
}

console.log(`node ${process.version}, ${days} days, ${values.rounds} rounds`)
for (const [name, start] of Object.entries({ 'one broker': startBroker, 'three brokers': startCluster })) {
  const times: number[] = []
  for (let i = 0; i < Number(values.rounds); i++) times.push(await round(start))
  const sorted = times.toSorted((a, b) => a - b)
  console.log(`${name}: first ${times[0]} ms, median ${sorted[sorted.length >> 1]} ms, max ${sorted.at(-1)} ms`)
}
