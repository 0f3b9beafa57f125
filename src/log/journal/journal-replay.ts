/**
 * Replays the journal at startup, one group (the entries of one sync) at a time. Only the exact next group at its exact
 * position is accepted. A group is written only after the previous one is synced. So if a group is missing and a later
 * one exists, the missing one was durable: that is corruption, which is reported and skipped. If no later group exists,
 * the missing group is a torn tail that was never acknowledged, and it is truncated.
 */
import { isDiskFull, TidelogError } from '../../base/errors.ts'
import type { Disk, DiskFile } from '../../io/disk.ts'
import { journalFolder } from '../disk/paths.ts'
import { BufferedFileReader } from '../disk/read-window.ts'
import { ReopenableFile } from '../disk/reopenable-file.ts'
import { syncFile } from '../disk/whole-file.ts'
import type { FoundFiles, Identity, JournalFile } from './journal-files.ts'
import {
  claimedFileSeq,
  decodeFileHeader,
  type EntryHeader,
  entryHeaderBytes,
  entryKinds,
  type GroupHeader,
  groupHeaderBytes,
  sectorBytes,
  toSector,
  unusedFileSeq,
} from './journal-format.ts'
import {
  type CheckedGroup,
  findGroup,
  type GroupStep,
  JournalFileParser,
  type Reads,
  scanBytes,
} from './journal-walk.ts'

/**
 * Advice to the operator when the journal is corrupt. In a cluster, a backup cannot be restored beside running nodes,
 * and an empty directory would lose the records that only this node has.
 */
export const withoutJournalAdvice =
  'restore a standalone broker from a backup into another directory; without one, and in a cluster, move the files in journal/ elsewhere and start with --accept-data-loss, which gives up the records and topics that only this journal has'

/** Opens all journal files and sorts them. `fromSeq` is the oldest file generation that is still needed. */
export async function findJournalFiles(disk: Disk, identity: Identity, fromSeq: number): Promise<FoundFiles> {
  const slots = (await disk.list(journalFolder)).filter(name => name.endsWith('.journal'))
  const found: JournalFile[] = []
  const spares: FoundFiles['spares'][number][] = []
  for (const slot of slots) {
    const name = `${journalFolder}/${slot}`
    const file = await ReopenableFile.open(disk, name, 'write')
    const bytes = await file.size()
    const header = await readFileHeader(file, name)
    if (header?.fileSeq === unusedFileSeq) {
      spares.push({ name, bytes: header.fileBytes, file })
      continue
    }
    const isOurs = header?.clusterId.equals(identity.clusterId) && header.diskId.equals(identity.diskId)
    if (header && !isOurs) {
      throw new TidelogError(
        'FORMAT',
        `the journal file ${name} belongs to another disk; move it elsewhere, and if it has replaced a file of this node, put that back`,
      )
    }
    await refuseDamaged(file, name, header, bytes, fromSeq)
    if (header && header.fileSeq >= fromSeq) {
      const { version, fileSeq: seq, fileBytes, salt } = header
      found.push({ version, seq, name, bytes: fileBytes, salt, file, pins: 0, goesWith: 0, usedBytes: 0 })
    } else if (header) spares.push({ name, bytes: header.fileBytes, file })
    // An unfinished file: the process that created it ended before the file was synced.
    else await file.close().then(() => disk.remove(name))
  }
  found.sort((a, b) => a.seq - b.seq)
  const live = newestRun(found, fromSeq)
  return { live, spares, slots, nextSeq: fromSeq + live.length }
}

/** Throws unless the journal files are numbered consecutively from `fromSeq`. A gap means that a file was removed. */
function newestRun(found: readonly JournalFile[], fromSeq: number): JournalFile[] {
  found.forEach((file, index) => {
    const expected = fromSeq + index
    if (file.seq !== expected) {
      throw new TidelogError(
        'CORRUPT',
        `the journal file number ${expected} is missing (found number ${file.seq} in ${file.name}); ${withoutJournalAdvice}`,
      )
    }
  })
  return [...found]
}

/**
 * Throws if a needed file is corrupt, so that it is not mistaken for an unfinished one. A file is filled and synced
 * before it gets its first header, and a header is written before the group that follows it. So a file is corrupt if it
 * is too short, or if it has a group of a needed generation but no header.
 */
