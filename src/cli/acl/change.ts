/**
 * Implements `acl ls`, `acl add` and `acl rm`. `acl rm` lists the matching ACLs, and removes them only with `--yes`.
 */

import { exitCodes } from '../../base/errors.ts'
import {
  type Acl,
  any,
  everyResource,
  everywhere,
  nameOfCode,
  operations,
  patternTypes,
  permissions,
  resourceTypes,
  textOfAcl,
} from '../../security/acl.ts'
import {
  aclsOf,
  namedIn,
  operationOf,
  type ResourceLists,
  resourcesOf,
  specProblem,
  storedPrincipals,
  written,
  writtenOperations,
  writtenPrincipal,
} from '../../security/acl-spec.ts'
import { aclWarning, type KnownPrincipals, sharedAddressWarning } from '../../security/acl-warnings.ts'
import { clientAddressOf } from '../../security/addresses.ts'
import { userOf } from '../../security/principal.ts'
import { ignoredSubnetsIn } from '../../services/principals/messages.ts'
import { apis } from '../../wire/api-keys.ts'
import { type ClusterConnection, withCluster } from '../client/connection.ts'
import { describePrincipals } from '../client/principals.ts'
import { attempt, CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, note, printable, show, tableOf } from '../terminal/output.ts'

interface ResourceFlags extends BrokerFlags, ResourceLists {}

interface FilterFlags extends ResourceFlags, OutputFlags {
  readonly user?: readonly string[]
  readonly host?: readonly string[]
  readonly ineffective?: boolean
}

interface AddFlags extends ResourceFlags {
  readonly prefix?: boolean
  readonly deny?: boolean
  readonly host?: readonly string[]
}

export async function listAcls(flags: FilterFlags): Promise<void> {
  await withCluster(flags.brokers, cluster => showMatches(cluster, 'list ACLs', flags))
}

export async function addAcls(user: string, words: string, flags: AddFlags): Promise<void> {
  if (namedIn(flags).length === 0) {
    throw new CliError(exitCodes.usage, 'specify a resource: --topic, --group, --transactional-id or --cluster')
  }
  const { prefix: isPrefix = false, deny: isDenied = false, host: hosts = [everywhere] } = flags
  const common = { user, operations: numbersOf(words), isPrefix, isDenied }
  const specs = namedIn(flags).flatMap(named => hosts.map(host => ({ ...common, ...named, host })))
  const problem = specs.map(specProblem).find(Boolean)
  if (problem) throw new CliError(exitCodes.usage, printable(problem))
  const acls = distinct(specs.flatMap(aclsOf))
  await withCluster(flags.brokers, async cluster => {
    await attempt('add ACLs', () => createAcls(cluster, acls))
    note(`${counted(acls.length, 'ACL')} added for ${writtenPrincipal(user)}`)
    const known = await checkPrincipals(cluster, acls)
    for (const warning of new Set(acls.flatMap(acl => aclWarning(acl, known) ?? []))) note(`warning: ${warning}`)
  })
}

export async function removeAcls(flags: FilterFlags & { readonly yes?: boolean }): Promise<void> {
  if (namedIn(flags).length === 0 && (flags.user ?? flags.host) === undefined && flags.ineffective !== true) {
    throw new CliError(exitCodes.usage, 'specify which ACLs: --user, --topic, --group, --transactional-id or --cluster')
  }
  await withCluster(flags.brokers, async cluster => {
    const found = await showMatches(cluster, 'find ACLs', flags)
    if (found.length === 0) return note('there is nothing to remove')
    const what = counted(found.length, 'ACL')
    if (flags.yes !== true) return note(`nothing was removed; add --yes to remove ${what}`)
    await attempt('remove ACLs', () => cluster.call(apis.deleteAcls, { filters: found.map(filterOf) }))
    note(`removed ${what}`)
  })
}

async function showMatches(cluster: ClusterConnection, doing: string, flags: FilterFlags): Promise<Acl[]> {
  const all = await attempt(doing, () => findAcls(cluster, flags))
  const known = await checkPrincipals(cluster, all)
  const found = flags.ineffective === true ? all.filter(acl => aclWarning(acl, known) !== null) : all
  await showAcls(found, flags, known)
  return found
}

/**
 * Fetches what the broker knows about principals, and prints the warnings that concern these ACLs as a whole. Null if
 * no warning for them needs it, or it is unavailable.
 */
