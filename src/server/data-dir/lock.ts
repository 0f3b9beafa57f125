/**
 * Ensures that at most one process uses a data directory. A PID file would fail after a kill, when another process may
 * have the same id. The owner instead holds two things that the kernel releases when the process dies:
 *
 * - A lock on the file `.lock` in the directory. It applies to every process on the machine, in any container.
 * - A listening socket that reports the owner's PID. Earlier releases use only this socket as their lock. On Linux it
 *   has an abstract name, made of the directory's device and inode, and on Windows it is a pipe of that name. On other
 *   systems it is a file in the directory, or in /tmp if that path would be too long.
 */
import * as fs from 'node:fs/promises'
import * as net from 'node:net'
import { join, resolve } from 'node:path'
import { systemCode, TidelogError } from '../../base/errors.ts'
import {
  awaitLockFile,
  type FileLock,
  isLock,
  type LastingLock,
  type NoLock,
  tryLockFile,
} from '../../platform/disk/file-lock.ts'
import { hasLocalOnlyLocks } from '../../platform/disk/mounts.ts'

/** How long to wait for the lock's holder to send its PID. */
const introductionMsMax = 500
/**
 * How long startup waits for a lock whose holder does not respond. The holder may be a killed process whose last writes
 * are still in flight (`platform/native/io-ring.ts`). That cannot be distinguished from a running process in another
 * container. Windows, too, may release the locks of a killed process late.
 */
const lastWritesMsMax = 5_000
/** The longest path of a socket on macOS. Node 22 truncates a longer one, and so binds a file in another folder. */
const socketPathBytesMax = 103

export interface DataDirLock {
  /** A warning that says which processes the lock cannot keep out, and why. Null if it keeps out all of them. */
  readonly gap: string | null
  /**
   * Returns a descriptor through which io_uring keeps the directory locked until its writes end, even after this
   * process exits. Null if the lock file could not be locked.
   */
  lasting(): LastingLock | null
  /** Lets another process have the directory. */
  release(): Promise<void>
}

/**
 * Locks an existing directory. Throws `DATA_DIR_IN_USE` if another process, or this one, already has it. The platform
 * is a parameter so that each kind of socket can be tested on any system.
 */
export async function lockDataDir(dataDir: string, platform = process.platform): Promise<DataDirLock> {
  const path = resolve(dataDir)
  const name = await socketName(path, platform)
  const attempt = await lockFile(path, name, platform === 'linux' || platform === 'win32' ? lastWritesMsMax : 0)
  const lock = isLock(attempt) ? attempt : null
  try {
    const socket = await takeSocket(path, name, lock)
    return {
      gap: await gapOf(path, attempt),
      lasting: () => lock?.lasting() ?? null,
      release: async () => {
        await new Promise<void>(closed => (socket === null ? closed() : socket.close(() => closed())))
        lock?.release()
      },
    }
  } catch (error) {
    lock?.release()
    throw error
  }
}

async function lockFile(path: string, socketName: string, waitMs: number): Promise<FileLock | NoLock> {
  const file = join(path, '.lock')
  const first = await tryLockFile(file)
  if (first !== 'taken') return first
  const holder = await askHolder(socketName)
  // A holder that sent its PID is alive, so fail at once. Otherwise wait: an exiting process may accept the connection
  // without responding.
  const last = holder ? first : await awaitLockFile(file, waitMs)
  if (last === 'taken') throw inUse(path, holder)
  return last
}

async function gapOf(path: string, attempt: FileLock | NoLock): Promise<string | null> {
  const isLocal = isLock(attempt) && (await hasLocalOnlyLocks(path))
  if (isLock(attempt) && !isLocal) return null
  const why = isLock(attempt) ? 'its volume is mounted with locks of this machine only' : attempt.why
  const others = isLocal ? 'on other machines' : 'in other containers or on other machines'
  return `data directory ${path} cannot be locked against brokers ${others}: ${why}; make sure that none uses it`
}

function inUse(path: string, holder: string | null): TidelogError {
  const unknown = 'another process, maybe in another container or on another machine,'
  const who = holder === null || holder === '' ? unknown : `process ${holder}`
  return new TidelogError(
    'DATA_DIR_IN_USE',
    `data directory ${path}: ${who} uses it; stop that one, or give this one another directory (--data-dir on the command line)`,
  )
}

/** Whether the socket's name exists only in the kernel, and so disappears with its process. */
const isKernelName = (name: string) => name.startsWith('\0') || name.startsWith('\\\\.\\')

async function socketName(path: string, platform: NodeJS.Platform): Promise<string> {
  const { dev, ino } = await fs.stat(path, { bigint: true })
  const name = `tidelog-data-${dev}-${ino}`
  if (platform === 'linux') return `\0${name}`
  if (platform === 'win32') return `\\\\.\\pipe\\${name}`
  const inside = join(path, 'lock')
  // Not TMPDIR, which differs between processes and may be long itself.
  return Buffer.byteLength(inside) <= socketPathBytesMax ? inside : `/tmp/${name}`
}

/**
 * Listens on the socket that reports this process's PID. Returns null if that fails while the file lock is held, which
 * is protection enough.
 */
async function takeSocket(path: string, name: string, lock: FileLock | null): Promise<net.Server | null> {
  try {
    const socket = await listen(name)
    if (socket !== null) return socket
    const holder = await askHolder(name)
    if (holder !== null) throw inUse(path, holder)
    // The socket file was left by a dead process. Removing it is safe, because any competing process waits for the file
    // lock.
    if (!isKernelName(name)) await fs.rm(name, { force: true })
    const retried = await listen(name)
    if (retried !== null) return retried
  } catch (error) {
    if (error instanceof TidelogError || lock === null) throw error
    return null
  }
  throw inUse(path, null)
}

/** Returns null if the name is in use, by a running process or as a stale socket file. */
function listen(name: string): Promise<net.Server | null> {
  return new Promise((resolve, reject) => {
    const server = net.createServer(socket => {
      socket.on('error', () => socket.destroy())
      socket.end(`${process.pid}`)
    })
    server.unref()
    server.once('error', error => (systemCode(error) === 'EADDRINUSE' ? resolve(null) : reject(error)))
    server.listen(name, () => resolve(server))
  })
}

/**
 * Returns the holder's PID. The result is empty if the holder accepts the connection but sends nothing, and null if the
 * connection fails.
 */
function askHolder(name: string): Promise<string | null> {
  return new Promise(resolve => {
    const socket = net.connect(name)
    let said = ''
    let connected = false
    socket.setTimeout(introductionMsMax, () => socket.destroy())
    socket.on('connect', () => {
      connected = true
    })
    socket.on('data', chunk => {
      said = (said + chunk).slice(0, 20)
    })
    socket.on('error', () => socket.destroy())
    socket.on('close', () => resolve(connected ? said : null))
  })
}
