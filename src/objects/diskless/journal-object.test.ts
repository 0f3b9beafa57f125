import assert from 'node:assert/strict'
import { it } from 'node:test'
import { BufferPool } from '../../base/buffer-pool.ts'
import { crc32c } from '../../base/crc32c.ts'
import type { NodeId, Offset, SegmentId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import type { ClusterId } from '../keys.ts'
import { UploadMemory } from '../upload-memory.ts'
import { decodeJournalObject, encodeJournalObject } from './journal-object.ts'

for (const [what, batchBytes, isCopied] of [
  ['joins small batches', 100, true],
  ['does not copy large batches', 100_000, false],
] as const) {
  it(`a journal object for the object store ${what}, and decodes to the same batches`, () => {
    const prng = new Prng(1)
    const batches = [prng.bytes(batchBytes), prng.bytes(batchBytes)] as const
    const place = { segment: 7 as SegmentId, base: 0 as Offset, end: 2 as Offset }
    const object = { number: 3, storedBelow: 2, parts: [{ ...place, batches, producers: [], knowsProducers: true }] }
    const owner = { id: 5, nodeId: 1 as NodeId, incarnation: 1 }
    const encoded = encodeJournalObject(
      'c1'.repeat(16) as ClusterId,
      owner,
      object,
      new UploadMemory(new BufferPool(0), 1 << 20),
    )
    const bytes = Buffer.concat(encoded.body.chunks)
    assert.equal(
      encoded.body.chunks.some(
        chunk => chunk.buffer === batches[0].buffer && chunk.byteOffset === batches[0].byteOffset,
      ),
      !isCopied,
    )
    assert.equal(encoded.crc32c, crc32c(bytes))
    const { parts } = decodeJournalObject(bytes, 'key', owner.id, object.number)
    assert.ok(Buffer.concat(parts.flatMap(part => part.batches)).equals(Buffer.concat(batches)))
  })
}
