/** The blocks of docs/benchmarks.md and of the README, in Markdown. Both take a row's cells from the same function. */
import { bulkRows } from '../loads/bulk.ts'
import { javaGroup, javaProducer, keyedProducerAt } from '../loads/java.ts'
import { singleRecords } from '../loads/kafkajs.ts'
import type { Load } from '../loads/load.ts'
import { fetchOver } from '../loads/sessions.ts'
import { cpuRow, idleName, rowOf } from '../loads/turns.ts'
import { footprint } from '../systems/footprint.ts'
import { type Column, columns, Figures, inDigits, tableOf } from './figures.ts'
import { jobRows, jobSteps, programRows } from './programs.ts'
import type { Results } from './results.ts'

const { tidelog, kafka, bullMq } = columns
/** A load that leaves less of the cores idle measures how its programs share them. */
const idlePercentMin = 10

const latencyRow = (load: Load) => rowOf(load, 1, 'median ms')
const bulk = [bulkRows.written, bulkRows.fresh, bulkRows.cold, bulkRows.large]
const kafkaRows = [
  ...Object.values(footprint),
  ...[javaProducer, singleRecords].flatMap(load => [cpuRow(load, 1), latencyRow(load), cpuRow(load, 3)]),
  cpuRow(keyedProducerAt(2000), 3),
  ...[1, 3].map(nodes => cpuRow(javaGroup, nodes)),
  ...[10, 1000].map(partitions => cpuRow(fetchOver(partitions), 1)),
  ...bulk.flatMap(({ rate, cpu, main }) => [rate, cpu, main]),
  ...[bulkRows.fresh, bulkRows.cold].map(({ both }) => both),
  ...[bulkRows.groups, bulkRows.lz4, bulkRows.zstd].map(({ cpu }) => cpu),
  programRows.shareMany,
  programRows.shareOne,
]
const bullMqRows = Object.values(jobSteps).flatMap(step => Object.values(jobRows(step)))
const byTls = [bulkRows.writtenByTls, bulkRows.readByTls]
const tlsColumns = [tidelog, kafka]

/** The README's few rows. Keep the worst loss among them. */
const headlines: readonly (readonly [row: string, name: string, peer: Column])[] = [
  [footprint.start, 'start, until the first record is stored: s', kafka],
  [footprint.idle, 'memory when idle: MiB', kafka],
  [cpuRow(javaProducer, 1), "Kafka's Java producer at 20 MB/s: CPU ms per MB", kafka],
  [bulkRows.fresh.cpu, 'reading what was just written: CPU ms per MB', kafka],
  [jobRows(jobSteps.addOne).rate, 'jobs added one at a time, a second', bullMq],
  [jobRows(jobSteps.workMany).rate, 'jobs of 100 workers, a second', bullMq],
]

/** By the name of the block. What was not measured is left out. */
export function report(results: Results): Record<string, string> {
  const figures = allFigures(results)
  const tableBeside = (peer: Column, rows: readonly string[]) => {
    const lines = rows.map(row => [
      `${row}${saturates(figures, row, peer) ? ' †' : ''}`,
      ...cellsOf(figures, row, peer),
    ])
    return tableOf(['', tidelog, peer, 'ratio'], lines.filter(isMeasured))
  }
  const tls = byTls
    .flatMap(({ cpu, main }) => [cpu, main])
    .map(row => [row, ...tlsColumns.map(column => shown(figures.median([row, column])))])
  const runs = [...Map.groupBy(results, ([, { measured }]) => measured.replace(/; load before: [\d.]+/, ''))].map(
    ([measured, parts]) => `- ${parts.map(([name]) => `\`${name}\``).join(', ')}: ${measured}`,
  )
  return {
    table: tableBeside(kafka, kafkaRows),
    jobs: tableBeside(bullMq, bullMqRows),
    tls: tableOf(['', ...tlsColumns], tls.filter(isMeasured)),
    runs: runs.join('\n'),
  }
}

/** For the README. Null until one of its loads was measured beside its peer. */
export function headline(results: Results): string | null {
  const figures = allFigures(results)
  const lines = headlines.flatMap(([row, name, peer]) => {
    const [ours, theirs, ratio] = cellsOf(figures, row, peer)
    const hasNoLoad = row === footprint.start || row === footprint.idle
    const isFair = hasNoLoad || saturates(figures, row, peer) === false
    return ratio !== '' && isFair ? [[name, ours, `${peer}: ${theirs}`, ratio]] : []
  })
  return lines.length === 0 ? null : tableOf(['', tidelog, 'compared with', 'ratio'], lines)
}

function allFigures(results: Results): Figures {
  const figures = new Figures()
  for (const result of results.values()) figures.add(result.figures)
  return figures
}

function cellsOf(figures: Figures, row: string, peer: Column): [ours: string, theirs: string, ratio: string] {
  const ours = [row, tidelog] as const
  const theirs = [row, peer] as const
  return [shown(figures.median(ours)), shown(figures.median(theirs)), figures.compared(ours, theirs)]
}

/** Null if the idle time of the cores was not measured. */
function saturates(figures: Figures, row: string, peer: Column): boolean | null {
  const idleRow = row.replace(/: .*/, `: ${idleName}`)
  const idle = [tidelog, peer].flatMap(column => figures.median([idleRow, column]) ?? [])
  return idle.length === 0 ? null : Math.min(...idle) < idlePercentMin
}

const shown = (value: number | null) => (value === null ? '' : inDigits(value))
const isMeasured = (line: readonly string[]) => line[1] !== ''
