/** What the overview shows while there is no topic: the commands for a first record. */

import type { Health, Listeners } from '../../server/http/cluster/types.ts'
import type { TopicSummaries } from '../../services/gateway/admin/types.ts'
import { useApi } from '../core/load.ts'
import { href, useParam } from '../core/router.ts'
import { useSession, useTenantPrefix } from '../core/session.ts'
import { CodeBlock } from '../ui/button.tsx'
import { Segmented, Select } from '../ui/form.tsx'
import { Card } from '../ui/page.tsx'
import { Loaded } from '../ui/state.tsx'
import { firstLines, firstTopic, type Tool } from './first-lines.ts'

const tools: readonly Tool[] = ['tidelog', 'kcat']

export function FirstRecord({ topics, scope }: Health) {
  const listeners = useApi<Listeners>('listeners')
  const [tool, setTool] = useParam('tool', 'tidelog')
  const [first] = useApi<TopicSummaries>(topics > 0 ? 'summaries/topics?limit=1' : null).data?.topics ?? []
  const { tenant } = useSession()
  const none =
    tenant !== null
      ? `There is no topic that you may see. The names of your tenant begin with “${tenant}.”.`
      : scope === 'cluster'
        ? 'There are no topics yet.'
        : 'There is no topic that you may see. To create one, you need an ACL for it.'
  return (
    <Card
      title="Send a first record"
      subtitle={
        topics === 0 ? (
          none
        ) : (
          <>There is a topic now. {first && <a href={href(['topics', first.name, 'records'])}>See its records</a>}</>
        )
      }
      actions={<Segmented label="Tool" options={tools} value={tool} onChange={setTool} />}
    >
      <Loaded from={listeners}>{data => <Steps {...data} tool={tool === 'kcat' ? tool : 'tidelog'} />}</Loaded>
    </Card>
  )
}

function Steps({ listeners, command, createsTopics, tool }: Listeners & { readonly tool: Tool }) {
  const [name, setName] = useParam('listener', listeners[0]?.name)
  const { user } = useSession()
  const prefix = useTenantPrefix('.')
  const listener = listeners.find(one => one.name === name) ?? listeners[0]
  const lines = listener && firstLines(tool, { listener, pageHost: location.hostname, user, command, prefix })
  return (
    <>
      {listeners.length > 1 && (
        <Select label="Listener" options={listeners.map(one => one.name)} value={name} onChange={setName} />
      )}
      {lines ? (
        <ol class="first-steps">
          {lines.variables.length > 0 && (
            <li>
              Set these variables in your shell:
              {lines.variables.map(([variable, meaning]) => (
                <div key={variable} class="muted">
                  <code>{variable}</code>: {meaning}
                </div>
              ))}
            </li>
          )}
          {tool === 'kcat' && !createsTopics && (
            <li>
              This broker does not create topics automatically, so <a href={href(['topics'])}>create the topic</a>{' '}
              <code>{prefix + firstTopic}</code>.
            </li>
          )}
          <li>
            Produce a record{tool === 'tidelog' && command.includes('/') && ', from the folder of your checkout'}:
            <CodeBlock code={lines.produce} label="Copy the command that produces" />
          </li>
          <li>
            Read it back:
            <CodeBlock code={lines.consume} label="Copy the command that consumes" />
          </li>
        </ol>
      ) : (
        <p>This listener accepts only OAuth tokens. Use a Kafka client with sasl.mechanism=OAUTHBEARER.</p>
      )}
      <p class="muted">
        Or stay in the browser: <a href={href(['topics'])}>create a topic</a> and produce to it there.
      </p>
    </>
  )
}
