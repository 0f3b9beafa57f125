/**
 * The partition leader's side of calls by id (decision 104). Only the queue knows whether a job is unfinished, and the
 * index only says which offsets to ask it about. No response rests on the end of a job before that end is durable.
 */
import { type BatchCache, batchFrom, type ReadMiss } from '../../../broker/queues/batch-cache.ts'
import type { LoadedQueues } from '../../../broker/queues/loaded-queues.ts'
import { QueueDriver } from '../../../broker/queues/queue-driver.ts'
import { retryGroupPrefix } from '../../../coordinator/groups/model/internal-groups.ts'
import type { QueueId, QueueStorage } from '../../../coordinator/groups/share/queue-storage.ts'
import { failure, ok, type Refused } from '../../../engine/api/refusals.ts'
import type { PartitionApi } from '../../../engine/api/storage.ts'
import { buildBatch } from '../../../wire/build-batch.ts'
import { delayHeader } from '../../../wire/queue-frames.ts'
import { foundStates } from '../../../wire/queue-operations.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { addHeader, idKeyOf, idKeysIn } from '../dedup/marks.ts'
import { refuseUnstored } from '../leaders/job-controls.ts'
import { itemsMax } from '../leaders/messages.ts'
import { type IdIndex, type IdIndexes, leaderChanged, unreadable } from './id-index.ts'
import type { describeJobApi, findUnfinishedApi, Request, Response, watchJobApi } from './messages.ts'
import { foundPerIdMin } from './messages.ts'
import { QueueHandles } from './queue-handles.ts'

type Described = Response<typeof describeJobApi>['jobs'][number]

const watchesMax = 20_000
const crowded = failure(
  'THROTTLING_QUOTA_EXCEEDED',
  `${watchesMax} calls wait for jobs at this leader already; try again.`,
)

export class HandleLeader {
  readonly #queues: LoadedQueues
  readonly #queueStorage: QueueStorage
  readonly #indexes: IdIndexes
  readonly #memory = { progressBytes: 0 }
  readonly #handles = new WeakMap<QueueDriver, QueueHandles>()
  #watches = 0

  constructor(queues: LoadedQueues, queueStorage: QueueStorage, indexes: IdIndexes) {
    this.#queues = queues
    this.#queueStorage = queueStorage
    this.#indexes = indexes
  }

  handlesOf(queue: QueueDriver): QueueHandles {
    const handles = this.#handles.get(queue) ?? new QueueHandles(queue, this.#indexes, this.#memory)
    this.#handles.set(queue, handles)
    queue.observer = handles
    return handles
  }

