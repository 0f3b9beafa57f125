/** Who uses the console, and whether that user may change anything. */
import { Store, useStore } from './store.ts'

export interface Session {
  /** Null without a login. */
  readonly user: string | null
  /** Why nothing can be changed, as a sentence; null if changes are allowed. */
  readonly readOnlyReason: string | null
}

const session = new Store<Session>({ user: null, readOnlyReason: null })

export const setSession = (value: Session): void => session.set(value)
export const useSession = (): Session => useStore(session)
/** Follows a noun, as in "no groups", where ACLs may hide some. */
export const useMaySee = (): string => (useSession().user === null ? '' : ' that you may see')

const tokenKey = 'tidelog.session'
/** Used where the browser blocks storage. */
let unstoredToken: string | null = null

/** What every request sends as its login; null without one. */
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
    // The login lasts until the page is closed.
  }
}
