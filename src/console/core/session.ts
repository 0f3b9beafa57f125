/** The console's current user, and whether that user may make changes. */
import { Observable, useObservable } from './observable.ts'

export interface Session {
  /** Null if the user is not authenticated. */
  readonly user: string | null
  /** The user's tenant, or null. */
  readonly tenant: string | null
  /** A sentence that says why changes are not allowed. Null if they are. */
  readonly readOnlyReason: string | null
  readonly altersCluster: boolean
  /** Whether the user may change users and ACLs, which a tenant's super user may inside the tenant. */
  readonly managesAccess: boolean
}

const session = new Observable<Session>({
  user: null,
  tenant: null,
  readOnlyReason: null,
  altersCluster: false,
  managesAccess: false,
})

export const setSession = (value: Session): void => session.set(value)
export const useSession = (): Session => useObservable(session)
/** The `needs` of a button that changes the nodes, or the users and ACLs. */
export const useNeedsAlter = (may: 'altersCluster' | 'managesAccess') => !useSession()[may] && 'Alter on the cluster'
/** What the names of the user's tenant begin with: a dot follows it in topics and groups, and a slash in users. */
export function useTenantPrefix(separator: '.' | '/'): string {
  const { tenant } = useSession()
  return tenant === null ? '' : tenant + separator
}
/** A suffix for phrases such as "no groups", which adds " that you may see" when ACLs may hide some. */
export const useMaySee = (): string => (useSession().user === null ? '' : ' that you may see')

const tokenKey = 'tidelog.session'
/** Holds the session token if the browser blocks `localStorage`. */
let unstoredToken: string | null = null

/** The session token that every request sends. Null if the user is not logged in. */
export function sessionToken(): string | null {
  try {
    return localStorage.getItem(tokenKey)
  } catch {
    return unstoredToken
  }
}

export function setSessionToken(token: string | null): void {
  unstoredToken = token
  try {
    if (token === null) localStorage.removeItem(tokenKey)
    else localStorage.setItem(tokenKey, token)
  } catch {
    // Storage is blocked, so the session lasts only until the page is closed.
  }
}
