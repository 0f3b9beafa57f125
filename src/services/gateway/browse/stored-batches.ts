/**
 * Reads a partition's batches through any node, with the state of each transaction. Below the last stable offset, a
 * `read_committed` fetch lists the aborted transactions. Above it, only the transaction markers give the outcome, and
 * they may be further ahead in the log.
 */
import type { Offset } from '../../../base/ids.ts'
import { ropeOf } from '../../../base/rope.ts'
import { hiddenBy } from '../../../broker/records/decode-records.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import type { AbortedTransaction } from '../../../engine/api/storage.ts'
import type { TransactionState } from '../../../io/record-scan.ts'
import { readMarker } from '../../../wire/control-batch.ts'
import { type BatchHeader, controlBit, readBatchHeader, transactionalBit } from '../../../wire/record-batch.ts'
import type { Gateway } from '../gateway.ts'

export interface BatchSource {
  readonly gateway: Gateway
  readonly topic: string
  readonly partition: number
  readonly signal: AbortSignal
}

export interface StoredBatches {
  /** At least one batch, in a buffer that shares no memory. */
  readonly bytes: Buffer
  /**
   * Base offset of the first batch. It may be below the requested offset, or above it if compaction has removed
   * records.
   */
  readonly base: number
  readonly end: number
  readonly transactions: ReadonlyMap<number, TransactionState>
}

const readAheadReadsMax = 4
const readAheadBytes = 256 * 1024

export async function readStored(source: BatchSource, from: number, bytesMax: number): Promise<Done<StoredBatches>> {
  const committed = await readOnce(source, from, bytesMax, true)
  if (committed.error === 'NONE' && committed.bytes.length > 0) {
    const isAborted = hiddenBy(committed.aborted)
    const transactions = new Map<number, TransactionState>()
    for (const [header] of batchesIn(committed.bytes)) {
      if (isTransactional(header)) transactions.set(header.baseOffset, isAborted(header) ? 'aborted' : 'committed')
    }
    return { ...committed, transactions }
  }
  // With these errors the records may be readable although the outcome of their transactions is not.
  const isOutcomeMissing = committed.error === 'CORRUPT_MESSAGE' || committed.error === 'OFFSET_NOT_AVAILABLE'
  if (committed.error !== 'NONE' && !isOutcomeMissing) return committed
  const all = await readOnce(source, from, bytesMax, false)
  if (all.error !== 'NONE') return all
  if (all.bytes.length === 0) {
    const message = `The leader of ${source.topic}-${source.partition} does not serve offset ${from} yet.`
    return { error: 'OFFSET_NOT_AVAILABLE', message }
  }
  return { ...all, transactions: await statesByMarkers(source, all, isOutcomeMissing ? 'unknown' : 'open') }
}

interface Read extends Omit<StoredBatches, 'transactions'> {
  readonly aborted: readonly AbortedTransaction[]
  readonly highWatermark: number
}

async function readOnce(
  source: BatchSource,
  from: number,
  bytesMax: number,
  isCommitted: boolean,
): Promise<Done<Read>> {
  const { gateway, topic, partition, signal } = source
  const read = await gateway.readBatches({ topic, partition, from: from as Offset, bytesMax, isCommitted, signal })
  if (read.error !== 'NONE') return read
  const { records, release, aborted = [], highWatermark } = read.found
  const bytes = joined(records.chunks)
  release?.()
  // Charge the quota for all bytes read: a search reads far more than it returns, and all of it loads the disk and the
  // network between nodes.
  gateway.charge('consumer_byte_rate', bytes.length)
  let base = from
  let end = from
  for (const [header, at] of batchesIn(bytes)) {
    if (at === 0) base = header.baseOffset
    end = header.baseOffset + header.lastOffsetDelta + 1
  }
  return { error: 'NONE', bytes, base, end, aborted, highWatermark }
}

/**
 * Finds the outcome of each transactional batch in `first` by reading ahead to the markers. A transaction that has no
 * marker up to the end of the partition gets the state `atEnd`.
 */
async function statesByMarkers(source: BatchSource, first: Read, atEnd: TransactionState) {
  const states = new Map<number, TransactionState>()
  /** Base offsets of the batches in `first` whose marker has not been seen yet, by producer id. */
  const waiting = new Map<number, number[]>()
  const settle = (producerId: number, state: TransactionState) => {
    for (const base of waiting.get(producerId) ?? []) states.set(base, state)
    waiting.delete(producerId)
  }
  let read = first
  for (let reads = 0; ; reads++) {
    for (const [header, at] of batchesIn(read.bytes)) {
      if (!isTransactional(header)) continue
      const { producerId, baseOffset } = header
      if ((header.attributes & controlBit) !== 0) {
        const marker = readMarker(header, ropeOf(read.bytes.subarray(at, at + header.bytes)))
        if (marker !== null) settle(producerId, marker.isCommit ? 'committed' : 'aborted')
      } else if (read === first) {
        if (!waiting.has(producerId)) waiting.set(producerId, [])
        waiting.get(producerId)?.push(baseOffset)
      }
    }
    if (waiting.size === 0 || read.end >= read.highWatermark || reads === readAheadReadsMax) break
    const next = await readOnce(source, read.end, readAheadBytes, false)
    if (next.error !== 'NONE') break
    read = next
  }
  for (const producerId of [...waiting.keys()]) settle(producerId, read.end >= read.highWatermark ? atEnd : 'unknown')
  return states
}

const isTransactional = ({ attributes }: BatchHeader) => (attributes & transactionalBit) !== 0

function* batchesIn(bytes: Buffer): Generator<readonly [BatchHeader, at: number]> {
  for (let at = 0; at < bytes.length; ) {
    const header = readBatchHeader(bytes, at)
    yield [header, at]
    at += header.bytes
  }
}

/** Concatenates the chunks outside Node's shared buffer pool, because the memory is transferred to another thread. */
export function joined(chunks: readonly Buffer[]): Buffer {
  const all = Buffer.allocUnsafeSlow(chunks.reduce((sum, { length }) => sum + length, 0))
  let at = 0
  for (const chunk of chunks) at += chunk.copy(all, at)
  return all
}
