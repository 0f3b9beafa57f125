/**
 * Lists, creates and deletes ACLs. Before a change, the node reports whether it would take away the user's own access.
 */

import { useState } from 'preact/hooks'
import type { AclList, AclPreview, AclRow, ListedAcl } from '../../server/http/access/types.ts'
import { apiPath, post } from '../core/api.ts'
import { count, plural } from '../core/format.ts'
import { useApi, useLoad } from '../core/load.ts'
import { href, useParam } from '../core/router.ts'
import { useNeedsAlter } from '../core/session.ts'
import { visible } from '../core/visible-text.ts'
import { Badge } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { ConfirmDialog, FormDialog } from '../ui/dialog.tsx'
import { Checkbox, Input, SearchBox, Segmented, Select } from '../ui/form.tsx'
import { Card } from '../ui/page.tsx'
import { Empty, Loaded, Notice, ProblemNotice } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'
import {
  AclSentence,
  labelOf,
  operationsOf,
  Permission,
  Principal,
  Resource,
  type ResourceType,
  resourceOptions,
  useUserNames,
} from './acl-parts.tsx'

export function Acls() {
  const [filter, setFilter] = useParam('q')
  const [user, setUser] = useParam('user')
  const needs = useNeedsAlter('managesAccess')
  const isFiltered = filter + user !== ''
  const list = useApi<AclList>(apiPath(['acls'], { q: filter, appliesTo: user && `User:${user}` }), {
    keep: true,
    everyMs: 10_000,
  })
  const [open, setOpen] = useState<'create' | AclRow | null>(null)
  const close = () => setOpen(null)
  const create = (
    <Button changes needs={needs} kind="primary" icon="plus" onClick={() => setOpen('create')}>
      Create ACL
    </Button>
  )
  return (
    <Loaded from={list}>
      {({ enforced, openWithoutAcls, warning, acls, total }) => {
        if (!enforced && total === 0) {
          return (
            <Card>
              <Empty icon="shield" title="ACLs are not enforced" action={<a href={href(['access'])}>Create a user</a>}>
                Every client may do everything until the cluster has a user.
              </Empty>
            </Card>
          )
        }
        return (
          <>
            <div class="toolbar">
              <SearchBox label="Filter by user or resource" value={filter} onChange={setFilter} />
              {user !== '' && (
                <Button small icon="close" onClick={() => setUser('')}>
                  <span class="sr-only">Show all, not only what </span>Applies to <Text value={user} max={24} />
                </Button>
              )}
              <span class="push">{create}</span>
            </div>
            {!enforced && <Notice tone="warning">These ACLs are not enforced, because the cluster has no user.</Notice>}
            {warning !== null && <Notice tone="warning">Note that {warning}.</Notice>}
            {openWithoutAcls && (
              <Notice>
                A resource without any ACL is open to every user (<code>allow.everyone.if.no.acl.found</code>). Its
                first ACL closes it to the others.
              </Notice>
            )}
            {total > acls.length && (
              <Notice>
                These are the first {count(acls.length)} of {count(total)} ACLs. Filter to find others.
              </Notice>
            )}
            <Card flush>
              <Table
                label="ACLs"
                columns={columnsFor(setOpen, needs)}
                rows={acls}
                rowKey={acl => JSON.stringify(acl)}
                sort="user"
                urlPrefix=""
                empty={
                  <Empty icon={isFiltered ? 'search' : 'shield'} title={isFiltered ? 'No ACL matches' : 'No ACLs yet'}>
                    {!isFiltered && !openWithoutAcls && 'Only super users may do anything.'}
                  </Empty>
                }
              />
            </Card>
            {open === 'create' ? <CreateAcl onClose={close} /> : open && <DeleteAcl acl={open} onClose={close} />}
          </>
        )
      }}
    </Loaded>
  )
}

function columnsFor(onDelete: (acl: AclRow) => void, needs: string | false): Column<ListedAcl>[] {
  return [
    {
      id: 'user',
      label: 'User',
      wideOnly: true,
      sortBy: acl => acl.principal,
      cell: acl => (
        <div class="access-user">
          <Principal acl={acl} />
        </div>
      ),
    },
    {
      id: 'operation',
      label: 'Operation',
      wideOnly: true,
      sortBy: acl => `${acl.permission} ${acl.operation}`,
      cell: acl => (
        <span class="access-operation">
          <Permission acl={acl} />
          {labelOf(acl.operation)}
        </span>
      ),
    },
    {
      id: 'resource',
      label: 'Resource',
      grow: true,
      sortBy: acl => `${acl.resourceType} ${acl.resourceName}`,
      cell: acl => (
        <>
          <div class="access-resource wide-only">
            <Resource acl={acl} />
          </div>
          <AclSentence acl={acl} boxed={false} />
          {acl.warning !== null && (
            <div>
              <Badge tone="warning">No effect</Badge> <span class="muted">{acl.warning}</span>
            </div>
          )}
        </>
      ),
    },
    {
      id: 'host',
      label: 'From',
      wideOnly: true,
      cell: ({ host }) => (
        <span class="nowrap">
          {host === '*' ? <span class="muted">Any address</span> : <Text value={host} mono max={50} />}
        </span>
      ),
    },
    {
      id: 'actions',
      label: 'Actions',
      hideLabel: true,
      cell: acl => {
        const { permission, principal, operation, resourceName } = acl
        const label = visible(
          `Delete the ACL: ${permission} ${principal} ${operation} on ${resourceName}`.slice(0, 300),
        )
        return (
          <Button small changes needs={needs} kind="quiet" icon="trash" label={label} onClick={() => onDelete(acl)} />
        )
      },
    },
  ]
}

