/**
 * The dialogs that reset a group's offsets and delete a group. A reset applies exactly the offsets that its preview
 * showed.
 */
import { useState } from 'preact/hooks'
import type { GroupDetails, ResetPreview } from '../../services/gateway/admin/types.ts'
import { apiPath, get, post } from '../core/api.ts'
import { count, plural } from '../core/format.ts'
import { useLoad } from '../core/load.ts'
import { href, navigate } from '../core/router.ts'
import type { GroupDialogProps } from '../queues/job-changes.tsx'
import { ConfirmDialog } from '../ui/dialog.tsx'
import { Figure, None } from '../ui/figure.tsx'
import { Select } from '../ui/form.tsx'
import { LogBar, longestOf } from '../ui/lag.tsx'
import { Loaded, Notice } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { useTarget } from '../ui/target.tsx'
import { Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'

type Move = ResetPreview['moves'][number]

const resetTargets = [
  ['earliest', 'Earliest'],
  ['latest', 'Latest'],
  ['time', 'Time'],
  ['offset', 'Offset'],
  ['shift', 'Shift'],
] as const

export function ResetDialog({ group, onClose }: GroupDialogProps) {
  const { id, type, topics, members } = group
  const [topic, setTopic] = useState(topics.length === 1 ? (topics[0]?.topic ?? '') : '')
  const { query, choice, fields } = useTarget('Where to', resetTargets, topic !== '')
  const path = query && apiPath(['groups', id, 'reset'], { ...query, topic })
  // Active members keep committing offsets, so the reset preview is reloaded once all members have left the group.
  const preview = useLoad(
    path && `${members.length > 0} ${path}`,
    signal => get<ResetPreview>(path as string, signal),
    { everyMs: 2_000 },
  )
  // For a queue (share group), a reset to the current start offset is a change too: the queue forgets which later jobs
  // were finished.
  const moves = preview.data?.moves.filter(({ from, to }) => type === 'share' || from !== to) ?? []
  const reset = async () => {
    await post(apiPath(['groups', id, 'reset']), { moves }).catch(error => {
      preview.reload()
      throw error
    })
    toast(`Moved ${plural(moves.length, 'position')} of ${id}`)
  }
  return (
    <ConfirmDialog
      title={`Reset ${id}`}
      action={moves.length === 0 ? 'Move positions' : `Move ${plural(moves.length, 'position')}`}
      disabled={moves.length === 0 || members.length > 0}
      wide
      onSubmit={reset}
      onClose={onClose}
    >
      <ActiveMembers group={group} verb="reset" />
      {choice}
      <div class="fields">
        <Select
          label="Topic"
          options={[['', 'All topics of the group'], ...topics.map(one => one.topic)]}
          value={topic}
          onChange={setTopic}
        />
        {fields}
      </div>
      {path && (
        <Loaded from={preview}>
          {({ moves }) => (
            <>
              <div class="preview">
                <Table
                  label="Preview"
                  columns={moveColumns(longestOf(moves))}
                  rows={moves}
                  rowKey={move => `${move.partition} ${move.topic}`}
                  pageSize={8}
                />
              </div>
              <p aria-live="polite">{type === 'share' ? queueEffect : effectOf(moves)}</p>
              {query?.['to'] === 'shift' && !query['partitions'] && <Unshifted group={group} topic={topic} />}
            </>
          )}
        </Loaded>
      )}
    </ConfirmDialog>
  )
}

function Unshifted({ group, topic }: { readonly group: GroupDetails; readonly topic: string }) {
  const chosen = group.topics.filter(one => topic === '' || one.topic === topic)
  const { length } = chosen.flatMap(({ positions }) => positions.filter(({ offset }) => offset === null))
  if (length === 0) return null
  const rest = length === 1 ? 'stays as it is' : 'stay as they are'
  return (
    <Notice tone="warning">
      {plural(length, 'partition has', 'partitions have')} no committed offset to shift, and {rest}.
    </Notice>
  )
}

const queueEffect =
  'Jobs before the new positions will never be delivered. All others will be, also those that were accepted or are dead. Stop the workers first.'

/** The records that a move passes. Without a committed offset, the group may not have read any. */
const stepOf = ({ from, to, start }: Move) => to - Math.max(from ?? start, start)

function effectOf(moves: readonly Move[]): string {
  const sum = (sign: number) => moves.reduce((all, move) => all + Math.max(sign * stepOf(move), 0), 0)
  const again = sum(-1)
  const skipped = sum(1)
  const effects = [
    again > 0 && `read ${plural(again, 'record')} again`,
    skipped > 0 && `skip ${plural(skipped, 'record')}`,
  ]
  if (again + skipped > 0) return `The group will ${effects.filter(Boolean).join(' and ')}.`
  if (moves.some(({ from }) => from === null)) return 'The group gets its first position there.'
  return moves.some(({ from, to }) => from !== to)
    ? 'The group will skip only records that are deleted.'
    : 'No position would change.'
}

const signed = (value: number) => (value > 0 ? `+${count(value)}` : count(value))

const moveColumns = (longest: number): Column<Move>[] => [
  { id: 'partition', label: 'Partition', cell: ({ topic, partition }) => <Text value={`${topic}-${partition}`} /> },
  {
    id: 'log',
    label: 'Log',
    grow: true,
    wideOnly: true,
    cell: move => <LogBar {...move} offset={move.to} former={move.from} longest={longest} />,
  },
  {
    id: 'from',
    label: 'From',
    numeric: true,
    cell: ({ from }) => (from === null ? <None /> : <Figure value={from} />),
  },
  { id: 'to', label: 'To', numeric: true, cell: ({ to }) => <strong>{count(to)}</strong> },
  {
    id: 'by',
    label: 'Difference',
    numeric: true,
    wideOnly: true,
    cell: ({ from, to }) => <Figure value={from === null ? null : to - from} as={signed} />,
  },
  {
    id: 'skips',
    label: 'Skips',
    numeric: true,
    cell: move => <Figure value={Math.max(stepOf(move), 0)} tone="warning" />,
  },
]

export function DeleteGroupDialog({ group, onClose }: GroupDialogProps) {
  const { id, type, members } = group
  const noun = type === 'share' ? 'queue' : 'group'
  const remove = async () => {
    await post(apiPath(['groups', id]), {}, { method: 'DELETE' })
    toast(`Deleted the ${noun} ${id}`)
    navigate(href([`${noun}s`]))
  }
  return (
    <ConfirmDialog
      title={`Delete ${id}?`}
      action={`Delete ${noun}`}
      disabled={members.length > 0}
      onSubmit={remove}
      onClose={onClose}
    >
      <ActiveMembers group={group} verb="deleted" />
      <p>
        {type === 'share'
          ? 'The queue forgets which jobs are finished. A worker that still runs starts it anew, and gets finished jobs again.'
          : 'This deletes all its committed offsets. A consumer that joins later starts where its auto.offset.reset says.'}{' '}
        The records stay.
      </p>
    </ConfirmDialog>
  )
}

function ActiveMembers({ group: { members }, verb }: { readonly group: GroupDetails; readonly verb: string }) {
  if (members.length === 0) return null
  return (
    <Notice tone="warning" title={`The group has ${plural(members.length, 'active member')}.`}>
      It can be {verb} only after its consumers have stopped.
    </Notice>
  )
}
