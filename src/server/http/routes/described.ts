/** The OpenAPI description of all routes, by subject. It is loaded only when a client requests it. */
import { clusterOperations } from '../cluster/described.ts'
import { openApiDocument } from '../openapi/document.ts'
import { topicOperations } from '../topics/described.ts'

export const openApi = openApiDocument({ Cluster: clusterOperations, 'Topics and groups': topicOperations })
