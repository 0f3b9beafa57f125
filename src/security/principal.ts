/** Principals as ACLs name them: `User:` followed by a name, whichever way the client authenticated. */
const prefix = 'User:'

export type Principal = string

export const principalOf = (user: string): Principal => prefix + user

/** Returns null for a principal of another type. Such principals occur only in ACLs. */
export const userOf = (principal: Principal): string | null =>
  principal.startsWith(prefix) ? principal.slice(prefix.length) : null

/** The principal of an unauthenticated client. */
export const anonymous = principalOf('ANONYMOUS')
/** In an ACL, matches every principal. */
export const everyone = principalOf('*')

/** The principals by which ACLs and quotas identify a client. */
export interface Identity {
  readonly principal: Principal
  /**
   * A second principal from the client's certificate, as another subject format gives it (`certificate-names.ts`).
   * ACLs, super users and quotas for either principal apply.
   */
  readonly alias?: Principal | undefined
}
