/**
 * The journal's byte format (docs/formats/journal.md). A file is a header sector followed by groups. A group is a
 * header and its entries, starts at a multiple of 512 and never crosses a file. All integers are big-endian.
 *
 * What makes recovery reliable: a group header states the file's generation (fileSeq), its own number (groupSeq) and
 * its position, and its checksum starts from a random salt of that generation. So bytes left from an earlier generation
 * of a reused file are never accepted, and no record can contain bytes that pass for a group. An entry's checksums are
 * valid at any position, so the group header also has a checksum over them. Entries that an earlier write left at the
 * same position thus cannot complete a torn group.
 */
import { crc32c, crc32cOfRange } from '../../base/crc32c.ts'
import { invariant } from '../../base/invariant.ts'
import { crc32cOfRope, type Rope } from '../../base/rope.ts'
import { batchUnsummedBytes, readInt64, writeInt64 } from '../../wire/record-batch.ts'

export const sectorBytes = 512
export const fileHeaderBytes = 68
export const groupHeaderBytes = 64
export const entryHeaderBytes = 48
/** The version that this program writes. */
export const journalVersion = 2
/** Standalone brokers wrote this version up to release 0.9.0. Such a file has no entries about replicas. */
export const oldestJournalVersion = 1
/** The `fileSeq` in the header of a file that was created but never used. */
export const unusedFileSeq = 0

const fileMagic = 0x5449_4445 // "TIDE"
const fileKind = 0x4a52_4e4c // "JRNL"
const groupMagic = 0x5447_5250 // "TGRP"

/** The kinds of entries. The numbers never change; those from 5 on occur only in files of version 2. */
export const entryKinds = {
  /** A record batch as the producer sent it, except that its offsets are assigned. */
  batch: 1,
  /** States that a segment file holds all offsets below `end`, and is synced. */
  checkpoint: 2,
  /** An entry of the metadata's Raft log. */
  raftEntry: 3,
  /** Raft's term and vote. */
  raftState: 4,
  /** This node holds a replica of a replicated segment, or that replica's state has changed. */
  copy: 5,
  /** A replica is truncated to `end`. */
  cut: 6,
  /** A replica is dropped. */
  drop: 7,
} as const
export type EntryKind = (typeof entryKinds)[keyof typeof entryKinds]

const knownKinds: ReadonlySet<number> = new Set(Object.values(entryKinds))

export interface FileHeader {
  readonly version: number
  readonly clusterId: Buffer
  readonly diskId: Buffer
  readonly fileSeq: number
  readonly fileBytes: number
  /** Chosen at random each time the file is reused. The checksums of its group headers start from this value. */
  readonly salt: number
}

export interface GroupHeader {
  readonly fileSeq: number
  readonly groupSeq: number
  /** Every group up to this number was synced before this one was written. */
  readonly durableThrough: number
  readonly position: number
  /** Header and entries, without the padding to the next sector. */
  readonly bytes: number
  readonly entries: number
  /**
   * Computed by `addEntryChecksum` over the group's entries in order; `noEntriesChecksum` if the group has no such
   * checksum.
   */
  readonly entriesChecksum: number
}

/** The `entriesChecksum` of an empty group (a mark), and of every group written by a release without this field. */
export const noEntriesChecksum = 0

export interface EntryHeader {
  readonly kind: EntryKind
  readonly segmentId: number
  readonly base: number
  readonly end: number
  /** The order in which entries were written to this journal. Consecutive within a group, in every release. */
  readonly sequence: number
  readonly length: number
}

export const toSector = (bytes: number): number => Math.ceil(bytes / sectorBytes) * sectorBytes

export function encodeFileHeader(header: FileHeader): Buffer {
  const sector = Buffer.alloc(sectorBytes)
  sector.writeUInt32BE(fileMagic, 0)
  sector.writeUInt32BE(fileKind, 4)
  sector.writeUInt16BE(header.version, 8)
  sector.writeUInt32BE(header.salt, 12)
  header.clusterId.copy(sector, 16, 0, 16)
  header.diskId.copy(sector, 32, 0, 16)
  writeInt64(sector, header.fileSeq, 48)
  writeInt64(sector, header.fileBytes, 56)
  sector.writeUInt32BE(crc32c(sector.subarray(0, 64)), 64)
  return sector
}

/**
 * Returns the header, or null if the bytes are not a valid header (an unfinished or torn file). Returns
 * `unknownVersion` for a version that this program cannot read.
 */
export function decodeFileHeader(sector: Buffer): FileHeader | { readonly unknownVersion: number } | null {
  if (sector.length < fileHeaderBytes || sector.readUInt32BE(0) !== fileMagic || sector.readUInt32BE(4) !== fileKind)
    return null
  if (sector.readUInt32BE(64) !== crc32c(sector.subarray(0, 64))) return null
  const version = sector.readUInt16BE(8)
  if (version < oldestJournalVersion || version > journalVersion) return { unknownVersion: version }
  return {
    version,
    clusterId: Buffer.from(sector.subarray(16, 32)),
    diskId: Buffer.from(sector.subarray(32, 48)),
    fileSeq: readInt64(sector, 48),
    fileBytes: readInt64(sector, 56),
    salt: sector.readUInt32BE(12),
  }
}

