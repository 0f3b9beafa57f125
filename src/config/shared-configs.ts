/** The configs for access and for the audit trail that must be the same on all nodes. Health compares them. */
import type { BrokerConfigName } from './broker-config-list.ts'
import type { BrokerSettings } from './configs.ts'

export interface SharedConfig {
  readonly name: string
  /** Equal on two nodes if the config has the same effect on them, however it was written. */
  readonly value: string
}

/** Leaves out the configs that have no effect on this node. */
export function sharedConfigs(settings: BrokerSettings): SharedConfig[] {
  const { access, tokens, singleSignOn, hasAuditTopic, auditRetentionMs } = settings
  const claims = tokens ?? singleSignOn
  const values = {
    'authorizer.class.name': access.hasAuthorizer,
    'allow.everyone.if.no.acl.found': access.isOpenWithoutRules,
    'super.users': [...access.superUsers].sort().join(';'),
    'sasl.oauthbearer.expected.issuer': tokens?.issuer,
    'sasl.oauthbearer.expected.audience': tokens?.audience.toSorted(),
    'sasl.oauthbearer.sub.claim.name': claims?.nameClaim,
    'tidelog.token.user.prefix': claims?.userPrefix,
    'tidelog.groups.claim': claims?.groupsClaim,
    'tidelog.groups.separator': claims?.groupsSeparator,
    'tidelog.audit.topic.enable': hasAuditTopic,
    'tidelog.audit.retention.ms': hasAuditTopic ? auditRetentionMs : undefined,
  } satisfies Partial<Record<BrokerConfigName, unknown>>
  return Object.entries(values).flatMap(([name, value]) => (value === undefined ? [] : { name, value: String(value) }))
}
