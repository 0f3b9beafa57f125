/**
 * DescribeClientQuotas and AlterClientQuotas: quotas on clients' produce rate, fetch rate, partition changes and
 * request time, and on the connection rate of an IP address.
 */

import {
  fractionalQuotas,
  isQuotaEntityType,
  type QuotaEntityType,
  type QuotaKey,
  type Quotas,
  quotaKeyOfAddresses,
  quotaKeys,
} from '../../security/quota.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { AlterClientQuotasRequest, AlterClientQuotasResponse } from '../../wire/messages/alter-client-quotas.ts'
import type {
  DescribeClientQuotasRequest,
  DescribeClientQuotasResponse,
} from '../../wire/messages/describe-client-quotas.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { audited } from '../request/audit.ts'
import { handler } from '../request/handler.ts'

/** Kafka's codes for how a filter component matches an entity name. */
const matchTypes = { exact: 0, default: 1, any: 2 } as const

export const describeClientQuotas = handler({
  api: apis.describeClientQuotas,

  async handle(request: DescribeClientQuotasRequest, { deps, principal }): Promise<DescribeClientQuotasResponse> {
    const rule = accessRules.describeClientQuotas
    if (!deps.access.check(principal, rule, clusterResource)) return notDescribed(rule.refusal)
    if (!request.components.every(({ entityType }) => isQuotaEntityType(entityType)))
      return { ...notDescribed('UNSUPPORTED_VERSION'), errorMessage: 'Unknown type of entity' }
    const problem = whyNoFilter(request)
    if (problem !== null) return { ...notDescribed('INVALID_REQUEST'), errorMessage: problem }
    await deps.storage.catchUp()
    const found = [...deps.storage.security.state.quotas.values()].filter(quotas => matches(request, quotas))
    const entries = found.map(({ entity, limits }) => ({
      entity: [...entity].map(([entityType, entityName]) => ({ entityType, entityName })),
      values: [...limits].map(([key, value]) => ({ key, value })),
    }))
    return { errorCode: kafkaErrors.NONE, errorMessage: null, entries }
  },

  failed: (_request: DescribeClientQuotasRequest, error) => notDescribed(error),
})

function whyNoFilter({ components }: DescribeClientQuotasRequest): string | null {
  const types = components.map(({ entityType }) => entityType)
  if (new Set(types).size < types.length) return 'A type of entity is named twice'
  if (types.includes('ip') && types.length > 1) return 'An IP filter cannot be combined with a user or client ID'
  for (const { matchType, match } of components) {
    if (matchType !== 0 && matchType !== 1 && matchType !== 2) return `Unknown match type ${matchType}`
    if ((matchType === matchTypes.exact) !== (match !== null))
      return 'An exact match needs a name, and other match types must not have one'
  }
  return null
}

function matches({ components, strict }: DescribeClientQuotasRequest, { entity }: Quotas): boolean {
  if (strict && entity.size !== components.length) return false
  return components.every(({ entityType, matchType, match }) => {
    const name = entity.get(entityType as QuotaEntityType)
    if (name === undefined) return false
    if (matchType === matchTypes.any) return true
    return name === (matchType === matchTypes.default ? null : match)
  })
}

function notDescribed(error: KafkaErrorName): DescribeClientQuotasResponse {
  return { errorCode: kafkaErrors[error], errorMessage: null, entries: null }
}

type AskedEntry = AlterClientQuotasRequest['entries'][number]

export const alterClientQuotas = handler({
  api: apis.alterClientQuotas,

  async handle(request: AlterClientQuotasRequest, context): Promise<AlterClientQuotasResponse> {
    const { deps, principal } = context
    const rule = accessRules.alterClientQuotas
    if (!deps.access.check(principal, rule, clusterResource)) return notAltered(request, rule.refusal)
    const asked = request.entries.map(entry => ({ entry, problem: whyNot(entry) }))
    const changes = asked.flatMap(({ entry: { entity, ops }, problem }) =>
      problem !== null
        ? []
        : ops.map(({ key, value, remove: isRemoved }) => ({
            entity: entity.map(({ entityType: type, entityName: name }) => ({ type, name })),
            key,
            value,
            isRemoved,
          })),
    )
    const events = changes.values().map(({ entity, key: quota, value, isRemoved }) => ({
      event: 'quota changed' as const,
      entity: Object.fromEntries(entity.map(({ type, name }) => [type, name])),
      quota,
      limit: isRemoved ? null : value,
    }))
    const done =
      request.validateOnly || changes.length === 0
        ? ({ error: 'NONE', message: null } as const)
        : await audited(context, deps.storage.security.change({ do: 'changeQuotas', changes }), events)
    return {
      entries: asked.map(({ entry: { entity }, problem }) =>
        problem === null
          ? { errorCode: kafkaErrors[done.error], errorMessage: done.message, entity }
          : { errorCode: kafkaErrors.INVALID_REQUEST, errorMessage: problem, entity },
      ),
    }
  },

  failed: notAltered,
})

/** Validates a quota change. Returns the error message, or null if it is valid. */
function whyNot({ entity, ops }: AskedEntry): string | null {
  const types = entity.map(({ entityType }) => entityType)
  if (types.length === 0) return 'Invalid empty client quota entity'
  if (!types.every(isQuotaEntityType)) return 'Unknown type of entity'
  if (new Set(types).size < types.length) return 'A type of entity is named twice'
  const isOfAddress = types.includes('ip')
  if (isOfAddress && types.length > 1) return 'An IP quota cannot be combined with a user or client ID'
  if (entity.some(({ entityName }) => entityName === '')) return 'The name of an entity must not be empty'
  const address = isOfAddress ? entity[0]?.entityName : null
  if (typeof address === 'string' && !isAddress(address)) {
    return `${address.slice(0, 100)} is not an IP address; write IPv6 addresses in their shortest form, as in 2001:db8::7`
  }
  for (const { key, value, remove } of ops) {
    if (remove) continue
    const isKnown = quotaKeys.includes(key as QuotaKey) && (key === quotaKeyOfAddresses) === isOfAddress
    if (!isKnown) return `Invalid configuration key ${key.slice(0, 100)}`
    if (!(value > 0) || !Number.isFinite(value)) return `Quota ${key} must be greater than 0`
    if (!fractionalQuotas.has(key) && !Number.isInteger(value)) return `${key} cannot be a fractional value.`
  }
  return null
}

/** Whether `text` is an IP address in the canonical form in which connections report it. */
function isAddress(text: string): boolean {
  const host = text.includes(':') ? `[${text}]` : text
  return /^[\d.]+$|:/.test(text) && URL.canParse(`http://${host}/`) && new URL(`http://${host}/`).hostname === host
}

function notAltered({ entries }: AlterClientQuotasRequest, error: KafkaErrorName): AlterClientQuotasResponse {
  return { entries: entries.map(({ entity }) => ({ errorCode: kafkaErrors[error], errorMessage: null, entity })) }
}
