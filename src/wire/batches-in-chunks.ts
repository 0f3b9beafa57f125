/** Finds the record batches in chunks that may end inside a batch, without joining the chunks. */
import { invariant } from '../base/invariant.ts'
import { type Rope, ropeFrom, startingWith } from '../base/rope.ts'
import { type BatchHeader, batchHeaderBytes, readBatchHeader } from './record-batch.ts'

export interface BatchInChunks {
  readonly header: BatchHeader
  readonly bytes: Rope
}

/** Together, the chunks must be whole batches that were verified. */
export function* batchesIn(chunks: readonly Buffer[]): Generator<BatchInChunks> {
  let index = 0
  let at = 0
  const peek = (length: number): Rope => {
    const views: Buffer[] = []
    for (let i = index, from = at, left = length; left > 0; i++, from = 0) {
      const view = chunks[i]?.subarray(from, from + left)
      invariant(view !== undefined, 'the chunks are whole batches')
      views.push(view)
      left -= view.length
    }
    return ropeFrom(views)
  }
  for (let chunk = chunks[0]; chunk !== undefined; chunk = chunks[index]) {
    if (at >= chunk.length) {
      at -= chunk.length
      index++
      continue
    }
    const isWhole = at + batchHeaderBytes <= chunk.length
    const header = isWhole
      ? readBatchHeader(chunk, at)
      : readBatchHeader(startingWith(peek(batchHeaderBytes), batchHeaderBytes))
    invariant(header.bytes >= batchHeaderBytes, 'a batch is at least its header')
    yield { header, bytes: peek(header.bytes) }
    at += header.bytes
  }
}
