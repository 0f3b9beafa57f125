/**
 * Groups records into rounds. The command awaits a round's acknowledgements before it sends the next, and reads ahead
 * meanwhile. A round has the records that are there, so a slow pipe's line is sent at once.
 */
import type { RecordChunks, Unplaced } from './records.ts'

/** A round has what the last one's pace sends in a second, so that a slow link is not taken for a dead one. */
const round = { bytesMin: 440_000, bytesMax: 8 << 20, ms: 1000 }
/** Counted for each record, so that tiny ones have a limit too. */
const recordBytes = 100
/**
 * A round's records without a key go to one partition, so that those stored before a failure are the beginning of the
 * input. Each partition first gets a small share, which spreads a small input too. Later shares have the six batches
 * that a partition takes in two round trips.
 */
const keylessMax = {
  first: { bytes: round.bytesMin, records: 1000 },
  later: { bytes: 6 * round.bytesMin, records: Infinity },
}

/** `spread` is the number of partitions that records without a key may go to. A failure of `chunks` comes last. */
export async function* roundsOf(
  chunks: RecordChunks,
  spread: number,
  nowMs = () => performance.now(),
): AsyncGenerator<readonly Unplaced[]> {
  const ready: Unplaced[] = []
  let readyBytes = 0
  let hasEnded = false
  let onRecords = () => {}
  let onRoom = () => {}
  const readAhead = async () => {
    for await (const chunk of chunks) {
      for (const record of chunk) {
        ready.push(record)
        readyBytes += sizeOf(record)
      }
      onRecords()
      while (readyBytes >= round.bytesMax) await new Promise<void>(resolve => (onRoom = resolve))
    }
  }
  const reading = readAhead()
  const onEnd = () => {
    hasEnded = true
    onRecords()
  }
  reading.then(onEnd, onEnd)

  let bytesMax = round.bytesMin
  for (let number = 0; ; number++) {
    while (ready.length === 0 && !hasEnded) await new Promise<void>(resolve => (onRecords = resolve))
    if (ready.length === 0) return await reading
    const keyless = spread === 1 ? null : number < spread ? keylessMax.first : keylessMax.later
    const { count, bytes } = nextRound(ready, bytesMax, keyless)
    readyBytes -= bytes
    onRoom()
    const beganMs = nowMs()
    yield ready.splice(0, count)
    bytesMax = Math.min(Math.max((bytes * round.ms) / (nowMs() - beganMs), round.bytesMin), round.bytesMax)
  }
}

function nextRound(records: readonly Unplaced[], bytesMax: number, keyless: typeof keylessMax.first | null) {
  let count = 0
  let bytes = 0
  for (const record of records) {
    const total = bytes + sizeOf(record)
    const isKeyless = keyless !== null && record.key === null && record.partition === undefined
    const isFull = total > bytesMax || (isKeyless && (total > keyless.bytes || count >= keyless.records))
    if (isFull && count > 0) break
    count++
    bytes = total
  }
  return { count, bytes }
}

function sizeOf({ key, value, headers }: Unplaced): number {
  let bytes = recordBytes + (key?.length ?? 0) + (value?.length ?? 0)
  for (const [name, content] of headers) bytes += name.length + (content?.length ?? 0)
  return bytes
}
