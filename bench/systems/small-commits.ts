/** Single records of 100 B at a steady rate, each in a request of its own: what the disk takes for such a commit, and what the brokers do. */
import { setTimeout as sleep } from 'node:timers/promises'
import { percentilesOf } from '../../src/cli/bench/percentiles.ts'
import { type Pace, paceLibrdkafka, type Sample } from '../pace.ts'
import { type Column, columns, type Figures } from '../table/figures.ts'
import { type Brokers, createTopic, deleteTopic } from './brokers.ts'
import type { Tools } from './throughput.ts'
import { startThrowaway, throwawayTopic } from './throwaway.ts'

export const commits = {
  p50: 'a record at 2,000/s, median, ms',
  p99: 'a record at 2,000/s, p99, ms',
  max: 'a record at 2,000/s, longest, ms',
} as const
export const eventLoop = 'the event loop stands still then, longest, ms'

const rate = 2_000
const valueBytes = 100
/** The least that a disk writes at a time, for most. */
const commitBytes = 4096
const topic = 'paced'

export async function measureSmallCommits(
  brokers: Brokers,
  tools: Tools,
  seconds: number,
  figures: Figures,
): Promise<void> {
  const { paced, file } = tools
  const pace: Pace = { rate, seconds }
  const note = (column: Column, samples: readonly Sample[]) => {
    const found = percentilesOf(samples.map(({ tookMs }) => tookMs))
    if (found === null) throw new Error(`${column}: no latency was measured`)
    for (const name of ['p50', 'p99', 'max'] as const) figures.note(commits[name], column, found[name])
  }
  note(columns.disk, await paced.disk(pace, file, commitBytes))
  {
    using nothing = await startThrowaway(tools.throwaway, 1)
    note(columns.client, await paceLibrdkafka(tools.pacedLibrdkafka, pace, nothing.port, throwawayTopic))
  }
  for (const broker of brokers.all.filter(({ column }) => column !== columns.release)) {
    await createTopic(broker, topic, 1)
    if (broker.column === columns.tidelog) {
      const client = await brokers.looks.during(() => paceLibrdkafka(tools.pacedLibrdkafka, pace, broker.port, topic))
      note(columns.fromLibrdkafka, client.result)
      figures.note(eventLoop, columns.tidelog, client.inside.pauseMs)
    }
    note(broker.column, await paced.produce(pace, broker.port, topic, valueBytes))
    await deleteTopic(broker, topic)
    // Deleted topics of one name may overlap otherwise.
    await sleep(100)
  }
  for (const publisher of brokers.publishers) {
    note(publisher.column, await paced.publish(pace, publisher, valueBytes))
    await publisher.empty()
  }
}
