/** The header of a record export file. `platform/compute/record-lines.ts` writes the lines that follow. */
import type { ExportFormat } from '../io/record-scan.ts'

/** Excel splits at the list separator of its locale, which is a semicolon wherever the decimal sign is a comma. */
export const csvSeparators = { csv: ',', 'csv-semicolon': ';' } as const

const csvColumns = ['topic', 'partition', 'offset', 'timestamp', 'key', 'value', 'headers', 'transaction', 'note']

/** Without the byte order mark, Excel does not read a file as UTF-8. */
export function exportHead(format: ExportFormat): string {
  return format === 'jsonl' ? '' : `\ufeff${csvColumns.join(csvSeparators[format])}\r\n`
}
