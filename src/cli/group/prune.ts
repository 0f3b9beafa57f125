/** `group prune`: shows the groups that have configs but do not exist, and deletes those configs with `--yes`. */
import { forEachConcurrently } from '../../base/concurrently.ts'
import { apis } from '../../wire/api-keys.ts'
import { withCluster } from '../client/connection.ts'
import { requireSuccess, sendDirectRequest } from '../client/direct-request.ts'
import { kinds } from '../client/resource-configs.ts'
import { attempt } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { note, show, tableOf } from '../terminal/output.ts'
import { findGroup, knownGroups } from './describe.ts'

const { resourceType } = kinds.group
const requestsMax = 16

export async function pruneGroups(
  prefix: string,
  flags: BrokerFlags & OutputFlags & { readonly yes?: boolean },
): Promise<void> {
  await withCluster(flags.brokers, async cluster => {
    const doing = 'list the groups with configs'
    const body = { resourceTypes: [resourceType] }
    const listed = await sendDirectRequest(cluster.addresses, { doing, api: apis.listConfigResources, body })
    requireSuccess(doing, [listed])
    const { groups, missing } = await knownGroups(cluster)
    if (missing !== null) throw missing
    const existing = new Set(groups.map(({ id }) => id))
    const ids = listed.configResources
      .map(({ resourceName }) => resourceName)
      .filter(id => id.startsWith(prefix) && !existing.has(id))
      .sort()
    await show(flags.output, {
      data: ids.map(id => ({ id })),
      names: () => ids,
      table: () => tableOf<string>([{ title: 'group', of: id => id }], ids),
    })
    if (ids.length === 0) return note('there is nothing to delete')
    if (flags.yes !== true)
      return note('nothing was deleted; add --yes unless a group above has yet to start and needs its configs')
    await forEachConcurrently(requestsMax, ids, async id => {
      // The list of groups may be old by now, and leaves out those that this user may not describe.
      if ((await findGroup(cluster, id)) !== null) return
      const resources = [{ resourceType, resourceName: id, configs: [] }]
      await attempt(`delete the configs of group ${id}`, () =>
        cluster.callWithRetries(apis.alterConfigs, { resources, validateOnly: false }),
      )
    })
    note('deleted the configs of the groups above that still do not exist')
  })
}
