/** Reads a partition for the gateway, as stored batches or as decoded records. The caller has checked the ACLs. */

import type { Offset } from '../../base/ids.ts'
import { decodeRecords } from '../../broker/records/decode-records.ts'
import type { ReadResult } from '../../broker/records/fetch-read.ts'
import type { BrokerDeps } from '../../broker/request/context.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import { messageOf } from './outcomes.ts'
import type { Routing } from './routing.ts'

export interface ReadRequest {
  readonly topic: string
  readonly partition: number
  readonly from: Offset
  /** Limit on the stored size of the batches read. At least one batch is returned, however large. Default: 1 MiB. */
  readonly bytesMax?: number
  readonly recordsMax?: number
  /** How long to wait if there are no records yet. Default: 0. */
  readonly waitMs?: number
  /** Reads as `read_committed`: skips aborted transactions and stops at the first open one. */
  readonly isCommitted?: boolean
  readonly signal?: AbortSignal
}

export interface ReadRecords {
  readonly records: readonly KafkaRecord[]
  /** The offset for the next read: after the last returned record, or further if the offsets there have no records. */
  readonly next: Offset
  readonly highWatermark: Offset
  readonly logStartOffset: Offset
}

/**
 * With CORRUPT_MESSAGE, `next` is the offset after the unreadable data, where reading can resume. It is null if that
 * offset is unknown.
 */
export type ReadDone = ({ readonly error: 'NONE' } & ReadRecords) | (Refused & { readonly next: Offset | null })

interface ReadDeps extends Pick<BrokerDeps, 'clock' | 'configs'> {
  readonly compute: Compute
  readonly routing: Routing
}

const bytesMaxDefault = 1 << 20
/** How long a read waits for records that are still being fetched from the object store. */
const lateMsMax = 10_000
const lateAgainMs = 5
export const never: AbortSignal = new AbortController().signal

export async function readRecords(
  deps: ReadDeps,
  topic: Topic,
  partition: PartitionApi,
  ask: ReadRequest,
): Promise<ReadDone> {
  const found = await findBatches(deps, topic, partition, ask)
  try {
    if (found.error !== 'NONE') {
      return { error: found.error, message: messageOf(found.error, `${ask.topic}-${ask.partition}`), next: null }
    }
    const { recordsMax = Number.POSITIVE_INFINITY } = ask
    const bounds = { recordsMax, bytesMax: bytesMaxOf(deps, ask) }
    const { records, next, damage } = await decodeRecords(found.records, ask.from, deps.compute, bounds, found.aborted)
    if (damage !== null && records.length === 0) {
      const message = `The records at offset ${next} of ${ask.topic}-${ask.partition} do not decode: ${damage.why}.`
      return { error: 'CORRUPT_MESSAGE', message, next: damage.next }
    }
    const isNewest = deps.routing.leads(topic, partition.index) && ask.isCommitted !== true
    const { highWatermark, logStartOffset } = isNewest ? partition : found
    return {
      error: 'NONE',
      records,
      next,
      highWatermark: highWatermark as Offset,
      logStartOffset: logStartOffset as Offset,
    }
  } finally {
    found.release?.()
  }
}

/**
 * Gateway clients treat an empty result as the end of the log. So a read that is empty below the high watermark is
 * retried until the object store has delivered the records, whichever node reads them.
 */
export async function findBatches(
  deps: ReadDeps,
  topic: Topic,
  partition: PartitionApi,
  ask: ReadRequest,
): Promise<ReadResult> {
  const { clock, routing } = deps
  const { from, waitMs = 0, isCommitted = false, signal = never } = ask
  const request = { from, bytesMax: bytesMaxOf(deps, ask), waitMs, isCommitted, signal }
  const untilMs = clock.monotonicMs() + lateMsMax
  for (;;) {
    const found = await routing.read(topic, partition, request)
    const isLate = found.error === 'NONE' && found.records.length === 0 && ask.from < found.highWatermark
    if (!isLate || ask.signal?.aborted === true) return found
    if (clock.monotonicMs() >= untilMs) return { ...found, error: 'KAFKA_STORAGE_ERROR' }
    await sleep(clock, lateAgainMs)
  }
}

function bytesMaxOf(deps: ReadDeps, { bytesMax = bytesMaxDefault }: ReadRequest): number {
  return Math.min(bytesMax, deps.configs.settings.fetchBytesMax)
}
