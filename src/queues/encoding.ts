/**
 * The stored forms of a queue: a change, and a whole state as a head and pages (docs/formats/queue-state.md).
 * A decoder throws FORMAT for an unknown version and CORRUPT for anything else that no encoder writes.
 */
import { crc32c } from '../base/crc32c.ts'
import { TidelogError } from '../base/errors.ts'
import { flattenRope, ropeOf } from '../base/rope.ts'
import { ProtocolError } from '../wire/protocol-error.ts'
import { WireReader } from '../wire/reader.ts'
import { WireWriter } from '../wire/writer.ts'
import { assignmentOf, dueMsMax, flagsMax, flagsOf, isPlain } from './details.ts'
import { pageSize } from './offset-set.ts'
import { countOf, QueueState, uncovered } from './state.ts'
import type { Assignment, Change, Range, Totals } from './types.ts'

const version = 1
const kinds = { change: 0, head: 1, page: 2 } as const
const forms = { runs: 0, array: 1, bitmap: 2 } as const
const bitmapBytes = pageSize / 8

export function encodeChange(change: Change): Buffer {
  return seal('change', writer => {
    writer.varlong(change.frontier)
    writeTotals(writer, change.totals)
    writer.varlong(change.finished.length)
    let end = 0
    for (const range of change.finished) end = writeRange(writer, range, end)
    writeAssignments(writer, change.assigned, 0)
  })
}

export function decodeChange(bytes: Buffer): Change {
  return open('change', bytes, reader => {
    const frontier = readNumber(reader)
    const totals = readTotals(reader)
    const finished: Range[] = []
    for (let left = readNumber(reader); left > 0; left--)
      finished.push(readRange(reader, finished.at(-1)?.to ?? 0, frontier))
    const assigned = readAssignments(reader, 0, frontier)
    const all = [...finished, ...assigned].sort((a, b) => a.from - b.from)
    check(
      countOf(uncovered({ from: 0, to: frontier }, all)) === frontier - countOf(all),
      'an offset is both finished and unfinished',
    )
    return { frontier, finished, assigned, totals }
  })
}

/** The head, then the pages in ascending order. */
export function encodeState(state: QueueState): Buffer[] {
  return [encodeHead(state), ...state.pageNumbers().map(number => encodePage(state, number))]
}

/** Refuses a state that lacks a page, because its offsets would count as finished. */
export function decodeState(parts: readonly Buffer[]): QueueState {
  const [head = Buffer.alloc(0), ...pages] = parts
  const { state, pageCount } = open('head', head, reader => {
    const state = new QueueState(readNumber(reader))
    state.totals = readTotals(reader)
    return { state, pageCount: readNumber(reader) }
  })
  if (pages.length !== pageCount)
    throw new TidelogError('CORRUPT', `the state of a queue has ${pages.length} pages instead of ${pageCount}`)
  for (const page of pages) open('page', page, reader => readPage(reader, state))
  return state
}

export function encodeHead(state: QueueState): Buffer {
  return seal('head', writer => {
    writer.varlong(state.frontier)
    writeTotals(writer, state.totals)
    writer.varlong(state.unfinished.pages.length)
  })
}

export function encodePage(state: QueueState, number: number): Buffer {
  const base = number * pageSize
  const runs = [...state.unfinished.ranges(base, base + pageSize)]
  const details = [...state.details.runs(base, base + pageSize)].filter(run => !isPlain(run))
  return seal('page', writer => {
    writer.varlong(number)
    writeOffsets(writer, runs, base)
    writeAssignments(writer, details, base)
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
  for (const run of readAssignments(reader, base, end)) {
    check(state.unfinished.nextAbsent(run.from, run.to) === run.to, 'a finished offset has details')
    state.details.set(run.from, run.to, run)
  }
}

/** Writes the smallest of the three forms. */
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

function writeAssignments(writer: WireWriter, assignments: readonly Assignment[], start: number): void {
  writer.varlong(assignments.length)
  let end = start
  let dueMs = 0
  for (const assignment of assignments) {
    end = writeRange(writer, assignment, end)
    writer.varlong(flagsOf(assignment))
    writer.varlong(assignment.dueMs - dueMs)
    dueMs = assignment.dueMs
  }
}

function readAssignments(reader: WireReader, start: number, limit: number): Assignment[] {
  const assignments: Assignment[] = []
  for (let left = readNumber(reader); left > 0; left--) {
    const previous = assignments.at(-1)
    const { from, to } = readRange(reader, previous?.to ?? start, limit)
    const flags = readNumber(reader)
    const dueMs = (previous?.dueMs ?? 0) + reader.varlong()
    check(flags <= flagsMax && flags % 4 !== 3, 'a delivery count or dead-letter mark is out of range')
    check(dueMs >= 0 && dueMs <= (flags % 4 === 0 ? dueMsMax : 0), 'a due time is out of range')
    assignments.push(assignmentOf(from, to, flags, dueMs))
  }
  return assignments
}

/** Returns the range's end, from which the next one counts. */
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

function writeTotals(writer: WireWriter, { dead, expired }: Totals): void {
  writer.varlong(dead)
  writer.varlong(expired)
}

function readTotals(reader: WireReader): Totals {
  return { dead: readNumber(reader), expired: readNumber(reader) }
}

function readNumber(reader: WireReader): number {
  const value = reader.varlong()
  check(value >= 0, 'a number is negative')
  return value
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
