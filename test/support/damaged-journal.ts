/** What a bad disk does to the journal of a data directory that no process is using. */
import assert from 'node:assert/strict'
import { mkdir, open, readdir, readFile, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { claimedFileSeq, sectorBytes } from '../../src/log/journal/journal-format.ts'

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

/** Moves the files of a folder into a new one. */
export async function moveFiles(from: string, to: string): Promise<void> {
  await mkdir(to)
  for (const name of await readdir(from)) await rename(join(from, name), join(to, name))
}
