/** Handles the requests of `tidelog tenant`. Any node serves them. */

import type { NodeId } from '../../base/ids.ts'
import { clusterAdvice } from '../../broker/access/acl-authorizer.ts'
import { accessRules, clusterResource, permits, topicOfSubject } from '../../broker/access/api-permissions.ts'
import type { TenantTraffic } from '../../broker/access/tenant-traffic.ts'
import { auditDenial, audited } from '../../broker/request/audit.ts'
import { peerConnection, type RequestContext } from '../../broker/request/context.ts'
import { type Handler, internalHandler } from '../../broker/request/handler.ts'
import { changeOutcomeOf } from '../../engine/api/security-api.ts'
import { resourceTypes } from '../../security/acl.ts'
import { listLimits, prefixOf, prefixOfPrincipal, prefixOfUser, type Tenant } from '../../security/tenants.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import type { BrokerOverview } from '../gateway/overview.ts'
import { changeTenantApi, describeTenantsApi } from './messages.ts'

type Change = Body<typeof changeTenantApi.request>

const nodeMsMax = 1_500

const coded = (error: KafkaErrorName, errorMessage: string | null) => ({ errorCode: kafkaErrors[error], errorMessage })
const invalid = (message: string) => coded('INVALID_REQUEST', message)
const noMajority = coded('REQUEST_TIMED_OUT', 'no majority of the nodes responds; try again')

export function tenantToolHandlers(traffic: TenantTraffic, overview: () => BrokerOverview): Handler[] {
  return [
    internalHandler(
      changeTenantApi,
      (request, context) => change(request, context, overview()),
      () => ({ errorMessage: 'the request failed; the change may still be applied' }),
    ),
    internalHandler(describeTenantsApi, ({ name }, context) => describe(name, context, traffic)),
  ]
}

async function change(request: Change, context: RequestContext, overview: BrokerOverview) {
  const { storage, access } = context.deps
  const rule = accessRules.createAcls
  if (!access.check(context.principal, rule, clusterResource))
    return coded(rule.refusal, clusterAdvice(access, context.principal, 'that needs ALTER on the cluster'))
  if (!(await storage.catchUp())) return noMajority
  const command = { do: 'changeTenant', ...request } as const
  const refused = storage.security.state.whyNotTenant(command)
  if (refused !== null) return coded(changeOutcomeOf(refused).error, refused.message + topicLeft(request, context))
  const refusal =
    refuseBySettings(request, context) ?? refuseLeftovers(request, context) ?? (await refuseGroups(request, overview))
  if (refusal !== null) return refusal
  const event = {
    event:
      request.action === 'add' ? 'tenant added' : request.action === 'remove' ? 'tenant removed' : 'tenant changed',
    tenant: request.name,
    limits: Object.fromEntries(request.limits.map(({ name, value }) => [name, value])),
  } as const
  const { error, message } = await audited(context, storage.security.change(command), [event])
  return coded(error, message)
}

/** Ends the refusal of a removal with an example, because a dead-letter topic is easy to overlook. */
function topicLeft({ name, action }: Change, { deps: { storage, access }, principal }: RequestContext): string {
  if (action !== 'remove') return ''
  const own = storage.topics().filter(topic => storage.security.state.tenants.ofTopic(topic.name)?.name === name)
  const seen = own.find(topic => permits(access, principal, accessRules.metadata, topic.name))
  return seen === undefined ? '' : `, such as ${seen.name}`
}

/** Checks what only this node knows, and the metadata's state machine therefore cannot. */
function refuseBySettings({ name, action }: Change, { deps }: RequestContext) {
  if (action === 'add' && !deps.acls.isOn)
    return invalid("tenants need ACLs, which apply once the cluster has a user; see 'tidelog user add'")
  const named = [...deps.configs.settings.access.superUsers].find(one => prefixOfPrincipal(one) === name)
  if (named === undefined || action === 'set') return null
  return invalid(
    `super.users names ${named}, who would ${action === 'add' ? 'lose' : 'gain'} all rights on the cluster`,
  )
}

