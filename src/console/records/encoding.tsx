/** The choice of the schema with which produced values are encoded. It follows the topic's newest records. */
import { useState } from 'preact/hooks'
import type { SubjectSummary } from '../../services/registry/summary.ts'
import { apiPath, get, problemOf } from '../core/api.ts'
import { schemaTypeNames } from '../core/format.ts'
import { useLoad } from '../core/load.ts'
import { Input, Select } from '../ui/form.tsx'
import { Notice, ProblemNotice } from '../ui/state.tsx'
import { getPage } from './feed.ts'
import type { Encoding } from './sending.ts'

const plain = ['', 'Plain, without a schema'] as const

/** `encoding` is null while the topic's schemas are looked up. */
export function useEncoding(topic: string) {
  const { data, problem, reload } = useLoad(topic, signal => schemasOf(topic, signal))
  const [chosen, choose] = useState<string | null>(null)
  const [typed, setMessage] = useState('')
  const { subjects = [], usual = '', isUnknown = false } = data ?? {}
  const subject = chosen ?? usual
  const type = subjects.find(one => one.subject === subject)?.type
  const message = type === 'PROTOBUF' ? typed.trim() : ''
  const encoding: Encoding | null = data ? { ...(subject && { subject }), ...(message && { message }) } : null
  const options = subjects.map(
    one => [one.subject, `${schemaTypeNames[one.type]}: ${one.subject}, version ${one.version}`] as const,
  )
  const help =
    type === 'JSON'
      ? "A value gets the schema's id. Only tidelog produce --schema also validates it."
      : type && 'Write a value as JSON.'
  const fields = (
    <>
      <ProblemNotice problem={problem} onRetry={reload} />
      {subjects.length > 0 && (
        <Select<string> label="Encoding" options={[...options, plain]} value={subject} onChange={choose} help={help} />
      )}
      {type === 'PROTOBUF' && (
        <Input label="Message" mono placeholder="The first" value={typed} onChange={setMessage} />
      )}
      {isUnknown && subject === '' && (
        <Notice tone="warning" title="The topic's records seem to have a schema that is not available here.">
          A plain value may break its consumers.
        </Notice>
      )}
    </>
  )
  return { encoding, fields }
}

const sampledRecords = 20

async function schemasOf(topic: string, signal: AbortSignal) {
  const own = `${topic}-value`
  const subjectsBy = async (query: { prefix: string } | { schemaId: number }) =>
    (await get<{ subjects: SubjectSummary[] }>(apiPath(['subjects'], query), signal)).subjects
  const { records } = await getPage(topic, { limit: sampledRecords }, signal).catch(error => {
    // A producer need not be allowed to read.
    if (problemOf(error).status === 403) return { records: [] }
    throw error
  })
  const values = records.flatMap(({ value }) => value ?? [])
  const ids = [...new Set(values.flatMap(({ decoded }) => decoded?.id ?? []))]
  const inUse = (await Promise.all(ids.map(schemaId => subjectsBy({ schemaId })))).flat()
  const named = (await subjectsBy({ prefix: own })).filter(({ subject }) => subject === own)
  // Several topics may share a schema, so the topic's own subject comes first.
  const isOwnUsual = named.length > 0 && (values.length === 0 || inUse.some(({ subject }) => subject === own))
  return {
    subjects: [...new Map([...named, ...inUse].map(one => [one.subject, one])).values()],
    usual: isOwnUsual ? own : (inUse[0]?.subject ?? ''),
    isUnknown: ids.length > 0 && inUse.length === 0,
  }
}
