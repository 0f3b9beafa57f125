/** Login, users and ACLs. */

import { useObservable } from '../core/observable.ts'
import { href, type Params } from '../core/router.ts'
import type { Subject } from '../core/subjects.ts'
import { auditTopic } from '../records/fields.ts'
import { Page, Tabs } from '../ui/page.tsx'
import { Acls } from './acls.tsx'
import { Check } from './check.tsx'
import { Account, Gate } from './gate.tsx'
import { sessionInfo } from './login.ts'
import { Sessions } from './sessions.tsx'
import { Users } from './users.tsx'

const tabs = [
  { id: 'users', label: 'Users', href: href(['access']), Content: Users },
  { id: 'acls', label: 'ACLs', href: href(['access', 'acls']), Content: Acls },
  { id: 'sessions', label: 'Sessions', href: href(['access', 'sessions']), Content: Sessions },
  { id: 'check', label: 'Check access', href: href(['access', 'check']), Content: Check },
] as const

function Access({ params }: { readonly params: Params }) {
  const { id, Content } = tabs.find(tab => tab.id === params['tab']) ?? tabs[0]
  const info = useObservable(sessionInfo)
  const trail = info?.readsAuditTopic && <a href={href(['topics', auditTopic, 'records'])}>Audit trail</a>
  return (
    <Page title="Access" actions={trail}>
      <Tabs label="Access" tabs={tabs.filter(tab => tab.id !== 'sessions' || info?.managesSessions)} current={id} />
      <Content />
    </Page>
  )
}

export const access: Subject = {
  screens: [{ path: '/access/:tab?', component: Access }],
  nav: [{ label: 'Access', segment: 'access', icon: 'shield', key: 'a', order: 60 }],
  Gate,
  Account,
}
