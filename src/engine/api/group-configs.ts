/** A group's configs for code inside the broker: read with their defaults, and set with validation. */
import type { BrokerConfigs, DynamicConfigs } from '../../config/configs.ts'
import type { GroupConfigName } from '../../config/group-config-list.ts'
import { type GroupConfig, groupConfig, groupConfigConflict, groupConfigProblem } from '../../config/group-configs.ts'
import type { GroupConfigRefusal } from './group-config-api.ts'
import type { Storage } from './storage.ts'

export interface GroupConfigDeps {
  readonly storage: Pick<Storage, 'nodeId' | 'brokerConfigs' | 'groupConfigs'>
  readonly configs: Pick<BrokerConfigs, 'given'>
}

interface Parsed {
  readonly dynamic: DynamicConfigs
  readonly byOverrides: WeakMap<object, GroupConfig>
}

/** A cache of parsed group configs, keyed by the configs that a broker was started with. */
const parsed = new WeakMap<object, Parsed>()

/**
 * Returns a group's effective configs. Cheap enough for every request: the result is the same object until the group's
 * or the broker's configs change.
 */
export function groupConfigOf({ storage, configs: { given } }: GroupConfigDeps, groupId: string): GroupConfig {
  const dynamic = storage.brokerConfigs.of(storage.nodeId)
  if (parsed.get(given)?.dynamic !== dynamic) parsed.set(given, { dynamic, byOverrides: new WeakMap() })
  const { byOverrides } = parsed.get(given)!
  const overrides = storage.groupConfigs.overrides(groupId)
  if (!byOverrides.has(overrides)) byOverrides.set(overrides, groupConfig({ given, dynamic }, overrides, groupId))
  return byOverrides.get(overrides)!
}

/** Null removes an override. Undefined leaves it as it is. */
export type GroupConfigValues = { readonly [Name in GroupConfigName]?: string | number | boolean | null | undefined }

/**
 * Sets the given configs atomically and leaves the others unchanged. `defaults` are set only where the group has no
 * override. Checks no ACL. Returns null once the change is durable and applied on this node; other nodes follow
 * shortly.
 */
export function setGroupConfigs(
  { storage, configs: { given } }: GroupConfigDeps,
  groupId: string,
  values: GroupConfigValues,
  defaults: GroupConfigValues = {},
): Promise<GroupConfigRefusal | null> {
  const broker = { given, dynamic: storage.brokerConfigs.of(storage.nodeId) }
  return storage.groupConfigs.change<GroupConfigRefusal>(groupId, {
    apply(before) {
      const after = new Map(before)
      const unset = Object.entries(defaults).filter(([name]) => !before.has(name))
      for (const [name, value] of [...unset, ...Object.entries(values)]) {
        if (value === null) after.delete(name)
        if (value === null || value === undefined) continue
        const problem = groupConfigProblem(broker, name, String(value))
        if (problem !== null) return { error: 'INVALID_CONFIG', message: problem }
        after.set(name, String(value).trim())
      }
      const conflict = groupConfigConflict(broker, after)
      return conflict === null ? after : { error: 'INVALID_CONFIG', message: conflict }
    },
  })
}
