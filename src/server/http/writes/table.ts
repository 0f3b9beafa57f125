/**
 * Finds the route of a request that may change something. The routes of queues are known from the start, so that producers and
 * workers never wait for code to load. The others are loaded by the first request that could be for one.
 */
import type { WritePath, WritePaths } from '../server.ts'
import { queueRoutes } from './queue-routes.ts'
import type { WriteRoute, WriteRoutes } from './route.ts'

export interface LoadedRoutes {
  readonly readPaths: readonly string[]
  readonly writes: WriteRoutes
}

export interface FoundRoute {
  readonly route: WriteRoute
  /** As in `POST /api/v1/groups/:name/retry`. */
  readonly key: string
  /** Still percent-encoded. */
  readonly params: Readonly<Record<string, string>>
}

interface Entry {
  readonly key: string
  readonly method: string
  readonly pattern: RegExp
  readonly route: WriteRoute
}

const queueEntries = entriesOf(queueRoutes)

export class WriteTable implements WritePaths {
  readonly #load: () => Promise<LoadedRoutes>
  #entries = queueEntries
  /** Null until the routes are loaded. */
  #readPatterns: readonly RegExp[] | null = null

  constructor(load: () => Promise<LoadedRoutes>) {
    this.#load = load
  }

  at(method: string, path: string): WritePath | null | Promise<WritePath | null> {
    if (!path.startsWith('/api/v1/')) return null
    const isQueuePath = queueEntries.some(({ pattern }) => pattern.test(path))
    if (isQueuePath && method === 'POST') return queuePath
    if (!isQueuePath && isReading(method)) return null
    return this.#readPatterns === null ? this.#loadAll().then(() => this.#at(method, path)) : this.#at(method, path)
  }

  /** For a request that `at` has found a route for. */
  find(method: string, path: string): FoundRoute | null {
    for (const { key, method: served, pattern, route } of this.#entries) {
      const match = served === method ? pattern.exec(path) : null
      if (match !== null) return { route, key, params: match.groups ?? {} }
    }
    return null
  }

  async #loadAll(): Promise<void> {
    const { readPaths, writes } = await this.#load()
    this.#entries = [...queueEntries, ...entriesOf(writes)]
    this.#readPatterns = readPaths.map(patternOf)
  }

  #at(method: string, path: string): WritePath | null {
    const here = this.#entries.filter(({ pattern }) => pattern.test(path))
    const isRead = this.#readPatterns?.some(pattern => pattern.test(path)) === true
    if (here.length === 0 || (isRead && isReading(method))) return null
    const allow = [...(isRead ? ['GET', 'HEAD'] : []), ...here.map(entry => entry.method), 'OPTIONS'].join(', ')
    const route = here.find(entry => entry.method === method)?.route
    return {
      allow,
      kind: route === undefined ? null : route.action === null || route.isAboutSession ? 'preview' : 'change',
    }
  }
}

const queuePath: WritePath = { allow: 'POST, OPTIONS', kind: 'queue' }

const isReading = (method: string) => method === 'GET' || method === 'HEAD'

function entriesOf(routes: WriteRoutes): readonly Entry[] {
  return Object.entries(routes).map(([key, route]) => {
    const [method = '', path = ''] = key.split(' ')
    return { key, method, pattern: patternOf(path), route }
  })
}

function patternOf(path: string): RegExp {
  return new RegExp(`^${path.replaceAll('.', '\\.').replace(/:(\w+)/g, '(?<$1>[^/]+)')}$`)
}
