/** Routes queue operations to partition leaders: by a direct call if this node leads, otherwise by a request. */

import type { NodeId, TopicId } from '../../../base/ids.ts'
import { durableMsMax } from '../../../broker/queues/queue-writes.ts'
import type { QueueId } from '../../../coordinator/groups/share/queue-storage.ts'
import type { Answer, RequestForwarder } from '../../../engine/api/forward.ts'
import { type Done, failureIn } from '../../../engine/api/refusals.ts'
import type { Storage, Topic } from '../../../engine/api/storage.ts'
import { type Clock, sleep } from '../../../io/clock.ts'
import type { JobState } from '../../../queues/types.ts'
import type { Api } from '../../../wire/api-keys.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import type { Scrape } from '../model/api.ts'
import {
  acknowledgeApi,
  cancelApi,
  describeApi,
  jobStates,
  type LockResult,
  lockApi,
  promoteApi,
  retryApi,
  unpackLock,
  watchApi,
} from './messages.ts'
import type { GatewayQueueDelivery, LockRequest } from './receipt-delivery.ts'

export interface QueueLeaderRouterDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly isClosed: () => boolean
  readonly local: GatewayQueueDelivery
  readonly forwarder: RequestForwarder
}

type JobChange = {
  /** Those of `offsets` that get no further attempt if they are locked. */
  readonly superseded?: readonly number[]
  /** Also cancels the locked jobs. */
  readonly running?: boolean
} & (
  | { readonly to: 'cancelled' | 'unchanged'; readonly offsets: readonly number[] }
  | { readonly to: 'promoted'; readonly offsets: readonly [number] }
)

type Request<A extends Api> = Body<A['request']>
type PartitionRequest<A extends Api> = Request<A> & { readonly topicId: TopicId; readonly partition: number }

/** Time allowed for the leader's response, in addition to the request's own maximum wait. */
const responseMs = 10_000
/**
 * How long acknowledgements wait for a partition's new leader, which may first have to wait for the former leader's
 * lease to expire.
 */
const leaderChangeMsMax = 3_000
const leaderChangeRetryMs = 50
const direct = 'when leading'
const durableChangeOptions = { direct, waitMs: durableMsMax + responseMs } as const
const notLeaderCode = kafkaErrors.NOT_LEADER_OR_FOLLOWER
const noLeader = -1 as NodeId

/**
 * Each method calls the leader of the first partition in its request, and resolves to null if that leader does not
 * respond.
 */
export class QueueLeaderRouter {
  readonly #deps: QueueLeaderRouterDeps

  constructor(deps: QueueLeaderRouterDeps) {
    this.#deps = deps
  }

  ask<A extends Api>(api: A, request: PartitionRequest<A>, waitMs = responseMs) {
    return this.#ask(request.topicId, request.partition, api, request, waitMs)
  }