async function refuseDamaged(
  file: DiskFile,
  name: string,
  header: { readonly fileSeq: number; readonly fileBytes: number } | null,
  bytes: number,
  fromSeq: number,
): Promise<void> {
  if (header !== null) {
    if (header.fileSeq < fromSeq || bytes >= header.fileBytes) return
    throw new TidelogError(
      'CORRUPT',
      `the journal file ${name} is truncated (${bytes} of ${header.fileBytes} bytes); ${withoutJournalAdvice}`,
    )
  }
  const sector = Buffer.alloc(groupHeaderBytes)
  await file.read(sector, sectorBytes)
  const fileSeq = claimedFileSeq(sector)
  if (fileSeq === null || fileSeq < fromSeq) return
  throw new TidelogError(
    'CORRUPT',
    `the header of the journal file ${name} is corrupt, and it has records that are needed; ${withoutJournalAdvice}`,
  )
}

async function readFileHeader(file: DiskFile, name: string) {
  const sector = Buffer.alloc(sectorBytes)
  const count = await file.read(sector, 0)
  const header = decodeFileHeader(sector.subarray(0, count))
  if (header && 'unknownVersion' in header) {
    throw new TidelogError(
      'FORMAT',
      `the journal file ${name} has version ${header.unknownVersion}, which this program does not know`,
    )
  }
  return header
}

/**
 * Rewrites the last group in place and syncs it. None of it may be served before that, because it may exist only in the
 * page cache. That happens if the previous process was killed before its sync. It also happens after a failed sync,
 * when the kernel marks the pages clean and no later sync writes them. While the disk is full, waits for `untilRoom`.
 */
export async function settleLastGroup({ last }: ReplayEnd, untilRoom: (full: unknown) => Promise<void>): Promise<void> {
  if (last === null) return
  const { file, name } = last.file
  // The file header was written together with the file's first group, so rewrite it too.
  const from = last.position === sectorBytes ? 0 : last.position
  const bytes = Buffer.allocUnsafe(last.position + last.bytes - from)
  await file.read(bytes, from)
  for (;;) {
    try {
      await file.write([bytes], from)
      return await syncFile(file, name)
    } catch (error) {
      if (!isDiskFull(error)) throw error
      await untilRoom(error)
      await file.renew()
    }
  }
}

export interface ReplayVisitor {
  /** One intact entry, in the order of writing. `body` is a view that is overwritten after the call. */
  entry(header: EntryHeader, body: Buffer, place: { file: JournalFile; position: number; groupSeq: number }): void
  /**
   * Reports groups that were durable but are no longer readable. Segments without a later entry may have lost their
   * tail.
   */
  damage(damage: JournalDamage): void
}

export interface JournalDamage {
  readonly file: string
  readonly fromGroup: number
  /** The first group after the damage. */
  readonly toGroup: number
  /** The batches that are known to be lost, with their segments and offsets. */
  readonly lost: readonly LostBatch[]
  /** True if `lost` lists the whole loss, because every other entry of the corrupt group is intact. */
  readonly isComplete: boolean
}

export interface LostBatch {
  readonly segmentId: number
  readonly base: number
  readonly end: number
}

export interface ReplayEnd {
  readonly position: number
  readonly nextGroupSeq: number
  readonly nextSequence: number
  /** True if an incomplete last group was truncated. */
  readonly torn: boolean
  /** The last complete group. It is the only one whose sync is not proven to have succeeded. */
  readonly last: { readonly file: JournalFile; readonly position: number; readonly bytes: number } | null
}

/**
 * Replays all live files in order. A checkpoint table proves the groups up to `provenThrough` durable, so their loss is
 * corruption even if no later group exists.
 */
export async function replayJournal(
  live: readonly JournalFile[],
  provenThrough: number,
  visitor: ReplayVisitor,
): Promise<ReplayEnd> {
  return new JournalReplay(live, provenThrough, visitor).run()
}

class JournalReplay {
  readonly #live: readonly JournalFile[]
  readonly #visitor: ReplayVisitor
  readonly #provenThrough: number
  #expected: number | null = null
  #nextSequence = 1
  #torn = false
  #last: ReplayEnd['last'] = null

  constructor(live: readonly JournalFile[], provenThrough: number, visitor: ReplayVisitor) {
    this.#live = live
    this.#provenThrough = provenThrough
    this.#visitor = visitor
  }

