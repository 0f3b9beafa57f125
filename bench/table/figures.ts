/** Figures in rows and columns, one for each round. The middle one is shown. */
import { median } from '../machine.ts'

/** In the order in which they are shown. */
export const columns = {
  tidelog: 'tidelog',
  fromLibrdkafka: 'tidelog, from librdkafka',
  replicated: 'tidelog with replicated topics',
  release: 'last release',
  against: 'the other checkout',
  kafka: 'Kafka',
  syncedKafka: 'Kafka, `flush.messages=1`',
  nats: 'NATS JetStream',
  redis: 'Redis Streams',
  bullMq: 'BullMQ',
  kafkajs: 'kafkajs',
  platformatic: 'Platformatic',
  confluent: 'Confluent',
  walrus: 'walrus-rust',
  minimal: 'the minimal server',
  disk: 'the disk alone',
  client: 'the client alone',
} as const
export type Column = (typeof columns)[keyof typeof columns]

export type Cell = readonly [row: string, column: Column]

export class Figures {
  readonly #rows = new Map<string, Map<Column, number[]>>()

  note(row: string, column: Column, value: number): void {
    const cells = this.#rows.get(row) ?? new Map<Column, number[]>()
    this.#rows.set(row, cells.set(column, [...(cells.get(column) ?? []), value]))
  }

  /** Null where nothing was measured. */
  median(cell: Cell): number | null {
    const values = this.#all(cell)
    return values.length === 0 ? null : median(values)
  }

  /** How many times as much a cell has as another, or as the least of several: the ratio of their medians. */
  ratio(cell: Cell, ...others: readonly Cell[]): number | null {
    const ours = this.median(cell)
    const theirs = others.map(other => this.median(other))
    return ours === null || theirs.includes(null) ? null : ours / Math.min(...(theirs as number[]))
  }

  /** Whether each of the two cells had more than the other in some round. */
  isLevel(cell: Cell, other: Cell): boolean {
    const beside = this.#all(other)
    const signs = this.#all(cell).map((value, round) => Math.sign(value - (beside[round] ?? value)))
    return signs.includes(1) && signs.includes(-1)
  }

  /** The ratio as the pages show it. Empty where a cell was not measured. */
  compared(cell: Cell, other: Cell): string {
    const ratio = this.ratio(cell, other)
    return ratio === null ? '' : `${inDigits(ratio)} ×${this.isLevel(cell, other) ? ', within the noise' : ''}`
  }

  /** For each matching row that has both columns. */
  printRatios(rows: RegExp, column: Column, other: Column): void {
    for (const row of this.#rows.keys()) {
      const ratio = rows.test(row) ? this.ratio([row, column], [row, other]) : null
      const level = this.isLevel([row, column], [row, other]) ? ', within the noise' : ''
      if (ratio !== null) console.log(`${row}: ${column} has ${inDigits(ratio)} × ${other}${level}`)
    }
  }

  #all([row, column]: Cell): readonly number[] {
    return this.#rows.get(row)?.get(column) ?? []
  }

  cells(): [row: string, column: Column, values: readonly number[]][] {
    return [...this.#rows].flatMap(([row, cells]) =>
      [...cells].map(([column, values]): [string, Column, number[]] => [row, column, values]),
    )
  }

  /** Those of another round. */
  add(round: Figures): void {
    for (const [row, column, values] of round.cells()) for (const value of values) this.note(row, column, value)
  }

  /** In Markdown; columns without a figure are left out. */
  toString(): string {
    const shown = Object.values(columns).filter(column => [...this.#rows.values()].some(cells => cells.has(column)))
    const lines = [...this.#rows].map(([row, cells]) => [
      row,
      ...shown.map(column => (cells.has(column) ? inDigits(median(cells.get(column) ?? [])) : '')),
    ])
    return tableOf(['', ...shown], lines)
  }
}

export function tableOf(head: readonly string[], lines: readonly (readonly string[])[]): string {
  return [head, head.map(() => '---'), ...lines].map(cells => `| ${cells.join(' | ')} |`).join('\n')
}

export function inDigits(value: number): string {
  return value.toFixed(value < 10 ? 2 : value < 100 ? 1 : 0)
}
