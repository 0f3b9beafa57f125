/** Packs the state of an idle transactional id into about 25 bytes (`state/packed-map.ts`). */
import { noPartitions } from './partition-sets.ts'
import type { StoredState, StoredTransaction } from './transaction-record.ts'

export const idleStates: readonly StoredState[] = ['Empty', 'CompleteCommit', 'CompleteAbort']

export function packTransaction(stored: StoredTransaction): string {
  const bytes = [idleStates.indexOf(stored.state)]
  const { producerId, producerEpoch, previousProducerId, nextProducerId, timeoutMs, startMs, updatedMs } = stored
  const ids = [producerId, producerEpoch, previousProducerId, nextProducerId]
  for (const value of [...ids, timeoutMs, startMs, updatedMs, stored.version, stored.formerEpoch]) {
    // Seven bits in each byte, lowest first. The last byte has six bits and the sign.
    let rest = Math.abs(value)
    for (; rest >= 64; rest = Math.floor(rest / 128)) bytes.push(128 + (rest % 128))
    bytes.push(value < 0 ? 64 + rest : rest)
  }
  return String.fromCharCode(...bytes)
}

/** Reads the string directly, because lists and sweeps unpack every id. */
export function unpackTransaction(packed: string): StoredTransaction {
  let at = 1
  const next = () => {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = packed.charCodeAt(at++)
      if (byte >= 128) value += (byte - 128) * scale
      else return (value + (byte % 64) * scale) * (byte < 64 ? 1 : -1)
    }
  }
  return {
    state: idleStates[packed.charCodeAt(0)] as StoredState,
    producerId: next(),
    producerEpoch: next(),
    previousProducerId: next(),
    nextProducerId: next(),
    timeoutMs: next(),
    partitions: noPartitions,
    startMs: next(),
    updatedMs: next(),
    version: next(),
    formerEpoch: next(),
  }
}
