/** Routing on a node that leads every partition and coordinates every group: the engine and the coordinator are called directly. */
import type { Offset } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { within } from '../../engine/api/deadline.ts'
import type { AppendOutcome, PartitionStore, Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { appendBatch, rulesOf, timedOutAppend } from '../records/append.ts'
import { type Found, readInOrder, upToStable, wantedFrom } from '../records/fetch-read.ts'
import type { BrokerParts } from '../request/context.ts'
import type { PartitionView } from './leader-offsets.ts'
import { offsetNear } from './near-offsets.ts'
import type { Committed, FoundOffset, GroupSummary, OffsetQuery, RoutedRead, Routing, Voter } from './routing.ts'

export type LocalRoutingParts = Pick<BrokerParts, 'storage' | 'clock' | 'groups' | 'fetchWaits'>

/** How long an append may take; it may become durable later all the same. */
const produceWaitMs = 30_000
const nothingChanged: ReadonlySet<number> = new Set()

export class LocalRouting implements Routing {
  readonly cursors = null
  readonly #parts: LocalRoutingParts

  constructor(parts: LocalRoutingParts) {
    this.#parts = parts
  }

  leads(): boolean {
    return true
  }

  async isSureOf(): Promise<boolean> {
    return true
  }

  async append(
    topic: Topic,
    partition: PartitionStore,
    records: readonly RecordDraft[],
    nowMs: number,
  ): Promise<AppendOutcome> {
    const batch = buildBatch(records)
    const rules = rulesOf(topic, apis.produce.request.versions[1], nowMs)
    const appending = appendBatch(topic, partition, ropeOf(batch), -1, rules)
    if (!(appending instanceof Promise)) return appending
    return (await within(this.#parts.clock, produceWaitMs, appending)) ?? timedOutAppend
  }

  async read(_topic: Topic, partition: PartitionStore, request: RoutedRead): Promise<Found> {
    const found = await this.#readOrWait(partition, request)
    return request.isCommitted ? upToStable(found) : found
  }

  /** As a Fetch request does: no records are held while it waits. */
  async #readOrWait(
    partition: PartitionStore,
    { from, bytesMax, waitMs, isCommitted, signal }: RoutedRead,
  ): Promise<Found> {
    const wanted = [wantedFrom(partition, from, bytesMax, { isCommitted })]
    const found = await readInOrder(wanted, bytesMax, nothingChanged)
    const first = found[0] as Found
    const isToldNow = first.error !== 'NONE' || first.records.length > 0 || first.isLate === true
    if (isToldNow || waitMs <= 0 || signal.aborted) return first
    const changed = await this.#parts.fetchWaits.until({ wanted, found, bytesMissing: 1, waitMs, signal })
    if (signal.aborted || changed.size === 0) return first
    return (await readInOrder(wanted, bytesMax, changed))[0] as Found
  }

  async offsetAt(
    _topic: Topic,
    partition: PartitionStore,
    at: OffsetQuery,
    isCommitted: boolean,
  ): Promise<FoundOffset> {
    if (at === 'earliest') return { error: 'NONE', offset: partition.logStartOffset }
    if (at === 'latest') {
      const offset = isCommitted ? partition.lastStableOffset : partition.highWatermark
      return { error: offset === null ? 'OFFSET_NOT_AVAILABLE' : 'NONE', offset }
    }
    if (typeof at === 'object') return { error: 'NONE', offset: await offsetNear(partition, at.nearMs) }
    return { error: 'NONE', offset: (await partition.findByTime(at))?.offset ?? null }
  }

  async marks(_topic: Topic, { logStartOffset, highWatermark }: PartitionStore): ReturnType<Routing['marks']> {
    return { error: 'NONE', logStartOffset, highWatermark }
  }

  async views(partitions: readonly PartitionStore[]): Promise<readonly PartitionView[]> {
    return partitions
  }

  async voters(): Promise<readonly Voter[]> {
    return this.#parts.storage.quorum().voters
  }

  async committed(groupId: string, topic: Topic): Promise<Committed> {
    const response = await this.#parts.groups.fetchOffsets({
      groupId,
      memberId: null,
      memberEpoch: -1,
      partitions: topic.partitions.map((_, partition) => ({ topic: topic.name, partition })),
    })
    const error = [response, ...response.partitions].find(({ error }) => error !== 'NONE')?.error ?? 'NONE'
    return { error, offsets: response.partitions.map(({ offset }) => (offset < 0 ? null : (offset as Offset))) }
  }

  async commit(
    groupId: string,
    topic: Topic,
    partition: number,
    offset: Offset,
    metadata: string,
  ): Promise<KafkaErrorName> {
    const { errors } = await this.#parts.groups.commit({
      groupId,
      generation: -1,
      memberId: '',
      instanceId: null,
      offsets: [{ topic: topic.name, topicId: topic.id, partition, offset, leaderEpoch: -1, metadata }],
      retentionMs: -1,
    })
    return errors[0] ?? 'UNKNOWN_SERVER_ERROR'
  }

  async describe(groupId: string): Promise<GroupSummary> {
    return this.#parts.groups.view(groupId)
  }
}
