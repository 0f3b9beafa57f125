/**
 * File operations that wait while another program holds the file. On Windows, a virus scanner or an indexer opens each
 * new file for a moment, and meanwhile it cannot be renamed, replaced or deleted. A refused call has changed nothing,
 * so it is safe to repeat. Writes and syncs are never repeated.
 */
import { lstatSync } from 'node:fs'
import * as fs from 'node:fs/promises'
import { realPause } from '../real-time.ts'

/** The pauses between attempts, about ten seconds in all. */
const pausesMs = Array.from({ length: 106 }, (_, attempt) => Math.min(2 ** attempt, 100))

export const copyFile: typeof fs.copyFile = (...args) => whileHeld(() => fs.copyFile(...args))
export const link: typeof fs.link = (...args) => whileHeld(() => fs.link(...args))
export const open: typeof fs.open = (...args) => whileHeld(() => fs.open(...args))
export const rename: typeof fs.rename = (...args) => whileHeld(() => fs.rename(...args))
export const rm: typeof fs.rm = (...args) => whileHeld(() => fs.rm(...args))
export const unlink: typeof fs.unlink = (...args) => whileHeld(() => fs.unlink(...args))

export async function syncFile(path: string): Promise<void> {
  const file = await open(path, 'r+')
  try {
    await file.sync()
  } finally {
    await file.close()
  }
}

/** Repeats `call` while its file seems to be held, and rejects with the last error. */
export async function whileHeld<T>(call: () => Promise<T>, wait = realPause): Promise<T> {
  for (const ms of pausesMs) {
    try {
      return await call()
    } catch (error) {
      if (!mayBeHeld(error)) throw error
    }
    await wait(ms)
  }
  return call()
}

/** Blocks the thread, so it is not for a broker's process. */
export function whileHeldSync<T>(call: () => T): T {
  for (const ms of pausesMs) {
    try {
      return call()
    } catch (error) {
      if (!mayBeHeld(error)) throw error
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
  }
  return call()
}

function mayBeHeld(error: unknown): boolean {
  const { code, syscall, path, dest } = error as NodeJS.ErrnoException & { dest?: string }
  const isRefused = code === 'EPERM' || code === 'EACCES' || code === 'EBUSY'
  // A rename waits on every system, because WSL and containers mount folders of Windows. Windows also says EPERM for
  // what can never succeed: to replace a folder, or to unlink one.
  if (syscall === 'rename') return isRefused && !isFolder(dest)
  if (process.platform !== 'win32') return false
  // A deleted file keeps its name until its holder closes it.
  if (syscall === 'rmdir') return isRefused || code === 'ENOTEMPTY'
  return isRefused && !isFolder(path)
}

function isFolder(path = ''): boolean {
  try {
    return lstatSync(path).isDirectory()
  } catch {
    return false
  }
}
