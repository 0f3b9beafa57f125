/**
 * Syncs a folder, which makes the file names in it durable, if the system supports that. Windows cannot open folders,
 * and some file systems cannot sync them (VirtualBox's shared folders, some FUSE file systems). They persist names in
 * their own way, and a program can do no more.
 */
import * as fs from 'node:fs'
import { Slots } from '../../base/concurrently.ts'

/** The error codes that mean that folder syncs are unsupported here, as opposed to a sync that failed. */
const cannotOpen: ReadonlySet<string | undefined> = new Set(['EISDIR', 'EACCES', 'EPERM'])
const cannotSync: ReadonlySet<string | undefined> = new Set([
  ...['EINVAL', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS', 'EBADF'],
  ...cannotOpen,
])

/**
 * Limits concurrent syncs. Each holds a file descriptor, and retention may delete more segments at once than the
 * process may open files.
 */
const syncs = new Slots(32)
/** The syncs that wait for a place, by folder. Callers can share one of them, because it has not begun yet. */
const waiting = new Map<string, Promise<string | null>>()

/** Resolves to null, or to the system's error message if it cannot sync folders. */
export async function syncFolder(path: string): Promise<string | null> {
  // The Windows file system journals names on its own.
  if (process.platform === 'win32') return null
  const shared = waiting.get(path)
  if (shared !== undefined) return shared
  const { promise, resolve } = Promise.withResolvers<string | null>()
  waiting.set(path, promise)
  const begin = () => {
    waiting.delete(path)
    return syncNow(path)
  }
  resolve(syncs.use(begin))
  return promise
}

async function syncNow(path: string): Promise<string | null> {
  const [refusal, fd] = await new Promise<[NodeJS.ErrnoException | null, number]>(resolve => {
    fs.open(path, fs.constants.O_RDONLY, (error, opened) => resolve([error, opened]))
  })
  if (refusal !== null) return sentenceOrThrow(refusal, cannotOpen)
  const failure = await new Promise<NodeJS.ErrnoException | null>(resolve => fs.fsync(fd, resolve))
  fs.close(fd)
  return failure === null ? null : sentenceOrThrow(failure, cannotSync)
}

function sentenceOrThrow(error: NodeJS.ErrnoException, excused: ReadonlySet<string | undefined>): string {
  if (!excused.has(error.code)) throw error
  return error.message
}
