/** Matches requests against the route table with find-my-way. */
import findMyWay, { type HTTPMethod } from 'find-my-way'
import type { Query } from './paging.ts'
import type { FixedRoute, FoundRoute, PathParams, ReadRoute, Routes } from './route.ts'

export interface FoundRead {
  readonly route: ReadRoute | FixedRoute
  /** As in `/api/v1/topics/:name`. */
  readonly path: string
  readonly params: PathParams
  readonly query: Query
}

/** No request has a longer path, so the router refuses no name for its length. */
const pathBytesMax = 16 * 1024

/** In the order of the Allow header. */
const writeMethods = ['POST', 'PUT', 'PATCH', 'DELETE'] as const

/** find-my-way requires handlers, but this class only looks routes up. */
const unused = () => {}

export class Router {
  readonly #router = findMyWay({ maxParamLength: pathBytesMax, onBadUrl: unused })

  constructor(routes: Routes) {
    for (const [key, route] of Object.entries(routes)) {
      const [method, path] = key.split(' ') as [HTTPMethod, string]
      if (!('isHealthCheck' in route)) this.#router.on(method, path, unused, { key, path, route })
    }
  }

  /** The route of a GET or HEAD. `malformed`: the path is not percent-encoded UTF-8. */
  findRead(url: string): FoundRead | 'malformed' | null {
    const found = this.#router.find('GET', url)
    if (found === null) return null
    return found.store === null ? 'malformed' : { ...found.store, params: found.params, query: found.searchParams }
  }

  /** The routes at a path that change something, by method. */
  writesAt(path: string): ReadonlyMap<string, FoundRoute> {
    const writes = new Map<string, FoundRoute>()
    for (const method of writeMethods) {
      const found = this.#findUndecoded(method, path)
      if (found !== null) writes.set(method, { key: found.store.key, route: found.store.route, params: found.params })
    }
    return writes
  }

  hasReadAt(path: string): boolean {
    return this.#findUndecoded('GET', path) !== null
  }

  /**
   * The broker decodes the names in a write's path only after it has authenticated the client. The escapes here cancel the router's
   * own decoding. An empty name matches nothing.
   */
  #findUndecoded(method: HTTPMethod, path: string) {
    const found = this.#router.find(method, path.replace(/[%#]/g, encodeURIComponent))
    return found === null || Object.values(found.params).includes('') ? null : found
  }
}
