/** Produces one record, or the records of a file. */
import { useEffect, useId, useMemo, useState } from 'preact/hooks'
import type { JsonBytes } from '../../wire/json-bytes.ts'
import { ApiProblem, apiPath, post, problemOf } from '../core/api.ts'
import { bytes, count, plural } from '../core/format.ts'
import { Meter } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { FormDialog } from '../ui/dialog.tsx'
import { Checkbox, Input, Segmented, Select, TextArea } from '../ui/form.tsx'
import { Notice } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'
import type { RecordPlace } from './filter.ts'
import { isJson } from './json.ts'
import { type FileFormat, type FileRecord, readRecordFile } from './record-file.ts'

interface Produced {
  readonly records: readonly (RecordPlace | null)[]
}

const send = (topic: string, records: readonly object[]) =>
  post<Produced>(apiPath(['topics', topic, 'records']), { records })

const sources = [
  ['one', 'One record'],
  ['file', 'A file'],
] as const

export function ProduceDialog({ topic, onClose }: { readonly topic: string; readonly onClose: () => void }) {
  const [source, setSource] = useState<'one' | 'file'>('one')
  const [partition, setPartition] = useState('')
  const chosen = partition === '' ? undefined : Number(partition)
  const partitionInput = (
    <Input label="Partition" type="number" min={0} placeholder="By key" value={partition} onChange={setPartition} />
  )
  const forms = { one: useOneRecord(topic, chosen, partitionInput), file: useFile(topic, chosen, partitionInput) }
  const { fields, ...form } = forms[source]
  return (
    <FormDialog title={`Produce to ${topic}`} onClose={onClose} {...form}>
      <Segmented label="What to produce" options={sources} value={source} onChange={setSource} />
      {fields}
    </FormDialog>
  )
}

type Child = ReturnType<typeof Input>

