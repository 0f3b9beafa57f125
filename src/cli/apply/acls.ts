/** Plans the ACLs of `tidelog apply`. */

import { exitCodes } from '../../base/errors.ts'
import {
  type Acl,
  everyResource,
  everywhere,
  holdsFor,
  patternTypes,
  permissions,
  textOfAcl,
} from '../../security/acl.ts'
import { aclWarning } from '../../security/acl-warnings.ts'
import { subnetOf } from '../../security/addresses.ts'
import { checkPrincipals, createAcls, findAcls, resourceText, rowOf } from '../acl/change.ts'
import { brokerConfigAt } from '../client/broker-connection.ts'
import type { ClusterConnection } from '../client/connection.ts'
import { CliError, kafkaErrorName } from '../terminal/failure.ts'
import type { WantedAcl } from './file.ts'
import type { Change, Plan } from './plan.ts'

/** The most ACLs in one request. A request becomes one metadata command, whose size is limited. */
const aclsPerRequestMax = 500

export async function planAcls(
  plan: Plan,
  cluster: ClusterConnection,
  wanted: readonly WantedAcl[],
  hasUsers: boolean,
): Promise<void> {
  const existing = await findAcls(cluster, {}).catch(error => {
    if (kafkaErrorName(error) !== 'SECURITY_DISABLED') throw error
    if (hasUsers) return []
    throw new CliError(exitCodes.runtime, 'ACLs need a user in the cluster or in the file, or authorizer.class.name')
  })
  const missing = new Map(wanted.map(one => [textOfAcl(one.acl), one]))
  const stored = new Set(existing.map(textOfAcl))
  const unsure = wanted.flatMap(({ acl }) => (!stored.has(textOfAcl(acl)) || subnetOf(acl.host) !== null ? acl : []))
  const known = await checkPrincipals(cluster, unsure)
  // An ACL whose subnet an earlier release stored takes effect when it is added again.
  for (const key of known?.ignoredSubnets ?? []) stored.delete(key)
  for (const key of stored) missing.delete(key)
  const isOpen = missing.size > 0 && (await mayBeOpenWithoutAcls(cluster))
  const changeOf = ({ line, acl }: WantedAcl): Change => {
    const row = rowOf(acl)
    const closes = isOpen && !existing.some(other => covers(other, acl))
    const from = acl.host === everywhere ? '' : ` from ${acl.host}`
    const warning = aclWarning(acl, known && { ...known, ignoresSubnet: () => false })
    const detail = `${row.permission} ${row.operation} on ${resourceText(row)}${from}${closes ? ', which may be open to all so far' : ''}${warning === null ? '' : ` (warning: ${warning})`}`
    const needs = closes || acl.permission === permissions.DENY ? 'less-access' : null
    return { line, action: 'create', kind: 'acl', name: acl.principal, detail, needs }
  }
  // Denials go first, so that an interrupted run never allows more than the file.
  const left = [...missing.values()].sort((a, b) => a.acl.permission - b.acl.permission)
  while (left.length > 0) {
    const some = left.splice(0, aclsPerRequestMax)
    plan.steps.push({
      changes: some.map(changeOf),
      run: cluster =>
        createAcls(
          cluster,
          some.map(({ acl }) => acl),
        ),
    })
  }
}

/**
 * Whether resources without ACLs are open, so that a first ACL locks others out. Assumed true if the config cannot be
 * read.
 */
async function mayBeOpenWithoutAcls({ addresses }: ClusterConnection): Promise<boolean> {
  for (const address of addresses) {
    const told = await brokerConfigAt(address, 'allow.everyone.if.no.acl.found').catch(() => null)
    if (told?.value != null) return told.value.toLowerCase() === 'true'
  }
  return true
}

/** Whether `wide` applies to every resource that `acl` applies to. */
function covers(wide: Acl, acl: Acl): boolean {
  const isSingle = ({ patternType, resourceName }: Acl) =>
    patternType === patternTypes.LITERAL && resourceName !== everyResource
  return (
    wide.resourceType === acl.resourceType && holdsFor(wide, acl.resourceName) && (isSingle(acl) || !isSingle(wide))
  )
}
