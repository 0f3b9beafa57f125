/** Decides whether a topic may get `tidelog.table=true`, and the other configs of its table. */
import type { TopicSettings } from '../../config/topic-settings.ts'
import { topicOfSubject, topicRule, topicRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'

/** Limits the tables in the metadata. The partition limit does not, because the tables of deleted topics remain. */
const tablesMax = 100_000

export interface TableRefusal {
  readonly error: 'INVALID_CONFIG' | 'TOPIC_AUTHORIZATION_FAILED'
  readonly message: string
}

export const hasTableConfigs = ({ table, tableSubject }: TopicSettings): boolean =>
  table !== null || tableSubject !== undefined

/** `before` is null for a new topic. */
export async function refuseTableConfigs(
  context: RequestContext,
  topic: string,
  before: TopicSettings | null,
  after: TopicSettings,
): Promise<TableRefusal | null> {
  const becomesTable = after.table !== null && before?.table == null
  return refuseSubject(context, topic, before, after) ?? (becomesTable ? refuseTable(context, topic) : null)
}

async function refuseTable(
  { deps: { storage, access }, principal }: RequestContext,
  topic: string,
): Promise<TableRefusal | null> {
  // Require READ, because a table exposes the records to every reader of the object store, regardless of ACLs.
  if (!access.check(principal, topicRules.read, topic))
    return { error: 'TOPIC_AUTHORIZATION_FAILED', message: 'tidelog.table=true also needs READ on the topic.' }
  if ((storage.metadata.current?.tables.records.size ?? 0) >= tablesMax)
    return { error: 'INVALID_CONFIG', message: `There are ${tablesMax} tables; 'tidelog table ls' lists them.` }
  const unfit = await storage.whyNotStored()
  return unfit === null ? null : { error: 'INVALID_CONFIG', message: `tidelog.table cannot be true: ${unfit}.` }
}

/** The table's columns show a subject's fields to everyone who can read the table. */
function refuseSubject(
  { deps: { storage, access }, principal }: RequestContext,
  topic: string,
  before: TopicSettings | null,
  after: TopicSettings,
): TableRefusal | null {
  const subject = after.tableSubject
  if (subject === undefined || subject === before?.tableSubject) return null
  const { tenants } = storage.security.state
  const ofSubject = topicOfSubject(subject)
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
