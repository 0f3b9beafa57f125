/**
 * Copies the partitions that have one leader at the source and one at the target. It fetches the next batches while the
 * target stores the previous ones, so it holds two responses at most.
 */
import { noTopicId } from '../base/ids.ts'
import { ropeOf } from '../base/rope.ts'
import { type Clock, sleep } from '../io/clock.ts'
import { copyBatchesApi } from '../services/links/messages.ts'
import type { apis } from '../wire/api-keys.ts'
import { kafkaErrors } from '../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../wire/messages/list-offsets.ts'
import type { Body } from '../wire/messages/schema.ts'
import { inFormat2, type MessageCodecs } from '../wire/old-messages.ts'
import { fetchFrom } from './leader-fetch.ts'
import type { Chunk, Cursor, PartitionCopy } from './partition-copy.ts'
import { sourceOffsets } from './partition-offsets.ts'
import { errorText, messageOf, type RemoteCluster } from './remote-cluster.ts'

export interface FetcherDeps {
  readonly source: RemoteCluster
  readonly target: RemoteCluster
  readonly clock: Clock
  readonly codecs: MessageCodecs
  /** How often the target hears of an idle partition. */
  readonly intervalMs: number
  fetchBytesMax(): number
  /** The partition is retried after a backoff, with new metadata. */
  onTrouble(partition: PartitionCopy, trouble: string): void
  onStop(partition: PartitionCopy, reason: string): void
  report(text: string): void
  onFatal(error: unknown): void
}

type FetchResult = Body<typeof apis.fetch.response>['responses'][number]['partitions'][number]
type Cursors = ReadonlyMap<PartitionCopy, Cursor>

const fetchWaitMs = 500
const pauseMs = 50

export class Fetcher {
  /** In the order of the next fetch. The fetcher ends when this is empty. */
  partitions: readonly PartitionCopy[]
  readonly #deps: FetcherDeps
  readonly #sourceLeader: number
  readonly #targetLeader: number

  constructor(deps: FetcherDeps, partitions: readonly [PartitionCopy, ...PartitionCopy[]]) {
    this.#deps = deps
    this.partitions = partitions
    this.#sourceLeader = partitions[0].sourceLeader
    this.#targetLeader = partitions[0].targetLeader
    this.#run().catch(deps.onFatal)
  }

  /** Keeps the order of the partitions that stay, so that none waits for its turn forever. */
  assign(partitions: readonly PartitionCopy[]): void {
    const wanted = new Set(partitions)
    this.partitions = [...new Set([...this.partitions.filter(one => wanted.has(one)), ...partitions])]
  }

