/** The form that produces the records of a file. The node checks all of them before the first is sent. */
import type { ComponentChildren } from 'preact'
import { useEffect, useId, useMemo, useState } from 'preact/hooks'
import type { JsonBytes } from '../../wire/json-bytes.ts'
import { ApiProblem, problemOf } from '../core/api.ts'
import { bytes, count, plural } from '../core/format.ts'
import { useLoad } from '../core/load.ts'
import { Meter } from '../ui/badge.tsx'
import { Checkbox, Select } from '../ui/form.tsx'
import { Notice, ProblemNotice } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'
import {
  addStored,
  earlierImport,
  noProgress,
  type Progress,
  remember,
  storedCount,
  storedTest,
} from './import-progress.ts'
import { type FileFormat, type FileRecord, readRecordFile } from './record-file.ts'
import { check, type Encoding, type Produced, RecordProblem, requestsOf, send } from './sending.ts'

/** Where records go, and in which form. The forms for one record and for a file share these fields. */
export interface Destination {
  readonly topic: string
  readonly partition: number | undefined
  readonly partitionField: ComponentChildren
  readonly encoding: Encoding | null
  readonly encodingFields: ComponentChildren
}

/** The size limit for an uploaded file, because the page holds several copies of it in memory. */
const fileBytesMax = 64 << 20
const formats = [
  ['lines', 'Each line is a value'],
  ['json', 'Each JSON document is a value'],
  ['records', 'JSON lines, as exported'],
  ['whole', 'The whole file is one value'],
] as const

interface Picked {
  /** Tells apart two choices of the same file. */
  readonly id: number
  readonly name: string
  /** The bytes, or why they are not available. */
  readonly content: Uint8Array | string
}

export function useImport({ topic, partition, partitionField, encoding, encodingFields }: Destination) {
  const id = useId()
  const [picked, setPicked] = useState<Picked | null>(null)
  const [chosen, setFormat] = useState<FileFormat | null>(null)
  const [keepsTimes, setKeepsTimes] = useState(false)
  const [keepsPartitions, setKeepsPartitions] = useState(false)
  const [skipsStored, setSkipsStored] = useState(true)
  const [produced, setProduced] = useState<number | null>(null)
  const closed = useMemo(() => new AbortController(), [])
  useEffect(() => () => closed.abort(), [])
  const { name = '', content } = picked ?? {}
  const file = useMemo(
    () => (content instanceof Uint8Array ? readRecordFile(content, chosen) : null),
    [content, chosen],
  )
  const records = file?.records ?? []
  const isBusy = produced !== null
  const hasOwnPartitions = keepsPartitions && file?.format === 'records'

  const choices = JSON.stringify([picked?.id, chosen, keepsTimes, keepsPartitions, partition, encoding])
  const checking = useLoad(records.length > 0 && encoding !== null ? choices : null, signal => {
    const placed = records.map(record => ({
      ...record,
      partition: hasOwnPartitions ? record.partition : partition,
      timestampMs: keepsTimes ? record.timestampMs : undefined,
    }))
    return check(topic, placed, encoding as Encoding, signal)
  })
  const checked = checking.data
  const earlier = useMemo(
    () => (checked && !isBusy ? earlierImport(checked.topicId, name, records) : undefined),
    [checked, isBusy],
  )
  const resumed = earlier?.isSame && skipsStored ? earlier.progress : null

  const choose = async (input: File | undefined) => {
    const next = input && { id: performance.now(), name: input.name, content: await contentOf(input) }
    setFormat(null)
    setSkipsStored(true)
    setPicked(next ?? null)
  }
  const onSubmit = async () => {
    if (checked === undefined) return false
    const progress = resumed ?? noProgress(checked.topicId, name)
    const isStored = storedTest(progress)
    const left = checked.records.flatMap((record, index) => (isStored(index) ? [] : [{ ...record, index }]))
    setSkipsStored(true)
    try {
      for (const some of requestsOf(left)) {
        const stored = storedCount(progress)
        if (closed.signal.aborted) return toast(`Stopped after ${count(stored)} of ${plural(records.length, 'record')}`)
        setProduced(stored)
        await sendPart(topic, some, records, progress)
      }
    } finally {
      setProduced(null)
    }
    remember(progress, { isFinished: true })
    return toast(`Produced ${plural(left.length, 'record')}`)
  }

  const refusal = checking.problem instanceof RecordProblem ? checking.problem : null
  const refusalText = refusal && `Line ${refusal.line}: ${refusal.message} Nothing of this file is sent.`
  const problem = typeof content === 'string' ? content : (file?.problem ?? refusalText)
  const fields = (
    <fieldset class="produce-import" disabled={isBusy}>
      <div class="field">
        <label for={id}>File</label>
        <input
          id={id}
          type="file"
          class="produce-file"
          // Otherwise the browser reports no change if the user corrects the file and chooses it again.
          onClick={event => {
            event.currentTarget.value = ''
            setPicked(null)
          }}
          onChange={event => choose(event.currentTarget.files?.[0])}
        />
        {file === null && (
          <div class="field-note">One value on each line, a JSON document, or JSON lines from an export.</div>
        )}
      </div>
      {file !== null && (
        <div class="produce-format">
          <Select<FileFormat> label="Format" options={formats} value={file.format} onChange={setFormat} />
          {!hasOwnPartitions && partitionField}
        </div>
      )}
      {encodingFields}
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
      {refusal === null && <ProblemNotice problem={checking.problem} onRetry={checking.reload} />}
      {checked !== undefined && checked.expiring > 0 && (
        <Notice
          tone="warning"
          title={`Retention would delete ${plural(checked.expiring, 'record')} of this file soon.`}
        >
          Their timestamps are too old for the topic. Raise its retention.ms first, or do not keep the timestamps.
        </Notice>
      )}
      {earlier && <EarlierImport {...earlier} skips={skipsStored} onSkip={setSkipsStored} />}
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
        <Meter value={produced / records.length} label={`${count(produced)} of ${count(records.length)} produced`} />
      )}
    </fieldset>
  )
  const left = records.length - (produced ?? (resumed ? storedCount(resumed) : 0))
  const isChecking = records.length > 0 && checked === undefined && checking.problem === null
  return {
    fields,
    action: isChecking ? 'Checking…' : left === 0 ? 'Produce' : `Produce ${plural(left, 'record')}`,
    onSubmit,
    disabled: checked === undefined || left === 0,
  }
}

