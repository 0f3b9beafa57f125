/** Shows records as table rows. A row expands in place, or links to the record in its topic. */

import type { ComponentChildren } from 'preact'
import type { BytesPreview, SearchField, SearchMatch } from '../../io/record-scan.ts'
import type { PageRecord } from '../../services/gateway/browse/types.ts'
import { bytes, clockTime, dateTime, zoneAt } from '../core/format.ts'
import { usePlace } from '../core/router.ts'
import { visible } from '../core/visible-text.ts'
import { Badge } from '../ui/badge.tsx'
import { Icon } from '../ui/icon.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'
import { bytesOf, decodedOf, hexOf, withIntegerKey } from './bytes.ts'
import { labelOf } from './fields.ts'
import { idOf } from './filter.ts'
import { TransactionBadge } from './record.tsx'

export interface RecordListProps {
  readonly label: string
  readonly topic: string
  readonly records: readonly PageRecord[]
  readonly onOpen: (record: PageRecord) => void
  /**
   * Renders an expanded row's details, and returns null for a collapsed row. Absent if opening a record navigates to
   * another screen.
   */
  readonly detail?: (record: PageRecord) => ComponentChildren
  readonly openId?: string | null
  /** The fields that the records have in `columns`. They take the place of the value. */
  readonly fields?: readonly string[]
}

export function RecordList({ label, topic, records, onOpen, detail, openId, fields = [] }: RecordListProps) {
  const { query } = usePlace()
  const opener = (record: PageRecord) => (
    <button
      type="button"
      class="record-opener"
      aria-expanded={detail && openId === idOf(record)}
      onClick={() => onOpen(record)}
    >
      <Icon name={openId === idOf(record) ? 'down' : 'right'} />
      <Time ms={record.timestampMs} />
      <span class="sr-only">{`, partition ${record.partition}, offset ${record.offset}`}</span>
    </button>
  )
  const columns: Column<PageRecord>[] = [
    { id: 'time', label: `Time (${zoneAt()})`, cell: opener },
    { id: 'partition', label: 'Partition', numeric: true, wideOnly: true, cell: record => record.partition },
    { id: 'offset', label: 'Offset', numeric: true, wideOnly: true, cell: record => record.offset },
    ...(fields.length === 0 || records.some(({ key }) => key !== null) ? [keyColumn] : []),
    ...(fields.length === 0
      ? [valueColumn, sizeColumn]
      : fields.map((field, at) => fieldColumn(labelOf(topic, field), at))),
  ]
  return (
    <div class="records">
      <Table
        label={label}
        columns={columns}
        {...(detail && { detail })}
        rows={query.has('integers') ? records.map(withIntegerKey) : records}
        rowKey={idOf}
        pageSize={Number.POSITIVE_INFINITY}
        onRowClick={onOpen}
        rowClass={({ transaction }) => (transaction === 'aborted' ? 'record-aborted' : undefined)}
      />
    </div>
  )
}

const keyColumn: Column<PageRecord> = {
  id: 'key',
  label: 'Key',
  wideOnly: true,
  cell: record => <KeyCell record={record} />,
}
const valueColumn: Column<PageRecord> = {
  id: 'value',
  label: 'Value',
  grow: true,
  cell: record => <ValueCell record={record} />,
}
const sizeColumn: Column<PageRecord> = {
  id: 'size',
  label: 'Size',
  numeric: true,
  wideOnly: true,
  cell: ({ value }) => <span class="muted">{value && bytes(value.bytes)}</span>,
}

