/** The dialog that creates a topic. Fields that are left empty take the broker's default. */
import { useState } from 'preact/hooks'
import { post } from '../core/api.ts'
import { href, navigate } from '../core/router.ts'
import { useTenantPrefix } from '../core/session.ts'
import { FormDialog } from '../ui/dialog.tsx'
import { Input, Select, TextArea } from '../ui/form.tsx'
import { toast } from '../ui/toast.tsx'
import { plainValue, unitAdvice } from './config-units.ts'

const dayMs = 86_400_000

/** The dropdown's choices as [value, label]. Each value holds the topic config lines that the choice sets. */
const cleanups = [
  ['', "The broker's default"],
  [`cleanup.policy=delete\nretention.ms=${dayMs}`, 'Keep records for 1 day'],
  [`cleanup.policy=delete\nretention.ms=${7 * dayMs}`, 'Keep records for 7 days'],
  [`cleanup.policy=delete\nretention.ms=${30 * dayMs}`, 'Keep records for 30 days'],
  ['cleanup.policy=delete\nretention.ms=-1', 'Keep records forever'],
  ['cleanup.policy=compact', 'Compacted: keep the newest record of each key'],
] as const

const storages = [
  ['', "The broker's default"],
  ['tidelog.flush=sync\nremote.storage.enable=false', 'Replicas on disks'],
  ['tidelog.flush=sync\nremote.storage.enable=true', 'Tiered: old segments go to the object store'],
  ['tidelog.flush=store', 'Diskless: all records are in the object store'],
] as const

export function CreateTopicDialog({ hasStore, onClose }: { readonly hasStore: boolean; readonly onClose: () => void }) {
  const [name, setName] = useState(useTenantPrefix('.'))
  const [partitions, setPartitions] = useState('')
  const [factor, setFactor] = useState('')
  const [cleanup, setCleanup] = useState<string>('')
  const [storage, setStorage] = useState<string>('')
  const [more, setMore] = useState('')
  const isDiskless = storage === 'tidelog.flush=store'
  const create = async () => {
    const topic = name.trim()
    await post('topics', {
      name: topic,
      configs: configsIn([cleanup, storage, more].join('\n')),
      ...(partitions !== '' && { partitions: Number(partitions) }),
      ...(factor !== '' && !isDiskless && { replicationFactor: Number(factor) }),
    })
    toast(`Created the topic ${topic}`)
    navigate(href(['topics', topic]))
  }
  return (
    <FormDialog title="Create a topic" action="Create topic" onSubmit={create} onClose={onClose}>
      <Input
        label="Name"
        about={/topic name|exists/i}
        value={name}
        onChange={setName}
        required
        autofocus
        mono
        help="Letters, digits, dots, hyphens and underscores."
      />
      <div class="fields">
        <Input
          label="Partitions"
          about="partitions"
          type="number"
          min={1}
          max={10_000}
          placeholder="Default"
          value={partitions}
          onChange={setPartitions}
        />
        <Input
          label="Replication factor"
          about={/replication factor/i}
          type="number"
          min={1}
          placeholder={isDiskless ? 'No replicas' : 'Default'}
          disabled={isDiskless}
          value={isDiskless ? '' : factor}
          onChange={setFactor}
        />
      </div>
      <Select label="Old records" options={cleanups} value={cleanup} onChange={setCleanup} />
      <Select
        label="Storage"
        options={storages}
        value={storage}
        onChange={setStorage}
        disabled={!hasStore}
        help={!hasStore && 'Tiered and diskless topics need a broker that was started with --store.'}
      />
      <TextArea
        label="Other configs"
        about={/\bconfig(?:s|uration)?\b/i}
        rows={2}
        placeholder="max.message.bytes=2097152"
        help="One name=value on each line."
        value={more}
        onChange={setMore}
      />
    </FormDialog>
  )
}

/** Parses `name=value` lines. A later line overrides an earlier one with the same name. */
function configsIn(text: string): Record<string, string> {
  const lines = text.split('\n').filter(line => line.trim() !== '')
  return Object.fromEntries(
    lines.map(line => {
      const at = line.indexOf('=')
      if (at < 0) throw new Error(`the line '${line.trim()}' of the configs is not name=value`)
      const name = line.slice(0, at).trim()
      const value = plainValue(name, line.slice(at + 1).trim())
      if (value === null) throw new Error(`the config ${name} is not valid. ${unitAdvice(name)}`)
      return [name, value]
    }),
  )
}
