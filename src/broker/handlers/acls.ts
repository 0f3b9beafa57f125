/**
 * DescribeAcls, CreateAcls and DeleteAcls. While ACLs are not enforced, these requests get the same error and message
 * as from Apache Kafka without an authorizer, which tools expect. A tenant's super user sees and changes only the
 * tenant's ACLs.
 */

import { index } from '../../base/list-index.ts'
import {
  type Acl,
  type AclFilter,
  any,
  nameOfCode,
  operations,
  patternTypes,
  permissions,
  resourceTypes,
} from '../../security/acl.ts'
import { subnetOf } from '../../security/addresses.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { CreateAclsRequest, CreateAclsResponse } from '../../wire/messages/create-acls.ts'
import type { DeleteAclsRequest, DeleteAclsResponse } from '../../wire/messages/delete-acls.ts'
import type { DescribeAclsRequest, DescribeAclsResponse } from '../../wire/messages/describe-acls.ts'
import { type Managed, managedBy } from '../access/acl-authorizer.ts'
import { type AccessRule, accessRules, clusterResource } from '../access/api-permissions.ts'
import { searchAcls } from '../admin/acl-search.ts'
import type { AuditEvent } from '../audit/events.ts'
import { auditDenial, audited } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { rowsInTurns, turnsOf } from '../request/long-responses.ts'

export const describeAcls = handler({
  api: apis.describeAcls,

  async handle(request: DescribeAclsRequest, context): Promise<DescribeAclsResponse> {
    const managed = authorize(context, accessRules.describeAcls, 'No Authorizer is configured on the broker')
    if ('errorCode' in managed) return { ...managed, resources: [] }
    const refusal = whyNoFilter(toFilter(request))
    if (refusal !== null) return { ...refusal, resources: [] }
    await context.deps.storage.catchUp()
    const [acls = []] = await matching(context, managed, [toFilter(request)])
    const groups = await byResource(acls, context)
    const resources = await rowsInTurns(
      context,
      [apis.describeAcls, 'resources'],
      groups,
      resourceOf,
      one => one.length,
    )
    return { ...refused('NONE'), resources }
  },

  failed: (_request: DescribeAclsRequest, error): DescribeAclsResponse => ({ ...refused(error), resources: [] }),
})

export const createAcls = handler({
  api: apis.createAcls,

  async handle({ creations }: CreateAclsRequest, context): Promise<CreateAclsResponse> {
    const managed = authorize(context, accessRules.createAcls)
    if ('errorCode' in managed) return { results: creations.map(() => managed) }
    const asked = creations.map(({ resourcePatternType: patternType, permissionType: permission, ...rest }) => {
      const acl = { ...rest, patternType, permission }
      const invalid = aclProblem(acl) ?? newHostProblem(acl.host)
      const foreign = managed.whyNotAcl(acl)
      if (invalid !== null) return { acl, problem: refused('INVALID_REQUEST', invalid) }
      if (foreign !== null) auditDenial(context, accessRules.createAcls, clusterResource)
      return { acl, problem: foreign === null ? null : refused(accessRules.createAcls.refusal, foreign) }
    })
    const additions = asked.filter(({ problem }) => problem === null).map(({ acl }) => acl)
    const done = additions.length === 0 ? refused('NONE') : await change(context, [], additions)
    return { results: asked.map(({ problem }) => problem ?? done) }
  },

  failed: ({ creations }: CreateAclsRequest, error): CreateAclsResponse => ({
    results: creations.map(() => refused(error)),
  }),
})

export const deleteAcls = handler({
  api: apis.deleteAcls,

  async handle({ filters }: DeleteAclsRequest, context): Promise<DeleteAclsResponse> {
    const managed = authorize(context, accessRules.deleteAcls)
    if ('errorCode' in managed) return { filterResults: filters.map(() => ({ ...managed, matchingAcls: [] })) }
    await context.deps.storage.catchUp()
    const problems = filters.map(filter => whyNoFilter(toFilter(filter)))
    const valid = filters.filter((_, at) => problems[at] === null).map(toFilter)
    const matched = (await matching(context, managed, valid)).values()
    const found = problems.map(problem => ({ problem, acls: problem === null ? (matched.next().value ?? []) : [] }))
    const removals = [...new Set(found.flatMap(({ acls }) => acls))]
    const done = removals.length === 0 ? deleted : await change(context, removals, [])
    const toRow = ({ problem, acls }: (typeof found)[number]) => ({
      ...(problem ?? deleted),
      matchingAcls: acls.map(acl => deletedAcl(acl, done)),
    })
    const itemsOf = ({ acls }: (typeof found)[number]) => 1 + acls.length
    return { filterResults: await rowsInTurns(context, [apis.deleteAcls, 'filterResults'], found, toRow, itemsOf) }
  },

  failed: ({ filters }: DeleteAclsRequest, error): DeleteAclsResponse => ({
    filterResults: filters.map(() => ({ ...refused(error), matchingAcls: [] })),
  }),
})

const deleted = refused('NONE', null)

type Answer = ReturnType<typeof refused>

function authorize(
  { deps, principal }: RequestContext,
  rule: AccessRule,
  errorMessage = 'No Authorizer is configured.',
): Managed | Answer {
  const managed = managedBy(deps.access, principal, rule)
  if (managed === null) return refused(rule.refusal)
  return deps.acls.isOn ? managed : refused('SECURITY_DISABLED', errorMessage)
}

