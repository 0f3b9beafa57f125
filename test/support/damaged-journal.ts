/** What a bad disk does to the journal of a data directory that no process is using. */
import assert from 'node:assert/strict'
import { mkdir, open, readdir, readFile, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  claimedFileSeq,
  decodeEntryHeader,
  decodeFileHeader,
  decodeGroupHeader,
  type EntryHeader,
  entryHeaderBytes,
  entryKinds,
  type FileHeader,
  groupHeaderBytes,
  sectorBytes,
} from '../../src/log/journal/journal-format.ts'

/** The journal file that has this text, and where. */
export async function findInJournal(dir: string, text: string) {
  for (const name of await readdir(join(dir, 'journal'))) {
    const path = join(dir, 'journal', name)
    const bytes = await readFile(path)
    if (bytes.includes(text)) return { path, bytes, at: bytes.indexOf(text) }
  }
  assert.fail(`the journal in ${dir} does not have ${text}`)
}

export async function zeroSector(path: string, position: number): Promise<void> {
  await using file = await open(path, 'r+')
  await file.write(Buffer.alloc(sectorBytes), 0, sectorBytes, position)
}

/** Destroys the header of the group that has this text, so that nothing says what the group held. */
export async function destroyGroup(dir: string, text: string): Promise<void> {
  const { path, bytes, at } = await findInJournal(dir, text)
  let position = at - (at % sectorBytes)
  while (claimedFileSeq(bytes.subarray(position)) === null) position -= sectorBytes
  await zeroSector(path, position)
}

/** Flips a bit in the first Raft entry that has this text, and in all later ones of its file. */
export async function corruptRaftEntries(dir: string, text: string): Promise<void> {
  const { path, bytes } = await findInJournal(dir, text)
  const { salt } = decodeFileHeader(bytes) as FileHeader
  let isReached = false
  for (let position = sectorBytes; position < bytes.length; position += sectorBytes) {
    const group = decodeGroupHeader(bytes, position, salt)
    for (let left = group?.entries ?? 0, at = position + groupHeaderBytes; left > 0; left--) {
      const { kind, length } = decodeEntryHeader(bytes, at) as EntryHeader
      const body = bytes.subarray(at + entryHeaderBytes, at + entryHeaderBytes + length)
      isReached ||= kind === entryKinds.raftEntry && body.includes(text)
      if (isReached && kind === entryKinds.raftEntry) body.writeUInt8(body.readUInt8(0) ^ 1)
      at += entryHeaderBytes + length
    }
  }
  await writeFile(path, bytes)
}

export async function flipLastBit(path: string): Promise<void> {
  const bytes = await readFile(path)
  bytes.writeUInt8(bytes.readUInt8(bytes.length - 1) ^ 1, bytes.length - 1)
  await writeFile(path, bytes)
}

/** Moves the files of a folder into a new one. */
export async function moveFiles(from: string, to: string): Promise<void> {
  await mkdir(to)
  for (const name of await readdir(from)) await rename(join(from, name), join(to, name))
}
