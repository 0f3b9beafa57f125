/**
 * Parses one journal file into groups (the entries of one sync), for recovery and for `tidelog inspect`. Only the exact
 * next group at its exact position is accepted. If that group is missing or damaged, the parser searches for a later
 * group, which proves that the damaged one was durable.
 *
 * The parser does no I/O: it yields the byte ranges that it needs, and the caller reads them.
 */
import { ropeOf } from '../../base/rope.ts'
import { batchCrcMatches, batchHeaderBytes, readBatchHeader } from '../../wire/record-batch.ts'
import {
  addEntryChecksum,
  decodeEntryHeader,
  decodeGroupHeader,
  type EntryHeader,
  entryCrcMatches,
  entryHeaderBytes,
  entryKinds,
  type GroupHeader,
  groupHeaderBytes,
  noEntriesChecksum,
  sectorBytes,
  toSector,
} from './journal-format.ts'

export interface WalkedFile {
  /**
   * The file's generation, which rises each time the file is reused. Groups left from earlier generations are ignored.
   */
  readonly seq: number
  readonly salt: number
  readonly bytes: number
}

/**
 * A parser that yields the byte ranges that it needs. The caller passes back exactly those bytes, or null if the file
 * ends earlier. The next read may overwrite them.
 */
export type Reads<T> = Generator<{ readonly position: number; readonly length: number }, T, Buffer | null>

export interface CheckedEntry {
  readonly header: EntryHeader
  /** The position within the group. */
  readonly at: number
  /** Valid until the parser's next step. */
  body: Buffer
  readonly isIntact: boolean
}

export interface CheckedGroup {
  readonly header: GroupHeader
  /** The group's entries, up to the first whose header is damaged or left from an earlier write. */
  readonly entries: readonly CheckedEntry[]
  /**
   * True if each entry is intact, but the group's checksum shows that some unknown entries are left from an earlier
   * write.
   */
  readonly isMixed: boolean
  readonly isIntact: boolean
}

export interface GroupStep extends CheckedGroup {
  readonly is: 'group'
  /** For a group that is not intact, the first later group in this file. */
  readonly later: GroupHeader | null
}

export type WalkStep =
  | GroupStep
  /** The groups from `expected` up to `later` were durable, and their headers are lost. */
  | { readonly is: 'gap'; readonly position: number; readonly expected: number | null; readonly later: GroupHeader }
  | { readonly is: 'end'; readonly position: number; readonly expected: number | null }

export const scanBytes = 4 << 20

export class JournalFileParser {
  readonly #file: WalkedFile
  #position = sectorBytes
  /** The number that the next group must have. Null accepts any number. */
  #expected: number | null

  constructor(file: WalkedFile, expected: number | null) {
    this.#file = file
    this.#expected = expected
  }

  *next(): Reads<WalkStep> {
    const position = this.#position
    const expected = this.#expected
    const group = yield* this.#expectedGroup()
    if (group?.isIntact) return this.#pass(group, null)
    // Copy the bodies, because the search for a later group overwrites the read buffer.
    for (const entry of group?.entries ?? []) entry.body = Buffer.from(entry.body)
    const later = yield* group === null
      ? findGroup(this.#file, position, expected ?? 0)
      : findGroup(this.#file, position + sectorBytes, group.header.groupSeq + 1)
    // `inspect` reads the files of a running broker, which may have written the group meanwhile.
    const again = later === null ? null : yield* this.#expectedGroup()
    if (again?.isIntact) return this.#pass(again, null)
    if (group !== null) return this.#pass(group, later)
    if (later === null) return { is: 'end', position, expected }
    this.#position = later.position
    this.#expected = later.groupSeq
    return { is: 'gap', position, expected, later }
  }

  #pass(group: CheckedGroup, later: GroupHeader | null): GroupStep {
    this.#position += toSector(group.header.bytes)
    this.#expected = group.header.groupSeq + 1
    return { is: 'group', ...group, later }
  }

  *#expectedGroup(): Reads<CheckedGroup | null> {
    const position = this.#position
    const head = yield { position, length: groupHeaderBytes }
    const header = head === null ? null : groupAt(this.#file, head, 0, position)
    const isExpected = header !== null && (this.#expected === null || header.groupSeq === this.#expected)
    return isExpected ? checkGroup(header, yield { position, length: header.bytes }) : null
  }
}

/** The first group at or after `position` whose number is at least `groupSeqMin`. */
export function* findGroup(file: WalkedFile, position: number, groupSeqMin: number): Reads<GroupHeader | null> {
  for (let from = position; from + groupHeaderBytes <= file.bytes; from += scanBytes) {
    const bytes = yield { position: from, length: Math.min(scanBytes, file.bytes - from) }
    if (bytes === null) return null
    for (let at = 0; at + groupHeaderBytes <= bytes.length; at += sectorBytes) {
      const group = groupAt(file, bytes, at, from + at)
      if (group !== null && group.groupSeq >= groupSeqMin) return group
    }
  }
  return null
}

function groupAt(file: WalkedFile, bytes: Buffer, at: number, position: number): GroupHeader | null {
  const group = decodeGroupHeader(bytes, at, file.salt)
  if (group === null || group.fileSeq !== file.seq || group.position !== position) return null
  return group.bytes >= groupHeaderBytes && position + group.bytes <= file.bytes ? group : null
}

/**
 * Decodes and verifies a group's entries. They are numbered consecutively, so an entry with another number is left from
 * an earlier write.
 */
function checkGroup(group: GroupHeader, bytes: Buffer | null): CheckedGroup {
  if (bytes === null) return { header: group, entries: [], isMixed: false, isIntact: false }
  const entries: CheckedEntry[] = []
  let checksum = noEntriesChecksum
  for (let at = groupHeaderBytes; at + entryHeaderBytes <= bytes.length; ) {
    const header = decodeEntryHeader(bytes, at)
    const bodyAt = at + entryHeaderBytes
    if (header === null || bodyAt + header.length > bytes.length) break
    if (header.sequence !== (entries[0]?.header ?? header).sequence + entries.length) break
    checksum = addEntryChecksum(checksum, bytes, at)
    const body = bytes.subarray(bodyAt, bodyAt + header.length)
    entries.push({ header, at, body, isIntact: isEntryIntact(bytes, at, header, body) })
    at = bodyAt + header.length
  }
  const isWhole = entries.length === group.entries && entries.every(({ isIntact }) => isIntact)
  const isMixed = isWhole && group.entriesChecksum !== noEntriesChecksum && group.entriesChecksum !== checksum
  return { header: group, entries, isMixed, isIntact: isWhole && !isMixed }
}

function isEntryIntact(bytes: Buffer, at: number, header: EntryHeader, body: Buffer): boolean {
  const rope = ropeOf(body)
  if (!entryCrcMatches(bytes, at, header, rope)) return false
  if (header.kind !== entryKinds.batch) return true
  if (body.length < batchHeaderBytes) return false
  const batch = readBatchHeader(body)
  return batch.bytes === body.length && batchCrcMatches(rope, batch)
}
