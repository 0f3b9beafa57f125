/** The handlers of the requests in `messages.ts`. They check the ACLs, and pass each partition on to its leader. */
import { type NodeId, noTopicId } from '../../base/ids.ts'
import { accessRules, permits, topicRules } from '../../broker/access/api-permissions.ts'
import { audit } from '../../broker/request/audit.ts'
import { peerConnection, type RequestContext } from '../../broker/request/context.ts'
import { findTopic } from '../../broker/request/find-partition.ts'
import { type Handler, handler } from '../../broker/request/handler.ts'
import { atNodes } from '../../engine/api/at-nodes.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { copyOffsetsHandler } from './group-offsets.ts'
import { linkTopicsHandler } from './linked-topics.ts'
import {
  type CopyRequest,
  type CopyResult,
  copyBatchesApi,
  describeLinksApi,
  failure,
  finishCopyApi,
  promoteTopicApi,
} from './messages.ts'
import type { NodeLinks } from './node-links.ts'

const copyMsMax = 10_000
const forwardingMsMax = 2000
const promoteMsMax = 10_000
/** Copied batches may be transaction markers, and ignore the topic's limits, so WRITE alone is not enough. */
const alter = accessRules.createPartitions
const noController = failure('REQUEST_TIMED_OUT', 'the controller cannot be reached')

export const linkHandlers = (links: NodeLinks): Handler[] => [
  linkTopicsHandler,
  copyBatchesHandler(links),
  copyOffsetsHandler(),
  describeLinksHandler(links),
  promoteTopicHandler(links),
  finishCopyHandler(links),
]

function copyBatchesHandler(links: NodeLinks): Handler {
  return handler({
    api: copyBatchesApi,
    topicsOf: ({ partitions }) => partitions.map(({ topicId, partition }) => ({ topicId, partitions: [partition] })),
    async handle({ partitions }, context) {
      const { storage, clock, forwarder } = context.deps
      const untilMs = clock.monotonicMs() + copyMsMax
      const found = new Map(partitions.map(asked => [asked, partitionOf(asked, context)]))
      const storeOf = (asked: CopyRequest) => found.get(asked) as ReturnType<typeof partitionOf>
      let isForwarded = false
      const results = await atNodes<CopyRequest, CopyResult>(partitions, {
        self: storage.nodeId,
        nodeOf(asked): NodeId {
          const store = storeOf(asked)
          return 'errorCode' in store || context.connection === peerConnection ? storage.nodeId : store.leader
        },
        async here(asked) {
          const store = storeOf(asked)
          return 'errorCode' in store ? store : links.partition(store).copy(asked, untilMs)
        },
        async there(nodeId, some) {
          isForwarded = true
          const waitMs = copyMsMax + forwardingMsMax
          return (await forwarder.askNode(nodeId, copyBatchesApi, { partitions: some }, waitMs))?.partitions
        },
        unreachable: failure('LEADER_NOT_AVAILABLE', 'the partition has no leader that responds'),
      })
      // The bytes of a batch that timed out or was forwarded may still be in use.
      if (!isForwarded && results.every(({ errorCode = 0 }) => errorCode === 0)) context.releaseRequest?.()
      return { partitions: results }
    },
    failed: ({ partitions }, error) => ({ partitions: partitions.map(() => failure(error)) }),
  })
}

function partitionOf(asked: CopyRequest, context: RequestContext): PartitionApi | ReturnType<typeof failure> {
  const topic = findTopic(context, accessRules.produce, true, '', asked.topicId)
  if (topic === 'UNKNOWN_TOPIC_ID') return failure(topic, 'the copy has been deleted')
  if (typeof topic === 'string' || !context.deps.access.check(context.principal, alter, topic.name))
    return failure(alter.refusal, 'a link needs ACLs that allow WRITE and ALTER on the topic')
  if (topic.settings.link === undefined) return failure('POLICY_VIOLATION', 'the topic is not linked')
  const full = (asked.records?.length ?? 0) > 0 ? topic.whyFull() : null
  if (full !== null) return failure('POLICY_VIOLATION', full)
  return topic.partitions[asked.partition] ?? failure('UNKNOWN_TOPIC_OR_PARTITION')
}

function describeLinksHandler(links: NodeLinks): Handler {
  return handler({
    api: describeLinksApi,
    async handle({ names }, { deps: { storage, access }, principal, connection }) {
      const isOfPeer = connection === peerConnection
      // `link promote` relies on this: a node that describes a topic as promoted accepts its producers.
      if (!isOfPeer && !(await storage.catchUp())) return { ...noController, topics: [] }
      const named =
        names === null ? storage.topics() : [...new Set(names)].flatMap(one => storage.topicByName(one) ?? [])
      const topics = named.filter(({ name }: Topic) => permits(access, principal, topicRules.describe, name))
      return { topics: isOfPeer ? links.led(topics) : await links.describe(topics) }
    },
    failed: (_request, error) => ({ ...failure(error), topics: [] }),
  })
}

function promoteTopicHandler(links: NodeLinks): Handler {
  return handler({
    api: promoteTopicApi,
    async handle({ name }, context) {
      const { storage, clock } = context.deps
      if (!(await storage.catchUp())) return noController
      const topic = findTopic(context, alter, false, name, noTopicId)
      if (topic === alter.refusal) return failure(topic, 'this needs an ACL that allows ALTER on the topic')
      if (typeof topic === 'string') return failure(topic, 'there is no such topic')
      const { link } = topic.settings
      if (link === undefined) return failure('POLICY_VIOLATION', 'the topic is not linked')
      if (link.state === 'linked') audit(context, { event: 'promotion requested', topic: name })
      if (await links.promote(topic.id, clock.monotonicMs() + promoteMsMax)) return {}
      return failure('REQUEST_TIMED_OUT', 'not every partition has a leader that can commit')
    },
    failed: (_request, error) => failure(error),
  })
}

function finishCopyHandler(links: NodeLinks): Handler {
  return handler({
    api: finishCopyApi,
    async handle({ topicId, partitions }, { deps: { storage } }) {
      if (storage.topicById(topicId)?.settings.link?.state === 'linked') await storage.catchUp()
      const stores = partitions.map(index => storage.topicById(topicId)?.partitions[index])
      const ends = stores.map(store => (store === undefined ? failure('UNKNOWN_TOPIC_ID') : links.finishHere(store)))
      return { partitions: await Promise.all(ends) }
    },
    failed: ({ partitions }, error) => ({ partitions: partitions.map(() => failure(error)) }),
  })
}
