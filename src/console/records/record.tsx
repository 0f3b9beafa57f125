/**
 * Shows one record in full: its value and key (as a tree, text or hex dump), its headers, its partition and its offset.
 */

import type { ComponentChildren } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import type { BytesPreview, TransactionState } from '../../io/record-scan.ts'
import type { PageRecord } from '../../services/gateway/browse/types.ts'
import { type ApiProblem, apiPath, problemOf } from '../core/api.ts'
import { ago, bytes, dateTime, plural, schemaTypeNames } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { usePlace } from '../core/router.ts'
import { Badge, type Tone } from '../ui/badge.tsx'
import { Button, CopyButton } from '../ui/button.tsx'
import { Segmented } from '../ui/form.tsx'
import { Facts } from '../ui/page.tsx'
import { Loaded, Notice, ProblemNotice } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { bytesOf, decodedOf, download, hexLines, hexOf, withIntegerKey } from './bytes.ts'
import { type RecordPlace, recordHref } from './filter.ts'
import { parseJson } from './json.ts'
import { JsonTree } from './json-tree.tsx'

const transactions: Readonly<Record<TransactionState, readonly [label: string, Tone, meaning: string]>> = {
  committed: ['committed', 'good', 'Its transaction is committed.'],
  aborted: ['aborted', 'bad', 'Its transaction was aborted. Consumers with read_committed never get this record.'],
  open: [
    'open transaction',
    'warning',
    'Its transaction is still open. Consumers with read_committed wait for it to end.',
  ],
  unknown: ['outcome unknown', 'warning', 'The outcome of its transaction could not be looked up.'],
}

export function TransactionBadge({ state }: { readonly state: TransactionState }) {
  const [label, tone, meaning] = transactions[state]
  return (
    <Badge tone={tone} title={meaning}>
      {label}
    </Badge>
  )
}

export interface RecordViewProps {
  readonly topic: string
  readonly place: RecordPlace
  readonly highlight?: string | undefined
}

export function RecordView({ topic, place, highlight }: RecordViewProps) {
  const segments = ['topics', topic, 'partitions', place.partition, 'records', place.offset]
  const loading = useApi<PageRecord>(apiPath(segments))
  const data = usePlace().query.has('integers') && loading.data ? withIntegerKey(loading.data) : loading.data
  const fileOf = (field: string) => ({
    path: apiPath([...segments, field]),
    name: `${topic}-${place.partition}-${place.offset}.${field}`,
  })
  return (
    <Loaded from={{ ...loading, data }}>
      {record => (
        <div class="record">
          <div class="stack">
            {record.transaction !== null && record.transaction !== 'committed' && (
              <Notice tone="warning">{transactions[record.transaction][2]}</Notice>
            )}
            {record.value === null ? (
              <Notice title="Tombstone">The value is null. In a compacted topic, this deletes the key.</Notice>
            ) : (
              <Content name="Value" content={record.value} file={fileOf('value')} highlight={highlight} />
            )}
            {record.key !== null && !isShort(record.key) && (
              <Content name="Key" content={record.key} file={fileOf('key')} highlight={highlight} />
            )}
          </div>
          <div class="stack record-about">
            <Facts facts={factsOf(record, highlight)} />
            <Headers record={record} highlight={highlight} />
            <div>
              <CopyButton text={() => new URL(recordHref(topic, record), location.href).href}>Copy link</CopyButton>
            </div>
          </div>
        </div>
      )}
    </Loaded>
  )
}

const isShort = (key: BytesPreview) => 'text' in key && key.bytes <= 80 && !key.decoded

function factsOf(record: PageRecord, highlight: string | undefined): [string, ComponentChildren][] {
  const { key, timestampMs, transaction } = record
  const time = (
    <>
      {dateTime(timestampMs, { millis: true })} <span class="muted nowrap">{ago(timestampMs)}</span>
    </>
  )
  const facts: [string, ComponentChildren][] = [
    ['Partition', record.partition],
    ['Offset', record.offset],
    ['Time', timestampMs < 0 ? 'none' : time],
    ['Compression', record.compression],
  ]
  if (key === null || isShort(key)) facts.unshift(['Key', <Inline content={key} highlight={highlight} />])
  return transaction === null ? facts : [...facts, ['Transaction', <TransactionBadge state={transaction} />]]
}

function Headers({ record, highlight }: { readonly record: PageRecord; readonly highlight: string | undefined }) {
  const { headers, headersLeftOut } = record
  if (headers.length + headersLeftOut === 0) return null
  return (
    <div class="record-headers">
      <strong>Headers</strong>
      <dl class="facts">
        {headers.map(({ key, value }, index) => (
          <div key={index}>
            <dt>
              <Text value={key} mono max={200} highlight={highlight} />
            </dt>
            <dd>
              <Inline content={value} highlight={highlight} />
            </dd>
          </div>
        ))}
      </dl>
      {headersLeftOut > 0 && <p class="muted">An export has the other {plural(headersLeftOut, 'header')}.</p>}
    </div>
  )
}