export function encodeGroupHeader(target: Buffer, at: number, header: GroupHeader, salt: number): void {
  target.fill(0, at, at + groupHeaderBytes)
  target.writeUInt32BE(groupMagic, at)
  writeInt64(target, header.fileSeq, at + 8)
  writeInt64(target, header.groupSeq, at + 16)
  writeInt64(target, header.durableThrough, at + 24)
  target.writeUInt32BE(header.position, at + 32)
  target.writeUInt32BE(header.bytes, at + 36)
  target.writeUInt32BE(header.entries, at + 40)
  target.writeUInt32BE(header.entriesChecksum, at + 44)
  target.writeUInt32BE(crc32cOfRange(target, at + 8, at + groupHeaderBytes, salt), at + 4)
}

/** Returns the group header if its checksum is valid, or null. The caller checks whether it is the expected group. */
export function decodeGroupHeader(source: Buffer, at: number, salt: number): GroupHeader | null {
  if (at + groupHeaderBytes > source.length || source.readUInt32BE(at) !== groupMagic) return null
  if (source.readUInt32BE(at + 4) !== crc32cOfRange(source, at + 8, at + groupHeaderBytes, salt)) return null
  return {
    fileSeq: readInt64(source, at + 8),
    groupSeq: readInt64(source, at + 16),
    durableThrough: readInt64(source, at + 24),
    position: source.readUInt32BE(at + 32),
    bytes: source.readUInt32BE(at + 36),
    entries: source.readUInt32BE(at + 40),
    entriesChecksum: source.readUInt32BE(at + 44),
  }
}

/**
 * Returns the generation (`fileSeq`) that a group header states, without verifying its checksum. Used if the file's
 * header, which holds the checksum's salt, is lost.
 */
export function claimedFileSeq(source: Buffer): number | null {
  return source.readUInt32BE(0) === groupMagic ? readInt64(source, 8) : null
}

/**
 * Writes an entry's header. The checksum covers the header and the body. For a batch it covers only the body's first 21
 * bytes: the batch's own checksum covers the rest, and recovery verifies both.
 */
export function encodeEntryHeader(target: Buffer, at: number, header: EntryHeader, body: Rope): void {
  invariant(header.length === body.length, 'an entry says how long its body is')
  target[at] = header.kind
  target[at + 1] = 0
  target.writeUInt16BE(0, at + 2)
  writeInt64(target, header.segmentId, at + 8)
  writeInt64(target, header.base, at + 16)
  writeInt64(target, header.end, at + 24)
  writeInt64(target, header.sequence, at + 32)
  target.writeUInt32BE(header.length, at + 40)
  target.writeUInt32BE(entryHeaderCrc(target, at), at + 44)
  target.writeUInt32BE(entryCrc(target, at, header, body), at + 4)
}

/**
 * Returns the entry header if it matches its own checksum, or null. A corrupt body is thus attributed to the right
 * segment or to none. `entryCrcMatches` verifies the checksum that includes the body.
 */
export function decodeEntryHeader(source: Buffer, at: number): EntryHeader | null {
  if (at + entryHeaderBytes > source.length) return null
  const kind = source[at] as number
  if (!knownKinds.has(kind) || source.readUInt32BE(at + 44) !== entryHeaderCrc(source, at)) return null
  return {
    kind: kind as EntryKind,
    segmentId: readInt64(source, at + 8),
    base: readInt64(source, at + 16),
    end: readInt64(source, at + 24),
    sequence: readInt64(source, at + 32),
    length: source.readUInt32BE(at + 40),
  }
}

export function entryCrcMatches(source: Buffer, at: number, header: EntryHeader, body: Rope): boolean {
  return source.readUInt32BE(at + 4) === entryCrc(source, at, header, body)
}

/** Continues a group's `entriesChecksum` with the entry whose header is at `at`. */
export function addEntryChecksum(previous: number, source: Buffer, at: number): number {
  return crc32cOfRange(source, at + 4, at + 8, previous)
}

function entryHeaderCrc(source: Buffer, at: number): number {
  return crc32cOfRange(source, at + 8, at + 44, crc32cOfRange(source, at, at + 4))
}

function entryCrc(source: Buffer, at: number, header: EntryHeader, body: Rope): number {
  const ofHeader = crc32cOfRange(source, at + 8, at + entryHeaderBytes, crc32cOfRange(source, at, at + 4))
  const covered = header.kind === entryKinds.batch ? Math.min(batchUnsummedBytes, body.length) : body.length
  return crc32cOfRope(body, 0, covered, ofHeader)
}
