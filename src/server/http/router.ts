/** Matches requests against the route table with find-my-way. */
import findMyWay, { type HTTPMethod } from 'find-my-way'
import type { Query } from './paging.ts'
import type { FixedRoute, FoundRoute, PathParams, ReadRoute, Routes, WriteRoute } from './route.ts'

export interface FoundRead {
  readonly route: ReadRoute | FixedRoute
  /** The route's path pattern, as in `/api/v1/topics/:name`. */
  readonly path: string
  readonly params: PathParams
  readonly query: Query
}

/**
 * The router's limit on a path parameter. It equals the limit on request headers, so the router never rejects a name
 * for its length.
 */
const pathBytesMax = 16 * 1024

/** The methods that change something, in the order of the Allow header. */
const writeMethods = ['POST', 'PUT', 'PATCH', 'DELETE'] as const

/** find-my-way requires handlers, but this class only looks routes up. */
const unused = () => {}

export class Router {
  readonly #router

  /** With `ignoresSlashes`, a path also matches with a doubled slash, or with one at its end. */
  constructor(routes: Routes | Readonly<Record<string, ReadRoute | WriteRoute>>, ignoresSlashes = false) {
    const slashes = { ignoreTrailingSlash: ignoresSlashes, ignoreDuplicateSlashes: ignoresSlashes }
    this.#router = findMyWay({ maxParamLength: pathBytesMax, onBadUrl: unused, ...slashes })
    for (const [key, route] of Object.entries(routes)) {
      const [method, path] = key.split(' ') as [HTTPMethod, string]
      if (!('isHealthCheck' in route)) this.#router.on(method, path, unused, { key, path, route })
    }
  }

  /**
   * Finds the route of a GET or HEAD request. Returns `malformed` if the path is not percent-encoded UTF-8, and null if
   * no route matches.
   */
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
   * Finds a route without decoding its path parameters, because for a write the broker decodes them only after
   * authentication. Escaping the path cancels the router's own decoding. An empty parameter matches nothing.
   */
  #findUndecoded(method: HTTPMethod, path: string) {
    const found = this.#router.find(method, path.replace(/[%#]/g, encodeURIComponent))
    return found === null || Object.values(found.params).includes('') ? null : found
  }
}
