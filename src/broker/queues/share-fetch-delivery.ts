/**
 * The partition leader's side of ShareFetch and ShareAcknowledge: delivers record batches to the members of a share
 * group, and applies their acknowledgements.
 */
import type { Offset } from '../../base/ids.ts'
import { emptyRope, ropeFrom } from '../../base/rope.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import type { Clock } from '../../io/clock.ts'
import type { Acknowledgement, AcknowledgeType, Acquisition } from '../../queues/types.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { coordinatorMoved } from '../../wire/kafka-errors.ts'
import type { LoadedQueues } from './loaded-queues.ts'
import { QueueDriver } from './queue-driver.ts'
import type { LockedRecords } from './queue-takes.ts'
import type {
  AcknowledgedRange,
  Acquired,
  AcquireRequest,
  LeaderQueues,
  QueuePartition,
  ShareMember,
} from './share/share-delivery.ts'
import { untilCalled } from './waits.ts'

/** The acknowledgement types, indexed by their wire codes. */
const acknowledgeTypes: readonly AcknowledgeType[] = ['gap', 'accept', 'release', 'reject', 'renew']

export class ShareFetchDelivery implements LeaderQueues {
  readonly #queues: LoadedQueues
  readonly #clock: Clock

  constructor(queues: LoadedQueues, clock: Clock) {
    this.#queues = queues
    this.#clock = clock
  }

