/** Login, users and ACLs. */
import { href, type Params } from '../core/router.ts'
import type { Subject } from '../core/subjects.ts'
import { Page, Tabs } from '../ui/page.tsx'
import { Acls } from './acls.tsx'
import { Check } from './check.tsx'
import { Account, Gate } from './gate.tsx'
import { Users } from './users.tsx'

const tabs = [
  { id: 'users', label: 'Users', href: href(['access']), Content: Users },
  { id: 'acls', label: 'ACLs', href: href(['access', 'acls']), Content: Acls },
  { id: 'check', label: 'Check access', href: href(['access', 'check']), Content: Check },
] as const

function Access({ params }: { readonly params: Params }) {
  const { id, Content } = tabs.find(tab => tab.id === params['tab']) ?? tabs[0]
  return (
    <Page title="Access">
      <Tabs label="Access" tabs={tabs} current={id} />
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
