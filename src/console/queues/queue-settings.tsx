/** A queue's settings, each with its option of `queue()` and the config that stores it. */
import type { ComponentChildren } from 'preact'
import type { GroupConfigs, GroupDetails, TopicConfigs } from '../../services/gateway/admin/types.ts'
import { apiPath } from '../core/api.ts'
import { bytes, count, duration, plural } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { href } from '../core/router.ts'
import { visible } from '../core/visible-text.ts'
import { everyMs, Pages, usePage } from '../ui/listing.tsx'
import { Card } from '../ui/page.tsx'
import { Loaded } from '../ui/state.tsx'
import { type Column, Table } from '../ui/table.tsx'
import { Text } from '../ui/text.tsx'

interface Setting {
  readonly label: string
  readonly config: string
  readonly option?: string
  readonly as: (value: string, isSet: boolean, configs: GroupConfigs['configs']) => string
}

const asCount = (value: string) => count(Number(value))
const asDuration = (value: string) => duration(Number(value))
const limit = (as: (value: number) => string) => (value: string) => (Number(value) < 0 ? 'no limit' : as(Number(value)))

const groupSettings: readonly Setting[] = [
  { label: 'Attempts', config: 'share.delivery.count.limit', option: 'attempts', as: asCount },
  { label: 'First backoff', config: 'tidelog.share.retry.backoff.ms', option: 'backoffMs', as: asDuration },
  { label: 'Longest backoff', config: 'tidelog.share.retry.backoff.max.ms', option: 'backoffMsMax', as: asDuration },
  { label: 'Lock duration', config: 'share.record.lock.duration.ms', option: 'lockMs', as: asDuration },
  { label: 'Locks per partition', config: 'share.partition.max.record.locks', as: asCount },
  {
    label: 'Rate limit',
    config: 'tidelog.share.rate.max',
    option: 'rateMax',
    as: value => (Number(value) > 0 ? `${plural(Number(value), 'job')} in a window` : 'no limit'),
  },
  { label: 'Rate window', config: 'tidelog.share.rate.window.ms', option: 'ratePerMs', as: asDuration },
  {
    label: 'Order',
    config: 'tidelog.share.order',
    option: 'order',
    as: value => (value === 'key' ? 'per key' : 'none'),
  },
  {
    label: 'Jobs per key',
    config: 'tidelog.share.key.concurrency',
    option: 'keyConcurrency',
    as(value, _isSet, configs) {
      if (configs.some(one => one.name === 'tidelog.share.order' && one.value === 'key')) return '1 job at once'
      return Number(value) > 0 ? `${plural(Number(value), 'job')} at once` : 'no limit'
    },
  },
  {
    label: 'Isolation',
    config: 'share.isolation.level',
    option: 'isolation',
    as: (value, isSet) => (isSet ? value : 'read_committed, unless only Kafka share consumers use the queue'),
  },
  {
    label: 'Dead letters',
    config: 'errors.deadletterqueue.topic.name',
    option: 'deadLetters',
    as: (name, isSet) => name || (isSet ? 'none' : 'kept by the broker, if a program has opened the queue'),
  },
]

const topicSettings: readonly Setting[] = [
  { label: 'Retention', config: 'retention.ms', option: 'retentionMs', as: limit(duration) },
  {
    label: 'Retention waits for',
    config: 'tidelog.retention.share.groups',
    option: 'keepUnfinished',
    as: groups => groups.replaceAll(',', ', ') || 'its queues, if it was created as one and has the default retention',
  },
  { label: 'Size per partition', config: 'retention.bytes', as: limit(bytes) },
  { label: 'Job ids are kept', config: 'tidelog.id.window.ms', option: 'idWindowMs', as: asDuration },
  { label: 'Delays', config: 'tidelog.share.delay.enable', as: value => (/true/i.test(value) ? 'allowed' : 'refused') },
]

/** Each topic costs a request, so a page has few of them. */
const topicsPerPage = 5

export function SettingsTab({ group }: { readonly group: GroupDetails }) {
  const loading = useApi<GroupConfigs>(apiPath(['groups', group.id, 'configs']), { everyMs })
  const { skip, limit } = usePage(topicsPerPage)
  return (
    <>
      <Card flush title="Queue">
        <Loaded from={loading}>
          {({ configs }) => <Settings label="Settings of the queue" settings={groupSettings} configs={configs} />}
        </Loaded>
      </Card>
      {group.topics.slice(skip, skip + limit).map(({ topic }) => (
        <TopicSettings key={topic} topic={topic} />
      ))}
      <Pages total={group.topics.length} pageSize={topicsPerPage} />
    </>
  )
}

function TopicSettings({ topic }: { readonly topic: string }) {
  const loading = useApi<TopicConfigs>(apiPath(['topics', topic, 'configs']), { everyMs })
  const title = (
    <>
      Topic <Text value={topic} />
    </>
  )
  return (
    <Card flush title={title} actions={<a href={href(['topics', topic, 'configs'])}>All configs</a>}>
      <Loaded from={loading}>
        {({ configs }) => (
          <Settings
            label={`Settings of the topic ${topic}`}
            settings={topicSettings}
            configs={configs.map(one => ({ ...one, isSet: one.source === 'topic' }))}
          />
        )}
      </Loaded>
    </Card>
  )
}

type Row = Setting & GroupConfigs['configs'][number] & { readonly text: string }

function Settings(props: { label: string; settings: readonly Setting[]; configs: GroupConfigs['configs'] }) {
  const rows = props.settings.flatMap(setting =>
    props.configs
      .filter(({ name }) => name === setting.config)
      .map(config => ({ ...setting, ...config, text: setting.as(config.value ?? '', config.isSet, props.configs) })),
  )
  return <Table label={props.label} columns={columns} rows={rows} rowKey={({ name }) => name} />
}

const code = (text: ComponentChildren) => text && <code>{text}</code>

const columns: readonly Column<Row>[] = [
  {
    id: 'setting',
    label: 'Setting',
    cell: ({ label, help }) => (
      <span class="nowrap" title={help}>
        {label}
      </span>
    ),
  },
  {
    id: 'value',
    label: 'Value',
    grow: true,
    cell: ({ text, value, isSet }) => (
      <span title={isSet ? visible(value ?? '') : undefined}>
        <Text value={text} />
        {!isSet && <span class="muted small"> default</span>}
      </span>
    ),
  },
  { id: 'option', label: 'Option of queue()', wideOnly: true, cell: ({ option }) => code(option) },
  { id: 'config', label: 'Config', wideOnly: true, cell: ({ name }) => code(name) },
]
