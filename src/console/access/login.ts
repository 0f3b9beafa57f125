/** Starts and ends the browser's session. */
import type { NewSession, SessionInfo } from '../../server/http/access/types.ts'
import { type ApiProblem, get, post, problemOf, refresh } from '../core/api.ts'
import { Observable } from '../core/observable.ts'
import { sessionToken, setSession, setSessionToken } from '../core/session.ts'
import { takeProviderResponse } from './single-sign-on.ts'

/** The node's latest report of this browser's session. */
export const sessionInfo = new Observable<SessionInfo | null>(null)
/** Whether the last session ended without a logout. */
export const hasExpired = new Observable(false)

/** Whether no node has confirmed the logout before this page was loaded. The history keeps that across the reload. */
export const isLogoutInDoubt = new Observable(history.state === 'logout in doubt')
if (isLogoutInDoubt.value) history.replaceState(null, '')

/** Why the login at the identity provider failed. The page never retries it automatically, because that could loop. */
export const providerProblem = new Observable<ApiProblem | null>(null)
const returning = finishAtProvider().catch(error => providerProblem.set(problemOf(error)))

const logoutAttemptsMax = 3
const logoutPauseMs = 300

export async function loadSession(signal: AbortSignal): Promise<SessionInfo> {
  await returning
  const sent = sessionToken()
  const info = await get<SessionInfo>('session', signal)
  const hasEnded = sent !== null && info.authentication !== 'session'
  if (hasEnded && sessionToken() === sent) {
    setSessionToken(null)
    hasExpired.set(true)
  }
  // If the session token has changed or expired meanwhile, load again: without a token, a client certificate may
  // identify the user.
  if (sessionToken() !== sent) return loadSession(signal)
  const { user, tenant = null, altersCluster } = info
  // Only a super user manages sessions.
  const managesAccess = altersCluster || info.managesSessions
  setSession({ user, tenant, readOnlyReason: info.changes.reason, altersCluster, managesAccess })
  sessionInfo.set(info)
  return info
}

export function logInByPassword(user: string, password: string): Promise<void> {
  return logIn(`Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`)
}

export function logInByToken(pasted: string): Promise<void> {
  const token = pasted.replace(/^\s*bearer\s/i, '').replace(/\s/g, '')
  // Accept only printable ASCII: an HTTP header cannot carry other characters, and no valid token has them.
  if (!/^[!-~]+$/.test(token)) throw new Error('this is not a token')
  return logIn(`Bearer ${token}`)
}

async function finishAtProvider(): Promise<void> {
  const authorization = takeProviderResponse()
  if (authorization !== null) await logIn(authorization)
}

async function logIn(authorization: string): Promise<void> {
  const { session } = await post<NewSession>('session', {}, { authorization })
  setSessionToken(session)
  hasExpired.set(false)
  providerProblem.set(null)
  isLogoutInDoubt.set(false)
}

/** Logs the user out. The browser forgets the session even if the node does not respond. */
export async function logOut(): Promise<void> {
  const authorization = `Session ${sessionToken()}`
  setSessionToken(null)
  if (!(await endSession(authorization))) history.replaceState('logout in doubt', '')
  // Reload, so that no data that the user has seen stays in the page.
  location.reload()
}

/** The session outlives the node that fails to respond, and a balancer may send the next attempt to another. */
async function endSession(authorization: string): Promise<boolean> {
  for (let attempt = 1; attempt <= logoutAttemptsMax; attempt++) {
    try {
      await post('session', {}, { method: 'DELETE', timeoutMs: 3_000, authorization })
      return true
    } catch (error) {
      // After a failed attempt, the session may have ended only at the node that now refuses it.
      if (problemOf(error).code === 'LOGIN_REQUIRED') return attempt === 1
      await new Promise(resolve => setTimeout(resolve, logoutPauseMs))
    }
  }
  return false
}

/** Refresh when another browser tab logs in or out. */
addEventListener('storage', ({ key }) => key?.endsWith('.session') && refresh())
