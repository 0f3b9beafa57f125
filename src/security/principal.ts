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

/** The names of a client. */
export interface Identity {
  readonly principal: Principal
  /** The second name of a certificate (`certificate-names.ts`). ACLs, super users and quotas that have either name apply. */
  readonly alias?: Principal | undefined
}
