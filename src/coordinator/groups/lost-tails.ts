/**
 * Keeps groups from skipping new records after a partition has lost its tail (`chain/cuts.ts`). A commit stores the
 * partition's latest cut. If a later cut is below the committed offset, the group continues at that cut.
 *
 * The result follows from the commit and the metadata, which are both durable, so no response waits for a write. The
 * coordinator also stores the result, because a partition forgets old cuts, and the operator should hear of it once.
 */
import type { TopicId } from '../../base/ids.ts'
import { cutsAfter, undecided } from '../../chain/cuts.ts'
import { type Partition, partitionKey, unsealed } from '../../chain/segment.ts'
import { isLinked } from '../../config/topic-link.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { FirstOffsets } from './classic/queries.ts'
import type { Group } from './classic/state.ts'
import type { CommittedOffset } from './model/group-record.ts'
import type {
  CommitRequest,
  FallenOffset,
  FetchOffsetsRequest,
  FetchOffsetsResult,
  OffsetToCommit,
} from './model/requests.ts'

/**
 * How long consumers wait for their offsets while a failover may still cut a partition. They wait no longer, because a
 * replica can stay away for hours, and the response also has the offsets of other partitions.
 */
export const failoverWaitMs = 60_000
/** The maximum number of tracked failovers. At this limit all are forgotten, so their waits restart. */
const failoversMax = 100_000

type MetadataView = Pick<Storage, 'metadata' | 'topicByName' | 'catchUp'>

interface Found {
  readonly topic: Topic
  readonly index: number
  readonly record: Partition
}

export class LostTails {
  readonly #storage: MetadataView
  readonly #clock: Clock
  /** By partition: when a consumer first waited for the failover of a segment. */
  readonly #failovers = new Map<string, { readonly segment: number; readonly sinceMs: number }>()
  /** By group: the last commit that waits for the metadata. */
  readonly #catchingUp = new Map<string, Promise<unknown>>()

  constructor(deps: { readonly storage: MetadataView; readonly clock: Clock }) {
    this.#storage = deps.storage
    this.#clock = deps.clock
  }

  /**
   * Calls `proceed` for a group's commits in their order. During a failover that may cut a partition, it first catches
   * up with the metadata: the client may already have read new records, and its offset must not count as an earlier one.
   */
  whenCurrent<T>({ groupId, offsets }: CommitRequest, proceed: () => Promise<T>): Promise<T> {
    const before = this.#catchingUp.get(groupId)
    const isInDoubt = offsets.some(({ topic, partition }) => mayBeCut(this.#find(topic, partition)))
    if (before === undefined && !isInDoubt) return proceed()
    const ready = Promise.all([before, isInDoubt && this.#storage.catchUp()])
    this.#catchingUp.set(groupId, ready)
    return ready.then(() => {
      if (this.#catchingUp.get(groupId) === ready) this.#catchingUp.delete(groupId)
      return proceed()
    })
  }

  /** Adds the partition's latest cut to an offset that is being committed. */
  readonly stamped = (one: OffsetToCommit): OffsetToCommit => {
    const cutEpoch = this.#find(one.topic, one.partition)?.record.cuts?.at(-1)?.leaderEpoch
    return cutEpoch === undefined ? one : { ...one, cutEpoch }
  }

  /**
   * Corrects the result of an OffsetFetch, and gives `store` the offsets that have fallen back. A consumer names its
   * partitions, and must retry while one may still be cut. A tool that asks for all offsets need not wait.
   */
  fetched(
    { offsets }: Group,
    result: FetchOffsetsResult,
    request: Pick<FetchOffsetsRequest, 'partitions'>,
    store: (fallen: readonly FallenOffset[]) => void,
  ): FetchOffsetsResult {
    const fallen: FallenOffset[] = []
    let mustWait = false
    const partitions = result.partitions.map(one => {
      const { topic, partition } = one
      const before = one.offset < 0 ? undefined : offsets.get(topic)?.get(partition)
      if (before === undefined) return one
      const value = this.#fallenBack(topic, partition, before)
      if (request.partitions !== null && this.#mayFall(topic, partition, value)) mustWait = true
      if (value === before) return one
      fallen.push({ topic, partition, from: before.offset, value })
      return { ...one, offset: value.offset, leaderEpoch: value.leaderEpoch }
    })
    if (fallen.length > 0) store(fallen)
    return mustWait ? { error: 'COORDINATOR_LOAD_IN_PROGRESS', partitions: [] } : { ...result, partitions }
  }

  /** Corrects offsets for display. */
  shown({ offsets, total }: FirstOffsets): FirstOffsets {
    return {
      offsets: offsets.map(one => ({ ...one, value: this.#fallenBack(one.topic, one.partition, one.value) })),
      total,
    }
  }

  /** Lowers a committed offset to the lowest cut since its commit. Returns `value` itself if nothing changes. */
  #fallenBack(name: string, index: number, value: CommittedOffset): CommittedOffset {
    const found = this.#find(name, index)
    if (found?.record.cuts === undefined || followsSource(found.topic, value)) return value
    const cuts = cutsAfter(found.record, value.cutEpoch).filter(({ offset }) => offset !== undecided)
    // After a cut of a linked topic, the link copied the same records again, up to the end at the promotion.
    const copied = value.isCopied === true ? found.topic.settings.link?.ends.get(index) : undefined
    const ends = cuts.map(cut =>
      copied !== undefined && cut.leaderEpoch <= copied.leaderEpoch ? Math.max(cut.offset, copied.offset) : cut.offset,
    )
    const offset = Math.min(value.offset, ...ends)
    // Drop the committed leader epoch, because it belongs to a lost record.
    return offset === value.offset ? value : { ...value, offset, leaderEpoch: -1, cutEpoch: cuts.at(-1)!.leaderEpoch }
  }

  /** Whether the offset is in a segment whose recovery may end below it. */
  #mayFall(name: string, index: number, value: CommittedOffset): boolean {
    const found = this.#find(name, index)
    const open = found && unsealed(found.record)
    if (!found || !open || value.offset <= open.base || followsSource(found.topic, value)) return false
    const { topic, record } = found
    if (record.cuts?.at(-1)?.offset === undecided) return cutsAfter(record, value.cutEpoch).length > 0
    return mayBeCut(found) && this.#waitedMs(topic.id, index, open.id) < failoverWaitMs
  }

  #waitedMs(topicId: TopicId, index: number, segment: number): number {
    const key = partitionKey({ topicId, index })
    const nowMs = this.#clock.monotonicMs()
    const known = this.#failovers.get(key)
    if (known?.segment === segment) return nowMs - known.sinceMs
    if (this.#failovers.size >= failoversMax) this.#failovers.clear()
    this.#failovers.set(key, { segment, sinceMs: nowMs })
    return 0
  }

  #find(name: string, index: number): Found | null {
    const topic = this.#storage.topicByName(name)
    const record = topic && this.#storage.metadata.current?.partition({ topicId: topic.id, index })
    return topic && record ? { topic, index, record } : null
  }
}

/** Whether the partition is in a failover that may lose records without an operator. */
function mayBeCut(found: Found | null): boolean {
  const open = found && unsealed(found.record)
  if (!found || !open) return false
  const { flush, uncleanSeal } = found.record.config
  if (flush !== 'relaxed' && !(uncleanSeal && open.replicas.length === 1)) return false
  return open.state !== 'open' || found.topic.partitions[found.index]?.leader === -1
}

/** Whether the offset was copied by an active link, which will copy the lost records again at the same offsets. */
const followsSource = ({ settings }: Topic, { isCopied }: CommittedOffset) => isCopied === true && isLinked(settings)
