/**
 * Forwards the small requests that clients send to a partition's leader, such as ListOffsets. The normal handler runs
 * first and checks the ACLs. If it returns a not-leader error for a partition that this node serves on the leader's
 * behalf, the request goes to the leader, whose result replaces that error.
 */

import type { NodeId } from '../../base/ids.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { auditResult } from '../request/audit.ts'
import { ClientZoneView } from '../request/client-zone.ts'
import type { RequestContext } from '../request/context.ts'
import type { Handler, HandlerResponse } from '../request/handler.ts'
import { hasRemoteLeader, sharedListenerOf } from '../request/nodes.ts'
import { waitMsWithin } from '../request/timeouts.ts'
import type { LateRequests } from './late-requests.ts'

/** A partition in a forwarded request or response. The four forwarded APIs differ only in the names of these fields. */
interface PartitionItem {
  readonly lowWatermark?: number
  readonly partitionIndex?: number
  readonly partition?: number
  readonly errorCode?: number
}

interface TopicItem {
  readonly name?: string
  readonly topic?: string
  readonly partitions?: readonly PartitionItem[]
  readonly partitionIndexes?: readonly number[]
}

interface Lookup {
  readonly topics: readonly TopicItem[]
}

const notLeader: ReadonlySet<number | undefined> = new Set([
  kafkaErrors.NOT_LEADER_OR_FOLLOWER,
  kafkaErrors.FENCED_LEADER_EPOCH,
  kafkaErrors.UNKNOWN_LEADER_EPOCH,
])
const waitMsMax = 10_000

const nameOf = ({ name, topic }: TopicItem) => name ?? topic ?? ''
const indexOf = ({ partitionIndex, partition }: PartitionItem) => partitionIndex ?? partition ?? -1
const keyOf = (topic: TopicItem, index: number) => `${index} ${nameOf(topic)}`

export function relayedLookup(
  plain: Handler,
  forwarder: Pick<RequestForwarder, 'askNode'>,
  late: LateRequests,
): Handler {
  async function relay(
    request: Lookup,
    own: Lookup,
    view: ClientZoneView | null,
    context: RequestContext,
  ): Promise<Lookup> {
    const isRelayed = (one: PartitionApi) => view?.isRelayedHere(one) ?? hasRemoteLeader(context.deps.storage, one)
    const writers = new Map<string, NodeId>()
    for (const topic of own.topics) {
      for (const item of topic.partitions ?? []) {
        const partition = context.deps.storage.topicByName(nameOf(topic))?.partitions[indexOf(item)]
        if (partition === undefined || !notLeader.has(item.errorCode) || !isRelayed(partition)) continue
        writers.set(keyOf(topic, partition.index), partition.leader)
      }
    }
    // A late DeleteRecords up to the end of the log would delete records that were written since.
    if (plain.api === apis.deleteRecords && writers.size > 0) {
      late.closeAfterOutage(context)
      if (!context.deps.storage.isLeased) return own
    }
    const told = new Map<string, PartitionItem>()
    const ask = async (writer: NodeId) => {
      const part = only(request, key => writers.get(key) === writer)
      const response = await forwarder.askNode(
        writer,
        plain.api,
        part,
        waitMsWithin(context, waitMsMax),
        context.version,
      )
      for (const topic of (response as Lookup | null)?.topics ?? []) {
        for (const item of topic.partitions ?? []) told.set(keyOf(topic, indexOf(item)), item)
      }
    }
    await Promise.all([...new Set(writers.values())].map(ask))
    // Audit DeleteRecords on this node, because the leader does not learn who the client is.
    for (const key of plain.api === apis.deleteRecords ? writers.keys() : []) {
      const [index, topic = ''] = key.split(' ')
      const { errorCode = kafkaErrors.REQUEST_TIMED_OUT, lowWatermark: start = -1 } = told.get(key) ?? {}
      const event = { event: 'records deleted', topic, partition: Number(index), records: null, start } as const
      auditResult(context, event, kafkaErrorName(errorCode))
    }
    const topics = own.topics.map(topic => ({
      ...topic,
      partitions: (topic.partitions ?? []).map(item => told.get(keyOf(topic, indexOf(item))) ?? item),
    }))
    return { ...own, topics }
  }

  return {
    ...plain,
    handle(request, context) {
      const view = ClientZoneView.of(context)
      const own = plain.handle(request, context)
      if (view === null && sharedListenerOf(context) === null) return own
      const relayed = Promise.resolve(own).then(response => relay(request as Lookup, response as Lookup, view, context))
      return relayed as Promise<HandlerResponse<Api>>
    },
  }
}

function only(request: Lookup, isWanted: (key: string) => boolean): Lookup {
  const topics = request.topics.map(topic => ({
    ...topic,
    partitions: (topic.partitions ?? []).filter(item => isWanted(keyOf(topic, indexOf(item)))),
    partitionIndexes: (topic.partitionIndexes ?? []).filter(index => isWanted(keyOf(topic, index))),
  }))
  return { ...request, topics: topics.filter(one => one.partitions.length + one.partitionIndexes.length > 0) }
}
