/** Data files of JSON in place of Parquet, so that a simulated table costs little and its checker is simple. */
import type { DataFile, TableFormat, TableRecord } from '../../../src/io/table-format.ts'

export interface Row extends Pick<TableRecord, 'partition' | 'offset' | 'generation' | 'problem'> {
  readonly value: string
}

export const rowsIn = (file: Uint8Array): Row[] => JSON.parse(Buffer.from(file).toString())

const fileOf = (rows: readonly Row[]): DataFile => ({
  bytes: Buffer.from(JSON.stringify(rows)),
  rows: rows.length,
  statistics: [{ id: 1, values: rows.length, lower: Buffer.from(`least ${rows[0]?.value}`) }],
})

export const textFormat: TableFormat = {
  encoder(columns) {
    const rows: Row[] = []
    return {
      get bytes() {
        return 64 * rows.length
      },
      add(records) {
        for (const { partition, offset, generation, value, problem } of records)
          rows.push({ partition, offset, generation, value: String(value), ...(problem && { problem }) })
      },
      finish: () => ({
        columns: columns ?? {
          fields: [{ id: 1, name: 'value', required: false, type: 'string' }],
          lastId: 1,
          sources: '',
        },
        files: rows.length === 0 ? [] : [fileOf(rows)],
        errorRows: rows.filter(row => row.problem !== undefined).length,
        lastError: rows.findLast(row => row.problem !== undefined)?.problem ?? null,
      }),
    }
  },
  merge: (_columns, files) => fileOf(files.flatMap(rowsIn)),
}
