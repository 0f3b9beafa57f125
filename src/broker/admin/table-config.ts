/** Decides whether a topic may get `tidelog.table=true`, and the other configs of its table. */
import { refinedColumns, tableColumns, tables } from '../../base/feature-levels.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { Feature } from '../../engine/api/features.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { topicOfSubject, topicRule, topicRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'

const feature: Feature = { level: tables, name: 'Tables' }
/** Also covers the columns `_timestamp` and `_type`, and the column types that release 0.7.0 lacks. */
export const newColumns: Feature = {
  level: tableColumns,
  name: 'tidelog.table.history.ms and tidelog.table.value.subject',
}
/** Also covers the names and types of columns that release 0.8.0 would not give. */
export const timeZones: Feature = { level: refinedColumns, name: 'Time zones of tables (tidelog.table.time.zone)' }
/** Limits the tables in the metadata. The partition limit does not, because the tables of deleted topics remain. */
const tablesMax = 100_000

export interface TableRefusal {
  readonly error: 'INVALID_CONFIG' | 'REQUEST_TIMED_OUT' | 'TOPIC_AUTHORIZATION_FAILED'
  readonly message: string
}

/** Raises the feature level unless `validateOnly`, because a leader of an earlier release would write no table. */
export async function refuseTable(
  { deps: { storage, access }, principal }: RequestContext,
  topic: string,
  validateOnly: boolean,
): Promise<TableRefusal | null> {
  // Require READ, because a table exposes the records to every reader of the object store, regardless of ACLs.
  if (!access.check(principal, topicRules.read, topic))
    return { error: 'TOPIC_AUTHORIZATION_FAILED', message: 'tidelog.table=true also needs READ on the topic.' }
  if ((storage.metadata.current?.tables.records.size ?? 0) >= tablesMax)
    return { error: 'INVALID_CONFIG', message: `There are ${tablesMax} tables; 'tidelog table ls' lists them.` }
  const unfit = await storage.whyNotStored()
  if (unfit !== null) return { error: 'INVALID_CONFIG', message: `tidelog.table cannot be true: ${unfit}.` }
  return refuseAtLevel(storage, feature, validateOnly)
}

/** The table's columns show a subject's fields to everyone who can read the table. */
export function refuseSubject(
  { deps: { storage, access }, principal }: RequestContext,
  topic: string,
  before: TopicSettings | null,
  after: TopicSettings,
): TableRefusal | null {
  const subject = after.tableOptions?.valueSubject ?? null
  if (subject === null || subject === before?.tableOptions?.valueSubject) return null
  const [{ tenants }, ofSubject] = [storage.security.state, topicOfSubject(subject)]
  if (!access.check(principal, topicRule('DESCRIBE'), ofSubject))
    return {
      error: 'TOPIC_AUTHORIZATION_FAILED',
      message: 'tidelog.table.value.subject also needs DESCRIBE on the topic of that subject.',
    }
  if (tenants.ofTopic(ofSubject) === tenants.ofTopic(topic)) return null
  return {
    error: 'INVALID_CONFIG',
    message: "tidelog.table.value.subject must belong to the topic's tenant, or like the topic to none.",
  }
}

export async function refuseAtLevel(
  storage: Storage,
  feature: Feature,
  validateOnly: boolean,
): Promise<TableRefusal | null> {
  const refusal = await (validateOnly
    ? storage.features.requireSupport(feature)
    : storage.features.requireLevel(feature))
  if (refusal === null) return null
  return { ...refusal, error: refusal.error === 'UNSUPPORTED_VERSION' ? 'INVALID_CONFIG' : 'REQUEST_TIMED_OUT' }
}
