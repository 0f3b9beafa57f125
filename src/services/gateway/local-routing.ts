/** Routing on a node that leads every partition and coordinates every group: appends and reads call the engine directly. */
import { ropeOf } from '../../base/rope.ts'
import { appendBatch, rulesOf, timedOutAppend } from '../../broker/records/append.ts'
import { type ReadResult, readInOrder, upToStable, wantedFrom } from '../../broker/records/fetch-read.ts'
import type { BrokerDeps } from '../../broker/request/context.ts'
import type { AppendOutcome, PartitionApi, Topic } from '../../engine/api/storage.ts'
import { within } from '../../io/waits.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import type { PartitionView } from './leader-offsets.ts'
import type { FoundOffset, RoutedRead, Routing, Voter } from './routing.ts'

export type LocalRoutingDeps = Pick<BrokerDeps, 'storage' | 'clock' | 'groups' | 'fetchWaits'>

/** Timeout of an append. An append that times out may still become durable later. */
const produceWaitMs = 30_000
const nothingChanged: ReadonlySet<number> = new Set()

export class StandaloneRouting implements Routing {
  readonly cursors = null
  readonly #deps: LocalRoutingDeps

  constructor(deps: LocalRoutingDeps) {
    this.#deps = deps
  }

  leads(): boolean {
    return true
  }

  async isSureOf(): Promise<boolean> {
    return true
  }

  async append(
    topic: Topic,
    partition: PartitionApi,
    records: readonly RecordDraft[],
    nowMs: number,
    isExempt = false,
  ): Promise<AppendOutcome> {
    const batch = buildBatch(records)
    const rules = rulesOf(topic, apis.produce.request.versions[1], nowMs, isExempt)
    const appending = appendBatch(topic, partition, ropeOf(batch), -1, rules)
    if (!(appending instanceof Promise)) return appending
    return (await within(this.#deps.clock, produceWaitMs, appending)) ?? timedOutAppend
  }

  async read(_topic: Topic, partition: PartitionApi, request: RoutedRead): Promise<ReadResult> {
    const found = await this.#readOrWait(partition, request)
    return request.isCommitted ? upToStable(found) : found
  }

  /** Reads, and waits if there are no records. Like a Fetch request, it holds no records while it waits. */
  async #readOrWait(
    partition: PartitionApi,
    { from, bytesMax, waitMs, isCommitted, signal }: RoutedRead,
  ): Promise<ReadResult> {
    const wanted = [wantedFrom(partition, from, bytesMax, { isCommitted })]
    const found = await readInOrder(wanted, bytesMax, nothingChanged)
    const first = found[0] as ReadResult
    const isToldNow = first.error !== 'NONE' || first.records.length > 0 || first.isLate === true
    if (isToldNow || waitMs <= 0 || signal.aborted) return first
    const changed = await this.#deps.fetchWaits.until({ wanted, found, bytesMissing: 1, waitMs, signal })
    if (signal.aborted || changed.size === 0) return first
    return (await readInOrder(wanted, bytesMax, changed))[0] as ReadResult
  }

  async offsetNear(_topic: Topic, partition: PartitionApi, nearMs: number): Promise<FoundOffset> {
    return { error: 'NONE', offset: await partition.offsetNearTime(nearMs) }
  }

  async views(partitions: readonly PartitionApi[]): Promise<readonly PartitionView[]> {
    return partitions
  }

  async voters(): Promise<readonly Voter[]> {
    return this.#deps.storage.quorum().voters
  }
}
