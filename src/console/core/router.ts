/**
 * The state of the console is in the URL's fragment: `#/topics/orders/records?q=late`. The server therefore has one page, links work
 * behind a proxy's path prefix, and what a user searches for stays out of access logs.
 */
import { Store, useStore } from './store.ts'

export interface Place {
  /** Decoded. */
  readonly segments: readonly string[]
  readonly query: URLSearchParams
}

/** Null, undefined, false and '' leave a parameter out. */
export type Query = Readonly<Record<string, string | number | boolean | null | undefined>>
export type Params = Readonly<Record<string, string>>

export const place = new Store(parse(location.hash))
addEventListener('hashchange', () => place.set(parse(location.hash)))

export const usePlace = (): Place => useStore(place)

/** `href(['topics', name], { q: 'late' })`, for links and `navigate`. */
export function href(segments: readonly (string | number)[], query: Query = {}): string {
  return `#/${segments.map(encodeURIComponent).join('/')}${queryText(query)}`
}

export function navigate(target: string, { replace = false } = {}): void {
  try {
    history[replace ? 'replaceState' : 'pushState'](null, '', target)
  } catch {
    // Safari limits how often the URL may change, and a held key exceeds that. The next change updates it.
  }
  place.set(parse(target))
}

/** Changes some parameters and keeps the others. Only with `push` does the Back button undo it. */
export function setQuery(changes: Query, { push = false } = {}): void {
  const { segments, query } = place.value
  navigate(href(segments, { ...Object.fromEntries(query), ...changes }), { replace: !push })
}

/** Like `useState`, but kept in the URL. The fallback is not written there. */
export function useParam(name: string, fallback = ''): [string, (value: string) => void] {
  const value = usePlace().query.get(name) ?? fallback
  return [value, next => setQuery({ [name]: next === fallback ? null : next })]
}

/** With its question mark, or empty. */
export function queryText(query: Query): string {
  const given = Object.entries(query).filter(([, value]) => value != null && value !== '' && value !== false)
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString()
  return text === '' ? '' : `?${text}`
}

/** Matches a pattern such as `/topics/:name/:tab?`; null if it does not fit. */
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
