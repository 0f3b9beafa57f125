/** The groups and queues that are furthest behind. */
import type { GroupSummaries } from '../../services/gateway/admin/types.ts'
import { useSummary } from '../core/load.ts'
import { href } from '../core/router.ts'
import { useMaySee } from '../core/session.ts'
import { Members } from '../ui/figure.tsx'
import { LagRecords, LagTime } from '../ui/lag.tsx'
import { Card } from '../ui/page.tsx'
import { Loaded } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'

const columns: Column<GroupSummaries['groups'][number]>[] = [
  {
    id: 'group',
    label: 'Group',
    grow: true,
    cell: ({ id, type }) => (
      <a href={href([type === 'share' ? 'queues' : 'groups', id])}>
        <Text value={id} clip />
      </a>
    ),
  },
  { id: 'members', label: 'Members', numeric: true, wideOnly: true, cell: group => <Members of={group} /> },
  { id: 'lag', label: 'Records', numeric: true, cell: group => <LagRecords of={group} /> },
  { id: 'time', label: 'Behind', numeric: true, cell: group => <LagTime of={group} /> },
]

export function LaggingGroups() {
  const maySee = useMaySee()
  const summaries = useSummary<GroupSummaries>(['groups'], { sort: '-lag', limit: 5 }, { everyMs: 5_000 })
  return (
    <Card flush title="Groups with the most lag" actions={<a href={href(['groups'])}>All groups</a>}>
      <Loaded from={summaries}>
        {({ groups, complete }) => (
          <>
            {groups.length > 0 && (
              <Table label="Groups with the most lag" columns={columns} rows={groups} rowKey={({ id }) => id} />
            )}
            {!complete && <p class="muted">Some groups may be missing, because a coordinator does not respond.</p>}
            {complete && groups.length === 0 && <p class="muted">No group{maySee} has consumed anything yet.</p>}
          </>
        )}
      </Loaded>
    </Card>
  )
}
