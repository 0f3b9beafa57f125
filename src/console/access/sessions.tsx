/** Lists the users who are logged in to the console, and ends a user's sessions. */

import { useState } from 'preact/hooks'
import type { EndedSessions, SessionList, SessionRow } from '../../server/http/access/types.ts'
import { apiPath, post } from '../core/api.ts'
import { count, plural } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { useParam } from '../core/router.ts'
import { useSession } from '../core/session.ts'
import { visible } from '../core/visible-text.ts'
import { Badge } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { ConfirmDialog } from '../ui/dialog.tsx'
import { None } from '../ui/figure.tsx'
import { SearchBox } from '../ui/form.tsx'
import { Card } from '../ui/page.tsx'
import { Empty, Loaded, Notice } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Ago, Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'

const nodesText = (ids: readonly number[]) => `${ids.length === 1 ? 'Node' : 'Nodes'} ${ids.join(', ')}`

export function Sessions() {
  const [filter, setFilter] = useParam('q')
  const list = useApi<SessionList>(apiPath(['sessions'], { q: filter }), { keep: true, everyMs: 10_000 })
  const [ending, setEnding] = useState<SessionRow | null>(null)
  const [missed, setMissed] = useState<{ name: string; nodes: readonly number[] } | null>(null)
  const { user: self } = useSession()
  const end = async ({ name }: SessionRow) => {
    const path = apiPath(['users', name, 'sessions'])
    const { ended, unreachedNodes: nodes } = await post<EndedSessions>(path, {}, { method: 'DELETE' })
    setMissed(nodes.length === 0 ? null : { name, nodes })
    toast(`Ended ${plural(ended, 'session')} of ${visible(name)}`)
  }
  const columns: Column<SessionRow>[] = [
    {
      id: 'name',
      label: 'User',
      grow: true,
      sortBy: ({ name, displayName }) => displayName ?? name,
      cell: ({ name, displayName, superUser }) => (
        <>
          <span class="access-name">
            <Text value={displayName ?? name} clip highlight={filter} />
            {superUser && <Badge tone="info">Super user</Badge>}
          </span>
          {displayName !== null && (
            <span class="access-name muted small">
              <Text value={name} clip highlight={filter} />
            </span>
          )}
        </>
      ),
    },
    {
      id: 'groups',
      label: 'Groups',
      wideOnly: true,
      cell: ({ groups }) =>
        groups?.length ? (
          <span title={visible(groups.join(', '))}>
            <Text value={groups.join(', ')} clip max={40} />
          </span>
        ) : (
          <None />
        ),
    },
    { id: 'sessions', label: 'Sessions', numeric: true, wideOnly: true, cell: ({ sessions }) => sessions },
    {
      id: 'used',
      label: 'Last used',
      wideOnly: true,
      sortBy: row => row.usedAtMs,
      cell: row => <Ago ms={row.usedAtMs} />,
    },
    { id: 'ends', label: 'Ends', wideOnly: true, cell: ({ expiresAtMs }) => <Ago ms={expiresAtMs} /> },
    {
      id: 'actions',
      label: 'Actions',
      hideLabel: true,
      cell: user => (
        <Button
          small
          changes
          kind="quiet"
          icon="logout"
          label={`End the sessions of ${visible(user.name)}`}
          onClick={() => setEnding(user)}
        />
      ),
    },
  ]
  return (
    <Loaded from={list}>
      {({ users, unreachedNodes, next }) => (
        <>
          <div class="toolbar">
            <SearchBox label="Filter sessions" value={filter} onChange={setFilter} />
          </div>
          {missed !== null && (
            <Notice
              tone="warning"
              title={`${nodesText(missed.nodes)} may still accept sessions of ${visible(missed.name)}.`}
            >
              When all nodes can be reached again, check this list and end the sessions once more.
            </Notice>
          )}
          {unreachedNodes.length > 0 && (
            <Notice tone="warning">{nodesText(unreachedNodes)} cannot be reached, and may have other sessions.</Notice>
          )}
          {next !== null && <Notice>These are the first {count(users.length)} users. Filter to find others.</Notice>}
          <Card flush>
            <Table
              label="Sessions"
              columns={columns}
              rows={users}
              rowKey={({ name }) => name}
              sort="name"
              urlPrefix=""
              empty={<Empty icon="user" title={filter === '' ? 'No user is logged in' : 'No user matches'} />}
            />
          </Card>
          {ending && (
            <ConfirmDialog
              title={`End the sessions of ${ending.name}`}
              action="End sessions"
              onSubmit={() => end(ending)}
              onClose={() => setEnding(null)}
            >
              {ending.name === self && <Notice tone="warning">You are logged in as this user.</Notice>}
              <p>
                The user is logged out of the console on every node, but can log in again. To prevent that, first
                disable the account at the identity provider, or change its password. Kafka clients and tokens are not
                affected.
              </p>
            </ConfirmDialog>
          )}
        </>
      )}
    </Loaded>
  )
}
