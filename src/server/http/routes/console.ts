/**
 * The `/api/v1` routes that the web console needs, by subject. A node whose console is off loads them only for the
 * OpenAPI file.
 */

import { accessRoutes } from '../access/routes.ts'
import { clusterRoutes } from '../cluster/routes.ts'
import { checkRoute } from '../records/check-route.ts'
import { recordRoutes } from '../records/routes.ts'
import { topicRoutes } from '../topics/routes.ts'
import { subjectRoutes } from './subjects.ts'

export const consoleSubjects = {
  Records: { ...recordRoutes, ...checkRoute },
  Access: accessRoutes,
  Cluster: clusterRoutes,
  'Topics and groups': topicRoutes,
  Schemas: subjectRoutes,
}
