/** Plans the quotas of `tidelog apply`. */

import { type QuotaEntityType, textOfEntity } from '../../security/quota.ts'
import { apis } from '../../wire/api-keys.ts'
import type { ClusterConnection } from '../client/connection.ts'
import { defaultEntity, type WantedQuota } from './file.ts'
import type { Change, Plan } from './plan.ts'

export async function planQuotas(
  plan: Plan,
  cluster: ClusterConnection,
  wanted: readonly WantedQuota[],
): Promise<void> {
  const { entries } = await cluster.call(apis.describeClientQuotas, { components: [], strict: false })
  const existing = new Map(
    entries?.map(({ entity, values }) => [
      textOfEntity(new Map(entity.map(one => [one.entityType as QuotaEntityType, one.entityName]))),
      values,
    ]),
  )
  for (const { line, entity, configs } of wanted) {
    const limitOf = (name: string) => existing.get(textOfEntity(entity))?.find(({ key }) => key === name)?.value
    const differing = configs.filter(({ name, value }) => limitOf(name) !== value)
    if (differing.length === 0) continue
    const name = Array.from(entity, ([type, name]) => `${type}=${name ?? defaultEntity}`).join(',')
    const changes = differing.map(({ line, name: key, value }): Change => {
      const from = limitOf(key)
      const detail = from === undefined ? `${key}=${value}` : `${key} ${from} -> ${value}`
      return { line, action: from === undefined ? 'create' : 'update', kind: 'quota', name, detail, needs: null }
    })
    const entities = Array.from(entity, ([entityType, entityName]) => ({ entityType, entityName }))
    const ops = differing.map(({ name: key, value }) => ({ key, value, remove: false }))
    const run = (cluster: ClusterConnection, validateOnly = false) =>
      cluster.call(apis.alterClientQuotas, { entries: [{ entity: entities, ops }], validateOnly })
    await plan.check(line, `quota ${name}`, () => run(cluster, true))
    plan.steps.push({ changes, run })
  }
}
