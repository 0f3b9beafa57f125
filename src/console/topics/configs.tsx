/**
 * The configs tab of a topic, with each config's source and help text. Edits are collected, and applied after the user
 * has reviewed the difference. Each edit carries the value that it replaces. If another user changes that value
 * meanwhile, the node refuses the edit until this user has seen the new value.
 */
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { ConfigChange, ShownConfig, TopicConfigs } from '../../services/gateway/admin/types.ts'
import { apiPath, post } from '../core/api.ts'
import { plural } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { useParam } from '../core/router.ts'
import { Badge } from '../ui/badge.tsx'
import { Button } from '../ui/button.tsx'
import { FormDialog } from '../ui/dialog.tsx'
import { Input, SearchBox, Segmented, Select } from '../ui/form.tsx'
import { everyMs } from '../ui/listing.tsx'
import { Card } from '../ui/page.tsx'
import { Empty, Loaded, Notice } from '../ui/state.tsx'
import { classes, Text } from '../ui/text.tsx'
import { toast } from '../ui/toast.tsx'
import { UnsavedGuard } from '../ui/unsaved.tsx'
import { useDeletions } from './config-deletions.tsx'
import { inWords, plainValue, unitAdvice } from './config-units.ts'

const sources: Readonly<Record<ShownConfig['source'], string>> = {
  topic: 'this topic',
  node: 'dynamic, this node',
  cluster: 'dynamic, cluster',
  broker: 'broker config',
  default: 'default',
}

const ownValue = ({ source, value }: ShownConfig) => (source === 'topic' ? value : null)

export function ConfigsTab({ topic }: { readonly topic: string }) {
  const loading = useApi<TopicConfigs>(apiPath(['topics', topic, 'configs']), { everyMs })
  return (
    <Loaded from={loading}>{data => <Configs key={data.id} topic={topic} {...data} reload={loading.reload} />}</Loaded>
  )
}

interface ConfigsProps extends TopicConfigs {
  readonly topic: string
  readonly reload: () => void
}

function Configs({ topic, id, configs, editable, reload }: ConfigsProps) {
  const [filter, setFilter] = useParam('q')
  const [scope, setScope] = useParam('show', 'all')
  const [edits, setEdits] = useState<readonly ConfigChange[]>([])
  const [isReviewing, setReviewing] = useState(false)
  const others = (name: string) => edits.filter(edit => edit.name !== name)
  const changes = edits
    .map(edit => ({ ...edit, to: edit.to && (plainValue(edit.name, edit.to) ?? edit.to) }))
    .filter(({ from, to }) => from !== to)
    .sort((a, b) => a.name.localeCompare(b.name))
  const unreadable = changes.find(({ name, to }) => to !== null && plainValue(name, to) === null)
  const shown = configs
    .filter(({ name, source }) => name.includes(filter.trim().toLowerCase()) && (scope !== 'own' || source === 'topic'))
    .sort((a, b) => Number(b.source === 'topic') - Number(a.source === 'topic'))
  const apply = async () => {
    await post(apiPath(['topics', topic, 'configs']), { id, changes }, { method: 'PATCH' }).finally(reload)
    setEdits([])
    toast(`Changed ${plural(changes.length, 'config')} of ${topic}`)
  }
  const scopes = [
    ['all', 'All'],
    ['own', 'Set for this topic'],
  ] as const
  return (
    <>
      <div class="toolbar">
        <SearchBox label="Filter configs" value={filter} onChange={setFilter} />
        <Segmented<string> label="Configs to show" options={scopes} value={scope} onChange={setScope} />
      </div>
      <Card flush>
        {shown.length === 0 && <Empty icon="search" title="No config matches" />}
        {shown.map(config => (
          <Row
            key={config.name}
            config={config}
            editable={editable}
            edit={edits.find(({ name }) => name === config.name)}
            onEdit={edit => setEdits([...others(config.name), ...(edit === null ? [] : [edit])])}
          />
        ))}
      </Card>
      {changes.length > 0 && (
        <div class="pending-changes">
          <strong>
            {unreadable ? `Correct ${unreadable.name}` : `${plural(changes.length, 'change')} not applied yet`}
          </strong>
          <Button onClick={() => setEdits([])}>Discard</Button>
          <Button kind="primary" changes disabled={unreadable !== undefined} onClick={() => setReviewing(true)}>
            Review
          </Button>
        </div>
      )}
      {changes.length > 0 && <UnsavedGuard what={plural(changes.length, 'change')} />}
      {isReviewing && (
        <Review
          topic={topic}
          configs={configs}
          changes={changes}
          onSeen={(name, from) => setEdits(edits.map(edit => (edit.name === name ? { ...edit, from } : edit)))}
          onSubmit={apply}
          onClose={() => setReviewing(false)}
        />
      )}
    </>
  )
}