async function contentOf(file: File): Promise<Picked['content']> {
  if (file.size > fileBytesMax)
    return `The file has ${bytes(file.size)}, and the console takes ${bytes(fileBytesMax)}. Split it, or use tidelog produce.`
  return file.arrayBuffer().then(
    all => new Uint8Array(all),
    () => 'The browser cannot read the file.',
  )
}

/** Sends one request, and notes what it has stored. Its error says how much of the file is produced. */
async function sendPart(
  topic: string,
  some: readonly (FileRecord & { readonly index: number })[],
  all: readonly FileRecord[],
  progress: Progress,
): Promise<void> {
  const lines = `lines ${some[0]?.line} to ${some.at(-1)?.line}`
  // The page may be closed before the response arrives.
  remember({ ...progress, unsureLines: lines })
  const problem = await send(topic, some).then(() => null, problemOf)
  const places = (problem?.body as Partial<Produced> | null)?.records ?? []
  const stored = some.flatMap(({ index }, at) => (problem === null || places[at] ? [index] : []))
  addStored(progress, all, stored)
  progress.unsureLines = problem !== null && (problem.status === 0 || problem.status >= 500) ? lines : null
  remember(progress)
  if (problem === null) return
  const hint = `This concerns ${lines}. ${count(storedCount(progress))} of ${plural(all.length, 'record')} are produced.`
  throw new ApiProblem(problem.code, problem.message, hint, problem.status)
}

interface EarlierImportProps {
  readonly progress: Progress
  readonly isSame: boolean
  readonly skips: boolean
  readonly onSkip: (skips: boolean) => void
}

function EarlierImport({ progress, isSame, skips, onSkip }: EarlierImportProps) {
  const stored = storedCount(progress)
  const stopped = `An earlier import stopped after ${plural(stored, 'record')}`
  const label = `Skip the ${plural(stored, 'record that is', 'records that are')} stored`
  return (
    <Notice tone="warning" title={isSame ? `${stopped}.` : `${stopped}, and this file begins differently.`}>
      {!isSame && <p>Remove the stored records from the file, or they come twice.</p>}
      {progress.unsureLines && <p>Some of {progress.unsureLines} may be stored too, and would then come twice.</p>}
      {isSame && stored > 0 && <Checkbox label={label} value={skips} onChange={onSkip} />}
    </Notice>
  )
}

function shown(value: JsonBytes): string {
  if (value === null) return '(tombstone)'
  return typeof value === 'string' ? value : `(${bytes(Math.floor((value.base64.replace(/=/g, '').length * 3) / 4))})`
}
