/**
 * The console's router. Its state is in the URL fragment: `#/topics/orders/records?q=late`. The server therefore serves
 * a single page, links work behind a proxy's path prefix, and search terms stay out of access logs.
 */
import { Observable, useObservable } from './observable.ts'

export interface Place {
  /** The path segments, URL-decoded. */
  readonly segments: readonly string[]
  readonly query: URLSearchParams
}

/** A parameter whose value is null, undefined, false or '' is left out. */
export type Query = Readonly<Record<string, string | number | boolean | null | undefined>>
export type Params = Readonly<Record<string, string>>

export const place = new Observable(parse(location.hash))
addEventListener('hashchange', () => show(location.hash))

export const usePlace = (): Place => useObservable(place)

/** Builds a URL fragment for links and `navigate`, as in `href(['topics', name], { q: 'late' })`. */
export function href(segments: readonly (string | number)[], query: Query = {}): string {
  return `#/${segments.map(encodeURIComponent).join('/')}${queryText(query)}`
}

export function navigate(target: string, { replace = false } = {}): void {
  try {
    history[replace ? 'replaceState' : 'pushState'](null, '', target)
  } catch {
    // Safari throws if the URL changes too often, as when the user holds down a key. Ignore that: the next navigation
    // updates the URL.
  }
  show(target)
}

/** The two ways to end a navigation that was held. */
export interface Leaving {
  readonly leave: () => void
  readonly stay: () => void
}

let askFirst: ((leaving: Leaving) => void) | null = null

/** Until the returned function is called, a navigation to another screen or tab waits for `ask` to decide. */
export function holdScreen(ask: (leaving: Leaving) => void): () => void {
  const askBrowser = (event: Event) => event.preventDefault()
  askFirst = ask
  addEventListener('beforeunload', askBrowser)
  return () => {
    askFirst = null
    removeEventListener('beforeunload', askBrowser)
  }
}

function show(hash: string): void {
  const next = parse(hash)
  const { segments, query } = place.value
  const leave = () => place.set(next)
  // Closing the question also calls this after the user has left.
  const stay = () => place.value !== next && navigate(href(segments, Object.fromEntries(query)))
  if (askFirst === null || href(next.segments) === href(segments)) leave()
  else askFirst({ leave, stay })
}

/**
 * Changes some query parameters and keeps the others. With `push`, adds a history entry, so that the Back button undoes
 * the change.
 */
export function setQuery(changes: Query, { push = false } = {}): void {
  const { segments, query } = place.value
  navigate(href(segments, { ...Object.fromEntries(query), ...changes }), { replace: !push })
}

/** Like `useState`, but the value is kept in the URL. A value equal to `fallback` is left out of the URL. */
export function useParam(name: string, fallback = ''): [string, (value: string) => void] {
  const value = usePlace().query.get(name) ?? fallback
  return [value, next => setQuery({ [name]: next === fallback ? null : next })]
}

/** Returns the query string with its leading `?`, or an empty string. */
export function queryText(query: Query): string {
  const given = Object.entries(query).filter(([, value]) => value != null && value !== '' && value !== false)
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString()
  return text === '' ? '' : `?${text}`
}

/**
 * Matches path segments against a pattern such as `/topics/:name/:tab?`. Returns the parameters, or null if it does not
 * match.
 */
export function match(pattern: string, segments: readonly string[]): Params | null {
  const parts = pattern.split('/').filter(part => part !== '')
  if (segments.length > parts.length) return null
  const params: Record<string, string> = {}
  for (const [index, part] of parts.entries()) {
    const segment = segments[index]
    if (segment === undefined) return part.endsWith('?') ? params : null
    if (part.startsWith(':')) params[part.replace(/[:?]/g, '')] = segment
    else if (part !== segment) return null
  }
  return params
}

function parse(hash: string): Place {
  const [, path = '', query = ''] = /^#?([^?]*)\??(.*)$/s.exec(hash) ?? []
  const segments = path.split('/').filter(segment => segment !== '')
  return { segments: segments.map(decoded), query: new URLSearchParams(query) }
}

function decoded(segment: string): string {
  try {
    return decodeURIComponent(segment)
  } catch {
    return segment
  }
}
