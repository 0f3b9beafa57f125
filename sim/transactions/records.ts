/**
 * Builds and reads the batches of the transactional clients. Like all of the simulator, it parses batches with its own
 * code.
 */
import { buildBatch } from '../../src/wire/build-batch.ts'
import type { Placed } from './oracle.ts'

export interface Producer {
  readonly producerId: number
  readonly producerEpoch: number
}

export function valueBatch(values: readonly string[], producer: Producer, baseSequence: number, nowMs: number): Buffer {
  const records = values.map(value => ({ value }))
  return buildBatch(records, { ...producer, baseSequence, baseTimestamp: nowMs, transactional: true })
}

export interface Aborted {
  readonly producerId: number
  readonly firstOffset: number
}

/**
 * Returns the records of a fetch response that a `read_committed` consumer passes to its application. It skips an
 * aborted transaction's records, from the first one to the marker. `next` is the next offset to fetch.
 */
export function committedValues(
  bytes: Buffer,
  aborted: readonly Aborted[],
  from: number,
): { readonly found: readonly Placed[]; readonly next: number } {
  const found: Placed[] = []
  const begins = [...aborted].sort((one, other) => one.firstOffset - other.firstOffset)
  const hidden = new Set<number>()
  let next = from
  for (let at = 0; at < bytes.length; ) {
    const batch = bytes.subarray(at, at + bytes.readInt32BE(at + 8) + 12)
    const base = Number(batch.readBigInt64BE(0))
    const attributes = batch.readInt16BE(21)
    const producerId = Number(batch.readBigInt64BE(43))
    while (begins[0] !== undefined && begins[0].firstOffset <= base + batch.readInt32BE(23)) {
      hidden.add(begins.shift()!.producerId)
    }
    const isMarker = (attributes & 0x20) !== 0
    if (isMarker) hidden.delete(producerId)
    else if ((attributes & 0x10) === 0 || !hidden.has(producerId)) {
      for (const placed of valuesIn(batch, base)) if (placed.offset >= from) found.push(placed)
    }
    next = Math.max(next, base + batch.readInt32BE(23) + 1)
    at += batch.length
  }
  return { found, next }
}

function* valuesIn(batch: Buffer, base: number): Generator<Placed> {
  let at = 61
  const varint = () => {
    let value = 0
    for (let shift = 0; ; shift += 7) {
      const byte = batch.readUInt8(at++)
      value += (byte & 0x7f) * 2 ** shift
      if (byte < 0x80) return value % 2 === 0 ? value / 2 : -(value + 1) / 2
    }
  }
  while (at < batch.length) {
    const length = varint()
    const end = at + length
    at += 1
    varint()
    const offset = base + varint()
    const keyBytes = varint()
    at += Math.max(keyBytes, 0)
    const valueBytes = varint()
    yield { offset, value: batch.toString('latin1', at, at + valueBytes) }
    at = end
  }
}