function LockoutWarning({ lost }: AclPreview) {
  if (lost.length === 0) return null
  const isForGood = lost.includes('alter')
  return (
    <Notice tone="warning" title={isForGood ? 'You would lock yourself out.' : 'You would no longer see this screen.'}>
      You would lose {lost.map(labelOf).join(' and ')} on the cluster.
      {isForGood && ' Only a super user or another administrator could undo that.'}
    </Notice>
  )
}

function DeleteAcl({ acl, onClose }: { readonly acl: AclRow; readonly onClose: () => void }) {
  const preview = useLoad('preview', signal =>
    post<AclPreview>('acls/preview', { delete: [acl], exact: true }, { signal }),
  )
  const submit = async () => {
    await post('acls/delete', { acls: [acl], exact: true })
    toast('Deleted the ACL')
  }
  return (
    <ConfirmDialog
      title="Delete this ACL"
      action="Delete ACL"
      disabled={preview.data === undefined}
      onSubmit={submit}
      onClose={onClose}
    >
      <AclSentence acl={acl} />
      <p class="muted">The change applies to the next request of every client.</p>
      {preview.data && <LockoutWarning {...preview.data} />}
      <ProblemNotice problem={preview.problem} onRetry={preview.reload} />
    </ConfirmDialog>
  )
}

const matches = [
  ['literal', 'This name'],
  ['prefixed', 'Names starting with'],
  ['all', 'All names'],
] as const
const permissions = [
  ['allow', 'Allow'],
  ['deny', 'Deny'],
] as const

function CreateAcl({ onClose }: { readonly onClose: () => void }) {
  const [permission, setPermission] = useState<AclRow['permission']>('allow')
  const [user, setUser] = useState('')
  const [resourceType, setResourceType] = useState<ResourceType>('topic')
  const [match, setMatch] = useState<(typeof matches)[number][0]>('literal')
  const [name, setName] = useState('')
  const [ticked, setTicked] = useState<readonly string[]>([])
  const [host, setHost] = useState('')
  const [warned, setWarned] = useState<(AclPreview & { readonly of: string }) | null>(null)
  const userNames = useUserNames()

  const isCluster = resourceType === 'cluster'
  const offered: readonly string[] = [...operationsOf[resourceType], 'all']
  const acls = offered
    .filter(operation => ticked.includes(operation))
    .map(operation => ({
      principal: user.trim(),
      permission,
      operation,
      resourceType,
      patternType: match === 'prefixed' && !isCluster ? 'prefixed' : 'literal',
      resourceName: isCluster ? 'kafka-cluster' : match === 'all' ? '*' : name.trim(),
      host: host.trim() || '*',
    }))
  const warning = warned?.of === JSON.stringify(acls) ? warned : null
  const submit = async () => {
    if (warning === null) {
      const { lost } = await post<AclPreview>('acls/preview', { create: acls })
      if (lost.length > 0) {
        setWarned({ lost, of: JSON.stringify(acls) })
        return false
      }
    }
    await post('acls', { acls })
    toast(`Created ${plural(acls.length, 'ACL')}`)
    return true
  }
  const tick = (operation: string, isOn: boolean) =>
    setTicked(isOn ? [...ticked, operation] : ticked.filter(other => other !== operation))
  return (
    <FormDialog
      title="Create ACL"
      action={warning === null ? 'Create ACL' : 'Create it anyway'}
      danger={warning !== null}
      disabled={acls.length === 0}
      onSubmit={submit}
      onClose={onClose}
    >
      <Segmented label="Permission" options={permissions} value={permission} onChange={setPermission} />
      <div class="fields">
        <Input
          label="User"
          about="principal"
          value={user}
          onChange={setUser}
          suggestions={userNames}
          required
          help="* for every user, Group:NAME for a group"
        />
        <Input
          label="From address"
          about="host"
          value={host}
          onChange={setHost}
          placeholder="Any; or 10.1.0.0/16"
          mono
        />
      </div>
      <div class="fields">
        <Select label="Resource" options={resourceOptions} value={resourceType} onChange={setResourceType} />
        {!isCluster && <Select label="Match" options={matches} value={match} onChange={setMatch} />}
      </div>
      {!isCluster && match !== 'all' && (
        <Input
          label={match === 'prefixed' ? 'Prefix' : 'Name'}
          about="resourceName"
          value={name}
          onChange={setName}
          mono
          required
        />
      )}
      <fieldset class="access-operations">
        <legend>Operations</legend>
        {offered.map(operation => (
          <Checkbox
            key={operation}
            label={labelOf(operation)}
            value={ticked.includes(operation)}
            onChange={isOn => tick(operation, isOn)}
          />
        ))}
      </fieldset>
      {warning && (
        <div role="alert">
          <LockoutWarning {...warning} />
        </div>
      )}
    </FormDialog>
  )
}
