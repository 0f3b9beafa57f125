/**
 * The dialogs that add partitions to, trim and delete a topic. Each sends the topic's id, so that it cannot affect a
 * recreated topic with the same name.
 */
import { useState } from 'preact/hooks'
import type { TopicDetails, TrimPreview } from '../../services/gateway/admin/types.ts'
import { apiPath, get, post } from '../core/api.ts'
import { bytes, plural } from '../core/format.ts'
import { useApi, useSummary } from '../core/load.ts'
import { href, navigate } from '../core/router.ts'
import { ConfirmDialog, FormDialog } from '../ui/dialog.tsx'
import { Figure } from '../ui/figure.tsx'
import { Input } from '../ui/form.tsx'
import { LogBar, longestOf } from '../ui/lag.tsx'
import { Loaded, Notice } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { useTarget } from '../ui/target.tsx'
import { toast } from '../ui/toast.tsx'

/** How often a dialog reloads the figures that it asks the user to confirm. */
const everyMs = 2_000

export interface TopicDialogProps {
  readonly topic: TopicDetails
  readonly onClose: () => void
}

export function AddPartitionsDialog({ topic: { name, id, partitions }, onClose }: TopicDialogProps) {
  const [total, setTotal] = useState(String(partitions + 1))
  const grow = async () => {
    await post(apiPath(['topics', name, 'partitions']), { id, count: Number(total) })
    toast(`${name} has ${plural(Number(total), 'partition')} now`)
  }
  return (
    <FormDialog title={`Add partitions to ${name}`} action="Add partitions" onSubmit={grow} onClose={onClose}>
      <Input
        label="New number of partitions"
        about={/partitions/}
        type="number"
        min={partitions + 1}
        required
        value={total}
        onChange={setTotal}
        help={`It has ${plural(partitions, 'partition')}.`}
      />
      <Notice tone="warning" title="Partitions cannot be removed again.">
        New records of a key may go to another partition than its earlier ones, so their order is not kept across the
        change.
      </Notice>
    </FormDialog>
  )
}

export function DeleteTopicDialog({ topic: opened, onClose }: TopicDialogProps) {
  const { name, id } = opened
  const { data: polled, reload } = useSummary<TopicDetails>(['topics', name], {}, { everyMs })
  const topic = polled?.id === id ? polled : opened
  const { records, groupCount } = topic
  const [grownTo, setGrownTo] = useState<number | null>(null)
  const remove = async () => {
    // It asks again only once, or a topic with a busy producer could never be deleted.
    const now = grownTo === null ? await get<TopicDetails>(apiPath(['summaries', 'topics', name])) : topic
    if (now.id === id && records !== null && (now.records ?? 0) > records) {
      setGrownTo(now.records)
      reload()
      return false
    }
    await post(apiPath(['topics', name]), { id }, { method: 'DELETE' })
    toast(`Deleted the topic ${name}`)
    return navigate(href(['topics']))
  }
  return (
    <ConfirmDialog title={`Delete ${name}?`} action="Delete topic" typed={name} onSubmit={remove} onClose={onClose}>
      <p>
        This deletes{' '}
        {records === null ? 'all its records' : `up to ${plural(records, 'record')} (${bytes(topic.bytes)})`}
        {groupCount > 0 && `, and the positions of ${plural(groupCount, 'group')} in the topic`}. It cannot be undone.
      </p>
      {grownTo !== null && (
        <Notice
          tone="bad"
          title={`A producer still writes to the topic, which now has ${plural(Math.max(grownTo, records ?? 0), 'record')}.`}
        >
          Nothing was deleted. Confirm again to delete it anyway.
        </Notice>
      )}
    </ConfirmDialog>
  )
}

const trimTargets = [
  ['time', 'Before a time'],
  ['offset', 'Before an offset'],
  ['latest', 'All records'],
] as const

type Cut = TrimPreview['partitions'][number]

export function TrimDialog({ topic: { name, id }, onClose }: TopicDialogProps) {
  const { query, choice, fields } = useTarget('What to delete', trimTargets, true)
  const preview = useApi<TrimPreview>(query && apiPath(['topics', name, 'trim'], query), { everyMs })
  const cuts = preview.data?.partitions.filter(({ start, before }) => before > start) ?? []
  const records = plural(
    cuts.reduce((sum, { start, before }) => sum + before - start, 0),
    'record',
  )
  const trim = async () => {
    await post(apiPath(['topics', name, 'trim']), { id, partitions: cuts })
    toast(`Trimmed ${name}`)
  }
  return (
    <ConfirmDialog
      title={`Trim ${name}`}
      action={cuts.length === 0 ? 'Delete records' : `Delete up to ${records}`}
      disabled={cuts.length === 0}
      typed={name}
      wide
      onSubmit={trim}
      onClose={onClose}
    >
      <p class="muted">Deletes the oldest records, also those that a group has not read. It cannot be undone.</p>
      {choice}
      <div class="fields">{fields}</div>
      {query && (
        <Loaded from={preview}>
          {({ partitions }) => (
            <div class="preview">
              <Table
                label="Preview"
                columns={cutColumns(longestOf(partitions))}
                rows={partitions}
                rowKey={cut => cut.partition}
                pageSize={8}
              />
            </div>
          )}
        </Loaded>
      )}
    </ConfirmDialog>
  )
}

const cutColumns = (longest: number): Column<Cut>[] => [
  { id: 'partition', label: 'Partition', cell: ({ partition }) => partition },
  {
    id: 'log',
    label: 'Log',
    grow: true,
    wideOnly: true,
    cell: cut => <LogBar {...cut} offset={cut.before} before="deleted" longest={longest} />,
  },
  { id: 'start', label: 'New start', numeric: true, cell: ({ before }) => <Figure value={before} /> },
  {
    id: 'deleted',
    label: 'Deleted',
    numeric: true,
    cell: ({ start, before }) => <Figure value={before - start} tone="bad" />,
  },
  { id: 'kept', label: 'Kept', numeric: true, cell: ({ end, before }) => <Figure value={end - before} /> },
]
