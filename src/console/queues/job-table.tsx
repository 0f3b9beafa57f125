/** What the lists of jobs share: a table whose rows open, and which is paged by `after`. */
import type { ComponentChildren } from 'preact'
import type { DeadJob, Excerpt } from '../../services/gateway/admin/types.ts'
import { bytes } from '../core/format.ts'
import { href, setQuery, useParam } from '../core/router.ts'
import { Button } from '../ui/button.tsx'
import { Figure, None } from '../ui/figure.tsx'
import { Card, Facts } from '../ui/page.tsx'
import { Empty } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'

export type Place = Pick<DeadJob, 'partition' | 'offset'>
type Shown = Place & Pick<DeadJob, 'deliveries' | 'error' | 'key' | 'value'> & Partial<Pick<DeadJob, 'name' | 'id'>>

export interface JobTableProps<Job> {
  readonly state: 'ready' | 'locked' | 'delayed' | 'dead' | 'ended'
  readonly page: { readonly jobs: readonly Job[]; readonly next: string | null }
  /** The first column. */
  readonly time: Column<Job>
  /** Replaces the column of the last error. */
  readonly cause?: Column<Job>
  /** The columns that follow the first. */
  readonly more?: readonly Column<Job>[]
  /** Returns a row's key. Needed in lists where one job can have several rows. */
  readonly keyOf?: (job: Job) => string
  /** The first lines of a row's details. */
  readonly facts: (job: Job) => readonly (readonly [string, ComponentChildren])[]
  readonly action?: (job: Job) => ComponentChildren
}

export function JobTable<Job extends Shown>(props: JobTableProps<Job>) {
  const { state, page, time, cause = lastError, more = [], keyOf = placeKey, facts, action } = props
  const [after] = useParam('after')
  const [opened, setOpened] = useParam('job')
  const toggle = (job: Job) => setOpened(opened === keyOf(job) ? '' : keyOf(job))
  const buttons: Column<Job> = {
    id: 'open',
    label: 'Details',
    hideLabel: true,
    cell: job => (
      <div class="chips">
        {action?.(job)}
        <Button
          kind="quiet"
          small
          icon={opened === keyOf(job) ? 'up' : 'down'}
          label={`Details of ${nameOf(job)}`}
          onClick={() => toggle(job)}
        />
      </div>
    ),
  }
  const detail = (job: Job) =>
    opened === keyOf(job) && <Facts facts={[...facts(job), ...labelsOf(job), ...contentOf(job)]} />
  // Many queues use neither names nor ids, and the value needs the width.
  const labelColumns = labels.flatMap(([id, label]): Column<Job>[] => {
    const cell = (job: Job) =>
      job[id] ? <Text value={job[id]} clip={id === 'name'} max={id === 'name' ? 24 : 300} /> : <None />
    return page.jobs.some(job => job[id]) ? [{ id, label, wideOnly: true, cell }] : []
  })
  const isPaged = page.next !== null || after !== ''
  return (
    <Card flush>
      <Table
        label={`${state} jobs`}
        columns={[time, ...more, ...labelColumns, ...content, cause, attempts, buttons]}
        rows={page.jobs}
        rowKey={keyOf}
        onRowClick={toggle}
        detail={detail}
        empty={
          <Empty
            icon={state === 'dead' ? 'good' : 'queues'}
            title={`No ${state} jobs${isPaged ? ' on this page' : ''}`}
          />
        }
      />
      {isPaged && (
        <div class="pager">
          <Button small disabled={after === ''} onClick={() => setQuery({ after: null }, { push: true })}>
            First page
          </Button>
          <Button small disabled={page.next === null} onClick={() => setQuery({ after: page.next }, { push: true })}>
            Next page
          </Button>
        </div>
      )}
    </Card>
  )
}

const labels = [
  ['name', 'Name'],
  ['id', 'Id'],
] as const

export const labelsOf = (job: Pick<Shown, 'name' | 'id'>) =>
  labels.flatMap(([id, label]) => (job[id] ? [[label, <Text key={id} value={job[id]} mono multiline />] as const] : []))

const content: readonly Column<Shown>[] = [
  { id: 'key', label: 'Key', wideOnly: true, cell: ({ key }) => <Bytes of={key} max={24} /> },
  { id: 'value', label: 'Value', grow: true, cell: ({ value }) => <Bytes of={value} /> },
]

const lastError: Column<Shown> = {
  id: 'error',
  label: 'Last error',
  wideOnly: true,
  cell: ({ error }) => (error === null ? <None /> : <ErrorLine text={error} />),
}

const attempts: Column<Shown> = {
  id: 'deliveries',
  label: 'Attempts',
  numeric: true,
  wideOnly: true,
  cell: job => <Figure value={job.deliveries} />,
}

export function contentOf({ error, key, value }: Shown): (readonly [string, ComponentChildren])[] {
  return [
    ['Last error', error === null ? <None key="error" /> : <Text key="error" value={error} mono multiline />],
    ['Key', <Bytes key="key" of={key} whole />],
    ['Value', <Bytes key="value" of={value} whole />],
  ]
}

export const placeKey = ({ partition, offset }: Place) => `${partition}-${offset}`

export const nameOf = ({ partition, offset }: Place) => `partition ${partition}, offset ${offset}`

/** An error's message, without its stack. */
export const firstLineOf = (text: string) => text.trimStart().replace(/[\r\n].*/s, '')

export const ErrorLine = ({ text }: { readonly text: string }) => <Text value={firstLineOf(text)} mono clip max={36} />

export function RecordLink({ topic, at }: { readonly topic: string; readonly at: Place }) {
  return (
    <a href={href(['topics', topic, 'records'], { record: `${at.partition}:${at.offset}` })}>
      <Text value={topic} />, {nameOf(at)}
    </a>
  )
}

export function Bytes({ of, whole = false, max = 1_024 }: { of: Excerpt | null; whole?: boolean; max?: number }) {
  if (of === null) return <None />
  const text = of.encoding === 'hex' ? `0x${of.text}` : of.text
  if (!whole) return <Text value={text} mono clip max={max} />
  return (
    <>
      <Text value={text} mono multiline />
      {of.truncated && <span class="muted small">The beginning of {bytes(of.bytes)}</span>}
    </>
  )
}
