/** Finds the partitions that a request is about, and fails some of them while the broker handles the others. */
import { noTopicId, type TopicId } from '../base/ids.ts'
import { emptyRope, sliceRope } from '../base/rope.ts'
import { bodyOf, type Call, handleWith, type Intercept, type Verdict } from '../broker/request/intercept.ts'
import { apis } from '../wire/api-keys.ts'
import { EncodedArray } from '../wire/encoded-array.ts'
import { decodeResponse, encodeResponse } from '../wire/exchange.ts'
import { frameLengthBytes } from '../wire/frame.ts'
import { type KafkaErrorName, kafkaErrors } from '../wire/kafka-errors.ts'
import { ProtocolError } from '../wire/protocol-error.ts'

/** The topic is undefined for an unknown id, and the partition for a request about whole topics. */
export type Matches = (topic: string | undefined, partition: number | undefined) => boolean

type Fields = Readonly<Record<string, unknown>>

/** A partition or a whole topic, as a request identifies it. */
interface Place {
  readonly name: string
  readonly topicId: TopicId
  readonly partition?: number
  /** Only for a request about several groups. */
  readonly groupId?: unknown
}

/** The field of a message that lists the topics, and the field of a topic that lists its partitions. */
type Path = readonly [topics: string, partitions?: string]

interface Layout {
  readonly request: Path
  readonly response: Path
  /** The fields that a failed partition or topic needs in the response, besides its name and its error. */
  readonly failed?: Fields
}

const usual: Path = ['topics', 'partitions']
const inResponses: Path = ['responses', 'partitions']

const layouts: Readonly<Record<string, Layout>> = {
  Produce: {
    request: ['topicData', 'partitionData'],
    response: ['responses', 'partitionResponses'],
    failed: { baseOffset: -1 },
  },
  Fetch: { request: usual, response: inResponses, failed: { highWatermark: -1, records: emptyRope } },
  ShareFetch: { request: usual, response: inResponses },
  ShareAcknowledge: { request: usual, response: inResponses },
  ListOffsets: { request: usual, response: usual },
  OffsetForLeaderEpoch: { request: usual, response: usual },
  OffsetCommit: { request: usual, response: usual },
  TxnOffsetCommit: { request: usual, response: usual },
  OffsetDelete: { request: usual, response: usual },
  OffsetFetch: {
    request: ['topics', 'partitionIndexes'],
    response: usual,
    failed: { committedOffset: -1, metadata: '' },
  },
  AddPartitionsToTxn: {
    request: ['v3AndBelowTopics', 'partitions'],
    response: ['resultsByTopicV3AndBelow', 'resultsByPartition'],
  },
  DeleteRecords: { request: usual, response: usual, failed: { lowWatermark: -1 } },
  Metadata: { request: ['topics'], response: ['topics'], failed: { partitions: [] } },
  CreateTopics: { request: ['topics'], response: ['topics'], failed: { errorMessage: null } },
  CreatePartitions: { request: ['topics'], response: ['results'] },
  DeleteTopics: { request: ['topics'], response: ['responses'] },
}

/** Whether a fault for this API can be limited to a topic, or to a partition. */
export const canLimit = (api: string, to: 'topic' | 'partition'): boolean =>
  layouts[api]?.request[to === 'topic' ? 0 : 1] !== undefined

/** Whether the request is about a matching partition or topic. */
export const isAbout = (call: Call, matches: Matches): boolean => placesOf(call).some(matcherOf(call, matches))

/** The verdict that fails the matching partitions. `others` may change how the rest of the request is handled. */
export function failMatching(
  call: Call,
  matches: Matches,
  error: Exclude<KafkaErrorName, 'NONE'>,
  others: Intercept,
): Verdict {
  const { api, context } = call
  const layout = layouts[api.name] as Layout
  const isMatch = matcherOf(call, matches)
  const places = placesOf(call)
  const failing = places.filter(isMatch)
  // A session has no error for one partition. A write without partitions would be refused, or begin a transaction.
  const isWrite = api === apis.produce || api === apis.addPartitionsToTxn
  if (error.includes('_SESSION_') || (isWrite && failing.length === places.length)) return { do: 'answer', error }
  const handle = (changes: Partial<Call>) => {
    const rest = { ...call, ...changes }
    return handleWith(others(rest), rest)
  }
  // As in Kafka, a fetch with an error does not wait. Its session must still learn of all its partitions.
  const atOnce = { ...(call.body as Fields), maxWaitMs: 0 }
  const run = async () => {
    if (api === apis.shareFetch || api === apis.shareAcknowledge) {
      const injectedError = (topicId: TopicId, partition: number) =>
        isMatch({ name: '', topicId, partition }) ? error : undefined
      return handle({ body: atOnce, context: { ...context, injectedError } })
    }
    const body = api === apis.fetch ? atOnce : without(call.body as Fields, layout.request, isMatch)
    const handled = await handle({ body })
    if (handled === null) throw new ProtocolError(`acks=0 cannot report the injected error ${error}`)
    const response = readable(call, handled as Fields)
    const failIn = (part: Fields) => {
      const own = failing.filter(({ groupId }) => groupId === part['groupId'])
      return part['errorCode'] ? part : withFailed(without(part, layout.response, isMatch), layout, own, error)
    }
    return 'groups' in response ? { groups: listIn(response, 'groups').map(failIn) } : failIn(response)
  }
  return { do: 'wrap', run }
}