interface ReviewProps {
  readonly topic: string
  readonly configs: readonly ShownConfig[]
  readonly changes: readonly ConfigChange[]
  readonly onSeen: (name: string, from: string | null) => void
  readonly onSubmit: () => unknown
  readonly onClose: () => void
}

function Review({ topic, configs, changes, onSeen, ...form }: ReviewProps) {
  const { deleted, isPending, notices } = useDeletions(topic, configs, changes)
  return (
    <FormDialog
      title={`Change configs of ${topic}`}
      action={deleted > 0 ? `Apply and delete up to ${plural(deleted, 'record')}` : 'Apply'}
      danger={deleted > 0}
      disabled={changes.length === 0 || isPending}
      {...form}
    >
      {changes.length === 0 && <p>The topic has these values already.</p>}
      {changes.map(change => (
        <Difference
          key={change.name}
          change={change}
          config={configs.find(({ name }) => name === change.name) as ShownConfig}
          onSeen={from => onSeen(change.name, from)}
        />
      ))}
      {notices}
    </FormDialog>
  )
}

interface RowProps {
  readonly config: ShownConfig
  readonly editable: boolean
  readonly edit: ConfigChange | undefined
  readonly onEdit: (edit: ConfigChange | null) => void
}

function Row({ config, editable, edit, onEdit }: RowProps) {
  const { name, value, source, help, readOnly } = config
  const from = ownValue(config)
  return (
    <div class={classes('config', edit && 'edited')}>
      <div>
        <code>{name}</code>
        <p class="muted small">{help.split('`').map((part, i) => (i % 2 === 0 ? part : <code>{part}</code>))}</p>
      </div>
      {edit === undefined ? (
        <div class="config-value">
          <Value name={name} value={value} />
          {source === 'default' ? (
            <span class="muted small nowrap">{readOnly ? 'read-only' : 'default'}</span>
          ) : (
            <Badge tone={source === 'topic' ? 'info' : 'neutral'}>{sources[source]}</Badge>
          )}
        </div>
      ) : (
        <Editor config={config} edit={edit} onChange={to => onEdit({ ...edit, to })} />
      )}
      {!readOnly && (
        <Button
          kind="quiet"
          small
          changes
          needs={!editable && 'AlterConfigs on the topic'}
          icon={edit ? 'close' : 'edit'}
          label={edit ? `Discard the edit of ${name}` : `Edit ${name}`}
          onClick={() => onEdit(edit ? null : { name, from, to: from })}
        />
      )}
    </div>
  )
}

function Editor(props: { config: ShownConfig; edit: ConfigChange; onChange: (to: string | null) => void }) {
  const { config, edit, onChange } = props
  const { name, type, oneOf, inherited } = config
  const value = edit.to ?? inherited ?? ''
  const box = useRef<HTMLDivElement>(null)
  useLayoutEffect(() => {
    if (edit.to === edit.from) box.current?.querySelector<HTMLElement>('.input')?.focus()
  }, [])
  const choices = type === 'boolean' ? ['true', 'false'] : type === 'list' ? null : oneOf
  const plain = plainValue(name, value)
  const note = plain === null ? { error: unitAdvice(name) } : { help: inWords(name, plain) }
  const field = { label: name, hideLabel: true, value, onChange, ...note }
  return (
    <div class="config-editor" ref={box}>
      {choices === null ? (
        <Input {...field} mono {...(oneOf && { suggestions: [...oneOf, oneOf.join(',')] })} />
      ) : (
        <Select {...field} options={[...new Set([...choices, value])]} />
      )}
      <Button disabled={edit.to === null} label={`Reset ${name} to its default`} onClick={() => onChange(null)}>
        Reset
      </Button>
    </div>
  )
}

function Difference(props: { change: ConfigChange; config: ShownConfig; onSeen: (from: string | null) => void }) {
  const { change, config, onSeen } = props
  const { name, inherited } = config
  const now = ownValue(config)
  const side = (label: string, value: string | null) => (
    <div class={`difference-${label}`}>
      <span>{label}</span>
      <Value name={name} value={value ?? inherited} />
      {value === null && <span class="muted small">inherited</span>}
    </div>
  )
  return (
    <div class="difference">
      <code>{name}</code>
      {side('from', change.from)}
      {side('to', change.to)}
      {now !== change.from && (
        <Notice
          tone="warning"
          title="Another user has changed this config."
          action={
            <Button small onClick={() => onSeen(now)}>
              Replace it
            </Button>
          }
        >
          It is now <Value name={name} value={config.value} />
        </Notice>
      )}
    </div>
  )
}

function Value({ name, value }: { readonly name: string; readonly value: string | null }) {
  if (!value) return <span class="muted">empty</span>
  const words = inWords(name, value)
  return (
    <span>
      <Text value={value} mono max={200} /> {words && <span class="muted small nowrap">({words})</span>}
    </span>
  )
}