/** Without an error, Apache Kafka's message is empty in DescribeAcls and CreateAcls, and null in DeleteAcls. */
function refused(error: KafkaErrorName, errorMessage: string | null = error === 'NONE' ? '' : null) {
  return { errorCode: kafkaErrors[error], errorMessage }
}

async function change(context: RequestContext, removals: readonly Acl[], additions: readonly Acl[]): Promise<Answer> {
  function* events(): Generator<AuditEvent> {
    for (const acl of removals) yield { event: 'acl deleted', acl: inWords(acl) }
    for (const acl of additions) yield { event: 'acl created', acl: inWords(acl) }
  }
  const changing = context.deps.storage.security.changeAcls(removals, additions)
  const { error, message } = await audited(context, changing, events())
  return refused(error, message)
}

const inWords = (acl: Acl) => ({
  principal: acl.principal,
  host: acl.host,
  permission: nameOfCode(permissions, acl.permission),
  operation: nameOfCode(operations, acl.operation),
  resourceType: nameOfCode(resourceTypes, acl.resourceType),
  patternType: nameOfCode(patternTypes, acl.patternType),
  resourceName: acl.resourceName,
})

async function matching(context: RequestContext, managed: Managed, filters: readonly AclFilter[]): Promise<Acl[][]> {
  const isManaged = (acl: Acl) => managed.whyNotAcl(acl) === null
  return searchAcls(context.deps.storage.security.state.acls, filters, isManaged, turnsOf(context))
}

/** Builds a deleted ACL's response entry field by field, because an object spread is ten times slower. */
function deletedAcl(acl: Acl, { errorCode, errorMessage }: Answer) {
  const { resourceType, resourceName, patternType, principal, host, operation, permission: permissionType } = acl
  return {
    errorCode,
    errorMessage,
    resourceType,
    resourceName,
    patternType,
    principal,
    host,
    operation,
    permissionType,
  }
}

type WrittenFilter = DeleteAclsRequest['filters'][number]

function toFilter(written: WrittenFilter): AclFilter {
  return {
    resourceType: written.resourceTypeFilter,
    patternType: written.patternTypeFilter,
    resourceName: written.resourceNameFilter,
    principal: written.principalFilter,
    host: written.hostFilter,
    operation: written.operation,
    permission: written.permissionType,
  }
}

async function byResource(acls: readonly Acl[], context: RequestContext): Promise<Acl[][]> {
  const turns = turnsOf(context)
  const resources = new Map<string, Acl[]>()
  for (const acl of acls) {
    if (turns.isOver(0.5)) await turns.next()
    index(resources, `${acl.resourceType} ${acl.patternType} ${acl.resourceName}`, acl)
  }
  return [...resources.values()]
}

function resourceOf(rules: readonly Acl[]): DescribeAclsResponse['resources'][number] {
  const { resourceType, resourceName, patternType } = rules[0] as Acl
  const acls = rules.map(({ principal, host, operation, permission: permissionType }) => {
    return { principal, host, operation, permissionType }
  })
  return { resourceType, resourceName, patternType, acls }
}

const isOneOf = (numbers: Readonly<Record<string, number>>, number: number) => Object.values(numbers).includes(number)

function whyNoFilter({ resourceType, patternType, operation, permission }: AclFilter): Answer | null {
  const isKnown =
    (resourceType === any || isOneOf(resourceTypes, resourceType)) &&
    isOneOf(patternTypes, patternType) &&
    (operation === any || isOneOf(operations, operation)) &&
    (permission === any || isOneOf(permissions, permission))
  return isKnown ? null : refused('INVALID_REQUEST', 'The filter has parts that this broker does not know.')
}

/** Not part of `aclProblem`, because such an ACL may be stored, and must remain removable. */
function newHostProblem(host: string): string | null {
  if (host === '') return 'Invalid empty host'
  return host.includes('/') && subnetOf(host) === null ? 'Invalid subnet; write it as in 10.1.0.0/16' : null
}

const nameCharsMax = 32_767

/**
 * Validates an ACL. Returns the error message, mostly in Apache Kafka's wording, or null if it is valid. An ACL that
 * can never match is still valid.
 */
export function aclProblem(acl: Acl): string | null {
  const { resourceType, patternType, resourceName, principal, host, operation, permission } = acl
  if (!isOneOf(resourceTypes, resourceType)) return 'Invalid resourceType'
  if (patternType !== patternTypes.LITERAL && patternType !== patternTypes.PREFIXED) return 'Invalid patternType'
  if (!isOneOf(operations, operation)) return 'Invalid operation'
  if (!isOneOf(permissions, permission)) return 'Invalid permissionType'
  if (resourceName === '') return 'Invalid empty resource name'
  if ([resourceName, principal, host].some(text => text.length > nameCharsMax)) return 'A name is too long'
  if (resourceType === resourceTypes.CLUSTER && resourceName !== clusterResource) {
    return `The only valid name for the CLUSTER resource is ${clusterResource}`
  }
  if (principal.includes(':')) return null
  const why = '(no colon is present separating the principal type from the principal name)'
  return `Could not parse principal from \`${principal}\` ${why}`
}