function matcherOf({ context }: Call, matches: Matches): (place: Place) => boolean {
  return ({ name, topicId, partition }) =>
    matches(topicId === noTopicId ? name : context.deps.storage.topicById(topicId)?.name, partition)
}

/** The partitions or topics that the request names, and those that its session adds. */
function placesOf(call: Call): Place[] {
  const path = layouts[call.api.name]?.request
  if (path === undefined) return []
  const body = call.body as Fields
  const all = [
    ...placesIn(body, path),
    ...placesIn(body, ['topicNames']),
    ...listIn(body, 'groups').flatMap(group =>
      placesIn(group, path).map(one => ({ ...one, groupId: group['groupId'] })),
    ),
    ...sessionOf(call),
  ]
  const keyOf = ({ name, topicId, partition, groupId }: Place) => `${name} ${topicId} ${partition} ${groupId}`
  const unique = new Map(all.map(place => [keyOf(place), place]))
  for (const place of placesIn(body, ['forgottenTopicsData', 'partitions'])) unique.delete(keyOf(place))
  return [...unique.values()]
}

function sessionOf(call: Call): Place[] {
  const { fetchSessions, shareSessions } = call.context.deps
  const fetch = bodyOf(call, apis.fetch)
  const share = bodyOf(call, apis.shareFetch)
  const kept = [
    ...(fetch !== null && fetch.sessionEpoch > 0 ? fetchSessions.partitionsOf(fetch.sessionId) : []),
    ...(share !== null && share.shareSessionEpoch > 0
      ? shareSessions.partitionsOf({ groupId: share.groupId ?? '', memberId: share.memberId ?? '' })
      : []),
  ]
  return kept.map(one => ({ ...topicOf(one), partition: one.partition }))
}

function placesIn(message: Fields, [topics, partitions]: Path): Place[] {
  return listIn(message, topics).flatMap(topic =>
    partitions === undefined ? topicOf(topic) : listIn(topic, partitions).map(one => partitionOf(topic, one)),
  )
}

/** The message without the matching partitions or topics. */
function without(message: Fields, [topics, partitions]: Path, isMatch: (place: Place) => boolean): Fields {
  const rest = (field: string) =>
    listIn(message, field).flatMap(topic => {
      if (partitions === undefined) return isMatch(topicOf(topic)) ? [] : [topic]
      const kept = listIn(topic, partitions).filter(one => !isMatch(partitionOf(topic, one)))
      return kept.length === 0 ? [] : [{ ...topic, [partitions]: kept }]
    })
  return { ...message, [topics]: rest(topics), ...('topicNames' in message && { topicNames: rest('topicNames') }) }
}

/** Adds the failed places to a response. Each row has all the names that Kafka's messages use for its fields. */
function withFailed(response: Fields, layout: Layout, places: readonly Place[], error: KafkaErrorName): Fields {
  const [topics, partitions] = layout.response
  const failed = { ...layout.failed, errorCode: kafkaErrors[error], partitionErrorCode: kafkaErrors[error] }
  const rows = listIn(response, topics).map(topic => ({ ...topic }))
  for (const { name, topicId, partition } of places) {
    const topic = { name, topic: name, topicId }
    if (partitions === undefined) {
      rows.push({ ...topic, ...failed })
      continue
    }
    const isSame = (other: Place) => (topicId === noTopicId ? other.name === name : other.topicId === topicId)
    const row = rows.find(one => isSame(topicOf(one))) ?? rows[rows.push(topic) - 1]!
    row[partitions] = [
      ...listIn(row, partitions),
      { index: partition, partitionIndex: partition, partition, ...failed },
    ]
  }
  return { ...response, [topics]: rows }
}

/** A handler returns a long list of topics already encoded. */
function readable({ api, version }: Call, response: Fields): Fields {
  if (!(response['topics'] instanceof EncodedArray)) return response
  const frame = encodeResponse(api, version, 0, response)
  return decodeResponse(api, version, sliceRope(frame, frameLengthBytes, frame.length)).body as Fields
}

const listIn = (message: Fields, field: string) => (message[field] ?? []) as readonly Fields[]

/** Some messages list a topic only by its name, or a partition only by its index. */
function topicOf(entry: object | string): Place {
  const { name, topic, topicId = noTopicId } = typeof entry === 'string' ? { name: entry } : Object(entry)
  return { name: name ?? topic ?? '', topicId }
}

function partitionOf(topic: Fields, entry: Fields | number): Place {
  const index = typeof entry === 'number' ? entry : (entry['index'] ?? entry['partitionIndex'] ?? entry['partition'])
  return { ...topicOf(topic), partition: index as number }
}
