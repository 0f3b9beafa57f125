/** The broker configs of authorization and quotas, parsed. */
import type { MeterSettings } from '../security/rate-meter.ts'

export interface AccessSettings {
  /** `authorizer.class.name` */
  readonly hasAuthorizer: boolean
  /** `super.users`: the principals to which no ACL applies. */
  readonly superUsers: ReadonlySet<string>
  /** `allow.everyone.if.no.acl.found` */
  readonly isOpenWithoutRules: boolean
}

export interface QuotaSettings {
  /** `quota.window.…` */
  readonly rates: MeterSettings
  /** `controller.quota.window.…` */
  readonly changes: MeterSettings
}
