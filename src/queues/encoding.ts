/**
 * Encodes a queue's state for storage: either one incremental change, or a snapshot made of a head (header) and pages
 * of unfinished offsets (docs/formats/queue-state.md). A decoder throws FORMAT for an unknown version and CORRUPT for
 * any other invalid input.
 */
import { crc32c } from '../base/crc32c.ts'
import { TidelogError } from '../base/errors.ts'
import type { TopicId } from '../base/ids.ts'
import { flattenRope, ropeOf } from '../base/rope.ts'
import { ProtocolError } from '../wire/protocol-error.ts'
import { WireReader } from '../wire/reader.ts'
import { WireWriter } from '../wire/writer.ts'
import { assignmentOf, dueMsMax, flagsMax, flagsOf, type RunVisitor } from './details.ts'
import { pageSize } from './offset-set.ts'
import { countOf, QueueState, uncovered } from './state.ts'
import type {
  DeliveryStateRange,
  GrantedPermits,
  Handover,
  HandoverLock,
  JobError,
  QueueRestart,
  QueueStateChange,
  QueueTotals,
  Range,
  RequeuedRange,
  RevivedRecord,
} from './types.ts'

const version = 1
const kinds = {
  change: 0,
  head: 1,
  page: 2,
  handover: 3,
  error: 4,
  revived: 5,
  retried: 6,
  skipped: 7,
  permits: 8,
} as const
const forms = { runs: 0, array: 1, bitmap: 2 } as const
const bitmapBytes = pageSize / 8

export function encodeChange(change: QueueStateChange): Buffer {
  return seal('change', writer => {
    writer.varlong(change.frontier)
    writeTotals(writer, change.totals)
    writer.varlong(change.finished.length)
    let end = 0
    for (const range of change.finished) end = writeRange(writer, range, end)
    writer.varlong(change.assigned.length)
    const write = assignmentWriter(writer, 0)
    for (const run of change.assigned) write(run.from, run.to, flagsOf(run), run.dueMs)
  })
}

export function decodeChange(bytes: Buffer): QueueStateChange {
  return open('change', bytes, reader => {
    const frontier = readNumber(reader)
    const totals = readTotals(reader)
    const finished: Range[] = []
    for (let left = readNumber(reader); left > 0; left--)
      finished.push(readRange(reader, finished.at(-1)?.to ?? 0, frontier))
    const assigned: DeliveryStateRange[] = []
    readAssignments(reader, readNumber(reader), { from: 0, to: frontier }, (from, to, flags, dueMs) => {
      assigned.push(assignmentOf(from, to, flags, dueMs))
    })
    const all = [...finished, ...assigned].sort((a, b) => a.from - b.from)
    check(
      countOf(uncovered({ from: 0, to: frontier }, all)) === frontier - countOf(all),
      'an offset is both finished and unfinished',
    )
    return { frontier, finished, assigned, totals }
  })
}

export function encodeHandover({ atMs, locks, errors }: Handover): Buffer {
  return seal('handover', writer => {
    writer.varlong(atMs)
    writer.varlong(locks.length)
    let end = 0
    for (const lock of locks) {
      end = writeRange(writer, lock, end)
      for (const number of [lock.ownerEpoch, lock.lockId, lock.deliveryCount, lock.leftMs, lock.key ?? -1])
        writer.varlong(number)
    }
    writer.varlong(errors.length)
    for (const { offset, text } of errors) {
      writer.varlong(offset)
      writer.string(text, false)
    }
    for (const [index, { rules }] of locks.entries())
      if (rules) for (const number of [index, rules.deliveryLimit ?? -1, rules.backoffMs ?? -1]) writer.varlong(number)
  })
}

export function decodeHandover(bytes: Buffer): Handover {
  return open('handover', bytes, reader => {
    const next = () => readNumber(reader)
    const atMs = next()
    const locks: HandoverLock[] = []
    for (let left = next(); left > 0; left--) {
      const range = readRange(reader, locks.at(-1)?.to ?? 0, Number.MAX_SAFE_INTEGER)
      const lock = { ...range, ownerEpoch: next(), lockId: next(), deliveryCount: next(), leftMs: next() }
      const key = reader.varlong()
      check(key < 0 || range.to === range.from + 1, 'a lock with a key has several offsets')
      locks.push({ ...lock, key: key < 0 ? null : key })
    }
    const errors: Handover['errors'][number][] = []
    for (let left = next(); left > 0; left--) errors.push({ offset: next(), text: readText(reader) })
    while (reader.remaining > 0) {
      const index = next()
      const deliveryLimit = reader.varlong()
      const backoffMs = reader.varlong()
      check(index < locks.length, 'retry rules have no lock')
      const rules = { ...(deliveryLimit > 0 && { deliveryLimit }), ...(backoffMs >= 0 && { backoffMs }) }
      locks[index] = { ...(locks[index] as HandoverLock), rules }
    }
    return { atMs, locks, errors }
  })
}

