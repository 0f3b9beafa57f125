/** How handlers and services add to the audit trail on behalf of a request's client. */

import { auditTopicName } from '../../cluster/commands.ts'
import type { Storage, TopicSpec } from '../../engine/api/storage.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Access, AccessRule } from '../access/api-permissions.ts'
import { type AuditEvent, type AuditOutcome, internalOrigin, isRepeated, type Origin } from '../audit/events.ts'
import type { AuditTrail } from '../audit/trail.ts'
import type { BrokerDeps, ConnectionContext, RequestContext } from './context.ts'
import { turnsOf } from './long-responses.ts'

type ErrorName = KafkaErrorName | 'STALE'
type Client = Pick<RequestContext, 'deps' | 'principal' | 'clientId'>

export function audit({ deps, principal, clientId }: Client, event: AuditEvent, outcome?: AuditOutcome): void {
  const { trail, origin } = deps
  // Skip repeated events of internal requests. The node that received the client's request has counted them.
  if (trail === null || (origin === internalOrigin && isRepeated(event.event))) return
  trail.record(event, { ...origin, principal, clientId: clientId ?? origin.clientId }, outcome)
}

/** Audits a change that succeeded, or that timed out and may still be applied. A refused change is not audited. */
export function auditResult(client: Client, event: AuditEvent, error: ErrorName): void {
  if (error === 'NONE') audit(client, event)
  else if (error === 'REQUEST_TIMED_OUT') audit(client, event, 'unknown')
}

/** Waits for a change, and audits its events like `auditResult`. If the change throws, its outcome is `unknown`. */
export function audited<Result extends ErrorName | { readonly error: KafkaErrorName }>(
  context: RequestContext,
  changing: Promise<Result>,
  events: Iterable<AuditEvent>,
): Promise<Result> {
  if (context.deps.trail === null) return changing
  const record = async (error: ErrorName) => {
    const turns = turnsOf(context)
    for (const event of events) {
      auditResult(context, event, error)
      if (turns.isOver()) await turns.next()
    }
  }
  return changing.then(
    result => record(typeof result === 'string' ? result : result.error).then(() => result),
    error => record('REQUEST_TIMED_OUT').then(() => Promise.reject(error)),
  )
}

/** Returns the callback with which `TopicCreator` records a topic's creation. */
export function auditTopicCreation(client: Client): (spec: TopicSpec, error: KafkaErrorName) => void {
  return ({ name: topic, partitions, configs }, error) =>
    auditResult(client, { event: 'topic created', topic, partitions, configs: Object.fromEntries(configs) }, error)
}

/** For a refusal that does not come from `Access.check`. */
export function auditDenial(client: Client, rule: AccessRule, name: string): void {
  audit(client, denialOf(rule, name), 'failure')
}

/** The parts of the handlers' dependencies that belong to one client. */
export function clientDeps({ trail, storage }: BrokerDeps, access: Access, origin: Origin) {
  return { origin, access: trail === null ? access : auditedAccess(access, trail, origin, storage) }
}

/** A connection without a listener carries the requests of a client that is connected to another node. */
export function originOf(
  { listener, clientHost }: Pick<ConnectionContext, 'listener' | 'clientHost'>,
  clientId: string | null = null,
): Origin {
  return { listener: listener || 'forwarded', address: clientHost.replace(/^\//, ''), clientId }
}

/**
 * Makes a client's authorizer record its denials, and each use of READ on a topic that asks for that. A check that only
 * filters a list or chooses a message goes through `permits`, and is not recorded.
 *
 * A change of the audit topic counts as a denial even if ACLs allow it, because every handler then refuses it.
 */
function auditedAccess(access: Access, trail: AuditTrail, origin: Origin, storage: Storage): Access {
  return {
    ...access,
    unaudited: access,
    check(principal, rule, name) {
      const isAllowed = access.check(principal, rule, name)
      if (!isAllowed || changesAuditTopic(rule, name, storage))
        trail.record(denialOf(rule, name), { ...origin, principal }, 'failure')
      else if (
        rule.operation === 'READ' &&
        rule.resource === 'topic' &&
        storage.topicByName(name)?.settings.auditsReads
      )
        trail.record({ event: 'topic read', topic: name }, { ...origin, principal })
      return isAllowed
    },
  }
}

const changes: readonly AccessRule['operation'][] = ['WRITE', 'DELETE', 'ALTER', 'ALTER_CONFIGS']

function changesAuditTopic({ resource, operation }: AccessRule, name: string, storage: Storage): boolean {
  if (name !== auditTopicName || resource !== 'topic' || !changes.includes(operation)) return false
  return storage.topicByName(name)?.internal === true
}

function denialOf({ operation, resource }: AccessRule, resourceName: string): AuditEvent {
  return { event: 'access denied', operation, resourceType: resource, resourceName }
}