function useOneRecord(topic: string, partition: number | undefined, partitionInput: Child) {
  const [key, setKey] = useState('')
  const [value, setValue] = useState('')
  const [isTombstone, setTombstone] = useState(false)
  const [headers, setHeaders] = useState<readonly (readonly [string, string])[]>([])
  const onSubmit = async () => {
    const record = {
      key: key === '' ? null : key,
      value: isTombstone ? null : value,
      headers: headers.filter(([name, text]) => name !== '' || text !== ''),
      partition,
    }
    const { records } = await send(topic, [record]).catch(error => {
      const { code, message, hint, status } = problemOf(error)
      // Drop error hints that point to the docs. The produce endpoint also serves queues, and those hints are about
      // queues.
      throw new ApiProblem(code, message, hint.includes('docs/') ? '' : hint, status)
    })
    const [place] = records
    toast(`Produced to partition ${place?.partition}, offset ${place?.offset}`)
  }
  const isBrokenJson = !isTombstone && /^\s*[[{]/.test(value) && !isJson(value)
  const fields = (
    <>
      <div class="fields">
        <Input label="Key" mono placeholder="None" value={key} onChange={setKey} />
        {partitionInput}
      </div>
      <TextArea
        label="Value"
        rows={7}
        autofocus
        value={isTombstone ? '' : value}
        onChange={setValue}
        disabled={isTombstone}
        help={isBrokenJson && 'This is not valid JSON. It is sent as it is.'}
      />
      {headers.map(([name, text], index) => (
        <div key={index} class="produce-header">
          <Input
            label={`Name of header ${index + 1}`}
            placeholder="Name"
            hideLabel
            mono
            value={name}
            onChange={next => setHeaders(headers.with(index, [next, text]))}
          />
          <Input
            label={`Value of header ${index + 1}`}
            placeholder="Value"
            hideLabel
            mono
            value={text}
            onChange={next => setHeaders(headers.with(index, [name, next]))}
          />
          <Button
            kind="quiet"
            icon="close"
            label={`Remove header ${index + 1}`}
            onClick={() => setHeaders(headers.toSpliced(index, 1))}
          />
        </div>
      ))}
      <div class="row">
        <Button small icon="plus" onClick={() => setHeaders([...headers, ['', '']])}>
          Add header
        </Button>
        <span class="push" />
        <Checkbox label="Tombstone (null value)" value={isTombstone} onChange={setTombstone} />
      </div>
    </>
  )
  return { fields, action: 'Produce', onSubmit }
}

/** The size limit for an uploaded file, because the page holds several copies of it in memory. */
const fileBytesMax = 64 << 20
const formats = [
  ['lines', 'Each line is a value'],
  ['json', 'Each JSON document is a value'],
  ['records', 'JSON lines, as exported'],
  ['whole', 'The whole file is one value'],
] as const

function useFile(topic: string, partition: number | undefined, partitionInput: Child) {
  const id = useId()
  const [content, setContent] = useState<Uint8Array | string | null>(null)
  const [chosen, setFormat] = useState<FileFormat | null>(null)
  const [keepsTimes, setKeepsTimes] = useState(false)
  const [keepsPartitions, setKeepsPartitions] = useState(false)
  const file = useMemo(
    () => (content instanceof Uint8Array ? readRecordFile(content, chosen) : null),
    [content, chosen],
  )
  /** The records that the node has acknowledged. A second attempt skips them. */
  const written = useMemo(() => new Set<FileRecord>(), [file])
  const [progress, setProgress] = useState<number | null>(null)
  const closed = useMemo(() => new AbortController(), [])
  useEffect(() => () => closed.abort(), [])

  const choose = async (picked: File | undefined) => {
    setFormat(null)
    if (picked === undefined) setContent(null)
    else if (picked.size > fileBytesMax) {
      setContent(
        `The file has ${bytes(picked.size)}, and the console takes ${bytes(fileBytesMax)}. Split it, or use tidelog produce.`,
      )
    } else
      setContent(
        await picked.arrayBuffer().then(
          all => new Uint8Array(all),
          () => 'The browser cannot read the file.',
        ),
      )
  }
  const records = file?.records ?? []
  const toSend = ({ key, value, headers, ...own }: FileRecord) => ({
    ...{ key, value, headers },
    partition: keepsPartitions ? own.partition : partition,
    timestampMs: keepsTimes ? own.timestampMs : undefined,
  })
  const onSubmit = async () => {
    const requests = requestsOf(records.filter(record => !written.has(record)))
    try {
      for (const some of requests) {
        if (closed.signal.aborted)
          return toast(`Stopped after ${count(written.size)} of ${plural(records.length, 'record')}`)
        setProgress(written.size)
        await send(topic, some.map(toSend)).catch(error => {
          throw failure(problemOf(error), some, written, records.length)
        })
        for (const record of some) written.add(record)
      }
    } finally {
      setProgress(null)
    }
    toast(`Produced ${plural(records.length, 'record')}`)
  }
  const problem = typeof content === 'string' ? content : file?.problem
  const isBusy = progress !== null
  const fields = (
    <>
      <div class="field">
        <label for={id}>File</label>
        <input
          id={id}
          type="file"
          class="produce-file"
          disabled={isBusy}
          onChange={event => choose(event.currentTarget.files?.[0])}
        />
        {file === null && (
          <div class="field-note">One value on each line, a JSON document, or JSON lines from an export.</div>
        )}
      </div>
      {file !== null && (
        <div class="produce-format">
          <Select<FileFormat>
            label="Format"
            options={formats}
            value={file.format}
            onChange={setFormat}
            disabled={isBusy}
          />
          {!keepsPartitions && partitionInput}
        </div>
      )}
      {file?.format === 'records' && (
        <div class="row">
          <Checkbox label="Keep partitions" value={keepsPartitions} onChange={setKeepsPartitions} />
          <Checkbox label="Keep timestamps" value={keepsTimes} onChange={setKeepsTimes} />
        </div>
      )}
      {problem && (
        <Notice tone="bad">
          <Text value={problem} />
        </Notice>
      )}
      {records.length > 0 && (
        <div class="produce-preview">
          {records.slice(0, 4).map(({ line, value }) => (
            <Text key={line} value={shown(value)} mono clip max={200} />
          ))}
          {records.length > 4 && <span class="muted">and {count(records.length - 4)} more</span>}
        </div>
      )}
      {file !== null && file.notes.length > 0 && <Notice>{file.notes.join(' ')}</Notice>}
      {isBusy && (
        <Meter value={progress / records.length} label={`${count(progress)} of ${count(records.length)} produced`} />
      )}
    </>
  )
  const left = records.length - written.size
  return {
    fields,
    action: left === 0 ? 'Produce' : `Produce ${plural(left, 'record')}`,
    onSubmit,
    disabled: left === 0,
  }
}

function shown(value: JsonBytes): string {
  if (value === null) return '(tombstone)'
  return typeof value === 'string' ? value : `(${bytes(Math.floor((value.base64.replace(/=/g, '').length * 3) / 4))})`
}

/** The API's limit on a request body. */
const bodyBytesMax = 8 << 20
/** The limits on one produce request, in JSON characters and in records. Both are far below the API's limits. */
const requestCharsMax = 500_000
const requestRecordsMax = 5_000

/** Splits the records into requests. Throws before anything is sent if a record is too large for any request. */
function requestsOf(records: readonly FileRecord[]): FileRecord[][] {
  const requests: FileRecord[][] = []
  let chars = 0
  for (const record of records) {
    const json = JSON.stringify(record)
    if (json.length > requestCharsMax && new Blob([json]).size > bodyBytesMax - 100) {
      const message = `the record of line ${record.line} is larger than the ${bytes(bodyBytesMax)} that a request may have`
      throw new ApiProblem('BODY_TOO_LARGE', message, 'use a Kafka client for it; nothing was produced')
    }
    chars += json.length
    const last = requests.at(-1)
    if (last !== undefined && chars <= requestCharsMax && last.length < requestRecordsMax) last.push(record)
    else [requests[requests.length], chars] = [[record], json.length]
  }
  return requests
}

/**
 * Handles a failed produce request: adds those of its records that were written to `written`, and returns an error that
 * says how much of the file was produced.
 */
function failure(problem: ApiProblem, sent: readonly FileRecord[], written: Set<FileRecord>, total: number) {
  const places = (problem.body as Partial<Produced> | null)?.records ?? []
  for (const [index, place] of places.entries()) if (place !== null) written.add(sent[index] as FileRecord)
  const lines = `lines ${sent[0]?.line} to ${sent.at(-1)?.line}`
  const isInDoubt = problem.status === 0 || problem.status >= 500
  const doubt = isInDoubt ? ` Others of ${lines} may be written too, and would then come twice.` : ''
  const hint = `This concerns ${lines}. ${count(written.size)} of ${plural(total, 'record')} are produced; another attempt sends the rest.${doubt}`
  return new ApiProblem(problem.code, problem.message, hint, problem.status)
}