export function encodeJobError({ offset, atMs, text }: JobError): Buffer {
  return seal('error', writer => {
    writer.varlong(offset)
    writer.varlong(atMs)
    writer.string(text, false)
  })
}

export function decodeJobError(bytes: Buffer): JobError {
  return open('error', bytes, reader => ({
    offset: readNumber(reader),
    atMs: readNumber(reader),
    text: readText(reader),
  }))
}

export function encodeRevived(records: readonly RevivedRecord[]): Buffer {
  return seal('revived', writer => {
    writer.varlong(records.length)
    for (const { offset, key, letterTopicId, letterPartition, letterOffset } of records) {
      for (const number of [offset, key ?? -1, letterPartition, letterOffset]) writer.varlong(number)
      writer.uuid(letterTopicId as TopicId)
    }
  })
}

export function decodeRevived(bytes: Buffer): RevivedRecord[] {
  return open('revived', bytes, reader => {
    const records: RevivedRecord[] = []
    for (let left = readNumber(reader); left > 0; left--) {
      const offset = readNumber(reader)
      const key = reader.varlong()
      const letter = {
        letterPartition: readNumber(reader),
        letterOffset: readNumber(reader),
        letterTopicId: reader.uuid(),
      }
      records.push({ offset, key: key < 0 ? null : key, ...letter })
    }
    return records
  })
}

export function encodeRetried(ranges: readonly RequeuedRange[]): Buffer {
  return seal('retried', writer => {
    const byOwner = Map.groupBy(ranges, ({ ownerEpoch }) => ownerEpoch)
    writer.varlong(byOwner.size)
    for (const [ownerEpoch, ofOwner] of byOwner) {
      writer.varlong(ownerEpoch)
      writer.varlong(ofOwner.length)
      let end = 0
      for (const range of ofOwner) end = writeRange(writer, range, end)
    }
  })
}

export function decodeRetried(bytes: Buffer): RequeuedRange[] {
  return open('retried', bytes, reader => {
    const ranges: RequeuedRange[] = []
    for (let owners = readNumber(reader); owners > 0; owners--) {
      const ownerEpoch = readNumber(reader)
      for (let left = readNumber(reader), end = 0; left > 0; left--) {
        const range = readRange(reader, end, Number.MAX_SAFE_INTEGER)
        ranges.push({ ownerEpoch, ...range })
        end = range.to
      }
    }
    return ranges
  })
}

export const encodeSkipped = (count: number): Buffer => seal('skipped', writer => writer.varlong(count))

export const decodeSkipped = (bytes: Buffer): number => open('skipped', bytes, readNumber)

export function encodePermits(permits: readonly GrantedPermits[]): Buffer {
  return seal('permits', writer => {
    writer.varlong(permits.length)
    for (const { atMs, count } of permits) for (const number of [Math.ceil(atMs), count]) writer.varlong(number)
  })
}

export function decodePermits(bytes: Buffer): GrantedPermits[] {
  return open('permits', bytes, reader => {
    const permits: GrantedPermits[] = []
    for (let left = readNumber(reader); left > 0; left--)
      permits.push({ atMs: readNumber(reader), count: readNumber(reader) })
    return permits
  })
}

/** Null if the bytes are corrupt or of an unknown version. */
export function decoded<T>(decode: () => T): T | null {
  try {
    return decode()
  } catch (error) {
    if (error instanceof TidelogError) return null
    throw error
  }
}

/** Encodes a snapshot of the state: its header, then its pages of unfinished offsets in ascending order. */
export function encodeState(state: QueueState): Buffer[] {
  return [encodeHead(state), ...state.pageNumbers().map(number => encodePage(state, number))]
}

