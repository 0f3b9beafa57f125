/**
 * The figures of every round behind the table, by part. They are kept in `results.tsv`, so that a run of some parts leaves the others in the table.
 * A line has a part, a row, a column and the values; or a part and when it was measured.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Column, columns, Figures } from './figures.ts'

export interface Result {
  /** Date, commit and machine. */
  readonly measured: string
  readonly figures: Figures
}

export type Results = Map<string, Result>

const file = join(import.meta.dirname, 'results.tsv')

export function readResults(): Results {
  const results: Results = new Map()
  const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n') : []
  for (const [part = '', row = '', column, ...values] of lines
    .filter(line => line !== '')
    .map(line => line.split('\t'))) {
    if (column === undefined) results.set(part, { measured: row, figures: new Figures() })
    for (const value of values) results.get(part)?.figures.note(row, column as Column, Number(value))
  }
  return results
}

export function writeResults(results: Results): void {
  const lines = [...results].flatMap(([part, { measured, figures }]) => [
    [part, measured],
    ...figures
      .cells()
      .filter(([, column]) => column !== columns.release)
      .map(([row, column, values]) => [part, row, column, ...values.map(one => Number(one.toPrecision(4)))]),
  ])
  writeFileSync(file, lines.map(line => `${line.join('\t')}\n`).join(''))
}
