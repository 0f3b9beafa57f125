/** Routes queue operations to partition leaders: by a direct call if this node leads, otherwise by a request. */
import type { NodeId, TopicId } from '../../base/ids.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Api } from '../../wire/api-keys.ts'
import { kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { type Failure, failure, type Scrape } from './api.ts'
import type { JobControls } from './job-controls.ts'
import {
  acknowledgeApi,
  cancelApi,
  describeApi,
  type LockResult,
  learnConfigsApi,
  listApi,
  lockApi,
  permitApi,
  readLetterApi,
  retryApi,
  unpackLock,
  watchApi,
} from './messages.ts'
import { durableMsMax, searchMsMax } from './queue-driver.ts'
import type { GatewayQueueDelivery, LockRequest } from './receipt-delivery.ts'

export interface QueueLeaderRouterDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly isClosed: () => boolean
  readonly local: GatewayQueueDelivery
  readonly controls: JobControls
  /** Null on a standalone node. */
  readonly forwarder: RequestForwarder | null
}

type Request<A extends Api> = Body<A['request']>

/** Time allowed for the leader's response, in addition to the request's own maximum wait. */
const responseMs = 10_000
/** How long acknowledgements wait for a partition's next leader, which may first wait for the former one's lease. */
const moveMsMax = 3_000
const moveAgainMs = 50
/** A permit that arrives later would count for the wrong part of the rate limit's window. */
const permitMsMax = 500
const learnMsMax = 2_000
const moving = kafkaErrors.NOT_LEADER_OR_FOLLOWER
const none = -1 as NodeId

export const leaderSilent = failure('LEADER_NOT_AVAILABLE', "The partition's leader does not respond; try again.")

/**
 * Each method calls the leader of the first partition in its request, and resolves to null if that leader does not
 * respond.
 */
export class QueueLeaderRouter {
  readonly #deps: QueueLeaderRouterDeps

  constructor(deps: QueueLeaderRouterDeps) {
    this.#deps = deps
  }

  async lock(request: LockRequest): Promise<LockResult | null> {
    const leader = this.#remote(request.topicId, request.partitions[0])
    if (leader === null) return this.#deps.local.lock(request)
    const response = await this.#ask(this.#whileUp(leader), lockApi, request, responseMs)
    return response === null ? null : unpackLock(response)
  }

  watch(request: Request<typeof watchApi>) {
    const leader = this.#remote(request.topicId, request.partitions[0])
    if (leader === null) return this.#deps.local.watch(request)
    return this.#ask(leader, watchApi, request, request.waitMs + responseMs)
  }

  /** Follows the partitions that are moving, because their locks move with them. */
  async acknowledge(request: Request<typeof acknowledgeApi>) {
    const { clock, isClosed } = this.#deps
    const untilMs = clock.monotonicMs() + moveMsMax
    const response = await this.#acknowledge(request)
    if (response?.errorCodes.includes(moving) !== true) return response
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
    const leader = this.#remote(request.topicId, request.receipts[0]?.partition)
    if (leader === null) return this.#deps.local.acknowledge(request)
    return this.#ask(this.#whileUp(leader), acknowledgeApi, request, durableMsMax + responseMs)
  }

  describe(asked: Omit<Request<typeof describeApi>, 'isScrape' | 'creates'>, scrape?: Scrape, creates = false) {
    const request = { ...asked, creates, isScrape: scrape !== undefined }
    const leader = this.#remote(request.topicId, request.partitions[0]?.partition)
    return leader === null
      ? this.#deps.local.describe(request)
      : this.#ask(leader, describeApi, request, scrape?.waitMs ?? responseMs)
  }

  retry(request: Request<typeof retryApi>) {
    const leader = this.#remote(request.topicId, request.partition)
    if (leader === null) return this.#deps.local.retry(request)
    return this.#ask(leader, retryApi, request, durableMsMax + responseMs)
  }

  cancel(request: Request<typeof cancelApi>) {
    const leader = this.#remote(request.topicId, request.partition)
    if (leader === null) return this.#deps.controls.cancel(request)
    return this.#ask(this.#whileUp(leader), cancelApi, request, durableMsMax + responseMs)
  }

  list(request: Request<typeof listApi>) {
    const leader = this.#remote(request.topicId, request.partition)
    return leader === null ? this.#deps.controls.list(request) : this.#ask(leader, listApi, request, responseMs)
  }

  readLetter(request: Request<typeof readLetterApi>) {
    const leader = this.#remote(request.topicId, request.partition)
    return leader === null
      ? this.#deps.controls.readLetter(request)
      : this.#ask(leader, readLetterApi, request, searchMsMax)
  }

  /** Goes to the leader of partition 0, whichever partition asks. */
  async permit(request: Request<typeof permitApi>) {
    const leader = this.#remote(request.topicId, 0)
    return leader === null ? this.#deps.controls.permit(request) : this.#ask(leader, permitApi, request, permitMsMax)
  }

  /** Goes to all other nodes that are up. */
  async learnConfigs(groupId: string): Promise<void> {
    const { storage, forwarder } = this.#deps
    const others = storage.nodes().filter(({ nodeId, isUp }) => isUp && nodeId !== storage.nodeId)
    await Promise.all(others.map(({ nodeId }) => forwarder?.askNode(nodeId, learnConfigsApi, { groupId }, learnMsMax)))
  }

  /**
   * Returns a function that looks up the partition's leader on another node. Returns null if this node handles the
   * call: it is the leader, or the partition has no leader and this node returns the error.
   */
  #remote(topicId: TopicId, index = 0): (() => NodeId) | null {
    const { storage, forwarder } = this.#deps
    const leader = () => storage.topicById(topicId)?.partitions[index]?.leader ?? none
    const now = forwarder === null ? none : leader()
    return now === none || now === storage.nodeId ? null : leader
  }

  /**
   * Keeps a request at the present leader while that node is up. After a planned move its response still counts: it has
   * handed over the locks that it granted, and stored the acknowledgements that it applied.
   */
  #whileUp(leader: () => NodeId): () => NodeId {
    const first = leader()
    const isUp = () => this.#deps.storage.nodes().some(({ nodeId, isUp }) => nodeId === first && isUp)
    return () => (leader() === first || isUp() ? first : leader())
  }

  async #ask<A extends Api>(leader: () => NodeId, api: A, body: Draft<A['request']>, waitMs: number) {
    return (await this.#deps.forwarder?.ask({ api, body: () => body, leader, hasMoved: () => false, waitMs })) ?? null
  }
}

/** Returns the failure in a leader's response, or null on success. A missing response is a failure. */
export function failureIn(response: { readonly errorCode: number; readonly message: string } | null): Failure | null {
  if (response === null) return leaderSilent
  return response.errorCode === 0 ? null : failure(kafkaErrorName(response.errorCode), response.message)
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