/** Decodes a snapshot. Throws if a page is missing, because that page's offsets would otherwise count as finished. */
export function decodeState(parts: readonly Buffer[]): QueueState {
  const steps = decodeStateInSteps(parts)
  for (let step = steps.next(); ; step = steps.next()) if (step.done === true) return step.value
}

/** Decodes a snapshot page by page. Yields each page's size in bytes, so that the caller can let other work run. */
export function* decodeStateInSteps(parts: readonly Buffer[]): Generator<number, QueueState> {
  const [head = Buffer.alloc(0), ...pages] = parts
  const { state, pageCount } = open('head', head, reader => {
    const state = new QueueState(readNumber(reader))
    state.totals = readTotals(reader)
    const pageCount = readNumber(reader)
    const restarts: QueueRestart[] = []
    while (reader.remaining > 0) restarts.push({ ownerEpoch: readNumber(reader), start: readNumber(reader) })
    state.restarts = restarts
    return { state, pageCount }
  })
  if (pages.length !== pageCount)
    throw new TidelogError('CORRUPT', `the state of a queue has ${pages.length} pages instead of ${pageCount}`)
  for (const page of pages) {
    open('page', page, reader => readPage(reader, state))
    yield page.length
  }
  return state
}

export function encodeHead(state: QueueState): Buffer {
  return seal('head', writer => {
    writer.varlong(state.frontier)
    writeTotals(writer, state.totals)
    writer.varlong(state.unfinished.pages.length)
    for (const { ownerEpoch, start } of state.restarts) {
      writer.varlong(ownerEpoch)
      writer.varlong(start)
    }
  })
}

export function encodePage(state: QueueState, number: number): Buffer {
  const base = number * pageSize
  const runs = [...state.unfinished.ranges(base, base + pageSize)]
  let count = 0
  state.details.eachRun(number, () => count++)
  return seal('page', writer => {
    writer.varlong(number)
    writeOffsets(writer, runs, base)
    writer.varlong(count)
    state.details.eachRun(number, assignmentWriter(writer, base))
  })
}

function readPage(reader: WireReader, state: QueueState): void {
  const number = readNumber(reader)
  const base = number * pageSize
  const end = Math.min(base + pageSize, state.frontier)
  check(number > (state.unfinished.pages.at(-1)?.number ?? -1), 'the pages do not ascend')
  let reached = base
  for (const { from, to } of readOffsets(reader, base)) {
    check(reached <= from && from < to && to <= end, 'its offsets do not ascend, or pass the frontier')
    state.unfinished.add(from, to)
    reached = to
  }
  check(reached > base, 'it is empty')
  const count = readNumber(reader)
  let unfinishedTo = base
  state.details.fill(number, count, add =>
    readAssignments(reader, count, { from: base, to: end }, (from, to, flags, dueMs) => {
      if (to > unfinishedTo) unfinishedTo = state.unfinished.nextAbsent(from, end)
      check(to <= unfinishedTo, 'a finished offset has details')
      add(from, to, flags, dueMs)
    }),
  )
}

/** Writes a page's offsets as a list of ranges, an array or a bitmap, whichever is smallest. */
function writeOffsets(writer: WireWriter, runs: readonly Range[], base: number): void {
  const count = countOf(runs)
  const smallest = Math.min(2 + runs.length * 4, 2 + count * 2, bitmapBytes)
  if (smallest === bitmapBytes) {
    const bitmap = Buffer.alloc(bitmapBytes)
    for (const { from, to } of runs)
      for (let index = from - base; index < to - base; index++)
        bitmap[index >>> 3] = (bitmap[index >>> 3] as number) | (1 << (index & 7))
    writer.int8(forms.bitmap)
    writer.bytes(bitmap)
  } else if (smallest === 2 + runs.length * 4) {
    writer.int8(forms.runs)
    writer.uint16(runs.length)
    for (const { from, to } of runs) {
      writer.uint16(from - base)
      writer.uint16(to - base)
    }
  } else {
    writer.int8(forms.array)
    writer.uint16(count)
    for (const { from, to } of runs) for (let offset = from; offset < to; offset++) writer.uint16(offset - base)
  }
}