export async function checkPrincipals(cluster: ClusterConnection, acls: readonly Acl[]) {
  const isPlain = ({ permission, principal, host }: Acl) =>
    permission === permissions.ALLOW && userOf(principal) !== null && host === everywhere
  if (acls.every(isPlain)) return null
  const told = await describePrincipals(cluster)
  if (told === null) {
    note('the broker does not name its super users, or say whether it reads groups, so warnings may be missing')
    return null
  }
  const warning = sharedAddressWarning(acls, told.hasSharedListener)
  if (warning !== null) note(`warning: ${warning}`)
  const supers = new Set(told.superPrincipals)
  return {
    ...told,
    users: new Set(told.users),
    isSuper: (principal: string) => supers.has(principal),
    ignoresSubnet: ignoredSubnetsIn(told),
  }
}

const distinct = (acls: readonly Acl[]) => [...new Map(acls.map(acl => [textOfAcl(acl), acl])).values()]

export function createAcls(cluster: ClusterConnection, acls: readonly Acl[]): Promise<unknown> {
  const creations = acls.map(acl => ({ ...acl, resourcePatternType: acl.patternType, permissionType: acl.permission }))
  return cluster.call(apis.createAcls, { creations })
}

const filterOf = (acl: Omit<Acl, 'resourceName' | 'principal' | 'host'> & Wildcards) => ({
  resourceTypeFilter: acl.resourceType,
  resourceNameFilter: acl.resourceName,
  patternTypeFilter: acl.patternType,
  principalFilter: acl.principal,
  hostFilter: acl.host,
  operation: acl.operation,
  permissionType: acl.permission,
})
type Wildcards = Readonly<Record<'resourceName' | 'principal' | 'host', string | null>>

export async function findAcls(cluster: ClusterConnection, flags: Partial<FilterFlags>): Promise<Acl[]> {
  const asked = namedIn(flags).flatMap(resourcesOf)
  const wanted = asked.length === 0 ? [{ resourceType: any, resourceName: null }] : asked
  const principals = flags.user?.flatMap(storedPrincipals) ?? [null]
  const filters = wanted.flatMap(resource => principals.map(principal => ({ ...resource, principal })))
  const rest = { patternType: any, host: null, operation: any, permission: any }
  const answers = await Promise.all(filters.map(one => cluster.call(apis.describeAcls, filterOf({ ...one, ...rest }))))
  const found = answers.flatMap(({ resources }) =>
    resources.flatMap(({ resourceType, resourceName, patternType, acls }) =>
      acls.map(({ principal, host, operation, permissionType }) => {
        const resource = { resourceType, patternType, resourceName }
        return { ...resource, principal, host, operation, permission: permissionType }
      }),
    ),
  )
  const hosts = flags.host?.flatMap(host => [host, clientAddressOf(host)])
  return distinct(found).filter(({ host }) => hosts?.includes(host) ?? true)
}

export async function showAcls(
  acls: readonly Acl[],
  { output }: OutputFlags,
  known: KnownPrincipals | null = null,
): Promise<void> {
  const rows = acls.map(acl => ({ ...rowOf(acl), warning: aclWarning(acl, known) }))
  type Row = (typeof rows)[number]
  const warnings = { title: 'warning', of: (row: Row) => row.warning ?? '' }
  await show(output, {
    data: rows,
    names: () => rows.map(aclLine),
    table: () =>
      tableOf<Row>(
        [
          { title: 'who', of: row => row.principal },
          { title: 'may', of: row => (row.permission === 'deny' ? `not ${row.operation}` : row.operation) },
          { title: 'what', of: resourceText },
          { title: 'from', of: row => (row.host === everywhere ? 'everywhere' : row.host) },
          ...(rows.some(row => row.warning !== null) ? [warnings] : []),
        ],
        rows,
      ),
  })
}

export const rowOf = (acl: Acl) => ({
  permission: nameOf(permissions, acl.permission),
  principal: acl.principal,
  operation: nameOf(operations, acl.operation),
  type: nameOf(resourceTypes, acl.resourceType),
  resource: acl.resourceName,
  pattern: nameOf(patternTypes, acl.patternType),
  host: acl.host,
})

export const aclLine = (row: ReturnType<typeof rowOf>): string =>
  `${row.permission} ${row.principal} ${row.operation} ${resourceText(row)}`

export function resourceText(row: ReturnType<typeof rowOf>): string {
  if (row.resource === everyResource) return `every ${row.type}`
  return row.pattern === 'prefixed' ? `${row.type} ${row.resource}…` : `${row.type} ${row.resource}`
}

const nameOf = (codes: Readonly<Record<string, number>>, code: number) => written(nameOfCode(codes, code))

/** Parses a comma-separated list of operation names into Kafka's codes. */
function numbersOf(words: string): number[] {
  return words.split(',').map(word => {
    const number = operationOf(word)
    if (number !== null) return number
    throw new CliError(exitCodes.usage, `there is no operation ${word}: ${writtenOperations.join(', ')}`)
  })
}
