/** The table in Markdown: figures with their goals, then the counts of the ordinary loads, then when each part was measured. */
import { bulkRows } from '../loads/bulk.ts'
import { javaGroup, javaProducer } from '../loads/java.ts'
import { singleRecords } from '../loads/kafkajs.ts'
import { fetchOver } from '../loads/sessions.ts'
import { cpuRow, rowOf } from '../loads/turns.ts'
import { type Cell, columns, Figures, inDigits, tableOf } from './figures.ts'
import { programRows } from './programs.ts'
import type { Results } from './results.ts'

/** With its goals, as multiples of another column, or of tidelog's figure in another row. */
interface Line {
  readonly row: string
  readonly release?: string
  readonly kafka?: string
  readonly own?: { readonly row: string; readonly name: string; readonly goal: string }
}

const { tidelog, release, kafka } = columns
const compared = [tidelog, release, kafka]
const sizes = [1, 3]
/** Medians of five pairs differ by about a tenth between runs. */
const noWorse = '≤ 1.1'
const [fewPartitions, manyPartitions] = [fetchOver(10), fetchOver(1000)]

const lines: readonly Line[] = [
  ...sizes.map(nodes => ({ row: cpuRow(javaProducer, nodes), release: '≤ 0.5', kafka: '≤ 0.5' })),
  ...sizes.map(nodes => ({ row: cpuRow(singleRecords, nodes), release: '≤ 0.6', kafka: '≤ 0.7' })),
  ...sizes.map(nodes => ({ row: cpuRow(javaGroup, nodes) })),
  { row: cpuRow(fewPartitions, 1) },
  { row: cpuRow(manyPartitions, 1), own: { row: cpuRow(fewPartitions, 1), name: '10 partitions', goal: '≤ 2' } },
  { row: bulkRows.large.cpu, release: '≤ 0.75' },
  { row: bulkRows.large.rate },
  { row: bulkRows.cold.cpu, release: noWorse },
  { row: bulkRows.cold.rate, kafka: '≥ 1' },
  ...(['produce', 'consume'] as const).flatMap(what => [
    { row: bulkRows.clear[what].cpu, release: noWorse },
    { row: bulkRows.tls[what].cpu, own: { row: bulkRows.clear[what].cpu, name: 'plaintext', goal: '≤ 2' } },
    { row: bulkRows.tls[what].rate },
  ]),
  { row: programRows.replicated },
  { row: programRows.diskless, own: { row: programRows.replicated, name: 'replicated', goal: '≤ 0.6' } },
  { row: programRows.shareMany, kafka: '≤ 0.5' },
  { row: programRows.shareOne },
]

const counted = [
  ...[javaProducer, singleRecords, javaGroup].flatMap(load => sizes.map(nodes => ({ load, nodes }))),
  ...[fewPartitions, manyPartitions].map(load => ({ load, nodes: 1 })),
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
  const loads = [
    [javaProducer, 'Java producer at 20 MB/s with a consumer'],
    [singleRecords, 'kafkajs, 2,000 single records a second'],
  ] as const
  const cells = loads.flatMap(([load, name]) =>
    sizes.flatMap(nodes => {
      const row = cpuRow(load, nodes)
      const ratio = figures.ratio([row, tidelog], [row, kafka])
      if (ratio === null) return []
      const both = [tidelog, kafka].map(
        column => `${inDigits(figures.median([row, column]) as number)} ${load.unit.cpu}`,
      )
      return [[`${name}, ${nodes === 1 ? 'one broker' : 'three brokers'}`, ...both, `${inDigits(ratio)} ×`]]
    }),
  )
  return cells.length === 0 ? null : tableOf(['', 'tidelog', 'Apache Kafka', 'ratio'], cells)
}

function allFigures(results: Results): Figures {
  const figures = new Figures()
  for (const result of results.values()) figures.add(result.figures)
  return figures
}

function figuresTable(figures: Figures): string {
  const shown = (cell: Cell) => {
    const value = figures.median(cell)
    return value === null ? '' : inDigits(value)
  }
  const measured = lines.filter(({ row }) => shown([row, tidelog]) !== '')
  const cells = measured.map(({ row, own, ...goals }) => {
    const of = (other: Cell) => figures.ratio([row, tidelog], other)
    return [
      row,
      ...compared.map(column => shown([row, column])),
      judged(of([row, release]), goals.release),
      judged(of([row, kafka]), goals.kafka),
      own === undefined ? '' : judged(of([own.row, tidelog]), own.goal, ` ${own.name}`),
    ]
  })
  return tableOf(['', ...compared, 'of the release', 'of Kafka', 'of another row'], cells)
}

function judged(ratio: number | null, goal: string | undefined, of = ''): string {
  if (ratio === null) return ''
  const shown = inDigits(ratio)
  if (goal === undefined) return `${shown} ×`
  const limit = Number(goal.slice(1))
  const isMet = goal.startsWith('≥') ? Number(shown) >= limit : Number(shown) <= limit
  return `**${shown} ×**${of} (${goal}: ${isMet ? 'met' : 'missed'})`
}

function countsTable(figures: Figures): string[] {
  const cells = counted.flatMap(({ load, nodes }) => {
    const rows = ['requests/s', ...counts.map(name => `${name} per ${load.request}`), 'median ms', 'p99 ms']
    const shown = rows.map(what => {
      const values = compared.map(column => figures.median([rowOf(load, nodes, what), column]))
      return values.every(value => value === null)
        ? ''
        : values.map(one => (one === null ? '–' : inDigits(one))).join(' / ')
    })
    return shown[0] === '' ? [] : [[rowOf(load, nodes, `per ${load.request}`), ...shown]]
  })
  if (cells.length === 0) return []
  const head = ['', 'requests/s', ...counts, 'acknowledgement, median ms', 'p99 ms']
  return [`Counts of all nodes together, as ${compared.join(' / ')}:`, tableOf(head, cells)]
}
