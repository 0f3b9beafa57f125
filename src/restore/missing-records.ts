/**
 * Logs the records that a node's backup has but the restored cluster lacks. The cluster's metadata may come from an older
 * backup of another node.
 */
import type { RestoredSegment } from '../chain/events.ts'
import { leaderEpochsPerGeneration, type PartitionId, partitionKey } from '../chain/segment.ts'
import type { Metadata } from '../cluster/metadata.ts'
import type { Clock, Timer } from '../io/clock.ts'
import type { Node } from '../node/node.ts'

export interface MissingRecordsLoggerDeps {
  readonly clock: Clock
  readonly node: () => Pick<Node, 'metadata'>
  readonly warn: (message: string) => void
}

/** A partition's leader epoch and end offset in this node's backup. */
interface BackedUp {
  readonly id: PartitionId
  readonly name: string
  readonly leaderEpoch: number
  readonly end: number
}

const checkMs = 1000
/** The maximum number of items named in one log line. */
const namedMax = 50

export class MissingRecordsLogger {
  readonly #deps: MissingRecordsLoggerDeps
  /** The partitions whose first offset in the new generation is not known yet. */
  #pending: readonly BackedUp[]
  #timer: Timer | null = null

  /** `own` and `replicas` are the metadata and the replicas in this node's backup. */
  constructor(deps: MissingRecordsLoggerDeps, own: Metadata, replicas: readonly RestoredSegment[]) {
    this.#deps = deps
    const held = replicas.filter(({ base, end }) => end > base)
    const byPartition = Map.groupBy(held, ({ partition }) => partitionKey(partition))
    this.#pending = own.allPartitions().flatMap(id => {
      const end = byPartition.get(partitionKey(id))?.reduce((most, one) => Math.max(most, one.end), 0)
      const name = `${own.topics.get(id.topicId)?.name}-${id.index}`
      return end === undefined ? [] : [{ id, name, end, leaderEpoch: own.partition(id)?.leaderEpoch ?? 0 }]
    })
  }

  close(): void {
    this.#timer?.cancel()
    this.#pending = []
  }

  /** A partition continues at the base offset of its first segment with a leader epoch of the new generation. */
  check(): void {
    const { metadata } = this.#deps.node()
    const missing: string[] = []
    this.#pending = this.#pending.filter(({ id, name, leaderEpoch, end }) => {
      const chain = metadata.partition(id)?.chain
      const isNew = (segment: { readonly leaderEpoch: number }) =>
        segment.leaderEpoch - leaderEpoch >= leaderEpochsPerGeneration / 2
      const last = chain?.at(-1)
      if (chain !== undefined && (last === undefined || !isNew(last))) return true
      const goesOnAt = chain?.find(isNew)?.base
      if (goesOnAt === undefined) missing.push(`all of ${name}`)
      else if (goesOnAt < end) missing.push(`offsets ${goesOnAt} to ${end - 1} of ${name}`)
      return false
    })
    if (missing.length > 0) {
      this.#deps.warn(
        `missing although this node's backup has them, as the cluster continued from another backup: ${listOf(missing)}`,
      )
    }
    if (this.#pending.length > 0) this.#timer = this.#deps.clock.setTimer(checkMs, () => this.check())
  }
}

export function listOf(items: readonly string[]): string {
  const more = items.length > namedMax ? `, and ${items.length - namedMax} more` : ''
  return `${items.slice(0, namedMax).join(', ')}${more}`
}
