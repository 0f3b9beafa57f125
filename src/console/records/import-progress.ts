/**
 * Which records of a file an unfinished import has stored. The browser keeps this, so that the import can go on after a
 * reload. A file is recognized by a checksum of those records, so the others may be corrected meanwhile.
 */
import type { FileRecord } from './record-file.ts'

export interface Progress {
  readonly topicId: string
  readonly fileName: string
  /** The records before this index are stored, except those in `missing`. Partitions fail independently. */
  through: number
  missing: number[]
  checksum: number
  /** The lines of a request whose outcome is not known. */
  unsureLines: string | null
}

export const noProgress = (topicId: string, fileName: string): Progress => ({
  topicId,
  fileName,
  through: 0,
  missing: [],
  checksum: 0,
  unsureLines: null,
})

export const storedCount = ({ through, missing }: Progress): number => through - missing.length

export function storedTest({ through, missing }: Progress): (index: number) => boolean {
  const gaps = new Set(missing)
  return index => index < through && !gaps.has(index)
}

export function addStored(progress: Progress, records: readonly FileRecord[], indexes: readonly number[]): void {
  const gaps = new Set(progress.missing)
  for (const index of indexes) {
    while (progress.through <= index) gaps.add(progress.through++)
    gaps.delete(index)
    progress.checksum ^= hashOf(records[index] as FileRecord, index)
  }
  progress.missing = [...gaps]
}

/** The unfinished import of these records, or else one of a file with this name that had other records. */
export function earlierImport(topicId: string, fileName: string, records: readonly FileRecord[]) {
  const all = load().filter(one => one.topicId === topicId)
  const same = all.find(one => (storedCount(one) > 0 || one.fileName === fileName) && isOf(one, records))
  const progress = same ?? all.find(one => one.fileName === fileName)
  return progress && { progress, isSame: same !== undefined }
}

function isOf(progress: Progress, records: readonly FileRecord[]): boolean {
  const isStored = storedTest(progress)
  const checksum = records.reduce((sum, record, index) => (isStored(index) ? sum ^ hashOf(record, index) : sum), 0)
  return progress.through <= records.length && checksum === progress.checksum
}

/** FNV-1a. */
function hashOf({ key, value, headers }: FileRecord, index: number): number {
  const text = JSON.stringify([index, key, value, headers])
  let hash = 0x811c9dc5
  for (let at = 0; at < text.length; at++) hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193)
  return hash
}

const storageKey = 'tidelog.imports'
const importsMax = 10
/** Holds the list if the browser blocks `localStorage`. */
let unstored: string | null = null

export function remember(progress: Progress, { isFinished = false } = {}): void {
  const others = load().filter(one => one.topicId !== progress.topicId || one.fileName !== progress.fileName)
  const isNeeded = !isFinished && (storedCount(progress) > 0 || progress.unsureLines !== null)
  const text = JSON.stringify(isNeeded ? [progress, ...others].slice(0, importsMax) : others)
  try {
    localStorage.setItem(storageKey, text)
    unstored = null
  } catch {
    unstored = text
  }
}

function load(): Progress[] {
  try {
    return JSON.parse(unstored ?? localStorage.getItem(storageKey) ?? '[]')
  } catch {
    return []
  }
}
