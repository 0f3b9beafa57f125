/**
 * File I/O through io_uring, using the add-on `io-ring.c`. All requests that are made in one synchronous run reach the
 * kernel in one system call.
 *
 * The event loop never waits for the disk here; the kernel's workers do. An io_uring request can outlive its process,
 * so the ring itself keeps the data directory locked until the last request has completed
 * (decision 33).
 *
 * At most `slots` requests are in the kernel, and others wait in order, as they would for libuv's threads. A request
 * that the kernel did not start falls back to those threads. One that it started and that failed is never repeated.
 *
 * Synced writes past the page cache have a thread of their own in the add-on. In the ring, a kernel thread on the core
 * of the disk's interrupts would finish them, after waiting up to a scheduler tick for another program on that core.
 */

import { availableParallelism, constants } from 'node:os'
import { getSystemErrorMessage, getSystemErrorName } from 'node:util'
import { queueMicrotask } from '../../base/fake-timers.ts'
import { alignedMemory } from '../disk/aligned-memory.ts'
import { type FileCalls, lengthOf, threadCalls } from '../disk/file-calls.ts'
import type { LastingLock } from '../disk/file-lock.ts'
import { type LoadOptions, loadAddOn } from './add-on.ts'

const slots = 64
/** The kernel starts at most four workers for each processor. */
const workers = Math.min(slots, 4 * availableParallelism())
/** The size of the buffer that `lend` keeps. It suffices for the journal's commits, except under a heavy load. */
const keptBytes = 512 << 10

/** Must match the enum in `io-ring.c`. */
const kinds = { read: 0, write: 1, fdatasync: 2 } as const

const { ECANCELED, EAGAIN, EINTR } = constants.errno
/**
 * The result code of a request that was never started: the kernel had no worker for it, or the preceding linked request
 * failed.
 */
const notBegun = -ECANCELED
const isNotDone = (result: number) => result === notBegun || result === -EAGAIN || result === -EINTR

type Handle = { readonly brand: 'ring' }

export interface RingAddOn {
  open(slots: number, onEnd: (slot: number, result: number) => void): Handle
  keep(ring: Handle, fd: number, byte: number): void
  push(
    ring: Handle,
    slot: number,
    kind: number,
    isLinked: boolean,
    fd: number,
    chunks: readonly Buffer[],
    at: number,
  ): void
  submit(ring: Handle): number
  writeInThread(ring: Handle, fd: number, chunk: Buffer, at: number): void
  close(ring: Handle): void
}

interface Request {
  readonly call: keyof typeof kinds
  /** If true, the next request starts only after this one has completed in full. */
  readonly isLinked?: boolean
  readonly fd: number
  readonly chunks: readonly Buffer[]
  readonly position: number
}

interface PendingRequest {
  readonly request: Request
  /** Called with a byte count, or a negative errno. */
  readonly end: (result: number) => void
}

/** Returns null if the add-on is unavailable. */
export async function loadRing(options: LoadOptions): Promise<RingAddOn | null> {
  return (await loadAddOn<RingAddOn>({ name: 'io-ring', trial }, options))?.exports ?? null
}

export class IoRing implements FileCalls {
  readonly #addOn: RingAddOn
  readonly #ring: Handle
  readonly #onRefused: (why: string) => void
  readonly #memory: Buffer
  readonly #underWay: (PendingRequest | null)[] = Array.from({ length: slots }, () => null)
  readonly #free = Array.from({ length: slots }, (_, slot) => slot)
  readonly #waiting: PendingRequest[] = []
  /** Set while the add-on's thread has a write. */
  #onWritten: PendingRequest['end'] | null = null
  #isLent = false
  #isDue = false
  /** Whether new requests go to io_uring. False once the ring is closing, or the kernel has rejected a submission. */
  #isOn = true
  #onIdle: (() => void) | null = null

  /**
   * Throws if the system cannot provide a ring. `onRefused` is called once if the kernel later stops accepting
   * requests; libuv's threads then do all I/O.
   */
  constructor(addOn: RingAddOn, lock: LastingLock, onRefused: (why: string) => void) {
    this.#addOn = addOn
    this.#onRefused = onRefused
    this.#memory = alignedMemory(keptBytes) ?? Buffer.alloc(0)
    this.#ring = addOn.open(slots, (slot, result) =>
      slot === slots ? this.#endInThread(result) : this.#end(slot, result),
    )
    try {
      addOn.keep(this.#ring, lock.fd, lock.byte)
    } catch (error) {
      addOn.close(this.#ring)
      throw error
    }
  }

  get threads(): number {
    return this.#isOn ? workers : threadCalls.threads
  }

  read(fd: number, target: Buffer, position: number): Promise<number> {
    return this.#ask({ call: 'read', fd, chunks: [target], position }, () => threadCalls.read(fd, target, position))
  }

  write(fd: number, chunks: readonly Buffer[], position: number): Promise<number> {
    return this.#ask({ call: 'write', fd, chunks, position }, () => threadCalls.write(fd, chunks, position))
  }

  writeThrough(fd: number, chunk: Buffer, position: number): Promise<number> {
    // The thread may be busy with background work, for which a commit must not wait.
    if (!this.#isOn || this.#onWritten !== null) return this.write(fd, [chunk], position)
    return new Promise((resolve, reject) => {
      this.#addOn.writeInThread(this.#ring, fd, chunk, position)
      this.#onWritten = result => {
        if (result >= 0) resolve(result)
        else if (isNotDone(result)) resolve(this.write(fd, [chunk], position))
        else reject(systemError('write', result))
      }
    })
  }

  async sync(fd: number): Promise<void> {
    await this.#ask(syncOf(fd), () => threadCalls.sync(fd).then(() => 0))
  }

  async writeAndSync(fd: number, chunks: readonly Buffer[], position: number): Promise<number> {
    let isByThread = false
    const writing = this.#ask({ call: 'write', isLinked: true, fd, chunks, position }, () => {
      isByThread = true
      return threadCalls.write(fd, chunks, position)
    })
    const syncing = new Promise<number>(end => this.#queue({ request: syncOf(fd), end }))
    // Wait for the sync even if the write fails, because the descriptor is in use until both have completed.
    const count = await writing.finally(() => syncing)
    const synced = await syncing
    // The kernel reports a failed sync only once, so that error must never be ignored.
    if (synced < 0 && !isNotDone(synced)) throw systemError('fdatasync', synced)
    if (count === lengthOf(chunks) && (isByThread || synced < 0)) await this.sync(fd)
    return count
  }

