/**
 * What a processor can compact: both passes of a round over records in memory, without a disk or a broker. `compaction` measures all of it.
 *
 *     node bench/compaction-round.ts [--records 10000000] [--keys 1000000] [--bytes 100] [--batch 1000]
 */
import { parseArgs } from 'node:util'
import type { Offset } from '../src/base/ids.ts'
import { Prng } from '../src/base/prng.ts'
import type { FilePiece } from '../src/io/compaction.ts'
import { CompactionRound } from '../src/log/compaction/round-work.ts'
import { compress } from '../src/platform/compute/compress.ts'
import { decompress } from '../src/platform/compute/decompress.ts'
import { useFastSums } from '../src/platform/native/fast-sums.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { writeInt64 } from '../src/wire/record-batch.ts'
import { printMachine } from './machine.ts'

const { values } = parseArgs({
  options: {
    records: { type: 'string', default: '10000000' },
    keys: { type: 'string', default: '1000000' },
    bytes: { type: 'string', default: '100' },
    batch: { type: 'string', default: '1000' },
  },
})
const [records, keys, bytes, batch] = [values.records, values.keys, values.bytes, values.batch].map(Number) as [
  ...[number, number, number, number],
]
const pieceBytes = 1 << 20
/** As in `compaction`. */
const mapBytesMax = Math.max(128 << 20, keys * 20)

/** Written again and again, each time for later offsets: these lie outside the checksum. */
const blockRecords = Math.min(records, Math.max(keys, 1_000_000))
const prng = new Prng(1)
const value = prng.bytes(bytes)
const batches = Array.from({ length: blockRecords / batch }, () =>
  buildBatch(
    Array.from({ length: batch }, () => ({ key: `key-${prng.between(0, keys)}`, value })),
    { leaderEpoch: 0, baseTimestamp: 1e12 },
  ),
)
const block = Buffer.concat(batches)

function* pieces(): Generator<FilePiece> {
  for (let from = 0; from < records; from += blockRecords) {
    let at = 0
    for (const [i, one] of batches.entries()) {
      writeInt64(block, from + i * batch, at)
      at += one.length
    }
    const base = from as Offset
    const end = (from + blockRecords) as Offset
    const file = { path: `${from}`, base, end, leaderEpoch: 0, bytes: block.length }
    for (let position = 0; position < block.length; position += pieceBytes)
      yield { file, position, bytes: block.subarray(position, position + pieceBytes) }
  }
}

function measure(what: string, run: () => void): void {
  const before = process.cpuUsage()
  run()
  const { user, system } = process.cpuUsage(before)
  console.log(`${what}: ${(records / (user + system)).toFixed(2)} million records for each second of CPU`)
}

printMachine()
await useFastSums({ tell: why => console.log(`without the add-on for checksums: ${why}`) })
const end = records as Offset
const round = new CompactionRound(
  {
    records,
    mapBytesMax,
    secret: prng.bytes(8),
    dirtyFrom: 0 as Offset,
    nowMs: 0,
    deleteRetentionMs: 0,
    aborted: [],
    abortedInDirty: [],
    producers: [],
  },
  { compress, decompress },
)
measure('keys are noted', () => {
  for (const piece of pieces()) round.noteKeys(piece)
})
measure('what is left is written', () => {
  round.startCleaning(end)
  round.startSegment({ id: 1, base: 0 as Offset, end, leaderEpoch: 0, indexIntervalBytes: 4096 })
  for (const piece of pieces()) round.clean(piece)
  const inherited = { producers: [], producersAtBase: null, knowsProducers: true, timesSettled: true, cleanedTo: end }
  const { gone } = round.endSegment(inherited)
  console.log(`${gone?.records ?? 0} of ${records} records went`)
})
