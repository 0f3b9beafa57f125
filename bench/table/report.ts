/** The table in Markdown: figures and their ratios, then the counts of the ordinary loads, then when each part was measured. */
import { bulkRows } from '../loads/bulk.ts'
import { javaGroup, javaProducer } from '../loads/java.ts'
import { singleRecords } from '../loads/kafkajs.ts'
import { fetchOver } from '../loads/sessions.ts'
import { cpuRow, rowOf } from '../loads/turns.ts'
import { type Cell, columns, Figures, inDigits, tableOf } from './figures.ts'
import { programRows } from './programs.ts'
import type { Results } from './results.ts'

const { tidelog, release, kafka } = columns
const compared = [tidelog, release, kafka]
const sizes = [1, 3]
const [fewPartitions, manyPartitions] = [fetchOver(10), fetchOver(1000)]

const counted = [
  ...[javaProducer, singleRecords, javaGroup].flatMap(load => sizes.map(nodes => ({ load, nodes }))),
  ...[fewPartitions, manyPartitions].map(load => ({ load, nodes: 1 })),
]
const bulk = [bulkRows.large, bulkRows.cold, bulkRows.tls.produce, bulkRows.tls.consume]
const figureRows = [
  ...counted.map(({ load, nodes }) => cpuRow(load, nodes)),
  ...bulk.flatMap(({ cpu, rate }) => [cpu, rate]),
  bulkRows.clear.produce.cpu,
  bulkRows.clear.consume.cpu,
  ...Object.values(programRows),
]
const counts = ['system calls', 'socket sends', 'context switches', 'KB allocated']

/** What was not measured is left out. */
export function report(results: Results): string {
  const figures = allFigures(results)
  const runs = [...Map.groupBy(results, ([, { measured }]) => measured)].map(
    ([measured, parts]) => `- ${parts.map(([name]) => `\`${name}\``).join(', ')}: ${measured}`,
  )
  return [figuresTable(figures), ...countsTable(figures), `Measured:\n\n${runs.join('\n')}`].join('\n\n')
}

/** For the README. Null until one of its loads was measured beside Kafka. */
export function headline(results: Results): string | null {
  const figures = allFigures(results)
  const rows = [
    [cpuRow(javaProducer, 1), 'Java producer at 20 MB/s with a consumer: CPU ms per MB'],
    [cpuRow(singleRecords, 1), 'kafkajs, 2,000 single records a second: CPU µs per record'],
    [rowOf(singleRecords, 1, 'median ms'), 'the same: median ms until the acknowledgement'],
    [cpuRow(javaProducer, 3), 'three brokers, the Java producer: CPU ms per MB'],
    [bulkRows.large.rate, 'three brokers, batches of 1 MB: MB/s'],
  ] as const
  const cells = rows.flatMap(([row, name]) => {
    const [ours, theirs] = [shown(figures, [row, tidelog]), shown(figures, [row, kafka])]
    // Not the median of the rounds' ratios: a reader must be able to check this one.
    return ours === '' || theirs === '' ? [] : [[name, ours, theirs, times(Number(ours) / Number(theirs))]]
  })
  return cells.length === 0 ? null : tableOf(['', 'tidelog', 'Apache Kafka', 'ratio'], cells)
}

function allFigures(results: Results): Figures {
  const figures = new Figures()
  for (const result of results.values()) figures.add(result.figures)
  return figures
}

function figuresTable(figures: Figures): string {
  const cells = figureRows
    .filter(row => shown(figures, [row, tidelog]) !== '')
    .map(row => [
      row,
      ...compared.map(column => shown(figures, [row, column])),
      ...[release, kafka].map(other => times(figures.ratio([row, tidelog], [row, other]))),
    ])
  return tableOf(['', ...compared, 'of the release', 'of Kafka'], cells)
}

function shown(figures: Figures, cell: Cell): string {
  const value = figures.median(cell)
  return value === null ? '' : inDigits(value)
}

function times(ratio: number | null): string {
  return ratio === null ? '' : `${inDigits(ratio)} ×`
}

function countsTable(figures: Figures): string[] {
  const cells = counted.flatMap(({ load, nodes }) => {
    const rows = ['requests/s', ...counts.map(name => `${name} per ${load.request}`), 'median ms', 'p99 ms']
    const found = rows.map(what => {
      const values = compared.map(column => figures.median([rowOf(load, nodes, what), column]))
      return values.every(value => value === null)
        ? ''
        : values.map(one => (one === null ? '–' : inDigits(one))).join(' / ')
    })
    return found[0] === '' ? [] : [[rowOf(load, nodes, `per ${load.request}`), ...found]]
  })
  if (cells.length === 0) return []
  const head = ['', 'requests/s', ...counts, 'acknowledgement, median ms', 'p99 ms']
  return [`Counts of all nodes together, as ${compared.join(' / ')}:`, tableOf(head, cells)]
}