/** A record that has none of the fields shows its value in the first of their columns, so that no row is blank. */
function fieldColumn(label: string, at: number): Column<PageRecord> {
  const cell = (record: PageRecord) => {
    const { columns = [], transaction } = record
    const hasNone = columns.every(text => text === null)
    return (
      <div class="record-field" title={visible(columns[at] ?? '')}>
        {at === 0 && hasNone && <ValueCell record={record} />}
        {!hasNone && (
          <div class="record-value">
            {at === 0 && transaction !== null && transaction !== 'committed' && (
              <TransactionBadge state={transaction} />
            )}
            <Text value={columns[at] ?? ''} mono clip />
          </div>
        )}
      </div>
    )
  }
  return { id: `field-${at}`, label: visible(label), cell }
}

function Time({ ms }: { readonly ms: number }) {
  if (ms < 0) return <span class="muted">none</span>
  const [day = '', time, zone] = dateTime(ms, { millis: true }).split(' ')
  if (time === undefined) return <span>{day}</span>
  return (
    <span title={`${day} ${time} ${zone}`}>
      {!dateTime(Date.now()).startsWith(day) && <span class="muted record-day">{day} </span>}
      {clockTime(ms)}
      <span class="muted wide-only">{time.slice(-4)}</span>
      {zone !== zoneAt() && <span class="muted"> {zone}</span>}
    </span>
  )
}

function KeyCell({ record }: { readonly record: PageRecord }) {
  return (
    <div class="record-key">
      <Preview content={record.key} match={matchIn(record, 'key')} />
    </div>
  )
}

function ValueCell({ record }: { readonly record: PageRecord }) {
  const { key, value, transaction } = record
  const inHeader = matchIn(record, 'headers')
  return (
    <>
      {key !== null && (
        <div class="record-narrow-key">
          <Preview content={key} match={matchIn(record, 'key')} />
        </div>
      )}
      <div class="record-value">
        {transaction !== null && transaction !== 'committed' && <TransactionBadge state={transaction} />}
        {inHeader && (
          <>
            <Badge tone="info">header</Badge>
            <Excerpt match={inHeader} />
          </>
        )}
        {value === null && <Badge>tombstone</Badge>}
        {value !== null && !('text' in value) && !decodedOf(value) && <Badge>binary</Badge>}
        {value !== null && <Preview content={value} match={matchIn(record, 'value')} />}
      </div>
    </>
  )
}

const matchIn = ({ match }: PageRecord, field: SearchField) => (match?.field === field && match.text ? match : null)

const rowCharsMax = 300

/** Removes the line breaks and indentation of pretty-printed JSON, which would otherwise fill the row. */
const oneLine = (text: string) => text.replace(/(?<=[{[,])\r?\n\s*|\r?\n\s*(?=[}\]])/g, ' ')

function Preview({ content, match }: { readonly content: BytesPreview | null; readonly match: SearchMatch | null }) {
  if (content === null) return null
  if (content.bytes === 0) return <span class="muted">empty</span>
  if (match !== null) return <Excerpt match={match} />
  const decoded = decodedOf(content)
  if (decoded !== null) return <Line text={decoded.json} />
  if ('text' in content) return <Line text={oneLine(content.text)} />
  return <span class="text clip mono muted">{hexOf(bytesOf(content).subarray(0, rowCharsMax / 3))}</span>
}

/** Dims JSON keys, so that the values, which differ from row to row, stand out. */
function Line({ text }: { readonly text: string }) {
  if (!/^[[{]/.test(text)) return <Text value={text} mono clip max={rowCharsMax} />
  const parts = text.slice(0, rowCharsMax).split(/([[\]{},]+ ?"[^"\\]*":)/)
  return (
    <span class="text clip mono">
      {parts.map((part, index) => (
        <span key={index} class={index % 2 === 1 ? 'muted' : undefined}>
          <Text value={part} />
        </span>
      ))}
    </span>
  )
}

function Excerpt({ match: { before, text, after } }: { readonly match: SearchMatch }) {
  return (
    <span class="record-excerpt mono">
      <span>
        <Text value={oneLine(before)} />
      </span>
      <mark>
        <Text value={text} />
      </mark>
      <Text value={oneLine(after)} clip />
    </span>
  )
}
