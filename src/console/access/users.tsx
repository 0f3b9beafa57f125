/** Lists, creates and deletes the users that have a password, and changes passwords. */

import { useEffect, useState } from 'preact/hooks'
import type { AclList, UserList, UserRow } from '../../server/http/access/types.ts'
import { apiPath, post } from '../core/api.ts'
import { count } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { href, useParam } from '../core/router.ts'
import { useNeedsAlter, useSession, useTenantPrefix } from '../core/session.ts'
import { visible } from '../core/visible-text.ts'
import { Badge } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { ConfirmDialog, FormDialog } from '../ui/dialog.tsx'
import { Input, SearchBox } from '../ui/form.tsx'
import { Card } from '../ui/page.tsx'
import { Empty, Loaded, Notice } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'
import { AclSentence } from './acl-parts.tsx'
import { logInByPassword, sessionInfo } from './login.ts'

type Open = { readonly dialog: 'create' } | { readonly dialog: 'password' | 'delete'; readonly user: UserRow } | null

export function Users() {
  const [filter, setFilter] = useParam('q')
  const list = useApi<UserList>(apiPath(['users'], { q: filter }), { keep: true, everyMs: 10_000 })
  const [open, setOpen] = useState<Open>(null)
  const { user: self } = useSession()
  const needs = useNeedsAlter('managesAccess')
  const close = () => setOpen(null)
  const columns: Column<UserRow>[] = [
    {
      id: 'name',
      label: 'User',
      grow: true,
      sortBy: ({ name }) => name,
      cell: ({ name, superUser }) => (
        <span class="access-name">
          <Text value={name} clip highlight={filter} />
          {superUser && <Badge tone="info">Super user</Badge>}
          {name === self && (
            <span class="wide-only">
              <Badge>You</Badge>
            </span>
          )}
        </span>
      ),
    },
    {
      id: 'mechanisms',
      label: 'Mechanisms',
      wideOnly: true,
      cell: ({ mechanisms, earlierPassword }) => (
        <span class="muted nowrap">
          {mechanisms.map(one => (one === earlierPassword ? `${one} (earlier password)` : one)).join(', ')}
        </span>
      ),
    },
    {
      id: 'acls',
      label: 'Permissions',
      wideOnly: true,
      cell: ({ name, superUser }) =>
        superUser ? (
          <span class="muted">All</span>
        ) : (
          <a href={href(['access', 'acls'], { user: name })} class="nowrap">
            Show ACLs
          </a>
        ),
    },
    {
      id: 'actions',
      label: 'Actions',
      hideLabel: true,
      cell: user => (
        <span class="access-actions">
          <Button
            small
            changes
            needs={needs}
            kind="quiet"
            icon="lock"
            label={`Change the password of ${visible(user.name)}`}
            onClick={() => setOpen({ dialog: 'password', user })}
          />
          <Button
            small
            changes
            needs={needs}
            kind="quiet"
            icon="trash"
            label={`Delete ${visible(user.name)}`}
            onClick={() => setOpen({ dialog: 'delete', user })}
          />
        </span>
      ),
    },
  ]
  const create = (
    <Button changes needs={needs} kind="primary" icon="plus" onClick={() => setOpen({ dialog: 'create' })}>
      Create user
    </Button>
  )
  return (
    <Loaded from={list}>
      {({ users, otherSuperUsers = [], next }) => {
        const hasNone = users.length === 0 && filter === ''
        return (
          <>
            {!hasNone && (
              <div class="toolbar">
                <SearchBox label="Filter users" value={filter} onChange={setFilter} />
                <span class="push">{create}</span>
              </div>
            )}
            {next !== null && <Notice>These are the first {count(users.length)} users. Filter to find others.</Notice>}
            <Card flush>
              {hasNone ? (
                <Empty icon="user" title="No users yet" action={create}>
                  {self === null
                    ? 'Clients connect without a password. The first user turns authentication on.'
                    : 'Clients authenticate with tokens or certificates, which need no entry here.'}
                </Empty>
              ) : (
                <Table
                  label="Users"
                  columns={columns}
                  rows={users}
                  rowKey={({ name }) => name}
                  sort="name"
                  urlPrefix=""
                  empty={<Empty icon="search" title="No user matches" />}
                />
              )}
            </Card>
            {otherSuperUsers.length > 0 && <OtherSuperUsers principals={otherSuperUsers} />}
            {open?.dialog === 'create' && <CreateUser isFirst={hasNone} onClose={close} />}
            {open?.dialog === 'password' && <ChangePassword name={open.user.name} onClose={close} />}
            {open?.dialog === 'delete' && <DeleteUser name={open.user.name} onClose={close} />}
          </>
        )
      }}
    </Loaded>
  )
}