/** Subjects and group configs outlive a tenant, and its namesake may be another customer. */
function refuseLeftovers({ name, action, adopts }: Change, { deps }: RequestContext) {
  if (action !== 'add' || adopts) return null
  const { registry, groupConfigs } = deps.storage.metadata.current!
  const subject = registry.subjects.keys().find(one => prefixOf(resourceTypes.TOPIC, topicOfSubject(one)) === name)
  if (subject !== undefined)
    return invalid(`the subject ${subject.slice(0, 250)} has this prefix; --adopt gives such subjects to the tenant`)
  const group = groupConfigs.records.keys().find(one => prefixOf(resourceTypes.GROUP, one) === name)
  if (group === undefined) return null
  return invalid(`the configs of the group ${group.slice(0, 250)} have this prefix; --adopt gives them to the tenant`)
}

async function refuseGroups({ name, action, adopts }: Change, overview: BrokerOverview) {
  if (action !== 'add' || adopts) return null
  const { isComplete, groups } = await overview.allGroups()
  const group = groups.find(({ groupId }) => prefixOf(resourceTypes.GROUP, groupId) === name)
  if (group !== undefined)
    return invalid(`the group ${group.groupId.slice(0, 250)} has this prefix; --adopt gives such groups to the tenant`)
  return isComplete ? null : coded('COORDINATOR_NOT_AVAILABLE', 'some groups are not known at the moment; try again')
}

async function describe(name: string | null, context: RequestContext, traffic: TenantTraffic) {
  const { principal, deps } = context
  const rule = accessRules.describeAcls
  const own = deps.access.tenantOf?.(principal) ?? null
  const isAllowed = own === null ? deps.access.check(principal, rule, clusterResource) : (name ?? own.name) === own.name
  const why =
    own === null ? 'that needs DESCRIBE on the cluster' : "a tenant's users can describe only their own tenant"
  if (!isAllowed && own !== null) auditDenial(context, rule, clusterResource)
  if (!isAllowed) return { ...coded(rule.refusal, why), tenants: [] }
  if (!(await deps.storage.catchUp())) return { ...noMajority, tenants: [] }
  const { tenants, users } = deps.storage.security.state
  const wanted = [...tenants.byName.values()].filter(one => one.name === (name ?? own?.name ?? one.name))
  if (name !== null && wanted.length === 0)
    return { ...coded('RESOURCE_NOT_FOUND', `there is no tenant ${name.slice(0, 100)}`), tenants: [] }
  const usersOf = Map.groupBy(users, ([user]) => prefixOfUser(user))
  const describing = wanted.map(async tenant => ({
    name: tenant.name,
    limits: listLimits(tenant.limits),
    ...tenants.usageOf(tenant.name),
    users: usersOf.get(tenant.name)?.length ?? 0,
    superUsers: usersOf.get(tenant.name)?.flatMap(([user, { isSuper }]) => (isSuper ? user : [])) ?? [],
    nodes: name === null ? [] : await trafficByNode(tenant, context, traffic),
  }))
  return { ...coded('NONE', null), tenants: await Promise.all(describing) }
}

async function trafficByNode(tenant: Tenant, { deps, connection }: RequestContext, traffic: TenantTraffic) {
  const { storage, clock, forwarder } = deps
  const ofNode = async (nodeId: NodeId) => {
    if (nodeId !== storage.nodeId) {
      const response = await forwarder.askNode(nodeId, describeTenantsApi, { name: tenant.name }, nodeMsMax)
      return response?.tenants[0]?.nodes[0] ?? { nodeId, connections: -1, produceRate: -1, consumeRate: -1 }
    }
    const { connections, produceRate, consumeRate } = traffic.of(tenant)
    const rateOf = ({ recent }: typeof produceRate) => Math.round(recent.perSecond(clock.monotonicMs()))
    return { nodeId, connections, produceRate: rateOf(produceRate), consumeRate: rateOf(consumeRate) }
  }
  const brokers = storage.nodes().flatMap(({ nodeId, role }) => (role === 'storage' ? [] : nodeId))
  return Promise.all((connection === peerConnection ? [storage.nodeId] : brokers).map(ofNode))
}
