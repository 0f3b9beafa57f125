/** The routes that a node has even if the console is off, besides those of `api.ts` and of queues. */
import { apiRoutes } from '../api.ts'
import type { ReadRoutes } from '../read-route.ts'
import type { WriteRoutes } from '../writes/route.ts'

export const reads: ReadRoutes = {
  '/api/v1/openapi.json': {
    rule: { open: 'it is the same for every node' },
    isPublic: true,
    run: async () => (await import('./described.ts')).openApi,
  },
}

export const readPaths = Object.keys({ ...apiRoutes, ...reads })
export const writes: WriteRoutes = {}
