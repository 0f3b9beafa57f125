/** Decides whether a topic may get the configs that only the nodes of a newer release obey. */
import { schemaValidation } from '../../base/feature-levels.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import { type Feature, newConfigs } from '../../engine/api/features.ts'
import type { RequestContext } from '../request/context.ts'
import { newColumns, refuseAtLevel, refuseSubject, refuseTable, type TableRefusal, timeZones } from './table-config.ts'

const validation: Feature = { level: schemaValidation, name: 'Topics that validate schema ids' }

export const usesFeatures = (settings: TopicSettings): boolean =>
  settings.table !== null ||
  settings.tableOptions !== undefined ||
  settings.hasTableTimeZone === true ||
  settings.schemaValidation !== null ||
  settings.hasNewConfigs === true

/** Raises the feature level unless `validateOnly`. `before` is null for a new topic. */
export async function refuseFeatures(
  context: RequestContext,
  topic: string,
  before: TopicSettings | null,
  after: TopicSettings,
  validateOnly: boolean,
): Promise<TableRefusal | null> {
  const becomesTable = after.table !== null && before?.table == null
  const noTable =
    refuseSubject(context, topic, before, after) ??
    (after.hasNewConfigs ? await refuseAtLevel(context.deps.storage, newConfigs, validateOnly) : null) ??
    (becomesTable ? await refuseTable(context, topic, validateOnly) : null) ??
    (after.hasTableTimeZone ? await refuseAtLevel(context.deps.storage, timeZones, validateOnly) : null) ??
    (after.tableOptions ? await refuseAtLevel(context.deps.storage, newColumns, validateOnly) : null)
  if (noTable !== null || after.schemaValidation === null) return noTable
  return refuseAtLevel(context.deps.storage, validation, validateOnly)
}
