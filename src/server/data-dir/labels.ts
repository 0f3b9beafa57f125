/** Small JSON files that record which directories on different disks belong together. */
import * as fs from 'node:fs/promises'
import { dirname } from 'node:path'
import { systemCode, TidelogError } from '../../base/errors.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { rename } from '../../platform/disk/held-files.ts'

const version = 1
const absent: ReadonlySet<string | null> = new Set(['ENOENT', 'ENOTDIR', 'EISDIR'])

/** Reads a JSON label file. Returns null if it does not exist. `example` gives the required fields and their types. */
export async function readLabel<T extends object>(path: string, example: T): Promise<T | null> {
  const text = await fs.readFile(path, 'utf8').catch(error => {
    if (absent.has(systemCode(error))) return null
    throw error
  })
  if (text === null) return null
  const label = parse(text)
  const isWhole = Object.entries(example).every(([name, value]) => typeof label?.[name] === typeof value)
  if (label?.['version'] === version && isWhole) return label as T
  throw new TidelogError('FORMAT', `${path} is damaged, or was written by a newer version of tidelog`)
}

/** Replaces the file atomically and durably. */
export async function writeLabel(path: string, label: object): Promise<void> {
  await fs.writeFile(`${path}.tmp`, `${JSON.stringify({ version, ...label })}\n`, { flush: true })
  await rename(`${path}.tmp`, path)
  await syncFolder(dirname(path))
}

function parse(text: string): Readonly<Record<string, unknown>> | null {
  try {
    return JSON.parse(text)
  } catch {
    return null
  }
}
