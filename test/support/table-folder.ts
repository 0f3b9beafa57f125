/** Reads the metadata of an Iceberg table in a folder, as a reader by path does. */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

export interface Snapshot {
  readonly summary: Readonly<Record<string, string>>
}

/**
 * The snapshots of the version that the hint names, oldest first, or none if the table does not exist yet. `pattern` is
 * a glob for the table's folder.
 */
export function snapshotsIn(pattern: string): Snapshot[] {
  const [hint] = globSync(join(pattern, 'metadata/version-hint.text'))
  if (hint === undefined) return []
  try {
    const version = readFileSync(hint, 'utf8').trim()
    return JSON.parse(readFileSync(join(hint, `../v${version}.metadata.json`), 'utf8')).snapshots ?? []
  } catch (error) {
    // Iceberg's own writer removes the hint before it writes the next.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
    throw error
  }
}

export const rowCountIn = (pattern: string): number =>
  Number(snapshotsIn(pattern).at(-1)?.summary['total-records'] ?? 0)

export const tableFolder = (store: string, topic: string): string => join(store, 'tables/*', `${topic}-*`)

/** The processes in which a broker writes its tables. */
export function tableProcessesOf(pid: number): number[] {
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ').filter(Boolean)
  return children.filter(child => readFileSync(`/proc/${child}/cmdline`, 'utf8').includes('table-worker')).map(Number)
}
