/** The client for `/api/v1`. Every failure is an `ApiProblem` with a readable message. */

import { Observable } from './observable.ts'
import { type Query, queryText } from './router.ts'
import { sessionToken } from './session.ts'

export class ApiProblem extends Error {
  override readonly name = 'ApiProblem'
  /** One of the API's error codes, or `UNREACHABLE` if no response came. */
  readonly code: string
  readonly hint: string
  /** 0 if no response came. */
  readonly status: number
  /** The whole error response, for errors that have more fields. */
  readonly body: unknown

  constructor(code: string, message: string, hint = '', status = 0, body: unknown = null) {
    super(message)
    this.code = code
    this.hint = hint
    this.status = status
    this.body = body
  }
}

export interface RequestOptions {
  readonly method?: string
  /** Sent as JSON. */
  readonly body?: unknown
  readonly signal?: AbortSignal | undefined
  /** How long the node may take to begin its response. */
  readonly timeoutMs?: number
  /** An Authorization header to send instead of the session token, for logging in. */
  readonly authorization?: string
}

/** While the node is unreachable, the time of its last response. Null while it responds. */
export const unreachableSinceMs = new Observable<number | null>(null)
let lastResponseMs: number | null = null
/** Counts the LOGIN_REQUIRED responses, so that subscribers can check the session after each. */
export const loginsRequired = new Observable(0)
/** Counts the calls of `refresh`, so that subscribers can reload their data after each. */
export const refreshes = new Observable(0)

/** Makes every `useApi` on the screen load again. */
export const refresh = (): void => refreshes.set(refreshes.value + 1)

/** `apiPath(['topics', name], { limit: 50 })` is `topics/<encoded name>?limit=50`. */
export function apiPath(segments: readonly (string | number)[], query: Query = {}): string {
  return `${segments.map(encodeSegment).join('/')}${queryText(query)}`
}

/**
 * Encodes a name for a URL path. A browser resolves `.` and `..` however they are encoded, so the API has its own
 * escape for these two names.
 */
const encodeSegment = (name: string | number) => encodeURIComponent(name).replace(/^\.\.?$/, '%FF$&')

/** Relative to the page, so that it works behind a proxy's path prefix. */
const apiUrl = (path: string): string => `api/v1/${path}`

export async function get<T>(path: string, signal?: AbortSignal): Promise<T> {
  // Apply a timeout to the body too, because a node that hangs in the middle of a response would otherwise stop the
  // polling.
  const limited = AbortSignal.any([AbortSignal.timeout(60_000), ...(signal ? [signal] : [])])
  return jsonOf<T>(await request(path, { signal: limited }), signal)
}

/** Sends JSON, with POST unless the options name another method. */
export async function post<T>(path: string, body: unknown = {}, options: RequestOptions = {}): Promise<T> {
  return jsonOf<T>(await request(path, { method: 'POST', timeoutMs: 60_000, ...options, body }), options.signal)
}

/** The address of another node's console. It assumes that the node uses TLS if this one does. */
export const consoleAt = (address: string): string => `${location.protocol}//${address}/${location.hash}`

/**
 * Sends an API request, and returns the response with its body still unread. Throws an `ApiProblem` if the request
 * fails.
 */
export async function request(path: string, options: RequestOptions = {}): Promise<Response> {
  const { method = 'GET', body, signal, timeoutMs = 15_000 } = options
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(), timeoutMs)
  const doubt = setTimeout(probe, doubtMs)
  let response: Response
  try {
    response = await fetch(apiUrl(path), {
      method,
      headers: {
        'x-tidelog-console': '1',
        ...authorization(),
        ...(options.authorization !== undefined && { authorization: options.authorization }),
        ...(body !== undefined && { 'content-type': 'application/json' }),
      },
      body: body === undefined ? null : JSON.stringify(body),
      signal: signal ? AbortSignal.any([signal, late.signal]) : late.signal,
    })
  } catch (error) {
    throw signal?.aborted ? error : unreachable(method)
  } finally {
    clearTimeout(timer)
    clearTimeout(doubt)
  }
  if (!response.ok) throw await problemIn(response, method)
  noteResponse()
  return response
}

function noteResponse(): void {
  lastResponseMs = Date.now()
  unreachableSinceMs.set(null)
}

const doubtMs = 2_000
const probeMs = 4_000
let isProbing = false

/**
 * Checks with a trivial request whether this node hangs. Called when another request is slow, which may only mean that
 * the node waits for other nodes.
 */
async function probe(): Promise<void> {
  if (isProbing || document.hidden || unreachableSinceMs.value !== null) return
  isProbing = true
  await request('session', { timeoutMs: probeMs })
    .then(response => response.text())
    .catch(() => {})
  isProbing = false
}

export function problemOf(error: unknown): ApiProblem {
  if (error instanceof ApiProblem) return error
  return new ApiProblem('FAILED', error instanceof Error ? error.message : String(error))
}

function authorization(): { authorization?: string } {
  const token = sessionToken()
  return token === null ? {} : { authorization: `Session ${token}` }
}

async function jsonOf<T>(response: Response, signal: AbortSignal | undefined): Promise<T> {
  const text = await response.text().catch(error => {
    throw signal?.aborted ? error : unreachable('GET')
  })
  return (text === '' ? null : JSON.parse(text)) as T
}

async function problemIn(response: Response, method: string): Promise<ApiProblem> {
  const body = await response.json().catch(() => null)
  // Without an API error code, the response came from a proxy rather than the node.
  if (typeof body?.code !== 'string') {
    if (response.status >= 502) return unreachable(method)
    return new ApiProblem('FAILED', `the request failed with status ${response.status}`, '', response.status)
  }
  noteResponse()
  if (body.code === 'LOGIN_REQUIRED') loginsRequired.set(loginsRequired.value + 1)
  return new ApiProblem(body.code, String(body.message), String(body.hint ?? ''), response.status, body)
}

function unreachable(method: string): ApiProblem {
  unreachableSinceMs.set(lastResponseMs ?? unreachableSinceMs.value ?? Date.now())
  const hint = method === 'GET' ? 'check that it is running' : 'the change may have been made; check before you retry'
  return new ApiProblem('UNREACHABLE', 'the node does not respond', hint)
}