  /** Sends a request to which the leader responds only when its change is durable. */
  change<A extends Api>(api: A, request: PartitionRequest<A>) {
    return this.#deps.forwarder.route(
      this.#stickyLeader(request.topicId, request.partition),
      api,
      request,
      durableChangeOptions,
    )
  }

  /** Returns the states that the jobs had. Every cancellation and promotion goes through here. */
  async changeJobs(
    queue: QueueId & { readonly groupId: string },
    { to, offsets, superseded = [], running = false }: JobChange,
  ): Promise<Done<{ readonly states: readonly JobState[] }>> {
    const response = await (to === 'promoted'
      ? this.change(promoteApi, { ...queue, offset: offsets[0] })
      : this.change(cancelApi, { ...queue, offsets, cancels: to === 'cancelled', superseded, running }))
    const states = response === null ? [] : 'state' in response ? [response.state] : response.states
    return failureIn(response) ?? { error: 'NONE', states: states.map(state => jobStates[state] ?? 'unread') }
  }

  async lock(request: LockRequest): Promise<LockResult | null> {
    const { forwarder, local } = this.#deps
    const leader = this.#stickyLeader(request.topicId, request.partitions[0])
    // Call a local leader directly, to skip the handler's packing of the records' headers.
    if (forwarder.isDirect(direct, leader())) return local.lock(request)
    const response = await forwarder.route(
      leader,
      lockApi,
      { ...request, only: request.only ?? -1 },
      { direct, waitMs: responseMs },
    )
    return response === null ? null : unpackLock(response)
  }

  tryLockCached(groupId: string, id: QueueId, bytesMax: number) {
    return this.#deps.local.tryLockCached(groupId, id, bytesMax)
  }

  watch(request: Request<typeof watchApi>) {
    return this.#ask(request.topicId, request.partitions[0], watchApi, request, request.waitMs + responseMs)
  }

  /**
   * Sends acknowledgements. Those for a partition whose leader is changing are retried at the new leader, which
   * inherits the locks.
   */
  acknowledge(request: Request<typeof acknowledgeApi>): Answer<typeof acknowledgeApi> {
    const untilMs = this.#deps.clock.monotonicMs() + leaderChangeMsMax
    return this.#acknowledge(request).then(response =>
      response?.errorCodes.includes(notLeaderCode) === true
        ? this.#retryAtNewLeaders(request, response, untilMs)
        : response,
    )
  }

  async #retryAtNewLeaders(
    request: Request<typeof acknowledgeApi>,
    response: Body<typeof acknowledgeApi.response>,
    untilMs: number,
  ) {
    const { clock, isClosed } = this.#deps
    const errorCodes = [...response.errorCodes]
    const indexed = request.receipts.map((receipt, index) => ({ ...receipt, index }))
    while (errorCodes.includes(notLeaderCode) && clock.monotonicMs() < untilMs && !isClosed()) {
      await sleep(clock, leaderChangeRetryMs)
      const remaining = indexed.filter(({ index }) => errorCodes[index] === notLeaderCode)
      const sending = Array.from(Map.groupBy(remaining, ({ partition }) => partition).values(), async receipts => {
        const retryResponse = await this.#acknowledge({ ...request, receipts })
        for (const [i, { index }] of receipts.entries())
          errorCodes[index] = retryResponse?.errorCodes[i] ?? notLeaderCode
      })
      await Promise.all(sending)
    }
    return { ...response, errorCodes }
  }

  #acknowledge(request: Request<typeof acknowledgeApi>) {
    const leader = this.#stickyLeader(request.topicId, request.receipts[0]?.partition)
    return this.#deps.forwarder.route(leader, acknowledgeApi, request, durableChangeOptions)
  }

  describe(body: Omit<Request<typeof describeApi>, 'isScrape' | 'creates'>, scrape?: Scrape, creates = false) {
    const request = { ...body, creates, isScrape: scrape !== undefined }
    return this.#ask(
      request.topicId,
      request.partitions[0]?.partition,
      describeApi,
      request,
      scrape?.waitMs ?? responseMs,
    )
  }

  retry(request: Request<typeof retryApi>) {
    return this.ask(retryApi, request, durableChangeOptions.waitMs)
  }

  /**
   * Returns a function that selects the request's target: the current leader for as long as that node is up, even if
   * the leadership moves. After a planned move its response is still valid, because it has handed over the locks that
   * it granted, and stored the acknowledgements that it applied.
   */
  #stickyLeader(topicId: TopicId, partition = 0): () => NodeId {
    const leader = () => this.#deps.forwarder.leaderOf(topicId, partition)
    const first = leader()
    const isUp = () => this.#deps.storage.nodes().some(({ nodeId, isUp }) => nodeId === first && isUp)
    return () => (leader() === first || isUp() ? first : leader())
  }

  #ask<A extends Api>(topicId: TopicId, partition: number | undefined, api: A, body: Request<A>, waitMs: number) {
    return this.#deps.forwarder.askLeader(topicId, partition ?? 0, api, body, { direct, waitMs })
  }
}

/** Groups the items by partition leader into lists of at most `countMax`, preserving their order. */
export function byLeader<T>(
  topic: Topic,
  items: readonly T[],
  partitionOf: (item: T) => number,
  countMax: number,
): T[][] {
  const lists: T[][] = []
  const open = new Map<NodeId, T[]>()
  for (const item of items) {
    const leader = topic.partitions[partitionOf(item)]?.leader ?? noLeader
    const list = open.get(leader)
    if (list !== undefined && list.length < countMax) list.push(item)
    else open.set(leader, lists[lists.push([item]) - 1] as T[])
  }
  return lists
}
