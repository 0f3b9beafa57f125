/**
 * Lists the entries of a journal file (docs/formats/journal.md), and any corruption in it. It uses the same parser as
 * crash recovery.
 */
import { decodeCommand } from '../../cluster/commands.ts'
import {
  claimedFileSeq,
  decodeFileHeader,
  type EntryHeader,
  entryHeaderBytes,
  entryKinds,
  type GroupHeader,
  groupHeaderBytes,
  sectorBytes,
  unusedFileSeq,
} from '../../log/journal/journal-format.ts'
import {
  type CheckedEntry,
  type CheckedGroup,
  JournalFileParser,
  type Reads,
  type WalkedFile,
} from '../../log/journal/journal-walk.ts'
import { checkpointEntry } from '../../log/segments/checkpoint.ts'
import { dropEntry, replicaEntry } from '../../log/segments/replica-facts.ts'
import { decodeMembership } from '../../raft/membership.ts'
import { decodeHardState, decodeRaftEntry, entryTypes } from '../../raft/storage.ts'
import { decodeRecord } from '../../wire/on-disk.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { counted, type Json } from '../terminal/output.ts'
import { batchValues } from './batches.ts'
import { entry, type Finding, type Format, header, note, plain, problem } from './finding.ts'
import type { InspectedFile } from './source.ts'

export const journalMagic = 'TIDEJRNL'

export const journalFormat: Format = {
  name: 'journal',
  columns: [
    { field: 'position', width: 10, right: true },
    { field: 'group', width: 8, right: true },
    { field: 'kind', width: 10 },
    { field: 'segment', width: 7, right: true },
    { field: 'base', width: 10, right: true },
    { field: 'end', width: 10, right: true },
    { field: 'bytes', width: 8, right: true },
    { field: 'what', width: 4 },
  ],
}

const kindNames = new Map<number, string>(Object.entries(entryKinds).map(([name, kind]) => [kind, name]))

export function* readJournal(source: InspectedFile): Generator<Finding> {
  const sector = source.read(0, sectorBytes)
  const found = decodeFileHeader(sector)
  if (found === null) {
    const isEmpty = sector.every(byte => byte === 0)
    yield isEmpty
      ? note('no header yet: a file that is being filled')
      : problem(0, 'the header does not match its checksum; without it no group can be read')
    return
  }
  if ('unknownVersion' in found) return yield problem(0, `version ${found.unknownVersion} is not known here`)
  const { clusterId, diskId, ...rest } = found
  yield header({ ...rest, clusterId: clusterId.toString('hex'), diskId: diskId.toString('hex') })
  if (source.bytes < found.fileBytes)
    yield problem(source.bytes, `the file was made with ${found.fileBytes} bytes and has ${source.bytes}`)
  if (found.fileSeq === unusedFileSeq) return yield note('never used: a spare')
  yield* walkFile(source, { seq: found.fileSeq, salt: found.salt, bytes: source.bytes })
}

function* walkFile(source: InspectedFile, file: WalkedFile): Generator<Finding> {
  const walk = new JournalFileParser(file, null)
  for (;;) {
    const step = perform(walk.next(), source)
    if (step.is === 'end') {
      const head = source.read(step.position, groupHeaderBytes)
      const isTorn = head.length === groupHeaderBytes && claimedFileSeq(head) === file.seq
      return yield tail(step.position, step.expected, isTorn)
    }
    if (step.is === 'gap') {
      const { position, expected, later } = step
      yield problem(
        position,
        `groups ${expected ?? '?'} to ${later.groupSeq - 1} are corrupt; they were durable, as group ${later.groupSeq} at position ${later.position} follows`,
      )
    } else if (step.isIntact || step.later !== null) yield* groupFindings(step)
    else return yield tail(step.header.position, step.header.groupSeq, true)
  }
}

function perform<T>(reads: Reads<T>, source: InspectedFile): T {
  let next = reads.next()
  while (next.done !== true) {
    const bytes = source.read(next.value.position, next.value.length)
    next = reads.next(bytes.length === next.value.length ? bytes : null)
  }
  return next.value
}

