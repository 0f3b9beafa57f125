/** The routes of `/api/v1` that the console added, by subject. This file is loaded by the first request that may be for one of them. */
import * as access from '../access/routes.ts'
import { apiRoutes } from '../api.ts'
import * as cluster from '../cluster/routes.ts'
import type { ReadRoutes } from '../read-route.ts'
import * as records from '../records/routes.ts'
import * as topics from '../topics/routes.ts'
import type { WriteRoutes } from '../writes/route.ts'
import * as basic from './basic.ts'

const subjects: readonly { readonly reads?: ReadRoutes; readonly writes?: WriteRoutes }[] = [
  basic,
  access,
  records,
  cluster,
  topics,
]

export const reads: ReadRoutes = Object.assign({}, ...subjects.map(subject => subject.reads))
export const readPaths = Object.keys({ ...apiRoutes, ...reads })
export const writes: WriteRoutes = Object.assign({}, ...subjects.map(subject => subject.writes))
