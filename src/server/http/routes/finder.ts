/**
 * Finds the route of a request that may change something. The queue routes are loaded from the start, so that producers
 * and workers never wait for code to load. The others are loaded by the first request that could match one.
 */

import { BoundedMap } from '../../../base/bounded-map.ts'
import { isRegistryPath } from '../problem.ts'
import type { FoundRoute, WriteRoute } from '../route.ts'
import type { Router } from '../router.ts'
import type { WritePath, WritePaths } from '../server.ts'
import { queueRoutes } from '../writes/queue-routes.ts'

const recentMax = 1_000
const recentCharsMax = 300

export class RouteFinder implements WritePaths {
  readonly #hasConsole: boolean
  readonly #recent = new BoundedMap<string, FoundRoute>(recentMax)
  /** Null until the routes are loaded. */
  #router: Router | null = null

  constructor(hasConsole: boolean) {
    this.#hasConsole = hasConsole
  }

  /** Loads the router and all routes. After a failure, the next call tries again. */
  async load(): Promise<Router> {
    const [{ Router }, { loadRoutes }] = await Promise.all([import('../router.ts'), import('./all.ts')])
    const routes = await loadRoutes(this.#hasConsole)
    this.#router ??= new Router(routes)
    return this.#router
  }

  queueRouteAt(path: string): FoundRoute | null {
    const known = this.#recent.get(path)
    if (known !== undefined) return known
    const found = queuePathAt(`/${path}`)?.found ?? null
    if (found !== null && path.length <= recentCharsMax) this.#recent.set(path, found)
    return found
  }

  at(method: string, path: string): WritePath | null | Promise<WritePath | null> {
    if (!path.startsWith('/api/v1/')) {
      if (!isRegistryPath(path) || isReading(method)) return null
      return loadRegistry().then(router => writePathAt(router, method, path))
    }
    const queuePath = queuePathAt(path)
    if (queuePath !== null && method === 'POST') return queuePath
    if (queuePath === null && isReading(method)) return null
    if (this.#router !== null) return writePathAt(this.#router, method, path)
    return this.load().then(router => writePathAt(router, method, path))
  }
}

let registryRouter: Router | undefined

/** The schema registry has a router of its own, so that only its clients load it. */
export async function loadRegistry(): Promise<Router> {
  const [{ Router }, { registryRoutes }] = await Promise.all([import('../router.ts'), import('./registry.ts')])
  registryRouter ??= new Router(registryRoutes, true)
  return registryRouter
}

let catalogRouter: Router | undefined

/** The Iceberg catalog has a router of its own, so that only its clients load it. */
export async function loadCatalog(): Promise<Router> {
  const [{ Router }, { catalogRoutes }] = await Promise.all([import('../router.ts'), import('./catalog.ts')])
  catalogRouter ??= new Router(catalogRoutes, true)
  return catalogRouter
}

const isReading = (method: string) => method === 'GET' || method === 'HEAD'

const earlyRoutes: ReadonlyMap<string, WriteRoute> = new Map(Object.entries(queueRoutes))

/** The paths of all queue routes have this one form, so finding them needs no router. */
function queuePathAt(path: string): WritePath | null {
  const [, collection, name, verb] = /^\/api\/v1\/(\w+)\/([^/]+)\/(\w+)$/.exec(path) ?? []
  const key = `POST /api/v1/${collection}/:name/${verb}`
  const route = earlyRoutes.get(key)
  return route === undefined ? null : { allow: 'POST, OPTIONS', found: { route, key, params: { name }, kind: 'queue' } }
}

function writePathAt(router: Router, method: string, path: string): WritePath | null {
  const writes = router.writesAt(path)
  const isRead = router.hasReadAt(path)
  if (writes.size === 0 || (isRead && isReading(method))) return null
  const allow = [...(isRead ? ['GET', 'HEAD'] : []), ...writes.keys(), 'OPTIONS'].join(', ')
  const found = writes.get(method)
  if (found === undefined) return { allow, found: null }
  const isPreview = found.route.action === null || found.route.isAboutSession
  return { allow, found: { ...found, kind: isPreview ? 'preview' : found.route.isOfProducers ? 'queue' : 'change' } }
}
