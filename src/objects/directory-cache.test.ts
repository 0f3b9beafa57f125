import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Offset } from '../base/ids.ts'
import { collectGarbage } from '../base/testing/garbage.ts'
import { loadParts } from './directory.ts'
import { keyOf, tieredLog } from './testing/objects.ts'

function heapBytes(): number {
  collectGarbage()
  return process.memoryUsage().heapUsed
}

for (const [size, batches] of Object.entries({ small: 1, large: 16 })) {
  it(`counts the memory that the directories of ${size} objects really use`, async () => {
    const { store, reader, ranges } = tieredLog({ objects: [{ batches, batchBytes: 1 << 20 }] })
    const range = ranges[0]!
    const beforeBytes = heapBytes()
    for (let base = 0; base < 20_000; base++) {
      reader.noteObject(keyOf({ ...range, base: base as Offset }), await loadParts(store, keyOf(range), range))
      store.asked.length = 0
    }
    await new Promise(setImmediate)
    const ratio = (heapBytes() - beforeBytes) / reader.bytes
    assert.ok(ratio > 0.7 && ratio < 1.3, `they use ${ratio} times the counted memory`)
  })
}
