/** The broker configs of authorization and quotas, parsed. */
import { anonymous } from '../security/principal.ts'
import type { MeterSettings } from '../security/rate-meter.ts'

export interface AccessSettings {
  /** Whether `authorizer.class.name` or single sign-on is set. */
  readonly hasAuthorizer: boolean
  /** `super.users`: the principals to which no ACL applies. */
  readonly superUsers: ReadonlySet<string>
  /** Whether both `authorizer.class.name` and `super.users` are set, as on Kafka. */
  readonly namesSuperUsers?: boolean
  /** `allow.everyone.if.no.acl.found` */
  readonly isOpenWithoutRules: boolean
  /** Whether the users of the node's JAAS file imply that config, in a cluster that reads such files. */
  readonly isOpenWithJaasFile?: boolean
}

/**
 * Whether the first user of the cluster, or of a tenant, becomes its super user. ANONYMOUS alone is no administrator,
 * because the steps for enabling SASL name it only for a while (decision 156).
 */
export function promotesFirstUser({ namesSuperUsers, superUsers }: AccessSettings, isOfTenant: boolean): boolean {
  return !namesSuperUsers && (isOfTenant || superUsers.values().every(principal => principal === anonymous))
}

export interface QuotaSettings {
  /** The sampling window of client quotas: `quota.window.num` and `quota.window.size.seconds`. */
  readonly rates: MeterSettings
  /**
   * The sampling window of the controller mutation quota: `controller.quota.window.num` and
   * `controller.quota.window.size.seconds`.
   */
  readonly changes: MeterSettings
}
