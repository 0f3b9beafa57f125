/**
 * The table of all HTTP routes, from which both the router and the OpenAPI file are built. Routes are grouped by
 * subject, and each subject is an OpenAPI tag.
 */
import type { Routes } from '../route.ts'
import { queueRoutes } from '../writes/queue-routes.ts'
import { listingRoutes, nodeRoutes } from './basic.ts'
import { openApiDocument } from './openapi.ts'

const basicSubjects = {
  Node: nodeRoutes(openApi),
  Listings: listingRoutes,
  Queues: queueRoutes,
}

async function loadSubjects(hasConsole: boolean): Promise<Readonly<Record<string, Routes>>> {
  return hasConsole ? { ...basicSubjects, ...(await import('./console.ts')).consoleSubjects } : basicSubjects
}

export async function loadRoutes(hasConsole: boolean): Promise<Routes> {
  return Object.assign({}, ...Object.values(await loadSubjects(hasConsole)))
}

let document: Readonly<Record<string, unknown>> | null = null

/** Describes all routes, also on a node whose console is off. */
export async function openApi(): Promise<Readonly<Record<string, unknown>>> {
  const subjects = await loadSubjects(true)
  document ??= openApiDocument(subjects)
  return document
}
