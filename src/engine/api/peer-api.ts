/**
 * tidelog's internal APIs, for which Kafka has no equivalent: requests between nodes, and requests of the command line
 * (`sweepStore`, backups). They are dispatched like any other request, but are hidden from clients.
 */

import type { NodeId } from '../../base/ids.ts'
import type { Api } from '../../wire/api-keys.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'

/** API keys, far from those that Kafka assigns. */
export const peerKeys = {
  take: 20_000,
  settle: 20_001,
  leave: 20_002,
  facts: 20_003,
  viewGroup: 20_004,
  readCopy: 20_005,
  findInCopy: 20_006,
  transactionsInCopy: 20_007,
  transactionOutcomes: 20_008,
  stagePiece: 20_009,
  vouchForCopy: 20_010,
  sweepStore: 20_011,
  beginBackup: 20_012,
  listBackup: 20_013,
  readBackup: 20_014,
  endBackup: 20_015,
  orderUploads: 20_016,
  recoverCluster: 20_017,
  surveySurvivor: 20_018,
  giveUp: 20_025,
  readSeal: 20_026,
  rollSegment: 20_027,
  nodeHealth: 20_028,
  changeNode: 20_036,
  listNodes: 20_040,
  deliver: 20_054,
  relayedAppend: 20_055,
  relayedRead: 20_056,
  clientRack: 20_057,
  envelope: 20_058,
  replicateTopic: 20_060,
  lockQueueRecords: 20_074,
  watchQueues: 20_075,
  acknowledgeReceipts: 20_076,
  describeQueues: 20_077,
  retryQueueRecords: 20_078,
  handOverQueues: 20_079,
  cancelJobs: 20_080,
  listJobs: 20_081,
  claimQueue: 20_082,
  readQueue: 20_083,
  writeQueues: 20_084,
  summarizeQueues: 20_085,
  fenceQueues: 20_086,
  permitDeliveries: 20_087,
  learnQueueConfigs: 20_088,
  readDeadLetter: 20_089,
  countQueues: 20_100,
  retryDeadLetters: 20_101,
  queueTrouble: 20_102,
  pauseQueue: 20_103,
  cancelJob: 20_104,
  retryDeadJob: 20_105,
  listQueueJobs: 20_106,
  nearOffset: 20_112,
  topicActivity: 20_120,
  history: 20_121,
  partitionEnds: 20_122,
  nodeFacts: 20_123,
  nodeEvents: 20_124,
  storeUse: 20_125,
  exchangeSessions: 20_126,
  appendOnce: 20_140,
  findAdded: 20_141,
  transactionFates: 20_150,
  changeSchedule: 20_160,
  readSchedules: 20_161,
  appendTick: 20_162,
  listSchedules: 20_163,
  removeSchedule: 20_164,
  linkTopics: 20_200,
  copyBatches: 20_201,
  copyOffsets: 20_202,
  describeLinks: 20_203,
  promoteTopic: 20_204,
  finishCopy: 20_205,
  changeTenant: 20_230,
  describeTenants: 20_231,
  schemaRegistry: 20_240,
} as const

export function peerTable(name: keyof typeof peerKeys) {
  return { apiKey: peerKeys[name], versions: [0, 0], flexibleSince: 0 } as const
}

export function peerApi<Request extends Api['request'], Response extends Api['response']>(
  name: string,
  request: Request,
  response: Response,
): Api<Request, Response> {
  const { apiKey: key, versions, flexibleSince } = request
  return { key, name, request, response, versions, advertised: versions, flexibleSince }
}

/** Sends a request to another node, without retries. Returns null if the node does not respond in time. */
export type AskNode = <A extends Api>(
  nodeId: NodeId,
  api: A,
  body: Draft<A['request']>,
  waitMs: number,
) => Promise<Body<A['response']> | null>