  lend(bytes: number): Buffer | null {
    if (this.#isLent || bytes > this.#memory.length) return null
    this.#isLent = true
    return this.#memory
  }

  release(): void {
    this.#isLent = false
  }

  /** Closes the ring when the requests in flight have completed. Later requests use libuv's threads. */
  async close(): Promise<void> {
    this.#turnOff()
    if (!this.#isIdle) await new Promise<void>(resolve => (this.#onIdle = resolve))
    this.#addOn.close(this.#ring)
  }

  #ask(request: Request, byThread: () => Promise<number>): Promise<number> {
    return new Promise((resolve, reject) => {
      const end = (result: number) => {
        if (result >= 0) resolve(result)
        else if (isNotDone(result)) resolve(byThread())
        else reject(systemError(request.call, result))
      }
      this.#queue({ request, end })
    })
  }

  #queue(asked: PendingRequest): void {
    this.#waiting.push(asked)
    if (this.#isOn) this.#submitSoon()
    else this.#turnOff()
  }

  #submitSoon(): void {
    if (this.#isDue) return
    this.#isDue = true
    queueMicrotask(this.#submit)
  }

  readonly #submit = (): void => {
    this.#isDue = false
    const pushed: number[] = []
    for (const asked of this.#waiting) {
      const { call, isLinked = false, fd, chunks, position } = asked.request
      // Linked requests must be submitted in the same system call, so they need two free slots.
      if (this.#free.length < (isLinked ? 2 : 1)) break
      const slot = this.#free.pop() as number
      this.#underWay[slot] = asked
      this.#addOn.push(this.#ring, slot, kinds[call], isLinked, fd, chunks, position)
      pushed.push(slot)
    }
    if (pushed.length === 0) return
    this.#waiting.splice(0, pushed.length)
    const taken = this.#addOn.submit(this.#ring)
    // A retriable error, or a partial submission, only means that the kernel is short of memory for now.
    if (taken < 0 && !isNotDone(taken)) {
      this.#turnOff()
      this.#onRefused(systemError('io_uring_enter', taken).message)
    }
    for (let i = Math.max(taken, 0); i < pushed.length; i++) this.#end(pushed[i] as number, notBegun)
  }

  #end(slot: number, result: number): void {
    const { end } = this.#underWay[slot] as PendingRequest
    this.#underWay[slot] = null
    this.#free.push(slot)
    end(result)
    if (this.#waiting.length > 0) this.#submitSoon()
    if (this.#isIdle) this.#onIdle?.()
  }

  #endInThread(result: number): void {
    const end = this.#onWritten as PendingRequest['end']
    this.#onWritten = null
    end(result)
    if (this.#isIdle) this.#onIdle?.()
  }

  get #isIdle(): boolean {
    return this.#free.length === slots && this.#onWritten === null
  }

  #turnOff(): void {
    this.#isOn = false
    for (const { end } of this.#waiting.splice(0)) end(notBegun)
  }
}

const syncOf = (fd: number): Request => ({ call: 'fdatasync', fd, chunks: [], position: 0 })

/** Builds an error in the same form as Node's. */
function systemError(syscall: string, errno: number): NodeJS.ErrnoException {
  const code = getSystemErrorName(errno)
  return Object.assign(new Error(`${code}: ${getSystemErrorMessage(errno)}, ${syscall}`), { code, errno, syscall })
}

/**
 * The self-test makes every system call that the broker will make, because a seccomp filter may kill a process for one
 * of them. The test writes to a deleted file, syncs it with a linked request, and reads the bytes back.
 */
async function trial(_source: string, folder: string) {
  const program = `
    const fs = require('node:fs')
    const [memory, read, results] = [Buffer.from(new ArrayBuffer(4)).fill('low '), Buffer.alloc(12), []]
    const path = ${JSON.stringify(folder)} + '/trial-' + require('node:crypto').randomUUID()
    const fd = fs.openSync(path, 'wx+')
    fs.unlinkSync(path)
    const ring = addOn.open(4, (slot, result) => {
      if (results.push(result) === 4) process.stdout.write(results + ' ' + read)
    })
    addOn.keep(ring, fd, 0)
    const rest = [Buffer.from('hi'), Buffer.from('gh '), Buffer.from('ebb')]
    addOn.push(ring, 0, ${kinds.write}, true, fd, [memory], 0)
    addOn.push(ring, 1, ${kinds.write}, true, fd, rest, 4)
    addOn.push(ring, 2, ${kinds.fdatasync}, true, fd, [], 0)
    addOn.push(ring, 3, ${kinds.read}, false, fd, [read], 0)
    const taken = addOn.submit(ring)
    if (taken < 0) throw new Error('io_uring_enter: ' + require('node:util').getSystemErrorMessage(taken))`
  return { program, prints: Buffer.from('4,8,0,12 low high ebb') }
}