  async acquire(request: AcquireRequest): Promise<readonly Acquired[]> {
    const { groupId, partitions, signal } = request
    const untilMs = this.#clock.monotonicMs() + request.waitMs
    for (;;) {
      const opening = partitions.map(id => this.#whyUnknown(id) ?? this.#queues.open(groupId, id, 'latest'))
      const opened = await Promise.all(opening)
      const queues = opened.filter(one => one instanceof QueueDriver)
      const { acquired, hasNews } = await this.#acquireNow(request, opened)
      const leftMs = untilMs - this.#clock.monotonicMs()
      if (hasNews || leftMs <= 0 || signal.aborted || request.recordsMax <= 0) {
        // Wake the next consumer, because this one may have been woken for records that it did not take.
        for (const queue of queues) queue.takes.wake()
        return acquired
      }
      if (queues.some(queue => queue.takes.hasRecords || queue.isRetired)) continue
      const lists = queues.map(({ takes }) => takes.consumers)
      await untilCalled(lists, this.#clock, leftMs, signal)
    }
  }

  async acknowledge(
    { groupId, memberId }: ShareMember,
    id: QueuePartition,
    ranges: readonly AcknowledgedRange[],
  ): Promise<KafkaErrorName> {
    const partition = this.#whyUnknown(id) ?? this.#queues.led(id)
    if ('error' in partition) return partition.error
    const acknowledgements = acknowledgementsOf(ranges)
    if (acknowledgements === null) return 'INVALID_REQUEST'
    if (acknowledgements.length === 0) return 'NONE'
    const queue = this.#queues.find(groupId, partition)
    if (queue === undefined) return 'INVALID_RECORD_STATE'
    queue.use()
    const renewals = acknowledgements.filter(({ type }) => type === 'renew').length
    if (renewals > 0 && !queue.config.allowsRenewal) return 'INVALID_RECORD_STATE'
    const error = queue.acknowledge({ member: memberId }, acknowledgements)
    if (error === 'NONE' && renewals < acknowledgements.length) return queue.writes.durable()
    queue.settle()
    return error
  }

  releaseMember({ groupId, memberId }: ShareMember): void {
    // A stopping node closes its clients' connections. That must not count as a failed delivery of their records.
    if (this.#queues.isStopping) return
    for (const queue of this.#queues.of(groupId)) {
      queue.core.releaseMember(memberId)
      queue.settle()
    }
  }

  lockMs(groupId: string): number {
    return this.#queues.configOf(groupId).lockDurationMs
  }

  /** Share consumers get Kafka's errors for unknown partitions also in a cluster, because they retry those. */
  #whyUnknown(id: QueuePartition) {
    const partition = this.#queues.known(id)
    return 'error' in partition ? partition : null
  }

  async #acquireNow(
    { memberId, isRecordLimit, signal, memory, ...limits }: AcquireRequest,
    opened: readonly (QueueDriver | Refused)[],
  ) {
    const as = isRecordLimit ? 'cut batches' : 'batches'
    let { recordsMax } = limits
    let bytesMax = Math.min(limits.bytesMax, memory?.roomBytes ?? limits.bytesMax)
    const acquired: Acquired[] = []
    const locks: [QueueDriver, Acquisition][] = []
    for (const queue of opened) {
      if (!(queue instanceof QueueDriver)) {
        acquired.push(nothing(coordinatorMoved.has(queue.error) ? 'NOT_LEADER_OR_FOLLOWER' : queue.error))
        continue
      }
      const minOne = locks.length === 0
      const isWanted = recordsMax > 0 && (minOne || bytesMax > 0) && queue.takes.hasRecords && !signal.aborted
      const locked = isWanted ? await queue.takes.lock(memberId, { recordsMax, bytesMax, minOne, as }) : null
      // A record's last delivery attempt gets a response of its own. Otherwise another bad record in the response could
      // use up that attempt.
      const isKept = locked !== null && (minOne || !locked.taken.alone)
      if (locked !== null && !isKept) undo(queue, locked.taken)
      const result = isKept ? acquiredOf(locked) : nothing(isWanted ? queue.takes.readError : 'NONE')
      acquired.push(result)
      if (!isKept) continue
      locks.push([queue, locked.taken])
      queue.activity.deliveries += locked.taken.count
      recordsMax = locked.taken.alone ? 0 : recordsMax - locked.taken.count
      bytesMax -= result.records.length
    }
    if (!signal.aborted)
      return { acquired, hasNews: locks.length > 0 || acquired.some(({ error }) => error !== 'NONE') }
    for (const [queue, taken] of locks) undo(queue, taken)
    return { acquired: acquired.map(({ error }) => nothing(error)), hasNews: false }
  }
}

const nothing = (error: KafkaErrorName): Acquired => ({ error, records: emptyRope, ranges: [] })

function undo(queue: QueueDriver, taken: Acquisition): void {
  queue.core.undoTake(taken)
  queue.settle()
}

/** Builds the result, trimming each batch to the span of its acquired offsets. */
function acquiredOf({ taken, pieces }: LockedRecords): Acquired {
  // The protocol needs offset order, and each batch once, whatever the priorities and the key round-robin are.
  const acquired = taken.acquired.toSorted((a, b) => a.from - b.from)
  const distinct = new Map(pieces.map(({ batch }) => [batch.first, batch]))
  const batches: Buffer[] = []
  let first = 0
  for (const batch of [...distinct.values()].sort((a, b) => a.first - b.first)) {
    while ((acquired[first]?.to ?? Number.POSITIVE_INFINITY) <= batch.first) first++
    let last = first - 1
    while ((acquired[last + 1]?.from ?? Number.POSITIVE_INFINITY) < batch.end) last++
    if (last >= first) batches.push(batch.cut(acquired[first]!.from, acquired[last]!.to))
  }
  const ranges = acquired.map(({ from, to, deliveryCount }) => ({
    firstOffset: from as Offset,
    lastOffset: (to - 1) as Offset,
    deliveryCount,
  }))
  return { error: 'NONE', records: ropeFrom(batches), ranges }
}

/**
 * Converts wire ranges to acknowledgements. Returns null for an unknown type, or if the number of types does not match
 * the range. The core checks the order of the ranges.
 */
function acknowledgementsOf(ranges: readonly AcknowledgedRange[]): Acknowledgement[] | null {
  const all: { from: number; to: number; type: AcknowledgeType }[] = []
  for (const { firstOffset, lastOffset, acknowledgeTypes: numbers } of ranges) {
    const isOneType = numbers.length === 1
    if (!(firstOffset <= lastOffset) || (!isOneType && numbers.length !== lastOffset - firstOffset + 1)) return null
    for (const [i, number] of numbers.entries()) {
      const type = acknowledgeTypes[number]
      if (type === undefined) return null
      const from = firstOffset + i
      const to = isOneType ? lastOffset + 1 : from + 1
      const last = all.at(-1)
      if (last?.type === type && last.to === from) last.to = to
      else all.push({ from, to, type })
    }
  }
  return all
}
