/** The OpenAPI description of all routes, by subject. It is loaded only when a client requests it. */

import { accessOperations } from '../access/described.ts'
import { clusterOperations } from '../cluster/described.ts'
import { openApiDocument } from '../openapi/document.ts'
import { recordOperations } from '../records/described.ts'
import { topicOperations } from '../topics/described.ts'
import { listingOperations, nodeOperations, queueOperations } from './basic-described.ts'

export const openApi = openApiDocument({
  Node: nodeOperations,
  Listings: listingOperations,
  Queues: queueOperations,
  Records: recordOperations,
  Access: accessOperations,
  Cluster: clusterOperations,
  'Topics and groups': topicOperations,
})
