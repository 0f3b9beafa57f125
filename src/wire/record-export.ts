/** The header of a record export file. `platform/compute/record-lines.ts` writes the lines that follow. */
import type { ExportFormat } from '../io/record-scan.ts'

/**
 * The field separator of each CSV export format. Excel splits at its locale's list separator, which is a semicolon
 * wherever the decimal sign is a comma.
 */
export const csvSeparators = { csv: ',', 'csv-semicolon': ';' } as const

const csvColumns = ['topic', 'partition', 'offset', 'timestamp', 'key', 'value', 'headers', 'transaction', 'note']

/**
 * Returns the start of an export file. For CSV, that is the column names after a byte order mark, without which Excel
 * does not read the file as UTF-8.
 */
export function exportHead(format: ExportFormat): string {
  return format === 'jsonl' ? '' : `\ufeff${csvColumns.join(csvSeparators[format])}\r\n`
}
