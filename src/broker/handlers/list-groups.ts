/**
 * ListGroups: lists the groups that the principal may see. Version 4+ returns states and can filter by them; version 5+
 * does the same for types. Filters are case-insensitive, and an unknown name matches nothing.
 */
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { ListGroupsRequest, ListGroupsResponse } from '../../wire/messages/list-groups.ts'
import { accessRules, clusterResource, permits } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { listCollector } from '../request/long-lists.ts'

export const listGroups = handler({
  api: apis.listGroups,

  async handle(request: ListGroupsRequest, context): Promise<ListGroupsResponse> {
    const mayBeSeen = visibility(context)
    const isState = filterOf(request.statesFilter)
    const isType = filterOf(request.typesFilter)
    const { prepare, add, rows } = listCollector(context, [apis.listGroups, 'groups'])
    const error = await context.deps.groups.forEach(prepare, ({ groupId, type, protocolType, state }) => {
      if (isState(state) && isType(type) && mayBeSeen(groupId))
        add({ groupId, protocolType, groupState: state, groupType: type })
    })
    return { errorCode: kafkaErrors[error], groups: rows() }
  },

  failed: (_request, error): ListGroupsResponse => ({ errorCode: kafkaErrors[error], groups: [] }),
})

/** A principal with DESCRIBE on the cluster sees all groups. Others see only the groups that they may describe. */
function visibility({ principal, deps }: RequestContext): (groupId: string) => boolean {
  const { access } = deps
  if (permits(access, principal, accessRules.listGroups, clusterResource)) return () => true
  return groupId => permits(access, principal, accessRules.describeGroups, groupId)
}

function filterOf(names: readonly string[]): (name: string) => boolean {
  if (names.length === 0) return () => true
  const wanted = new Set(names.map(name => name.toLowerCase()))
  return name => wanted.has(name.toLowerCase())
}
