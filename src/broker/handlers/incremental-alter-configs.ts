/**
 * IncrementalAlterConfigs: sets or deletes configs, and appends to or subtracts from list configs. All other overrides
 * of the resource are kept. If a list config has no override, append and subtract start from its inherited value.
 */

import { listItems } from '../../config/config-values.ts'
import { apis } from '../../wire/api-keys.ts'
import type {
  IncrementalAlterConfigsRequest,
  IncrementalAlterConfigsResponse,
} from '../../wire/messages/incremental-alter-configs.ts'
import {
  type Change,
  failChanges,
  handleConfigChanges,
  configOperations as operations,
} from '../admin/config-changes.ts'
import { type ConfigRefusal, type ConfigRules, invalid, topicsAmong } from '../admin/config-resources.ts'
import { handler } from '../request/handler.ts'

type AskedResource = IncrementalAlterConfigsRequest['resources'][number]
type AskedConfig = AskedResource['configs'][number]

export const incrementalAlterConfigs = handler({
  api: apis.incrementalAlterConfigs,

  topicsOf: ({ resources }: IncrementalAlterConfigsRequest) => topicsAmong(resources),

  handle: (
    { resources, validateOnly }: IncrementalAlterConfigsRequest,
    context,
  ): Promise<IncrementalAlterConfigsResponse> =>
    handleConfigChanges(resources, alterIncrementally, validateOnly, context),

  failed: ({ resources }: IncrementalAlterConfigsRequest, error): IncrementalAlterConfigsResponse =>
    failChanges(resources, error),
})

export const alterIncrementally: Change<AskedResource> = ({ configs }, overrides, rules) => {
  const changed = new Map(overrides)
  for (const asked of configs) {
    if (asked.configOperation === operations.delete) {
      changed.delete(asked.name)
      continue
    }
    const value = newValue(asked, overrides, rules)
    if (typeof value !== 'string') return value
    // Validate only the changed configs, so that configs stored by a newer release are left alone.
    const refusal = rules.check(asked.name, value)
    if (refusal !== null) return refusal
    changed.set(asked.name, value.trim())
  }
  return changed
}

function newValue(
  { name, configOperation, value }: AskedConfig,
  overrides: ReadonlyMap<string, string>,
  rules: ConfigRules,
): string | ConfigRefusal {
  const shown = name.slice(0, 100)
  if (value === null) return invalid(`The config ${shown} has no value.`)
  if (configOperation === operations.set) return value
  const isAppend = configOperation === operations.append
  if (!isAppend && configOperation !== operations.subtract) return invalid(`There is no operation ${configOperation}.`)
  if ((rules.typeOf(name) ?? 'list') !== 'list') {
    return {
      error: 'INVALID_CONFIG',
      message: `The config ${shown} is not a list, so APPEND and SUBTRACT are not allowed.`,
    }
  }
  const items = listItems(overrides.get(name) ?? rules.inherited(name) ?? '')
  const named = listItems(value)
  return [...new Set(isAppend ? [...items, ...named] : items.filter(item => !named.includes(item)))].join(',')
}