function OtherSuperUsers({ principals }: { readonly principals: readonly string[] }) {
  return (
    <Card title="Other super users">
      <p class="muted">
        The config <code>super.users</code> names these too. Every member of such a group is a super user.
      </p>
      <div class="access-supers">
        {principals.map(principal => (
          <Text key={principal} value={principal} mono clip />
        ))}
      </div>
    </Card>
  )
}

/**
 * A new password is typed twice, because a typo in the operator's own password, or in the first user's, would lock the
 * operator out.
 */
function useNewPassword() {
  const [password, setPassword] = useState('')
  const [again, setAgain] = useState('')
  const common = { type: 'password', autocomplete: 'new-password', required: true } as const
  const differs = again !== password && again.length >= password.length
  const fields = (
    <>
      <Input {...common} label="Password" about="password" value={password} onChange={setPassword} />
      <Input
        {...common}
        label="Repeat the password"
        value={again}
        onChange={setAgain}
        error={differs ? 'The passwords differ.' : null}
      />
    </>
  )
  return { password: password !== '' && password === again ? password : null, fields }
}

function CreateUser({ isFirst, onClose }: { readonly isFirst: boolean; readonly onClose: () => void }) {
  const [typed, setName] = useState(useTenantPrefix('/'))
  const { password, fields } = useNewPassword()
  const { user: self } = useSession()
  const name = typed.trim()
  // The ACLs of a name are requested only after a pause in typing.
  const [pausedAt, setPausedAt] = useState('')
  useEffect(() => {
    const timer = setTimeout(() => setPausedAt(name), typingMs)
    return () => clearTimeout(timer)
  }, [name])
  const submit = async () => {
    await post('users', { name, password })
    if (self === null) await logInByPassword(name, password!)
    toast(`Created the user ${visible(name)}`)
  }
  return (
    <FormDialog
      title="Create user"
      action="Create user"
      disabled={password === null}
      onSubmit={submit}
      onClose={onClose}
    >
      {isFirst && (
        <Notice tone="warning" title="The first user turns authentication and ACLs on.">
          Clients without credentials or without ACLs stop working at once, on every node. This user becomes a super
          user, unless super.users names the administrators. You cannot go back to a cluster without users.
        </Notice>
      )}
      <Input
        label="Name"
        about="name"
        value={typed}
        onChange={setName}
        required
        help={isFirst ? undefined : 'A new user may do only what ACLs allow.'}
      />
      {!isFirst && name !== '' && name === pausedAt && (
        <AclsOfName name={name} title="This name already has ACLs, which will apply." />
      )}
      {fields}
    </FormDialog>
  )
}

const aclsShownMax = 5
const typingMs = 350

function AclsOfName({ name, title }: { readonly name: string; readonly title: string }) {
  const principal = `User:${name}`
  const acls = useApi<AclList>(apiPath(['acls'], { principal, limit: aclsShownMax })).data
  if (acls === undefined || acls.total === 0) return null
  return (
    <Notice tone="warning" title={title}>
      {acls.acls.map(acl => (
        <AclSentence key={JSON.stringify(acl)} acl={acl} />
      ))}
      {acls.total > aclsShownMax && `There are ${count(acls.total - aclsShownMax)} more.`}
    </Notice>
  )
}

interface UserDialogProps {
  readonly name: string
  readonly onClose: () => void
}

function ChangePassword({ name, onClose }: UserDialogProps) {
  const { password, fields } = useNewPassword()
  const isOwnSession = useSession().user === name && sessionInfo.value?.authentication === 'session'
  const submit = async () => {
    await post(apiPath(['users', name, 'password']), { password }, { method: 'PUT' })
    if (isOwnSession) await logInByPassword(name, password!)
    toast(`Changed the password of ${visible(name)}`)
  }
  return (
    <FormDialog
      title={`Change the password of ${name}`}
      action="Change password"
      disabled={password === null}
      onSubmit={submit}
      onClose={onClose}
    >
      <p class="muted">
        The user's {isOwnSession && 'other '}console sessions end. Connected Kafka clients need the new password when
        they next connect.
      </p>
      {fields}
    </FormDialog>
  )
}

function DeleteUser({ name, onClose }: UserDialogProps) {
  const isSelf = useSession().user === name
  const submit = async () => {
    await post(apiPath(['users', name]), {}, { method: 'DELETE' })
    toast(`Deleted the user ${visible(name)}`)
  }
  return (
    <ConfirmDialog
      title={`Delete ${name}`}
      action="Delete user"
      onSubmit={submit}
      onClose={onClose}
      {...(isSelf && { typed: name })}
    >
      {isSelf && (
        <Notice tone="warning" title="You would lock yourself out.">
          You are logged in as this user. Only another administrator can create it again.
        </Notice>
      )}
      <p>
        The user's connections and sessions end at once, on every node. Its ACLs stay, and apply to a later user with
        the same name.
      </p>
      <AclsOfName name={name} title="These ACLs stay." />
    </ConfirmDialog>
  )
}
