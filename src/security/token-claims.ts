/** Derives a client's principal and groups from the claims of a verified token, for every listener and the console. */
import { AuthenticationFailed, type Login, type Person } from './authentication.ts'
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
const displayClaims = ['name', 'preferred_username', 'email', 'upn', 'cognito:username', 'username']
const displayCharsMax = 100

/** Throws `AuthenticationFailed` if the name is missing or unverified, or the groups cannot be told. */
export function identityIn(claims: Claims, rules: ClaimRules): Pick<Login, 'principal' | 'groups' | 'displayName'> {
  const { principal, displayName } = personIn(claims, rules)
  if (principal === null) {
    const why = isUnverified(claims, rules.nameClaim)
      ? 'the identity provider has not verified the e-mail address'
      : `the token has no name in its claim ${rules.nameClaim}`
    throw refusalOf(claims, rules, why)
  }
  return {
    principal,
    ...(rules.groupsClaim !== '' && { groups: groupsIn(claims, rules) }),
    ...(displayName !== undefined && { displayName }),
  }
}

/** The user that a token with a verified signature names, whether or not the token is accepted. */
export function personIn(claims: Claims, { nameClaim, userPrefix }: ClaimRules): Person {
  const name = textIn(claims, nameClaim)
  const shown = displayClaims.map(claim => textIn(claims, claim)).find(text => text !== undefined && text !== name)
  const displayName = shown?.slice(0, displayCharsMax).replace(/\p{Cc}|\p{Cs}/gu, ' ')
  if (name === undefined) return { principal: null, subject: textIn(claims, 'sub'), displayName }
  return { principal: principalOf(withTokenPrefix(name, userPrefix)), displayName }
}

function textIn(claims: Claims, claim: string): string | undefined {
  const value = claims[claim]
  return typeof value === 'string' && value !== '' && !isUnverified(claims, claim) ? value : undefined
}

/** Some providers let users enter any address, and some send the flag as text. Many send no flag. */
function isUnverified({ email_verified: flag }: Claims, claim: string): boolean {
  return claim === 'email' && (flag === false || (typeof flag === 'string' && flag.toLowerCase() === 'false'))
}

function refusalOf(claims: Claims, rules: ClaimRules, why: string): AuthenticationFailed {
  return Object.assign(new AuthenticationFailed(`Authentication failed: ${why}`), { person: personIn(claims, rules) })
}

/** Whether the claims list a group, or say that the groups were left out. */
export function hasGroups(claims: Claims, path: string): boolean {
  return [claimAt(claims, path) ?? []].flat().some(name => name !== '') || refersElsewhere(claims, path)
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
function groupsIn(claims: Claims, rules: ClaimRules): Principal[] {
  const { groupsClaim, groupsSeparator } = rules
  const refusal = (why: string) => refusalOf(claims, rules, why)
  const value = claimAt(claims, groupsClaim) ?? null
  if (value === null && refersElsewhere(claims, groupsClaim)) {
    throw refusal(
      "the identity provider left the groups out of the token, as it does if there are too many; have it send only the application's groups or roles",
    )
  }
  const listed = typeof value === 'string' ? namesIn(value, separators[groupsSeparator]) : [value ?? []].flat()
  if (listed.some(name => typeof name !== 'string' && typeof name !== 'number'))
    throw refusal(`the token's claim ${groupsClaim} is not a list of names`)
  const groups = [...new Set(listed.map(String))].filter(name => name !== '').map(groupPrincipalOf)
  if (groups.join('').length > groupCharsMax)
    throw refusal("the token has too many groups; have the identity provider send only the application's groups")
  return groups.sort()
}

/**
 * Cognito's attributes are strings, so it flattens the groups of a federated user: from SAML to `[a, b]` with each
 * name form-encoded, and from OpenID to a JSON array that may be form-encoded as a whole.
 */
function namesIn(text: string, separator: RegExp | null): unknown[] {
  const list = text.startsWith('%5B') ? formDecoded(text) : text
  const items = /^\[([^[\]]*)\]$/.exec(list)?.[1]?.split(',')
  return (
    jsonStringsIn(list) ?? items?.map(item => formDecoded(item.trim())) ?? (separator ? text.split(separator) : [text])
  )
}

function jsonStringsIn(text: string): unknown[] | null {
  try {
    return /^\[\s*"/.test(text) ? (JSON.parse(text) as unknown[]) : null
  } catch {
    return null
  }
}

function formDecoded(text: string): string {
  try {
    return decodeURIComponent(text.replaceAll('+', ' '))
  } catch {
    return text
  }
}

/** `_claim_names` lists the claims that must be fetched elsewhere. Entra ID also has a flag for that. */
function refersElsewhere({ _claim_names: elsewhere, hasgroups }: Claims, path: string): boolean {
  const names = [...Object.keys(elsewhere ?? {}), ...(String(hasgroups) === 'true' ? ['groups'] : [])]
  return names.some(name => `${path}.`.startsWith(`${name}.`))
}
