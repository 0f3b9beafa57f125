/** The broker configs for identity providers, parsed: the tokens of clients, and the console's single sign-on. */
import type { ClaimRules } from '../security/token-claims.ts'
import type { BrokerConfigName } from './broker-config-list.ts'

export interface TokenSettings extends ClaimRules {
  /** The URL of the key set (JWKS) that verifies the tokens' signatures. */
  readonly keysUrl: URL
  readonly issuer: string | null
  readonly audience: readonly string[]
  readonly clockSkewSeconds: number
}

export interface SingleSignOnSettings extends ClaimRules {
  readonly issuer: URL
  readonly clientId: string
  /** Null for a public client. */
  readonly clientSecretFile: string | null
  /** Where the provider sends the browser back to. It never comes from a request, whose headers a client chooses. */
  readonly consoleUrl: URL
  readonly scopes: readonly string[]
  readonly sessionMs: number
  readonly clockSkewSeconds: number
}

type Text = (name: BrokerConfigName) => string

export function tokenSettings(text: Text, list: (name: BrokerConfigName) => string[]): TokenSettings | null {
  const url = text('sasl.oauthbearer.jwks.endpoint.url')
  if (url === '') return null
  return {
    ...shared(text),
    keysUrl: new URL(url),
    issuer: text('sasl.oauthbearer.expected.issuer') || null,
    audience: list('sasl.oauthbearer.expected.audience'),
  }
}

export function singleSignOnSettings(text: Text): SingleSignOnSettings | null {
  const issuer = URL.parse(text('tidelog.sso.issuer'))
  const consoleUrl = URL.parse(text('tidelog.sso.console.url'))
  if (issuer === null || consoleUrl === null) return null
  return {
    ...shared(text),
    issuer,
    consoleUrl,
    clientId: text('tidelog.sso.client.id'),
    clientSecretFile: text('tidelog.sso.client.secret.file') || null,
    scopes: [...new Set(['openid', ...(text('tidelog.sso.scopes').match(/[^\s,]+/g) ?? [])])],
    sessionMs: Number(text('tidelog.sso.session.ms')),
  }
}

const shared = (text: Text) => ({
  clockSkewSeconds: Number(text('sasl.oauthbearer.clock.skew.seconds')),
  nameClaim: text('sasl.oauthbearer.sub.claim.name'),
  userPrefix: text('tidelog.token.user.prefix'),
  groupsClaim: text('tidelog.groups.claim'),
  groupsSeparator: text('tidelog.groups.separator') as ClaimRules['groupsSeparator'],
})

/** One sentence for each config that is missing beside another. */
export function tokenConfigErrors(given: ReadonlyMap<string, string>, tokens: TokenSettings | null): string[] {
  return [...unverifiedClaims(given, tokens), ...missingConfigs(given)]
}

/** A provider signs the tokens of all its applications, and often of all its customers, with the same keys. */
function unverifiedClaims(given: ReadonlyMap<string, string>, tokens: TokenSettings | null): string[] {
  if (tokens === null) return []
  const isExpected = { audience: tokens.audience.length > 0, issuer: tokens.issuer !== null }
  return (['audience', 'issuer'] as const).flatMap(claim => {
    const allowed = `sasl.oauthbearer.allow.unverified.${claim}`
    if (isExpected[claim] || given.get(allowed)?.toLowerCase() === 'true') return []
    const line = `sasl.oauthbearer.expected.${claim}=${claim.toUpperCase()}`
    return `Tokens of any ${claim} would be accepted: add ${line}, with the ${claim.slice(0, 3)} claim of your clients' tokens, or ${allowed}=true.`
  })
}

function missingConfigs(given: ReadonlyMap<string, string>): string[] {
  const urls = ['tidelog.sso.issuer', 'tidelog.sso.console.url']
  const required = [...urls, 'tidelog.sso.client.id']
  const ofSso = [...required, 'tidelog.sso.client.secret.file'].find(name => given.get(name))
  if (ofSso !== undefined) {
    return required.flatMap(name => {
      const value = given.get(name)
      if (!value) return `${ofSso} has no effect without ${name}.`
      return urls.includes(name) && !URL.canParse(value) ? `${name} is not a URL.` : []
    })
  }
  if (given.get('sasl.oauthbearer.jwks.endpoint.url')) return []
  return ['tidelog.groups.claim', 'tidelog.token.user.prefix']
    .filter(name => given.get(name))
    .map(name => `${name} has no effect without sasl.oauthbearer.jwks.endpoint.url or tidelog.sso.issuer.`)
}

/** Whether any client of this node can have groups. */
export const readsGroups = ({ tokens, singleSignOn }: Record<'tokens' | 'singleSignOn', ClaimRules | null>): boolean =>
  Boolean((tokens ?? singleSignOn)?.groupsClaim)

export const userPrefixOf = ({ tokens, singleSignOn }: Record<'tokens' | 'singleSignOn', ClaimRules | null>): string =>
  (tokens ?? singleSignOn)?.userPrefix ?? ''