  findUnfinished({ idKeys, ...request }: Request<typeof findUnfinishedApi>) {
    const keys = idKeysIn(idKeys)
    const jobsMax = Math.max(Math.floor(itemsMax / keys.length / request.partitions.length), foundPerIdMin)
    return this.#search(request, async (handles, index) => {
      const partition = handles.queue.partition.index
      const isLocked = (offset: number) => Number(handles.queue.core.stateOf(offset) === 'locked')
      const unfinishedOf = (key: string) => {
        const all = index.offsetsOf(key).filter(offset => !handles.isOver(offset))
        // Waiting jobs come first. Once the caller has cancelled them, the next response has space for the others.
        return all.length > jobsMax ? all.sort((a, b) => isLocked(a) - isLocked(b)).slice(0, jobsMax) : all
      }
      return keys.flatMap((key, at) => unfinishedOf(key).map(offset => ({ at, partition, offset })))
    })
  }

  describe({ id, ...request }: Request<typeof describeJobApi>) {
    const key = idKeyOf(request.topicId, Buffer.from(id))
    return this.#search<Described>(request, async (handles, index) => {
      const offsets = index.offsetsOf(key).filter(one => !hasLostItsId(handles.queue, one))
      const offset = offsets.find(one => !handles.isOver(one)) ?? offsets[0]
      return offset === undefined ? [] : this.#describe(handles, offset)
    })
  }

  async watch({ groupId, offset, waitMs, ...id }: Request<typeof watchJobApi>) {
    const partition = this.#queues.led(id)
    if ('error' in partition) return partition
    const queue = await this.#queues.open(groupId, id, null)
    // The partition may have lost its tail.
    const isLost = offset >= partition.highWatermark
    if (!(queue instanceof QueueDriver)) {
      if (queue.error !== 'OFFSET_NOT_AVAILABLE') return queue
      // The queue has no state yet, so it has finished nothing from where it will begin.
      return { ...ok, isOver: isLost || offset < (await this.#queues.startOf(groupId, partition, 'unused')) }
    }
    if (waitMs > 0 && this.#watches >= watchesMax) return crowded
    const handles = this.handlesOf(queue)
    this.#watches++
    await handles.untilOver(offset, waitMs)
    this.#watches--
    const isOver = isLost || handles.isOver(offset)
    return (await refuseUnstored(queue)) ?? { ...ok, isOver }
  }

  /** `lookup` must consult the index before its first wait. */
  async #search<T>(
    { groupId, topicId, partitions }: Omit<Request<typeof describeJobApi>, 'id'>,
    lookup: (handles: QueueHandles, index: IdIndex) => Promise<T[] | Refused>,
  ) {
    const searching = partitions.map(async (partition): Promise<T[] | Refused> => {
      const queue = await this.#open(groupId, { topicId, partition })
      if (!(queue instanceof QueueDriver)) return queue
      const handles = this.handlesOf(queue)
      const index = await handles.index()
      if ('error' in index) return index
      if (!index.isCurrent()) return leaderChanged
      const found = await lookup(handles, index)
      return (await refuseUnstored(queue)) ?? found
    })
    const all = await Promise.all(searching)
    return all.find((one): one is Refused => 'error' in one) ?? { ...ok, jobs: (all as T[][]).flat() }
  }

  async #describe(handles: QueueHandles, offset: number): Promise<Described[] | Refused> {
    const { core, partition, reader, errors, takes } = handles.queue
    // Only the keys of the earlier jobs tell whether this one is ready.
    if (core.hasKeys && ['unread', 'blocked'].includes(core.jobAt(offset).state)) await takes.readKeys(offset)
    const job = core.jobAt(offset)
    const error = errors.of(offset)
    const progress = handles.progressOf(offset)
    const isInLog = offset >= partition.logStartOffset
    const record = await (isInLog ? readOneRecord(this.#queues.cache, partition, offset) : reader.record(offset))
    if (typeof record === 'string') return unreadable
    const nowMs = this.#indexes.deps.clock.nowMs()
    const timestampMs = record?.timestampMs ?? -1
    if (job.state === 'finished' && (record === null || timestampMs + handles.keepMs <= nowMs)) return []
    // The queue may be far behind this job, so its record tells what the queue will find.
    const delay =
      job.state === 'unread' && reader.hasDelays
        ? record?.headers.findLast(({ key }) => key === delayHeader)
        : undefined
    const dueMs = Number(/^\s*\d{1,15}\s*$/.exec(String(delay?.value))?.[0] ?? 0)
    const state = foundStates.indexOf(job.state !== 'unread' ? job.state : dueMs > nowMs ? 'delayed' : 'ready')
    const untilMs = dueMs > nowMs ? dueMs : Math.ceil(job.untilMs)
    const batch = record === null || job.state === 'finished' ? null : batchOf(record)
    return [
      {
        partition: partition.index,
        offset,
        timestampMs,
        state,
        deliveries: job.deliveries,
        untilMs,
        error,
        progress,
        batch,
      },
    ]
  }

  /** Starts a partition that the queue has not used yet, but creates no queue: the group's name may be wrong. */
  async #open(groupId: string, id: QueueId): Promise<QueueDriver | Refused> {
    const queue = await this.#queues.open(groupId, id, groupId.startsWith(retryGroupPrefix) ? 'earliest' : null)
    if (queue instanceof QueueDriver || queue.error !== 'OFFSET_NOT_AVAILABLE') return queue
    const { error, queues } = await this.#queueStorage.summaries(groupId)
    if (error !== 'NONE' && error !== 'GROUP_ID_NOT_FOUND') return queue
    if (queues.some(({ topicId }) => topicId === id.topicId)) return this.#queues.open(groupId, id, 'unused')
    return failure(
      'GROUP_ID_NOT_FOUND',
      `The group ${groupId} has no queue on this topic. Give the same group as the workers do.`,
    )
  }
}

/** A superseded job leaves its id to the newer one. A cancelled one keeps it, because it may still complete. */
export const hasLostItsId = ({ core }: QueueDriver, offset: number) =>
  core.isSuperseded(offset) && !core.isCancelled(offset)

/** Reads the record's batch and no other. Null if the record is deleted or does not decode. */
export async function readOneRecord(
  cache: BatchCache,
  partition: PartitionApi,
  offset: number,
): Promise<KafkaRecord | null | ReadMiss> {
  const range = cache.find(partition, false, offset) ?? (await cache.read(partition, false, offset, 1))
  if (typeof range === 'string') return offset < partition.logStartOffset ? null : range
  const batch = batchFrom(range, offset)
  if (batch?.isDecompressed === false) await cache.decompress(range, batch)
  return batch?.record(offset) ?? null
}

function batchOf({ key, value, headers }: KafkaRecord): Buffer {
  const own = headers.filter(header => header.key !== addHeader).map(header => [header.key, header.value] as const)
  return buildBatch([{ key, value, headers: own }])
}
