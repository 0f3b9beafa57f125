/** The dialog that exports the records selected by the filter. */
import { useEffect, useMemo, useState } from 'preact/hooks'
import type { ExportFormat } from '../../io/record-scan.ts'
import { type ApiProblem, apiPath, problemOf } from '../core/api.ts'
import { bytes, dateTime } from '../core/format.ts'
import { Button } from '../ui/button.tsx'
import { Dialog } from '../ui/dialog.tsx'
import { Select } from '../ui/form.tsx'
import { Facts } from '../ui/page.tsx'
import { ProblemNotice } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'
import { download } from './bytes.ts'
import { conditionsIn, describeCondition, labelOf } from './fields.ts'
import { type Filter, orderOf } from './filter.ts'

const formats = [
  ['jsonl', 'JSON lines'],
  ['csv', 'CSV with commas'],
  ['csv-semicolon', 'CSV with semicolons'],
] as const

const forSpreadsheets =
  'Text that looks like a formula, a number or a date gets an apostrophe in front, so that it stays text.'
const help: Readonly<Record<ExportFormat, string>> = {
  jsonl: 'Keeps every byte. You can produce this file to a topic again.',
  csv: `For spreadsheets. ${forSpreadsheets}`,
  'csv-semicolon': `For Excel where the decimal sign is a comma. ${forSpreadsheets}`,
}

export function ExportDialog({ filter, onClose }: { readonly filter: Filter; readonly onClose: () => void }) {
  const { topic, selection, start, direction, columns } = filter
  const [format, setFormat] = useState<ExportFormat>('jsonl')
  const [received, setReceived] = useState<number | null>(null)
  const [problem, setProblem] = useState<ApiProblem | null>(null)
  const closed = useMemo(() => new AbortController(), [])
  useEffect(() => () => closed.abort(), [])
  const hasColumns = format !== 'jsonl' && columns.length > 0
  const save = async () => {
    const query = { ...selection, ...start, order: orderOf(direction), format, columns: hasColumns && columns.join() }
    const path = apiPath(['topics', topic, 'export'], query)
    const name = `${topic}.${format === 'jsonl' ? 'jsonl' : 'csv'}`
    setProblem(null)
    setReceived(0)
    try {
      const size = await download(path, name, { signal: closed.signal, onProgress: setReceived })
      toast(`Exported ${bytes(size)} to ${name}`)
      onClose()
    } catch (error) {
      setProblem(problemOf(error))
      setReceived(null)
    }
  }
  const { search, partitions, aborted, where, sinceMs, untilMs } = selection
  const wanted = [
    ...(search ? [search] : []),
    ...conditionsIn(where ? String(where) : null).map(one => describeCondition(topic, one)),
  ].join(', and ')
  const { offset, timeMs } = start
  const from = offset ? `offset ${offset}` : timeMs ? dateTime(Number(timeMs)) : null
  const limits = [
    from && `${direction === 'older' ? 'up to' : 'from'} ${from}`,
    sinceMs && `from ${dateTime(Number(sinceMs))}`,
    untilMs && `up to ${dateTime(Number(untilMs))}`,
  ]
  const range = limits.filter(Boolean).join(' ')
  return (
    <Dialog title="Export records" onClose={onClose}>
      <Facts
        facts={[
          [
            'Records',
            wanted ? <Text value={`All that match ${wanted}`} max={200} /> : 'All, not only those on the screen',
          ],
          ['Range', range === '' ? 'The whole topic' : `Records ${range}`],
          ['Partitions', <Text value={String(partitions || 'All')} max={200} />],
          ['Aborted records', aborted ? 'Left out' : 'Included, and marked'],
          ...(hasColumns
            ? [['Columns', <Text value={columns.map(one => labelOf(topic, one)).join(', ')} max={200} />] as const]
            : []),
        ]}
      />
      <Select<ExportFormat> label="Format" options={formats} value={format} onChange={setFormat} help={help[format]} />
      <ProblemNotice problem={problem} />
      <div class="row">
        {received !== null && <span class="muted numeric">{bytes(received)} received</span>}
        <span class="push" />
        <Button onClick={onClose}>Cancel</Button>
        <Button kind="primary" icon="download" busy={received !== null} onClick={save}>
          Download
        </Button>
      </div>
    </Dialog>
  )
}