  async run(): Promise<ReplayEnd> {
    let position = sectorBytes
    const longest = this.#live.reduce((bytes, file) => Math.max(bytes, file.bytes), 0)
    const memory = Buffer.allocUnsafeSlow(Math.min(longest, windowBytes))
    for (const [index, file] of this.#live.entries()) {
      position = await this.#file(index, memory)
      file.usedBytes = position
    }
    const proven = this.#provenThrough + 1
    if (this.#expected !== null && this.#expected < proven) this.#reportGap(this.#live.at(-1) as JournalFile, proven)
    return {
      position,
      nextGroupSeq: this.#expected ?? proven,
      nextSequence: this.#nextSequence,
      torn: this.#torn,
      last: this.#last,
    }
  }

  /** Replays one file. Returns the position after its last valid group. */
  async #file(index: number, memory: Buffer): Promise<number> {
    const file = this.#live[index] as JournalFile
    const window = new BufferedFileReader(file.file, file.bytes, memory.length, memory)
    const walk = new JournalFileParser(file, this.#expected)
    for (;;) {
      const step = await perform(walk.next(), window)
      if (step.is === 'gap') this.#reportGap(file, step.later.groupSeq)
      else if (step.is === 'end') {
        await this.#endOfFile(index)
        return step.position
      } else {
        const laterGroup = step.isIntact ? null : await this.#laterGroup(index, step)
        if (!this.#group(file, step, laterGroup)) return step.header.position
      }
    }
  }

  /** Returns false if the group is torn, so that the journal ends here. */
  #group(file: JournalFile, group: CheckedGroup, laterGroup: number | null): boolean {
    const { position, groupSeq, bytes } = group.header
    if (!group.isIntact && laterGroup === null) {
      this.#torn = true
      this.#expected = groupSeq
      return false
    }
    const entries = group.isMixed ? [] : group.entries
    const lost: LostBatch[] = []
    let isComplete = !group.isMixed && entries.length === group.header.entries
    for (const { header, at, body, isIntact } of entries) {
      if (isIntact) {
        this.#nextSequence = Math.max(this.#nextSequence, header.sequence + 1)
        this.#visitor.entry(header, body, { file, position: position + at + entryHeaderBytes, groupSeq })
      } else if (header.kind === entryKinds.batch)
        lost.push({ segmentId: header.segmentId, base: header.base, end: header.end })
      else isComplete = false
    }
    if (laterGroup !== null)
      this.#visitor.damage({ file: file.name, fromGroup: groupSeq, toGroup: laterGroup, lost, isComplete })
    this.#expected = groupSeq + 1
    this.#last = { file, position, bytes: toSector(bytes) }
    return true
  }

  /**
   * Searches for proof that this damaged group was once durable, and not a torn write: a later group, a later file
   * (which was started only after this group's sync), or the checkpoint table. Returns the next group's number, or null
   * if there is no proof.
   */
  async #laterGroup(index: number, { header, later }: GroupStep): Promise<number | null> {
    const after = later ?? (await this.#firstGroupAfter(index, header.groupSeq + 1))
    if (after !== null) return after.groupSeq
    return index < this.#live.length - 1 || header.groupSeq <= this.#provenThrough ? header.groupSeq + 1 : null
  }

  /**
   * The next file's first group must be the expected one. If it has a higher number, the groups in between are lost.
   */
  async #endOfFile(index: number): Promise<void> {
    const next = await this.#firstGroupAfter(index, this.#expected ?? 0)
    if (next !== null) this.#reportGap(this.#live[index] as JournalFile, next.groupSeq)
  }

  async #firstGroupAfter(index: number, groupSeqMin: number): Promise<GroupHeader | null> {
    for (const file of this.#live.slice(index + 1)) {
      const group = await perform(
        findGroup(file, sectorBytes, groupSeqMin),
        new BufferedFileReader(file.file, file.bytes, scanBytes),
      )
      if (group !== null) return group
    }
    return null
  }

  #reportGap(file: JournalFile, toGroup: number): void {
    // If the oldest file begins with corruption, the number of lost groups is unknown, so assume one.
    const fromGroup = this.#expected ?? toGroup - 1
    this.#expected = toGroup
    if (fromGroup < toGroup) {
      this.#visitor.damage({ file: file.name, fromGroup, toGroup, lost: [], isComplete: false })
    }
  }
}

/**
 * The size of a read during replay. It holds several of the largest ordinary groups, so that few groups cross the end
 * of a read and are read twice.
 */
const windowBytes = 16 << 20

/** Reads the byte ranges that the journal parser asks for, until the parser has a result. */
async function perform<T>(reads: Reads<T>, window: BufferedFileReader): Promise<T> {
  let next = reads.next()
  while (next.done !== true) next = reads.next(await window.load(next.value.position, next.value.length))
  return next.value
}