function tail(position: number, groupSeq: number | null, isTorn: boolean): Finding {
  const next = groupSeq === null ? '' : `, group ${groupSeq}`
  return note(
    isTorn
      ? `a group at position ${position}${next} is incomplete: it is being written, or was never acknowledged, unless a later journal file continues after it`
      : `the journal ends at position ${position}${next === '' ? '' : `, before${next.slice(1)}`}`,
  )
}

function* groupFindings({ header: group, entries, isMixed }: CheckedGroup): Generator<Finding> {
  if (group.entries === 0)
    yield entry({ position: group.position, group: group.groupSeq, kind: 'mark', bytes: group.bytes })
  for (const one of entries) yield* entryFindings(group, one)
  if (entries.length !== group.entries) {
    const last = entries.at(-1)
    yield problem(
      group.position + (last === undefined ? groupHeaderBytes : last.at + entryHeaderBytes + last.body.length),
      `entry ${entries.length + 1} of ${group.entries} of group ${group.groupSeq} has a corrupt header`,
    )
  } else if (isMixed) {
    yield problem(group.position, `the entries of group ${group.groupSeq} do not match the checksum in its header`)
  }
}

function* entryFindings(group: GroupHeader, { header: found, at, body, isIntact }: CheckedEntry): Generator<Finding> {
  const position = group.position + at
  const kind = kindNames.get(found.kind) ?? String(found.kind)
  const isOfSegment = found.kind !== entryKinds.raftEntry && found.kind !== entryKinds.raftState
  const read = isIntact ? contentOf(found, body) : null
  yield entry({
    position,
    group: group.groupSeq,
    kind,
    segment: isOfSegment ? found.segmentId : null,
    base: isOfSegment ? found.base : null,
    end: isOfSegment ? found.end : null,
    bytes: found.length,
    what: read?.what ?? (isIntact ? '' : 'damaged'),
    sequence: found.sequence,
    sound: isIntact,
    ...(read === null ? {} : { content: read.content }),
  })
  if (!isIntact) yield problem(position, `the ${kind} of group ${group.groupSeq} does not match its checksum`)
  else if (read === null) yield problem(position, `the ${kind} of group ${group.groupSeq} cannot be read`)
}

interface Content {
  /** A short summary for the listing. */
  readonly what: string
  readonly content: Json
}

/** Returns null if the entry's body cannot be decoded. */
function contentOf(found: EntryHeader, body: Buffer): Content | null {
  try {
    switch (found.kind) {
      case entryKinds.batch: {
        const { position: _position, ...values } = batchValues(readBatchHeader(body), 0)
        return { what: `${counted(values.records, 'record')}, ${values.codec}`, content: values }
      }
      case entryKinds.checkpoint: {
        const read = decodeRecord(checkpointEntry, body)
        return { what: `file synced to ${read.flushedEnd}, ${read.flushedBytes} bytes`, content: plain(read) }
      }
      case entryKinds.copy: {
        const read = decodeRecord(replicaEntry, body)
        const state = read.sealedEnd < 0 ? 'open' : `sealed at ${read.sealedEnd}`
        return { what: `a replica of epoch ${read.epoch}, ${state}`, content: plain(read) }
      }
      case entryKinds.cut:
        return { what: `cut at ${found.end}`, content: {} }
      case entryKinds.drop:
        return { what: 'given up', content: plain(decodeRecord(dropEntry, body)) }
      case entryKinds.raftState: {
        const state = decodeHardState(body)
        return { what: `term ${state.term}, vote ${state.votedFor ?? 'none'}`, content: plain(state) }
      }
      default:
        return raftContent(body)
    }
  } catch (error) {
    if (error instanceof ProtocolError) return null
    throw error
  }
}

function raftContent(body: Buffer): Content {
  const { term, index, type, data } = decodeRaftEntry(body)
  const place = `term ${term}, index ${index}`
  if (type === entryTypes.membership) {
    return { what: `${place}: members`, content: { term, index, members: plain(decodeMembership(data)) } }
  }
  if (type === entryTypes.noop) return { what: `${place}: begins the term`, content: { term, index } }
  const command = decodeCommand(data)
  if ('unknownType' in command) {
    return {
      what: `${place}: command ${command.unknownType}, not known here`,
      content: { term, index, command: plain(command) },
    }
  }
  return { what: `${place}: ${command.command.do}`, content: { term, index, command: plain(command.command) } }
}
