/** Lets any node collect the traffic rates, lag history and node events of all nodes. Callers apply the ACLs. */

import type { NodeId, TopicId } from '../../base/ids.ts'
import type { Handler } from '../../broker/request/handler.ts'
import { internalHandler } from '../../broker/request/handler.ts'
import type { GroupCoordinator } from '../../coordinator/groups/coordinator.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'
import type { Engine } from '../../engine/engine.ts'
import type { Clock } from '../../io/clock.ts'
import type { Api } from '../../wire/api-keys.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { historyApi, nodeEventsApi, nodeFactsApi, partitionEndsApi, storeUseApi, topicActivityApi } from './messages.ts'
import type { NodeEvent } from './node-events.ts'
import { NodeMetricsRecorder, type ProcessFacts } from './recorder.ts'
import { sumTraffic } from './ring.ts'

export interface ClusterMetricsCollectorDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly groups: GroupCoordinator
  readonly forwarder: RequestForwarder
  readonly onFault: (error: unknown) => void
}

/** Rates cover the last 10 to 20 seconds. They are null if a live node has not reported its rates. */
export interface TopicActivity {
  readonly recordsInPerSecond: number | null
  readonly bytesInPerSecond: number | null
  readonly bytesOutPerSecond: number | null
  /** Time of the last write, or null if no record is known. After a restart it is the newest record's timestamp. */
  readonly lastWriteMs: number | null
}

export type Reply<A extends Api> = Omit<Body<A['response']>, 'errorCode'>

type Responder<A extends Api> = (
  recorder: NodeMetricsRecorder,
  request: Body<A['request']>,
) => Reply<A> | Promise<Reply<A>>

const responder = <A extends Api>(api: A, respond: Responder<A>) => [api, respond as unknown as Responder<Api>] as const

const responders = new Map<Api, Responder<Api>>([
  responder(topicActivityApi, (recorder, { topicIds }) => recorder.topicActivity(topicIds)),
  responder(historyApi, (recorder, request) => recorder.history(request)),
  responder(partitionEndsApi, (recorder, { partitions }) => recorder.partitionEnds(partitions)),
  responder(nodeFactsApi, recorder => recorder.nodeFacts()),
  responder(nodeEventsApi, recorder => recorder.nodeEvents()),
  responder(storeUseApi, recorder => recorder.storeUse()),
])

const waitMs = 1_000

export class ClusterMetricsCollector {
  readonly #deps: ClusterMetricsCollectorDeps
  #running: { readonly engine: Engine; readonly recorder: NodeMetricsRecorder } | null = null
  #isStopped = false

  constructor(deps: ClusterMetricsCollectorDeps) {
    this.#deps = deps
  }

  /** Starts recording this node's traffic, lag and events. No such data exists until this is called. */
  start(engine: Engine, facts: ProcessFacts): void {
    if (this.#isStopped || this.#running !== null) return
    const recorder = new NodeMetricsRecorder({
      ...this.#deps,
      engine,
      facts,
      askEnds: async (leader, partitions) => (await this.ask(leader, partitionEndsApi, { partitions }))?.ranges ?? null,
    })
    this.#running = { engine, recorder }
  }

  stop(): void {
    this.#isStopped = true
    this.#running?.recorder.stop()
    this.#running = null
  }

  get handlers(): Handler[] {
    return Array.from(responders, ([api, respond]) =>
      internalHandler(api, async request => {
        const recorder = this.#running?.recorder
        if (recorder === undefined) return failureOf(api, 'BROKER_NOT_AVAILABLE')
        return { errorCode: kafkaErrors.NONE, ...(await respond(recorder, request)) }
      }),
    )
  }

  /** The node events that this node has observed, oldest first. */
  get events(): readonly NodeEvent[] {
    return this.#running?.recorder.nodeEvents().events ?? []
  }

  /** This node's recent requests to the object store. Null before `start` is called. */
  get storeUse(): ReturnType<NodeMetricsRecorder['storeUse']> | null {
    return this.#running?.recorder.storeUse() ?? null
  }

  /** Returns the other nodes that are up and connected. */
  peers(): NodeId[] {
    const node = this.#running?.engine.node
    if (node === undefined) return []
    return node.connectedPeers.map(({ nodeId }) => nodeId).filter(nodeId => node.isLive(nodeId))
  }

  /**
   * Sends a request to this node or another. Returns null if the node is unavailable or does not respond within a
   * second.
   */
  async ask<A extends Api>(nodeId: NodeId, api: A, request: Body<A['request']>): Promise<Reply<A> | null> {
    const { storage, forwarder } = this.#deps
    if (this.#running === null) return null
    if (nodeId === storage.nodeId) return (await responders.get(api)?.(this.#running.recorder, request)) as Reply<A>
    if (!this.peers().includes(nodeId)) return null
    const response = await forwarder.askNode(nodeId, api, request as never, waitMs)
    return (response as { errorCode: number } | null)?.errorCode === kafkaErrors.NONE ? response : null
  }

  /** Sends the request to every node of the cluster. The reply is null for nodes that are down. */
  async askAll<A extends Api>(api: A, request: Body<A['request']>): Promise<Map<NodeId, Reply<A> | null>> {
    const asking = this.#deps.storage
      .nodes()
      .map(async ({ nodeId }) => [nodeId, await this.ask(nodeId, api, request)] as const)
    return new Map(await Promise.all(asking))
  }

  async ofTopics(topics: readonly Pick<Topic, 'id'>[]): Promise<Map<TopicId, TopicActivity>> {
    const topicIds = topics.map(({ id }) => id)
    const replies = await this.askAll(topicActivityApi, { topicIds })
    const isComplete = this.#deps.storage.nodes().every(({ nodeId, isUp }) => !isUp || replies.get(nodeId) != null)
    return new Map(
      topicIds.map((id, i) => {
        const reported = [...replies.values()].flatMap(reply => reply?.topics[i] ?? [])
        const rates = isComplete ? sumTraffic(reported) : null
        const lastWriteMs = Math.max(-1, ...reported.map(one => one.lastWriteMs))
        const activity = {
          recordsInPerSecond: rates?.recordsIn ?? null,
          bytesInPerSecond: rates?.bytesIn ?? null,
          bytesOutPerSecond: rates?.bytesOut ?? null,
          lastWriteMs: lastWriteMs < 0 ? null : Math.round(lastWriteMs),
        }
        return [id, activity]
      }),
    )
  }
}
