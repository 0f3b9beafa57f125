/**
 * The access check. The node's authorizer reports whether a user may perform an operation, and which ACL decides that.
 */
import type { AclDecision } from '../../server/http/access/types.ts'
import { apiPath } from '../core/api.ts'
import { useApi } from '../core/load.ts'
import { useParam } from '../core/router.ts'
import { Input, Select, TextArea } from '../ui/form.tsx'
import { Card } from '../ui/page.tsx'
import { Loaded, Notice } from '../ui/state.tsx'
import { AclSentence, labelOf, operationsOf, resourceOptions, useUserNames } from './acl-parts.tsx'

export function Check() {
  const [user, setUser] = useParam('user')
  const [givenType, setType] = useParam('resource', 'topic')
  const [givenOperation, setOperation] = useParam('operation')
  const [name, setName] = useParam('name')
  const [host, setHost] = useParam('host')
  const [groups, setGroups] = useParam('groups')
  const userNames = useUserNames()
  const resourceType = resourceOptions.find(([type]) => type === givenType)?.[0] ?? 'topic'
  const operations: readonly string[] = operationsOf[resourceType]
  const operation = operations.includes(givenOperation) ? givenOperation : operations[0]!
  const isCluster = resourceType === 'cluster'
  const isComplete = user.trim() !== '' && (isCluster || name.trim() !== '')
  const query = {
    principal: user.trim(),
    operation,
    resourceType,
    resourceName: name.trim(),
    host: host.trim(),
    groups: groups.trim(),
  }
  const decision = useApi<AclDecision>(isComplete ? apiPath(['acls', 'decision'], query) : null)
  const wrongHost = /^host (.*)/.exec(decision.problem?.message ?? '')?.[1]
  return (
    <Card title="May this user do that?" subtitle="The authorizer that checks Kafka clients gives the answer.">
      <div class="stack">
        <div class="access-question">
          <Input label="User" value={user} onChange={setUser} suggestions={userNames} />
          <Select
            label="Operation"
            options={operations.map(one => [one, labelOf(one)] as const)}
            value={operation}
            onChange={setOperation}
          />
          <Select label="Resource" options={resourceOptions} value={resourceType} onChange={setType} />
          {!isCluster && <Input label="Name" value={name} onChange={setName} mono />}
          <Input
            label="From address"
            error={wrongHost && `From address ${wrongHost}.`}
            value={host}
            onChange={setHost}
            placeholder="Optional"
            mono
          />
        </div>
        <TextArea
          label="Groups"
          value={groups}
          onChange={setGroups}
          rows={2}
          help="From the user's token, one on each line. They count only with tidelog.groups.claim."
        />
        <div class="stack access-answer" aria-live="polite">
          {isComplete ? (
            !wrongHost && <Loaded from={decision}>{answer => <Answer {...answer} />}</Loaded>
          ) : (
            <p class="muted">Enter a user{!isCluster && ' and a name'} to see the answer.</p>
          )}
          {decision.data?.allowed === false && resourceType === 'topic' && operation === 'create' && (
            <p class="muted">A user with Create on the cluster may still create this topic.</p>
          )}
        </div>
      </div>
    </Card>
  )
}

function Answer({ allowed, reason, acl, hostAcls = [], unknownUser }: AclDecision) {
  const why = {
    'not-enforced': 'ACLs are not enforced, because the cluster has no user.',
    tenant: allowed
      ? 'Every user of a tenant may write idempotently.'
      : "This is outside the user's tenant, and no ACL overrides that.",
    'super-user': 'ACLs do not restrict a super user.',
    acl: allowed ? 'This ACL allows it, and none denies it:' : 'This ACL denies it, and a deny overrides every allow:',
    'no-matching-acl': 'The resource has ACLs, but none of them allows this.',
    'resource-without-acls': allowed
      ? 'The resource has no ACL, and allow.everyone.if.no.acl.found is set.'
      : 'The resource has no ACL, and what no ACL allows is denied.',
    address: 'These ACLs decide, and a deny overrides every allow. Enter an address to get the answer for it.',
  }[reason]
  const title = allowed === null ? 'Depends on the address' : allowed ? 'Allowed' : 'Denied'
  return (
    <>
      <Notice tone={allowed ? 'good' : 'warning'} title={title}>
        {why}
      </Notice>
      {hostAcls.map(one => (
        <AclSentence key={JSON.stringify(one)} acl={one} />
      ))}
      {acl && <AclSentence acl={acl} />}
      {unknownUser && (
        <Notice tone="warning" title="No user with this name is stored.">
          Check the spelling. The answer holds for a client that gets this name from a token or a certificate.
        </Notice>
      )}
    </>
  )
}
