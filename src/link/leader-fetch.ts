/** One fetch from a leader, and from the replicas that it names to read from (KIP-392). */
import { apis } from '../wire/api-keys.ts'
import type { Body, Draft } from '../wire/messages/schema.ts'
import type { RemoteCluster } from './remote-cluster.ts'

type Request = Draft<typeof apis.fetch.request>
type Response = Body<typeof apis.fetch.response>
type Topic = { readonly topic?: string | undefined; readonly topicId?: string | undefined }

/** Returns null if a quota has held back the records. Its time has then passed. Rejects with a `LinkError`. */
export async function fetchFrom(
  cluster: RemoteCluster,
  leaderId: number,
  request: Request,
  hasIds: boolean,
): Promise<Response | null> {
  const ask = (nodeId: number, body: Request) => cluster.ask(nodeId, apis.fetch, body, hasIds ? 13 : 12)
  let response = await ask(leaderId, request)
  if (isThrottled(response)) return null
  const parts = response.responses.flatMap(({ partitions }) => partitions)
  for (const replica of new Set(parts.map(part => part.preferredReadReplica).filter(nodeId => nodeId >= 0))) {
    const topics = request.topics.map(topic => ({
      ...topic,
      partitions: topic.partitions.filter(
        one => partOf(response, topic, one.partition)?.preferredReadReplica === replica,
      ),
    }))
    const served = await ask(replica, { ...request, maxWaitMs: 0, topics })
    if (isThrottled(served)) return null
    const responses = response.responses.map(topic => ({
      ...topic,
      partitions: topic.partitions.map(part => {
        const other = partOf(served, topic, part.partitionIndex)
        // A replica learns of the partition's end later than its leader.
        return other ? { ...other, highWatermark: Math.max(other.highWatermark, part.highWatermark) } : part
      }),
    }))
    response = { ...response, responses }
  }
  return response
}

const isThrottled = ({ errorCode, throttleTimeMs, responses }: Response) =>
  errorCode === 0 && throttleTimeMs > 0 && responses.length === 0

/** A response has either the topic's name or its id. */
function partOf({ responses }: Response, wanted: Topic, partition: number) {
  const found = responses.find(({ topic, topicId }) =>
    topic === '' ? topicId === wanted.topicId : topic === wanted.topic,
  )
  return found?.partitions.find(({ partitionIndex }) => partitionIndex === partition)
}
