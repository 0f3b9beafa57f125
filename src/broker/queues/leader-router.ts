/** Routes queue operations to partition leaders: by a direct call if this node leads, otherwise by a request. */
import type { NodeId, TopicId } from '../../base/ids.ts'
import type { QueueId } from '../../coordinator/groups/share/queue-store.ts'
import type { Answer, RequestForwarder } from '../../engine/api/forward.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Api } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import type { Scrape } from './api.ts'
import {
  acknowledgeApi,
  describeApi,
  type LockResult,
  lockApi,
  permitApi,
  retryApi,
  unpackLock,
  watchApi,
} from './messages.ts'
import { durableMsMax } from './queue-writes.ts'
import type { GatewayQueueDelivery, LockRequest } from './receipt-delivery.ts'

export interface QueueLeaderRouterDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly isClosed: () => boolean
  readonly local: GatewayQueueDelivery
  readonly forwarder: RequestForwarder
}

type Request<A extends Api> = Body<A['request']>
type PartitionRequest<A extends Api> = Request<A> & { readonly topicId: TopicId; readonly partition: number }

/** Time allowed for the leader's response, in addition to the request's own maximum wait. */
const responseMs = 10_000
/** How long acknowledgements wait for a partition's next leader, which may first wait for the former one's lease. */
const moveMsMax = 3_000
const moveAgainMs = 50
/** A permit that arrives later would count for the wrong part of the rate limit's window. */
const permitMsMax = 500
const direct = 'when leading'
const ofChange = { direct, waitMs: durableMsMax + responseMs } as const
const moving = kafkaErrors.NOT_LEADER_OR_FOLLOWER
const none = -1 as NodeId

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

  /** For a request that the leader confirms when its change is durable. */
  change<A extends Api>(api: A, request: PartitionRequest<A>) {
    return this.#deps.forwarder.route(this.#whileUp(request.topicId, request.partition), api, request, ofChange)
  }

  async lock(request: LockRequest): Promise<LockResult | null> {
    const { forwarder, local } = this.#deps
    const leader = this.#whileUp(request.topicId, request.partitions[0])
    // The handler would pack the records' headers.
    if (forwarder.isDirect(direct, leader())) return local.lock(request)
    const response = await forwarder.route(
      leader,
      lockApi,
      { ...request, only: request.only ?? -1 },
      { direct, waitMs: responseMs },
    )
    return response === null ? null : unpackLock(response)
  }

  lockAtHand(groupId: string, id: QueueId, bytesMax: number) {
    return this.#deps.local.lockAtHand(groupId, id, bytesMax)
  }

  watch(request: Request<typeof watchApi>) {
    return this.#ask(request.topicId, request.partitions[0], watchApi, request, request.waitMs + responseMs)
  }

  /** Follows the partitions that are moving, because their locks move with them. */
  acknowledge(request: Request<typeof acknowledgeApi>): Answer<typeof acknowledgeApi> {
    const untilMs = this.#deps.clock.monotonicMs() + moveMsMax
    return this.#acknowledge(request).then(response =>
      response?.errorCodes.includes(moving) === true ? this.#follow(request, response, untilMs) : response,
    )
  }

  async #follow(
    request: Request<typeof acknowledgeApi>,
    response: Body<typeof acknowledgeApi.response>,
    untilMs: number,
  ) {
    const { clock, isClosed } = this.#deps
    const errorCodes = [...response.errorCodes]
    const placed = request.receipts.map((receipt, place) => ({ ...receipt, place }))
    while (errorCodes.includes(moving) && clock.monotonicMs() < untilMs && !isClosed()) {
      await sleep(clock, moveAgainMs)
      const left = placed.filter(({ place }) => errorCodes[place] === moving)
      const sending = Array.from(Map.groupBy(left, ({ partition }) => partition).values(), async receipts => {
        const again = await this.#acknowledge({ ...request, receipts })
        for (const [i, { place }] of receipts.entries()) errorCodes[place] = again?.errorCodes[i] ?? moving
      })
      await Promise.all(sending)
    }
    return { ...response, errorCodes }
  }

  #acknowledge(request: Request<typeof acknowledgeApi>) {
    const leader = this.#whileUp(request.topicId, request.receipts[0]?.partition)
    return this.#deps.forwarder.route(leader, acknowledgeApi, request, ofChange)
  }

  describe(asked: Omit<Request<typeof describeApi>, 'isScrape' | 'creates'>, scrape?: Scrape, creates = false) {
    const request = { ...asked, creates, isScrape: scrape !== undefined }
    return this.#ask(
      request.topicId,
      request.partitions[0]?.partition,
      describeApi,
      request,
      scrape?.waitMs ?? responseMs,
    )
  }

  retry(request: Request<typeof retryApi>) {
    return this.ask(retryApi, request, ofChange.waitMs)
  }

  /** Goes to the leader of partition 0, whichever partition asks. */
  permit(request: Request<typeof permitApi>) {
    return this.#ask(request.topicId, 0, permitApi, request, permitMsMax)
  }

  /**
   * Keeps a request at the present leader while that node is up. After a planned move its response still counts: it has
   * handed over the locks that it granted, and stored the acknowledgements that it applied.
   */
  #whileUp(topicId: TopicId, partition = 0): () => NodeId {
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
    const leader = topic.partitions[partitionOf(item)]?.leader ?? none
    const list = open.get(leader)
    if (list !== undefined && list.length < countMax) list.push(item)
    else open.set(leader, lists[lists.push([item]) - 1] as T[])
  }
  return lists
}