const inlineBytesMax = 64

function Inline({ content, highlight }: { content: BytesPreview | null; highlight: string | undefined }) {
  if (content === null || content.bytes === 0) return <span class="muted">{content === null ? 'null' : 'empty'}</span>
  if ('text' in content) return <Text value={content.text} mono max={1_000} highlight={highlight} />
  const more = content.bytes > inlineBytesMax && '…'
  return (
    <span class="mono">
      <span class="muted">0x </span>
      {hexOf(bytesOf(content).subarray(0, inlineBytesMax))}
      {more}
    </span>
  )
}

interface ContentProps {
  readonly name: string
  readonly content: BytesPreview
  readonly file: { readonly path: string; readonly name: string }
  readonly highlight: string | undefined
}

type View = 'Tree' | 'Text' | 'Hex'

/**
 * Treats text with many control characters as binary, because formats such as Protobuf and Avro are often valid UTF-8
 * by accident.
 */
const looksBinary = (text: string) =>
  (text.slice(0, 200).match(/[^\P{Cc}\t\n\r]/gu)?.length ?? 0) > text.slice(0, 200).length / 5

function Content({ name, content, file, highlight }: ContentProps) {
  const decoded = decodedOf(content)
  const text = decoded?.json ?? ('text' in content ? content.text : null)
  const { cut } = decoded ?? content
  const json = useMemo(() => (text === null || cut ? null : parseJson(text)), [text, cut])
  const kind = json ? 'JSON' : text === null ? 'binary' : 'text'
  const views: View[] = [...(json ? ['Tree' as const] : []), ...(text === null ? [] : ['Text' as const]), 'Hex']
  const [view, setView] = useState<View>(text !== null && looksBinary(text) ? 'Hex' : (views[0] as View))
  const [shownMax, setShownMax] = useState(1)
  const [problem, setProblem] = useState<ApiProblem | null>(null)
  const save = () =>
    download(file.path, file.name)
      .then(() => null, problemOf)
      .then(setProblem)
  const all = useMemo(() => bytesOf(content), [content])
  const [size, shown] = view === 'Hex' ? [all.length, shownMax * 2_048] : [text?.length ?? 0, shownMax * 16_384]
  const hasMore = view !== 'Tree' && size > shown
  return (
    <div class="record-content">
      <div class="record-content-head">
        <strong>{name}</strong>
        <span class="muted small">
          {decoded ? `${schemaTypeNames[decoded.type]}, schema ${decoded.id}` : kind} · {bytes(content.bytes)}
        </span>
        <span class="push" />
        {views.length > 1 && <Segmented label={`${name} as`} options={views} value={view} onChange={setView} />}
        {!cut && (
          <CopyButton
            text={decoded?.json ?? ('text' in content ? content.text : content.base64)}
            label={`Copy the ${name.toLowerCase()}${text === null ? ' as base64' : ''}`}
          />
        )}
        <Button kind="quiet" small icon="download" label={`Download the ${name.toLowerCase()}`} onClick={save} />
      </div>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
      <section class="record-content-body" aria-label={name} tabIndex={0}>
        {view === 'Tree' && json && <JsonTree root={json} highlight={highlight} />}
        {view === 'Text' && <Text value={text ?? ''} mono multiline max={shown} highlight={highlight} />}
        {view === 'Hex' && <HexDump bytes={all.subarray(0, shown)} />}
        {content.bytes === 0 && <span class="muted">empty</span>}
        {hasMore && (
          <button type="button" class="link" onClick={() => setShownMax(shownMax * 4)}>
            Show more
          </button>
        )}
      </section>
      {content.decoded && 'problem' in content.decoded && (
        <div class="record-content-foot muted">
          <Text
            value={`Not decoded with schema ${content.decoded.id || content.decoded.guid}: ${content.decoded.problem}`}
          />
        </div>
      )}
      {decoded?.cut && <div class="record-content-foot muted">The JSON is cut. An export has all of it.</div>}
      {content.cut && (
        <div class="record-content-foot">
          <span class="muted">
            The preview has the first {bytes(all.length)} of {bytes(content.bytes)}.
          </span>
          <button type="button" class="link" onClick={save}>
            Download all of it
          </button>
        </div>
      )}
      <ProblemNotice problem={problem} />
    </div>
  )
}

function HexDump({ bytes }: { readonly bytes: Uint8Array }) {
  return (
    <pre class="hex">
      {hexLines(bytes).map(({ at, hex, text }) => (
        <div key={at}>
          <span class="muted">{at}</span> {` ${hex} `} <span class="hex-text">{text}</span>
        </div>
      ))}
    </pre>
  )
}
