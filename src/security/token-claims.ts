/** Derives a client's principal and groups from the claims of a verified token. */
import { AuthenticationFailed } from './authentication.ts'
import { groupPrincipalOf, type Identity, type Principal, principalOf, userOf } from './principal.ts'
import { hasTokenPrefix, withTokenPrefix } from './token-prefix.ts'

export interface ClaimRules {
  readonly nameClaim: string
  /** Empty for none. Otherwise it ends with a colon, which the name of a tenant cannot contain. */
  readonly userPrefix: string
  /** Empty if groups are not read. */
  readonly groupsClaim: string
  readonly groupsSeparator: keyof typeof separators
}

export type Claims = Readonly<Record<string, unknown>>

const separators = { none: null, comma: /\s*,\s*/, space: /\s+/ }
/** The limit on the total length of a token's groups, because sessions and forwarded requests carry them. */
const groupCharsMax = 32_768

/** Throws `AuthenticationFailed` if the name is missing, or the groups cannot be told. */
export function identityIn(claims: Claims, rules: ClaimRules): Identity {
  const name = claims[rules.nameClaim]
  if (typeof name !== 'string' || name === '') throw refusal(`the token has no name in its claim ${rules.nameClaim}`)
  const principal = principalOf(withTokenPrefix(name, rules.userPrefix))
  return rules.groupsClaim === '' ? { principal } : { principal, groups: groupsIn(claims, rules) }
}

/** Whether an identity from another node has the user prefix and the groups that this node's configs require. */
export function fitsRules({ principal, groups }: Identity, { userPrefix, groupsClaim }: ClaimRules): boolean {
  return hasTokenPrefix(userOf(principal) ?? '', userPrefix) && (groupsClaim === '' || groups !== undefined)
}

/** The value at a path of names and dots. A name may contain dots itself, as a URL or a client id does. */
export function claimAt(value: unknown, path: string): unknown {
  if (typeof value !== 'object' || value === null) return undefined
  if (Object.hasOwn(value, path)) return (value as Claims)[path]
  for (const [name, inner] of Object.entries(value)) {
    const found = path.startsWith(`${name}.`) ? claimAt(inner, path.slice(name.length + 1)) : undefined
    if (found !== undefined) return found
  }
  return undefined
}

/** Providers omit the claim for a user without groups, so a missing claim means none unless the token says otherwise. */
function groupsIn(claims: Claims, { groupsClaim, groupsSeparator }: ClaimRules): Principal[] {
  const value = claimAt(claims, groupsClaim) ?? null
  if (value === null && refersElsewhere(claims, groupsClaim)) {
    throw refusal(
      "the identity provider left the groups out of the token, as it does if there are too many; have it send only the application's groups or roles",
    )
  }
  const separator = separators[groupsSeparator]
  const listed: unknown[] = typeof value === 'string' && separator ? value.split(separator) : [value ?? []].flat()
  if (listed.some(name => typeof name !== 'string' && typeof name !== 'number'))
    throw refusal(`the token's claim ${groupsClaim} is not a list of names`)
  const groups = [...new Set(listed.map(String))].filter(name => name !== '').map(groupPrincipalOf)
  if (groups.join('').length > groupCharsMax)
    throw refusal("the token has too many groups; have the identity provider send only the application's groups")
  return groups.sort()
}

/** `_claim_names` lists the claims that must be fetched elsewhere. Entra ID also has a flag for that. */
function refersElsewhere({ _claim_names: elsewhere, hasgroups }: Claims, path: string): boolean {
  const names = [...Object.keys(elsewhere ?? {}), ...(String(hasgroups) === 'true' ? ['groups'] : [])]
  return names.some(name => `${path}.`.startsWith(`${name}.`))
}

const refusal = (why: string) => new AuthenticationFailed(`Authentication failed: ${why}`)
