/**
 * Gives effect to the denies for subnets that release 0.7.0 stored and never matched. It adds them again, by a command at
 * the end of the log, so the commands before it replay as they did. An allow would open what was closed, and stays as it is.
 */
import type { SecurityApi } from '../../engine/api/security-api.ts'
import { deniesAlteringCluster, permissions } from '../../security/acl.ts'
import type { Logger } from '../logging/log.ts'

/** A failure does not stop the start. Health notes the denies until the next start of any node has added them. */
export async function enforceSubnetDenies(security: SecurityApi, log: Logger): Promise<void> {
  const { acls } = security.state
  const denies = [...acls.all()].filter(
    acl => acl.permission === permissions.DENY && acls.ignoresSubnet(acl) && !deniesAlteringCluster(acl),
  )
  if (denies.length === 0) return
  const { error, message } = await security
    .changeAcls([], denies)
    .catch(({ name, message }: Error) => ({ error: name, message }))
  const about = { component: 'security', count: denies.length }
  if (error === 'NONE') log.warn(about, 'the deny ACLs for subnets that an earlier release stored now have effect')
  else log.warn(about, `the deny ACLs for subnets that an earlier release stored may still have no effect: ${message}`)
}
