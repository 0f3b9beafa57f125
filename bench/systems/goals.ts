/** What the figures should come to. Most compare within one run: what a machine gives differs from day to day by more than brokers do. */

import { type Column, columns, type Figures, inDigits, tableOf } from '../table/figures.ts'
import { besideReader } from './beside-reader.ts'
import { embeddedRow } from './embedded.ts'
import { footprint } from './footprint.ts'
import { manyPartitions, partitionsRow } from './many-partitions.ts'
import { commits, eventLoop } from './small-commits.ts'
import { loads, rows } from './throughput.ts'

const { tidelog, release, kafka, syncedKafka } = columns
/** Of the release's CPU time. Results differ by about a tenth between runs. */
const noWorse = '≤ 1.1 ×'

type Goal = readonly [what: string, goal: string, found: number | null]

/** In Markdown; what was not measured is left out. */
export function goalsTable(figures: Figures): string {
  const lines = goalsOf(figures).flatMap(([what, goal, found]) => {
    if (found === null) return []
    const [, sign, limit, unit] = /^([≥≤]) (\S+)(.*)$/.exec(goal) as unknown as [string, string, string, string]
    const shown = inDigits(found)
    const isMet = sign === '≥' ? Number(shown) >= Number(limit) : Number(shown) <= Number(limit)
    return [[what, goal, `${shown}${unit}`, isMet ? 'yes' : 'no']]
  })
  return tableOf(['tidelog', 'goal', 'found', 'met'], lines)
}

function goalsOf(figures: Figures): Goal[] {
  const beside = (row: string, ...others: readonly Column[]) =>
    figures.ratio([row, tidelog], ...others.map(other => [row, other] as const))
  const growth = (from: string, to: string) => figures.ratio([to, tidelog], [from, tidelog])
  const disk = figures.median([commits.p50, columns.disk])
  const commit = figures.median([commits.p50, columns.fromLibrdkafka])
  const { few, many } = manyPartitions
  return [
    ...loads.flatMap(({ name }): Goal[] => [
      [
        `produce ${name}: of what disk and client allow`,
        '≥ 0.9 ×',
        beside(rows.produce(name), columns.disk, columns.client),
      ],
      [`produce ${name}: beside Kafka without syncs`, '≥ 1.2 ×', beside(rows.produce(name), kafka)],
      [`produce ${name}: beside Kafka that syncs`, '≥ 1.5 ×', beside(rows.produce(name), syncedKafka)],
      [`produce ${name}: CPU, of ${release}`, noWorse, beside(rows.produceCpu(name), release)],
      [`consume ${name}: beside Kafka`, '≥ 1.2 ×', beside(rows.consume(name), kafka)],
      [`consume ${name}: CPU, of ${release}`, noWorse, beside(rows.consumeCpu(name), release)],
    ]),
    ['produce to 1,000 partitions: beside Kafka that syncs', '≥ 5 ×', beside(rows.even, syncedKafka)],
    [`${many} partitions: p99, of that with ${few}`, '≤ 2 ×', growth(partitionsRow.p99(few), partitionsRow.p99(many))],
    [
      `${many} partitions: CPU, of that with ${few}`,
      '≤ 1.5 ×',
      growth(partitionsRow.cpu(few), partitionsRow.cpu(many)),
    ],
    ['a producer beside a reader: p99, of that alone', '≤ 1.5 ×', growth(besideReader.alone, besideReader.beside)],
    ['start: of Kafka’s', '≤ 0.2 ×', beside(footprint.start, kafka)],
    ['memory when idle: of Kafka’s', '≤ 0.25 ×', beside(footprint.idle, kafka)],
    ['memory under load: of Kafka’s', '≤ 0.5 ×', beside(rows.resident('1 KB'), kafka)],
    ['embedded log, 10 writers: beside walrus-rust', '≥ 5 ×', beside(embeddedRow(10), columns.walrus)],
    ['embedded log, 100 writers: beside walrus-rust', '≥ 20 ×', beside(embeddedRow(100), columns.walrus)],
    ['a record at 2,000/s: median above that of the disk', '≤ 0.2 ms', disk && commit && commit - disk],
    ['a record at 2,000/s: p99', '≤ 1.5 ms', figures.median([commits.p99, columns.fromLibrdkafka])],
    ['the event loop stands still meanwhile', '≤ 10 ms', figures.median([eventLoop, tidelog])],
  ]
}