  async #run(): Promise<void> {
    const { clock, onFatal } = this.#deps
    let writing: Promise<void> | undefined
    while (this.partitions.length > 0) {
      const beganMs = clock.monotonicMs()
      const due = this.partitions.filter(one => one.stopped === null && one.retryAtMs <= beganMs)
      // The other partitions do not wait for this, because one that cannot commit responds only after seconds.
      this.#probe(due.filter(one => one.cursor === null && !one.isProbing)).catch(onFatal)
      const cursors = new Map(due.flatMap(one => (one.cursor === null ? [] : [[one, one.cursor] as const])))
      const chunks = cursors.size === 0 ? [] : await this.#fetch(cursors)
      await writing
      writing = this.#write(chunks).catch(onFatal)
      // Only the first partition with records is sure to get a batch, so those that got some go last.
      const served = new Set(chunks.filter(hasNews).map(({ partition }) => partition))
      if (served.size > 0)
        this.partitions = this.partitions.toSorted((a, b) => Number(served.has(a)) - Number(served.has(b)))
      else if (clock.monotonicMs() - beganMs < pauseMs) await sleep(clock, pauseMs)
    }
  }

  /** Asks the target where the copies end. */
  async #probe(partitions: readonly PartitionCopy[]): Promise<void> {
    if (partitions.length === 0) return
    const { target, onTrouble } = this.#deps
    const asked = partitions.map(({ topic, index }) => ({ topicId: topic.targetId, partition: index }))
    for (const one of partitions) one.isProbing = true
    const response = await target.ask(this.#targetLeader, copyBatchesApi, { partitions: asked }).catch(messageOf)
    for (const [i, one] of partitions.entries()) {
      one.isProbing = false
      const result = typeof response === 'string' ? response : (response.partitions[i] ?? 'the target did not respond')
      if (typeof result === 'string') onTrouble(one, result)
      else if (result.errorCode !== 0) onTrouble(one, `the target refuses: ${errorText(result)}`)
      else one.begin(result.end, result.lastHeader)
    }
  }

  async #fetch(cursors: Cursors): Promise<Chunk[]> {
    const { source, clock, codecs, onTrouble, onStop } = this.#deps
    const sentMs = clock.nowMs()
    const maxBytes = this.#deps.fetchBytesMax()
    const grouped = [...Map.groupBy(cursors.keys(), ({ topic }) => topic)]
    const topics = grouped.map(([{ name, sourceId }, some]) => ({
      topic: name,
      topicId: sourceId,
      // With the leader epoch and the topic id, the source refuses a fetch from any log but the one that was compared.
      partitions: some.map(one => {
        const fetchOffset = (cursors.get(one) as Cursor).from
        return { partition: one.index, currentLeaderEpoch: one.sourceEpoch, fetchOffset, partitionMaxBytes: maxBytes }
      }),
    }))
    const hasIds = grouped.every(([{ sourceId }]) => sourceId !== noTopicId)
    const request = { maxWaitMs: fetchWaitMs, minBytes: 1, maxBytes, topics }
    const response = await fetchFrom(source, this.#sourceLeader, request, hasIds).catch(messageOf)
    if (response === null) return []
    const results = new Map<string, FetchResult>(
      (typeof response === 'string' ? [] : response.responses).flatMap(({ topic, topicId, partitions }) =>
        partitions.map(one => [`${topic || topicId}-${one.partitionIndex}`, one] as const),
      ),
    )
    const chunks: Chunk[] = []
    const outside = new Map<PartitionCopy, Cursor>()
    for (const [one, cursor] of cursors) {
      if (one.cursor !== cursor) continue
      const result = results.get(`${one.topic.sourceId}-${one.index}`) ?? results.get(one.name)
      const isOutside =
        result?.errorCode === kafkaErrors.OFFSET_OUT_OF_RANGE ||
        (result?.errorCode === 0 && result.highWatermark < cursor.end)
      if (typeof response === 'string') onTrouble(one, response)
      else if (isOutside) outside.set(one, cursor)
      else if (result?.errorCode !== 0) onTrouble(one, `the source refuses a fetch: ${errorText(result ?? response)}`)
      else {
        const converted = inFormat2(result.records ?? ropeOf(), codecs)
        const taken = one.take(cursor, { ...result, ...converted, sentMs, receivedMs: clock.nowMs() })
        if (typeof taken === 'string') onStop(one, taken)
        else if (taken !== null) chunks.push(taken)
      }
    }
    if (outside.size > 0) await this.#fit(outside)
    return chunks
  }

  /** ListOffsets decides, because a new leader's fetch responses may have an outdated high watermark. */
  async #fit(cursors: Cursors): Promise<void> {
    const { source, onTrouble, onStop } = this.#deps
    const at = (timestamp: number) => sourceOffsets(source, [...cursors.keys()], timestamp)
    const range = await Promise.all([at(listOffsetsTimes.earliest), at(listOffsetsTimes.latest)]).catch(messageOf)
    for (const [one, cursor] of cursors) {
      if (one.cursor !== cursor) continue
      const [start, end] = typeof range === 'string' ? [] : range.map(offsets => offsets.get(one))
      const fitted = start !== undefined && end !== undefined && one.fit(cursor, start, end)
      if (typeof fitted === 'string') onStop(one, fitted)
      else if (!fitted) onTrouble(one, typeof range === 'string' ? range : 'the source does not know its offsets yet')
    }
  }

  async #write(fetched: readonly Chunk[]): Promise<void> {
    const { target, clock, intervalMs, onTrouble, onStop, report } = this.#deps
    const nowMs = clock.monotonicMs()
    const isDue = (chunk: Chunk) => hasNews(chunk) || nowMs - chunk.partition.reportedMs >= intervalMs
    const chunks = fetched.filter(chunk => chunk.partition.cursor === chunk.cursor && isDue(chunk))
    if (chunks.length === 0) return
    const partitions = chunks.map(({ request }) => request)
    const response = await target.ask(this.#targetLeader, copyBatchesApi, { partitions }).catch(messageOf)
    for (const [i, { partition, cursor, request, end, hasLoss }] of chunks.entries()) {
      const result = typeof response === 'string' ? response : (response.partitions[i] ?? 'the target did not respond')
      // Without a response the gap may be stored, and would then never be reported.
      if (hasLoss && (typeof result === 'string' || result.errorCode !== kafkaErrors.INVALID_RECORD)) {
        const offsets = `offsets ${request.expectedEnd} to ${request.sourceStart - 1}`
        const remark = typeof result === 'string' || result.remark === '' ? '' : `; ${result.remark}`
        report(`${partition.name}: the source deleted ${offsets} before they were copied${remark}`)
      }
      if (partition.cursor !== cursor) continue
      if (typeof result === 'string') onTrouble(partition, result)
      else if (result.errorCode === kafkaErrors.INVALID_RECORD) onStop(partition, result.errorMessage ?? 'refused')
      // Another copier was faster.
      else if (result.errorCode === kafkaErrors.OUT_OF_ORDER_SEQUENCE_NUMBER) partition.cursor = null
      else if (result.errorCode !== 0) onTrouble(partition, `the target refuses: ${errorText(result)}`)
      else {
        Object.assign(partition, { end: result.end, reportedMs: nowMs, failures: 0, trouble: null })
        if (result.end !== end) partition.cursor = null
      }
    }
  }
}

const hasNews = ({ request }: Chunk) => (request.records?.length ?? 0) > 0 || request.sourceStart > request.expectedEnd
