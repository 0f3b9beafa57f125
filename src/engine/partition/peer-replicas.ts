/**
 * Reads segments of which a partition's leader has no replica. That happens if the cluster has more nodes than
 * replicas, because each segment has its own replica set. Reads and timestamp lookups go to a node that has the
 * segment, over the connections between nodes. That node responds from its own replica, even if it is not the leader.
 */
import type { LeaderEpoch, NodeId, Offset } from '../../base/ids.ts'
import { emptyRope } from '../../base/rope.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Clock } from '../../io/clock.ts'
import type { AbortedRange, OpenRange, SegmentTransactions } from '../../log/producers/transactions.ts'
import type { Api } from '../../wire/api-keys.ts'
import { type AskNode, nodeApi } from '../../wire/internal/peer-api.ts'
import { type KafkaErrorName, kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  array,
  type Body,
  bool,
  type Draft,
  int16,
  int32,
  int64,
  nullableArray,
  records,
  struct,
  tagged,
  uuid,
} from '../../wire/messages/schema.ts'
import type { RequestForwarder } from '../api/forward.ts'
import type { FoundRecord, ReadRequest, RemoteReplicas, ReplicaRead, Storage } from '../api/storage.ts'

const partition = { topicId: uuid, index: int32 }

export const readApi = nodeApi(
  20_005,
  'ReadCopy',
  { ...partition, from: int64, bytesMax: int32, minOne: bool },
  { errorCode: int16, records },
)

/**
 * Finds the first record at or after `timestampMs` in the segment that contains the offset `within`. A timestamp of -1
 * finds the first record with the highest timestamp.
 */
export const findApi = nodeApi(
  20_006,
  'FindInCopy',
  { ...partition, within: int64, timestampMs: int64 },
  { errorCode: int16, offset: int64, timestampMs: int64, leaderEpoch: int32 },
)

const range = { producerId: int64, firstOffset: int64 }

/** Returns the transactions of the whole segment that contains the offset `within`. */
export const transactionsApi = nodeApi(
  20_007,
  'TransactionsInCopy',
  { ...partition, within: int64 },
  {
    errorCode: int16,
    aborted: array(struct({ ...range, lastOffset: int64 })),
    open: array(struct(range)),
    ended: tagged(0, 0, nullableArray(int64), null),
    hasGap: tagged(1, 0, bool, false),
  },
)

/** The size limit of one response. A single batch may exceed it. */
const readBytesMax = 1 << 20
/** The maximum number of requests in flight to one node. Beyond it another replica is tried, or the client retries. */
const underWayMax = 32
/** The timeout for one node. `waitMsMax` is the timeout for all nodes together. */
const holderMsMax = 2_000
const waitMsMax = 5_000

export class PeerReplicas implements RemoteReplicas {
  readonly ask: AskNode = (nodeId, api, body, waitMs) => this.#forwarder.askNode(nodeId, api, body, waitMs)
  readonly #forwarder: RequestForwarder
  readonly #storage: Pick<Storage, 'nodes'>
  readonly #clock: Clock
  readonly #underWay = new Map<NodeId, number>()

  constructor(deps: {
    readonly forwarder: RequestForwarder
    readonly storage: Pick<Storage, 'nodes'>
    readonly clock: Clock
  }) {
    this.#forwarder = deps.forwarder
    this.#storage = deps.storage
    this.#clock = deps.clock
  }

  async read(
    id: PartitionId,
    holders: readonly NodeId[],
    request: ReadRequest,
    onRefusal?: (error: KafkaErrorName) => void,
  ): Promise<ReplicaRead | null> {
    const { from, minOne } = request
    const bytesMax = Math.min(request.bytesMax, readBytesMax)
    const response = await this.#ask(holders, readApi, { ...id, from, bytesMax, minOne }, ({ errorCode, records }) => {
      // A follower that does not know yet that the offset is committed responds with nothing.
      const isBehind = errorCode === 0 && onRefusal !== undefined && minOne && (records?.length ?? 0) === 0
      if (errorCode !== 0 || isBehind) onRefusal?.(isBehind ? 'OFFSET_NOT_AVAILABLE' : kafkaErrorName(errorCode))
      return errorCode === 0 && !isBehind
    })
    return response === null ? null : { records: response.records ?? emptyRope }
  }

  async find(
    id: PartitionId,
    holders: readonly NodeId[],
    within: Offset,
    timestampMs: number | null,
  ): Promise<FoundRecord | 'nothing' | null> {
    const response = await this.#ask(holders, findApi, { ...id, within, timestampMs: timestampMs ?? -1 })
    if (response === null) return null
    const { offset, leaderEpoch } = response
    if (offset < 0) return 'nothing'
    return { offset: offset as Offset, timestampMs: response.timestampMs, leaderEpoch: leaderEpoch as LeaderEpoch }
  }

  async transactions(id: PartitionId, holders: readonly NodeId[], within: Offset): Promise<SegmentTransactions | null> {
    const response = await this.#ask(holders, transactionsApi, { ...id, within })
    if (response === null) return null
    const { ended, hasGap } = response
    const lists = { aborted: response.aborted as readonly AbortedRange[], open: response.open as readonly OpenRange[] }
    return ended === null ? lists : { ...lists, ended: new Set(ended), hasGap }
  }

  /** Tries the nodes one by one, live ones first. Returns null if none gives a useful response in time. */
  async #ask<A extends Api>(
    holders: readonly NodeId[],
    api: A,
    body: Draft<A['request']>,
    isUseful = (response: Body<A['response']>) => (response as { errorCode: number }).errorCode === kafkaErrors.NONE,
  ): Promise<Body<A['response']> | null> {
    const up = new Set(this.#storage.nodes().flatMap(({ nodeId, isUp }) => (isUp ? [nodeId] : [])))
    const untilMs = this.#clock.monotonicMs() + waitMsMax
    for (const nodeId of holders.toSorted((a, b) => +up.has(b) - +up.has(a))) {
      const leftMs = untilMs - this.#clock.monotonicMs()
      const underWay = this.#underWay.get(nodeId) ?? 0
      if (leftMs <= 0 || underWay >= underWayMax) continue
      this.#underWay.set(nodeId, underWay + 1)
      const response = await this.#forwarder.askNode(nodeId, api, body, Math.min(leftMs, holderMsMax))
      this.#underWay.set(nodeId, (this.#underWay.get(nodeId) ?? 1) - 1)
      if (response !== null && isUseful(response)) return response
    }
    return null
  }
}
