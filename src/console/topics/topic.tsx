/** The page of a topic: its statistics, action buttons and tabs. Other sections of the console add some of the tabs. */

import type { ComponentType } from 'preact'
import { useState } from 'preact/hooks'
import type { TopicDetails } from '../../services/gateway/admin/types.ts'
import { ago, byteRate, bytes, compact, count, dateTime, plural } from '../core/format.ts'
import { useSummary } from '../core/load.ts'
import { href, type Params } from '../core/router.ts'
import { useMaySee } from '../core/session.ts'
import { type TopicTab, topicTabs } from '../core/subjects.ts'
import { GroupsTab } from '../groups/group-list.tsx'
import { TrafficCharts } from '../overview/charts.tsx'
import { Button } from '../ui/button.tsx'
import { None } from '../ui/figure.tsx'
import { behind, Incomplete, lagTone } from '../ui/lag.tsx'
import { everyMs } from '../ui/listing.tsx'
import { Card, Page, Stat, Stats, Tabs } from '../ui/page.tsx'
import { Empty, Loaded } from '../ui/state.tsx'
import { ConfigsTab } from './configs.tsx'
import { LinkNotice } from './link-notice.tsx'
import { PartitionsTab } from './partitions.tsx'
import { TableNotice } from './table-notice.tsx'
import { AddPartitionsDialog, DeleteTopicDialog, type TopicDialogProps, TrimDialog } from './topic-changes.tsx'
import { isUnwritten, recordCount, TopicBadges } from './topic-list.tsx'

const parent = { label: 'Topics', href: href(['topics']) }

const ownTabs: readonly TopicTab[] = [
  { id: 'traffic', label: 'Traffic', order: 90, component: TrafficCharts },
  { id: 'partitions', label: 'Partitions', order: 100, component: PartitionsTab },
  { id: 'groups', label: 'Groups', order: 110, component: GroupsTab },
  { id: 'configs', label: 'Configs', order: 120, component: ConfigsTab },
]

export function TopicPage({ params }: { readonly params: Params }) {
  const name = params['name'] as string
  const loading = useSummary<TopicDetails>(['topics', name], {}, { everyMs })
  const topic = loading.data
  if (loading.problem?.code === 'UNKNOWN_TOPIC') {
    return (
      <Page title={name} parent={parent}>
        <Card>
          <Empty title="There is no such topic" action={<a href={parent.href}>Show all topics</a>} />
        </Card>
      </Page>
    )
  }
  const tabs = [...topicTabs(), ...ownTabs]
  const current = tabs.find(({ id }) => id === params['tab']) ?? (tabs[0] as TopicTab)
  return (
    <Page
      title={name}
      parent={parent}
      badges={topic && <TopicBadges topic={topic} />}
      actions={topic && !topic.internal && <Changes topic={topic} />}
    >
      <Loaded from={loading}>
        {topic => (
          <>
            {topic.link && <LinkNotice link={topic.link} />}
            {topic.table && <TableNotice name={name} table={topic.table} />}
            <Figures topic={topic} />
            <Tabs
              label="Topic"
              tabs={tabs.map(({ id, label }) => ({ id, label, href: href(['topics', name, id]) }))}
              current={current.id}
            />
            <current.component
              key={`${current.id} ${topic.id}`}
              topic={name}
              mayProduce={topic.internal || isCopy(topic) ? null : topic.may.produce}
            />
          </>
        )}
      </Loaded>
    </Page>
  )
}

function Figures({ topic }: { readonly topic: TopicDetails }) {
  const { groupCount, groupsComplete, lastWriteMs, recordsInPerSecond: records } = topic
  const replicas = topic.diskless ? 'in the object store' : plural(topic.replicationFactor, 'replica')
  const none = `no groups${useMaySee()}`
  const readers = groupCount > 0 ? plural(groupCount, 'group') : groupsComplete ? none : 'groups not known'
  return (
    <div class="compact-stats">
      <Stats>
        <Stat label="Records" value={recordCount(topic, count)} note={plural(topic.partitions, 'partition')} />
        <Stat label="Size" value={bytes(topic.bytes)} note={replicas} />
        <Stat
          label="In"
          value={byteRate(topic.bytesInPerSecond)}
          note={records !== null && `${compact(records)} records/s`}
        />
        <Stat label="Out" value={byteRate(topic.bytesOutPerSecond)} note={readers} />
        <Stat
          label="Last write"
          value={isUnwritten(topic) ? <None /> : ago(lastWriteMs)}
          note={lastWriteMs !== null && dateTime(lastWriteMs)}
        />
        <Stat
          label="Lag"
          value={
            groupCount === 0 && groupsComplete ? (
              <None />
            ) : (
              <>
                {count(topic.lag)} <Incomplete of={topic} />
              </>
            )
          }
          tone={lagTone(topic)}
          note={!!topic.lag && topic.lagSeconds !== null && `${behind(topic)} behind`}
        />
      </Stats>
    </div>
  )
}

/** Only its link writes to such a topic, and adds partitions. */
const isCopy = ({ link }: TopicDetails) => link !== undefined && link.state !== 'promoted'

function Changes({ topic }: { readonly topic: TopicDetails }) {
  // A dialog keeps the topic that it was opened for, even if the topic is recreated under the same name.
  const [open, setOpen] = useState<{ Dialog: ComponentType<TopicDialogProps>; topic: TopicDetails } | null>(null)
  const opens = (Dialog: ComponentType<TopicDialogProps>) => () => setOpen({ Dialog, topic })
  const { may, trimmable } = topic
  const needsDelete = !may.delete && 'Delete on the topic'
  return (
    <>
      {!isCopy(topic) && (
        <Button
          icon="plus"
          changes
          needs={!may.addPartitions && 'Alter on the topic'}
          onClick={opens(AddPartitionsDialog)}
        >
          Add partitions
        </Button>
      )}
      {trimmable && (
        <Button changes needs={needsDelete} onClick={opens(TrimDialog)}>
          Trim
        </Button>
      )}
      <Button kind="danger" icon="trash" changes needs={needsDelete} onClick={opens(DeleteTopicDialog)}>
        Delete
      </Button>
      {open && <open.Dialog topic={topic.id === open.topic.id ? topic : open.topic} onClose={() => setOpen(null)} />}
    </>
  )
}
