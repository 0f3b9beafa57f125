/**
 * AlterConfigs: replaces all configs of a topic, or all dynamic configs of a broker. Configs that are not listed revert
 * to their defaults. Two clients that read, modify and write back can undo each other's changes;
 * IncrementalAlterConfigs avoids that.
 */

import { queueMark } from '../../config/queue-defaults.ts'
import { apis } from '../../wire/api-keys.ts'
import type { AlterConfigsRequest, AlterConfigsResponse } from '../../wire/messages/alter-configs.ts'
import { type Change, failChanges, handleConfigChanges, type RequestedChange } from '../admin/config-changes.ts'
import { invalid, topicsAmong } from '../admin/config-resources.ts'
import { handler } from '../request/handler.ts'

export const alterConfigs = handler({
  api: apis.alterConfigs,

  topicsOf: ({ resources }: AlterConfigsRequest) => topicsAmong(resources),

  handle: ({ resources, validateOnly }: AlterConfigsRequest, context): Promise<AlterConfigsResponse> =>
    handleConfigChanges(resources, replace, validateOnly, context),

  failed: ({ resources }: AlterConfigsRequest, error): AlterConfigsResponse => failChanges(resources, error),
})

const replace: Change<RequestedChange> = ({ configs }, own, rules) => {
  const empty = configs.find(({ value }) => value === null)
  if (empty !== undefined) return invalid(`The config ${empty.name.slice(0, 100)} has no value.`)
  // The broker has set this mark, so a client does not know to list it. Without it, retention deletes unfinished jobs.
  const replaced = new Map([...own].filter(([name]) => name === queueMark))
  for (const { name, value } of configs) {
    const refusal = rules.check(name, value as string)
    if (refusal !== null) return refusal
    replaced.set(name, (value as string).trim())
  }
  return replaced
}
