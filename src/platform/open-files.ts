/** How many files and sockets this process may have open. */
import { readFileSync } from 'node:fs'

/**
 * The open file limit to assume if the system does not report one. macOS allows at least this many once Node has raised
 * the limit.
 */
const openFilesDefault = 4096

export function openFilesLimit(): number {
  try {
    // Node raises the soft limit to the hard limit at startup.
    const soft = /^Max open files\s+(\d+|unlimited)/m.exec(readFileSync('/proc/self/limits', 'latin1'))?.[1]
    if (soft === 'unlimited') return 1 << 20
    return soft === undefined ? openFilesDefault : Number(soft)
  } catch {
    return openFilesDefault
  }
}