function readOffsets(reader: WireReader, base: number): Range[] {
  const form = reader.int8()
  const runs: Range[] = []
  if (form === forms.bitmap) {
    const bitmap = reader.bytes(bitmapBytes)
    const has = (index: number) => ((bitmap[index >>> 3] ?? 0) & (1 << (index & 7))) !== 0
    for (let index = 0; index < pageSize; index++) {
      const from = index
      while (has(index)) index++
      if (index > from) runs.push({ from: base + from, to: base + index })
    }
    return runs
  }
  check(form === forms.runs || form === forms.array, `its form ${form} is unknown`)
  for (let left = reader.uint16(); left > 0; left--) {
    const from = base + reader.uint16()
    runs.push({ from, to: form === forms.runs ? base + reader.uint16() : from + 1 })
  }
  return runs
}

/**
 * Returns a function that writes one offset range with its delivery state. A queue may have millions of ranges (16,384
 * per page), so neither this nor `readAssignments` allocates an object per range.
 */
function assignmentWriter(writer: WireWriter, start: number): RunVisitor {
  const last = { to: start, dueMs: 0 }
  return (from, to, flags, dueMs) => {
    writer.varlong(from - last.to)
    writer.varlong(to - from)
    writer.varlong(flags)
    writer.varlong(dueMs - last.dueMs)
    last.to = to
    last.dueMs = dueMs
  }
}

function readAssignments(reader: WireReader, count: number, within: Range, visit: RunVisitor): void {
  for (let left = count, to = within.from, dueMs = 0; left > 0; left--) {
    const from = to + readNumber(reader)
    to = from + readNumber(reader)
    check(from < to && to <= within.to, 'a range is empty or passes the frontier')
    const flags = readNumber(reader)
    dueMs += reader.varlong()
    check(flags <= flagsMax && flags % 4 !== 3, 'a delivery count or dead-letter mark is out of range')
    check(dueMs >= 0 && dueMs <= (flags % 4 === 0 ? dueMsMax : 0), 'a due time is out of range')
    visit(from, to, flags, dueMs)
  }
}

/** Writes a range relative to `previousEnd`. Returns its end, which is the base for the next range. */
function writeRange(writer: WireWriter, { from, to }: Range, previousEnd: number): number {
  writer.varlong(from - previousEnd)
  writer.varlong(to - from)
  return to
}

function readRange(reader: WireReader, previousEnd: number, limit: number): Range {
  const from = previousEnd + readNumber(reader)
  const to = from + readNumber(reader)
  check(from < to && to <= limit, 'a range is empty or passes the frontier')
  return { from, to }
}

function writeTotals(writer: WireWriter, { dead, expired }: QueueTotals): void {
  writer.varlong(dead)
  writer.varlong(expired)
}

function readTotals(reader: WireReader): QueueTotals {
  return { dead: readNumber(reader), expired: readNumber(reader) }
}

function readNumber(reader: WireReader): number {
  const value = reader.varlong()
  check(value >= 0, 'a number is negative')
  return value
}

function readText(reader: WireReader): string {
  const length = reader.int16()
  check(length >= 0, 'a length is negative')
  return reader.string(length)
}

function check(condition: boolean, problem: string): void {
  if (!condition) throw new ProtocolError(problem)
}

function seal(kind: keyof typeof kinds, write: (writer: WireWriter) => void): Buffer {
  const writer = new WireWriter(64)
  writer.int8(version)
  writer.int8(kinds[kind])
  write(writer)
  writer.uint32(0)
  const bytes = flattenRope(writer.finish())
  bytes.writeUInt32BE(crc32c(bytes.subarray(0, -4)), bytes.length - 4)
  return bytes
}

function open<T>(kind: keyof typeof kinds, bytes: Buffer, read: (reader: WireReader) => T): T {
  try {
    const body = bytes.subarray(0, -4)
    check(bytes.length >= 6 && crc32c(body) === bytes.readUInt32BE(body.length), 'its checksum is wrong')
    const reader = new WireReader(ropeOf(body))
    const found = reader.int8()
    if (found !== version)
      throw new TidelogError('FORMAT', `a queue's ${kind} has version ${found}, but this release reads only ${version}`)
    check(reader.int8() === kinds[kind], 'it is of another kind')
    const value = read(reader)
    reader.finish()
    return value
  } catch (error) {
    if (!(error instanceof ProtocolError)) throw error
    throw new TidelogError('CORRUPT', `a queue's ${kind} is corrupt: ${error.message}`)
  }
}
