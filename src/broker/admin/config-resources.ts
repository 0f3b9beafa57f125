/**
 * The resource types that have configs, with Kafka's type codes, and the permissions needed to describe or alter them.
 */

import { sharedBrokerId } from '../../cluster/shared-address.ts'
import type { ConfigType } from '../../config/topic-config-list.ts'
import { topicNameProblem } from '../../config/topic-names.ts'
import type { Topic } from '../../engine/api/storage.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { type AccessRule, clusterResource, type Operation } from '../access/api-permissions.ts'
import type { NamedTopic } from '../request/catch-up.ts'
import type { RequestContext } from '../request/context.ts'

export const resourceTypes = { topic: 2, broker: 4, brokerLogger: 8, clientMetrics: 16, group: 32 } as const
export type ResourceType = (typeof resourceTypes)[keyof typeof resourceTypes]

/** A resource as a request names it. */
export interface NamedResource {
  readonly resourceType: number
  readonly resourceName: string
}

export interface ConfigRefusal {
  readonly error: Exclude<KafkaErrorName, 'NONE'>
  readonly message: string
}

export type Configs = ReadonlyMap<string, string>

/** The config definitions that a change needs, for a topic, group or broker. */
export interface ConfigRules {
  /** Returns the reason why the config cannot be set to this value, or null if it can. */
  readonly check: (name: string, value: string) => ConfigRefusal | null
  /** Returns the config's type, or undefined if the config cannot be set. */
  readonly typeOf: (name: string) => ConfigType | undefined
  /** Returns the value that applies when the resource has no override. */
  readonly inherited: (name: string) => string | undefined
}

export function invalid(message: string): ConfigRefusal {
  return { error: 'INVALID_REQUEST', message }
}

export function areEqual(a: Configs, b: Configs): boolean {
  return a.size === b.size && [...a].every(([name, value]) => b.get(name) === value)
}

const allTypes: readonly number[] = Object.values(resourceTypes)

export function isResourceType(type: number): type is ResourceType {
  return allTypes.includes(type)
}

/** Returns the resources that are topics. */
export function topicsAmong(resources: readonly NamedResource[]): readonly NamedTopic[] {
  return resources.filter(one => one.resourceType === resourceTypes.topic).map(one => ({ name: one.resourceName }))
}

/** Returns a unique key for a resource, used to detect duplicates in a request. */
export function resourceKey({ resourceType, resourceName }: NamedResource): string {
  return `${resourceType}/${resourceName}`
}

/** Returns the authorization error if the client may not perform `operation` on the resource, otherwise null. */
export function accessRefusal(
  context: RequestContext,
  type: ResourceType,
  name: string,
  operation: Extract<Operation, 'DESCRIBE_CONFIGS' | 'ALTER_CONFIGS'>,
): ConfigRefusal | null {
  const { resource, refusal } = guards[type]
  const rule: AccessRule = { resource, operation, refusal }
  const guarded = resource === 'cluster' ? clusterResource : name
  if (context.deps.access.check(context.principal, rule, guarded)) return null
  return { error: refusal, message: 'Not authorised for the configs of this resource.' }
}

const cluster = { resource: 'cluster', refusal: 'CLUSTER_AUTHORIZATION_FAILED' } as const
const guards = {
  [resourceTypes.topic]: { resource: 'topic', refusal: 'TOPIC_AUTHORIZATION_FAILED' },
  [resourceTypes.broker]: cluster,
  [resourceTypes.brokerLogger]: cluster,
  [resourceTypes.clientMetrics]: cluster,
  [resourceTypes.group]: { resource: 'group', refusal: 'GROUP_AUTHORIZATION_FAILED' },
} as const

export function findNamedTopic({ deps }: RequestContext, name: string): Topic | ConfigRefusal {
  const topic = deps.storage.topicByName(name)
  if (topic !== undefined) return topic
  const problem = topicNameProblem(name)
  if (problem !== null) return { error: 'INVALID_TOPIC_EXCEPTION', message: problem }
  return { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: 'There is no such topic.' }
}

/** Returns a refusal unless `name` is this broker's id, in which case it returns null. */
export function brokerNameRefusal({ deps }: RequestContext, name: string): ConfigRefusal | null {
  const own = String(deps.storage.nodeId)
  if (name === own) return null
  if (name === String(sharedBrokerId)) {
    const remedy = 'Change the default of all brokers, or connect to one node by a listener that is not shared.'
    return invalid(`Broker ${name} stands for all brokers behind a shared address. ${remedy}`)
  }
  const what = /^[+-]?\d+$/.test(name) ? 'names another broker' : 'is not a number'
  return { error: 'INVALID_REQUEST', message: `The name of the resource ${what}; this broker is ${own}.` }
}
