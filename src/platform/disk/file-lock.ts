/**
 * A file lock that the kernel holds for this process and releases however the process ends: POSIX record locks, or
 * LockFileEx on Windows. Such locks belong to the file, whatever namespaces a process runs in, and most network file
 * systems enforce them across machines.
 *
 * Node has no API for them, but its built-in SQLite takes such a lock for a write transaction. The file stays empty,
 * because nothing is ever committed. It must never be deleted, or two processes could lock two different files of the
 * same name. This process must open it only through `lasting`, because closing any descriptor of the file would release
 * the lock.
 */

import { randomBytes } from 'node:crypto'
import { closeSync, openSync } from 'node:fs'
import { access, constants, rm } from 'node:fs/promises'
import { toNamespacedPath } from 'node:path'
import type { DatabaseSync } from 'node:sqlite'
import { systemCode, TidelogError } from '../../base/errors.ts'
import { monotonicMs, realPause } from '../real-time.ts'

export interface FileLock {
  /** Returns a descriptor of the lock file, which stays open until `release`. */
  lasting(): LastingLock
  release(): void
}

/**
 * A way to keep the file lock held after this process ends: no process can take the file lock while `byte` is locked
 * through `fd`, and the kernel (io_uring) can keep `fd` open beyond the process.
 */
export interface LastingLock {
  readonly fd: number
  readonly byte: number
}

/**
 * SQLite's "pending byte", a part of its file format. SQLite locks it briefly before it takes any lock, and does not
 * hold it afterwards.
 */
const gateByte = 0x4000_0000
const retryMs = 10
/** Windows needs a prefix for paths near 260 characters. Node's file functions add it, but SQLite does not. */
const plainPathCharsMax = 240

/** `taken` means that another process, or this one, holds the lock. */
export type LockAttempt = FileLock | 'taken' | NoLock

/** Why locking is unavailable, worded as the end of a sentence. */
export interface NoLock {
  readonly why: string
}

/** Creates the file if it does not exist. Throws `CONFIG` if an existing file cannot be used as a lock. */
export async function tryLockFile(path: string): Promise<LockAttempt> {
  const attempt = tryLock(path)
  if (attempt === 'taken') return (await hasLocks(path)) ? 'taken' : { why: noLocks }
  // Check the permissions separately, because SQLite does not report the system's error.
  if (!isLock(attempt)) await access(path, constants.R_OK | constants.W_OK).catch(refuseUnlessMissing)
  return attempt
}

/** Tries to lock the file, and retries for at most `waitMs` while the lock is taken. */
export async function awaitLockFile(path: string, waitMs: number): Promise<LockAttempt> {
  for (const untilMs = monotonicMs() + waitMs; ; await realPause(retryMs)) {
    const attempt = tryLock(path)
    if (attempt !== 'taken' || monotonicMs() >= untilMs) return attempt
  }
}

const noLocks = 'its volume has no locks'

/**
 * A file system without lock support may report every lock as taken. This probes a file with a random name, which no
 * other process can have locked.
 */
async function hasLocks(path: string): Promise<boolean> {
  const probe = `${path}.${randomBytes(6).toString('hex')}`
  const attempt = tryLock(probe)
  if (isLock(attempt)) attempt.release()
  await rm(probe, { force: true }).catch(() => undefined)
  return attempt !== 'taken'
}

export const isLock = (attempt: LockAttempt): attempt is FileLock => typeof attempt === 'object' && 'release' in attempt

/** References the held locks, so that garbage collection does not close them. */
const held = new Set<DatabaseSync>()

/**
 * SQLite's error codes for a lock that is taken, a file that is not an SQLite database, and a file that cannot be
 * opened or created.
 */
const codes = { busy: 5, notEmpty: 26, cannotOpen: 14 }

function tryLock(path: string): LockAttempt {
  const sqlite = loadSqlite()
  if (sqlite === undefined) return { why: 'this Node was built without SQLite' }
  let file: DatabaseSync | null = null
  try {
    file = new sqlite.DatabaseSync(path.length > plainPathCharsMax ? toNamespacedPath(path) : path)
    // With its journal in memory, SQLite creates no other file.
    file.exec('PRAGMA journal_mode = MEMORY; BEGIN IMMEDIATE')
  } catch (error) {
    file?.close()
    const code = (error as { errcode?: number }).errcode
    if (code === codes.busy) return 'taken'
    if (code === codes.notEmpty) {
      throw new TidelogError('CONFIG', `${path}: this lock file has content of another program; remove it`, error)
    }
    return { why: code === codes.cannotOpen ? `${path} cannot be created` : noLocks }
  }
  const locked = file
  held.add(locked)
  let fd: number | null = null
  return {
    lasting: () => {
      fd ??= openSync(path, 'r+')
      return { fd, byte: gateByte }
    },
    release: () => {
      if (!held.delete(locked)) return
      locked.close()
      if (fd !== null) closeSync(fd)
    },
  }
}

function refuseUnlessMissing(error: Error): void {
  if (systemCode(error) === 'ENOENT') return
  throw new TidelogError('CONFIG', `${error.message}: the file cannot be locked; check its owner`, error)
}

/**
 * Returns undefined if Node was built without SQLite. Suppresses the "SQLite is experimental" warning of older Node
 * versions, which is of no use to the operator.
 */
function loadSqlite(): typeof import('node:sqlite') | undefined {
  const { emitWarning } = process
  process.emitWarning = () => undefined
  try {
    return process.getBuiltinModule('node:sqlite')
  } finally {
    process.emitWarning = emitWarning
  }
}
