/**
 * Runs Kafka requests for callers that have no Kafka connection. A request is handled on this node, or forwarded to the
 * leader or coordinator. The receiving node trusts this one, so the caller's ACLs must be checked before a request is
 * forwarded.
 */

import { type NodeId, noTopicId, topicIdText } from '../../base/ids.ts'
import type { AccessRule } from '../../broker/access/api-permissions.ts'
import type { AuditEvent } from '../../broker/audit/events.ts'
import { auditResult } from '../../broker/request/audit.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import { findTopic } from '../../broker/request/find-partition.ts'
import type { Handler } from '../../broker/request/handler.ts'
import type { Route } from '../../engine/api/forward.ts'
import type { Done, Refused } from '../../engine/api/refusals.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import type { Api } from '../../wire/api-keys.ts'
import { coordinatorMoved, type KafkaErrorName, kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { denied, unknownTopic } from './outcomes.ts'

export const timeoutMs = 30_000
export const done = { error: 'NONE' } as const

/** A topic as the caller saw it. The id distinguishes it from a later topic with the same name. */
export interface SeenTopic {
  readonly name: string
  /** If omitted, any topic with that name matches. */
  readonly id?: string | undefined
}

export interface KafkaRequest<A extends Api> {
  readonly api: A
  readonly handler: Handler
  readonly body: Body<A['request']>
}

export interface Coded {
  /** Omitted means NONE. */
  readonly errorCode?: number | undefined
  readonly errorMessage?: string | null | undefined
}

export async function handleHere<A extends Api>(context: RequestContext, { api, handler, body }: KafkaRequest<A>) {
  return (await handler.handle(body, { ...context, version: api.request.versions[1] })) as Draft<A['response']>
}

/**
 * Sends the request to the group's coordinator. Returns null if the coordinator does not respond; the request may still
 * have been executed.
 */
export function askCoordinator<A extends Api>(
  context: RequestContext,
  groupId: string,
  request: KafkaRequest<A>,
  outcomesIn: (response: Draft<A['response']>) => readonly Coded[],
): Promise<Draft<A['response']> | null> {
  const hasMoved = (response: Draft<A['response']>) =>
    outcomesIn(response).some(one => coordinatorMoved.has(errorOf(one)))
  return route(context, request, () => context.deps.forwarder.coordinatorOf(groupId), hasMoved)
}

/** Sends one request to each leader. The result contains only the partitions whose leaders responded. */
export async function askLeaders<A extends Api, Result extends Coded & { readonly partitionIndex: number }>(
  context: RequestContext,
  partitions: readonly PartitionApi[],
  requestFor: (indexes: readonly number[]) => KafkaRequest<A>,
  resultsIn: (response: Draft<A['response']>) => readonly Result[],
): Promise<ReadonlyMap<number, Result>> {
  const { forwarder } = context.deps
  const asking = Array.from(Map.groupBy(partitions, ({ leader }) => leader).values(), async led => {
    const { topicId, index } = led[0] as PartitionApi
    const request = requestFor(led.map(one => one.index))
    const hasMoved = (response: Draft<A['response']>) =>
      resultsIn(response).every(one => forwarder.isLeaderStale(topicId, errorOf(one)))
    const response = await route(context, request, () => forwarder.leaderOf(topicId, index), hasMoved)
    return response === null ? [] : resultsIn(response)
  })
  return new Map((await Promise.all(asking)).flat().map(result => [result.partitionIndex, result]))
}

/** The result is a draft, because a handler that is called directly leaves out defaults. */
function route<A extends Api>(
  context: RequestContext,
  request: KafkaRequest<A>,
  target: () => NodeId,
  hasMoved: (response: Draft<A['response']>) => boolean,
) {
  const how = { direct: 'when standalone', waitMs: timeoutMs, hasMoved, here: () => handleHere(context, request) }
  return context.deps.forwarder.route<Api>(target, request.api, request.body, how as Route<Api>) as Promise<Draft<
    A['response']
  > | null>
}

/** Audits a routed request in a cluster, where the handler does not know the caller, even if it runs on this node. */
export function auditRouted(context: RequestContext, event: AuditEvent, { error }: { readonly error: KafkaErrorName }) {
  if (!context.deps.forwarder.isStandalone) auditResult(context, event, error)
}

/**
 * Catches up with the metadata, and returns a refusal if that fails. Changes must be validated against current
 * metadata, because another node may just have acknowledged a conflicting change.
 */
export async function refuseStale({ deps }: RequestContext): Promise<Refused | null> {
  if (await deps.storage.catchUp()) return null
  return { error: 'REQUEST_TIMED_OUT', message: 'No majority of the nodes responds. Nothing was changed.' }
}

export function topicFor(context: RequestContext, rule: AccessRule, seen: SeenTopic): Done<{ readonly topic: Topic }> {
  const { name, id } = seen
  const topic = findTopic(context, rule, false, name, noTopicId)
  if (topic === rule.refusal) return denied(rule, name)
  if (typeof topic === 'string') return unknownTopic(name)
  if (id === undefined || id === topicIdText(topic.id)) return { error: 'NONE', topic }
  return outdated(`The topic ${name} was deleted and created again. Nothing was changed.`)
}

export function refusalOf({ deps, principal }: RequestContext, rule: AccessRule, name: string): Refused | null {
  return deps.access.check(principal, rule, name) ? null : denied(rule, name)
}

/** The refusal for a change that is based on state which has since changed. */
export const outdated = (message: string): Refused => ({ error: 'INVALID_UPDATE_VERSION', message })

export const errorOf = ({ errorCode = kafkaErrors.NONE }: Coded): KafkaErrorName => kafkaErrorName(errorCode)

const sentences: Partial<Readonly<Record<KafkaErrorName, string>>> = {
  TOPIC_DELETION_DISABLED: 'Topics cannot be deleted, because delete.topic.enable is false.',
  REQUEST_TIMED_OUT: 'The change timed out; it may still be applied.',
  UNKNOWN_TOPIC_ID: 'The topic was deleted meanwhile.',
  UNKNOWN_TOPIC_OR_PARTITION: 'The topic was deleted meanwhile.',
  GROUP_ID_NOT_FOUND: 'There is no such group.',
}

/** Converts a handler's result to an outcome. An undefined result means that the responsible node did not respond. */
export function outcomeOf(result: Coded | undefined): Done {
  const error = result === undefined ? 'REQUEST_TIMED_OUT' : errorOf(result)
  if (error === 'NONE') return done
  return { error, message: result?.errorMessage || (sentences[error] ?? `The request failed with ${error}.`) }
}
