/** The requests that the client sends, with the versions that it can use. Apache Kafka 2.4 has all the lowest ones. */
import { type Api, apis } from '../../../wire/api-keys.ts'

export interface Request<A extends Api = Api> {
  readonly api: A
  readonly min: number
  readonly max: number
  /** Sends `max` whatever ApiVersions lists. tidelog does not list its own APIs. */
  readonly isUnlisted?: boolean
}

const request = <A extends Api>(api: A, min: number, max: number): Request<A> => ({ api, min, max })

/** The highest versions still name topics, where later ones have ids. */
export const requests = {
  apiVersions: request(apis.apiVersions, 0, 0),
  saslHandshake: request(apis.saslHandshake, 1, 1),
  saslAuthenticate: request(apis.saslAuthenticate, 0, 2),
  metadata: request(apis.metadata, 4, 12),
  createTopics: request(apis.createTopics, 4, 7),
  deleteTopics: request(apis.deleteTopics, 1, 5),
  initProducerId: request(apis.initProducerId, 0, 4),
  produce: request(apis.produce, 3, 9),
  fetch: request(apis.fetch, 4, 12),
  listOffsets: request(apis.listOffsets, 2, 7),
  offsetForLeaderEpoch: request(apis.offsetForLeaderEpoch, 2, 4),
  findCoordinator: request(apis.findCoordinator, 1, 3),
  joinGroup: request(apis.joinGroup, 5, 9),
  syncGroup: request(apis.syncGroup, 3, 5),
  heartbeat: request(apis.heartbeat, 3, 4),
  leaveGroup: request(apis.leaveGroup, 3, 5),
  describeGroups: request(apis.describeGroups, 0, 5),
  offsetCommit: request(apis.offsetCommit, 7, 9),
  offsetFetch: request(apis.offsetFetch, 5, 7),
  // Kafka 4.0.
  consumerGroupHeartbeat: request(apis.consumerGroupHeartbeat, 1, 1),
  consumerGroupDescribe: request(apis.consumerGroupDescribe, 0, 1),
  // Kafka 2.5. These versions keep `transaction.version` 1, in which the client adds the partitions.
  initTransactions: request(apis.initProducerId, 3, 4),
  addPartitionsToTxn: request(apis.addPartitionsToTxn, 1, 3),
  addOffsetsToTxn: request(apis.addOffsetsToTxn, 1, 3),
  txnOffsetCommit: request(apis.txnOffsetCommit, 3, 3),
  endTxn: request(apis.endTxn, 1, 3),
} as const

/** The versions of a request that the `Router` makes. */
export const routedRequest = <A extends Api>(api: A) =>
  Object.values<Request>(requests).find(one => one.api === api) as Request<A>

/** Groups items into the list of topics that most requests have. */
export function byTopic<Item, Part, Topic>(
  items: Iterable<Item & { readonly topic: string }>,
  part: (item: Item) => Part,
  topic: (name: string, parts: Part[]) => Topic,
): Topic[] {
  const topics = new Map<string, Part[]>()
  for (const item of items) {
    const parts = topics.get(item.topic)
    if (parts === undefined) topics.set(item.topic, [part(item)])
    else parts.push(part(item))
  }
  return Array.from(topics, ([name, parts]) => topic(name, parts))
}

/** Indexes the partitions of a response. A broker may list them in any order, and a faulty one may leave some out. */
export function indexed<Topic, Part>(
  topics: readonly Topic[],
  split: (topic: Topic) => readonly [name: string, parts: readonly Part[]],
  indexOf: (part: Part) => number,
): (wanted: { readonly topic: string; readonly partition: number }) => Part | undefined {
  const found = new Map<string, Map<number, Part>>()
  for (const topic of topics) {
    const [name, parts] = split(topic)
    // Kafka repeats a topic in a Fetch response if the request did.
    const partitions = found.get(name) ?? new Map<number, Part>()
    for (const part of parts) partitions.set(indexOf(part), part)
    found.set(name, partitions)
  }
  return ({ topic, partition }) => found.get(topic)?.get(partition)
}
