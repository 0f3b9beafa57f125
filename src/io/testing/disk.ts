/**
 * An in-memory implementation of `io/disk.ts`, as one process sees the disk. `new MemoryDisk()` is a plain disk for
 * unit tests. With a scheduler and a fault plan, it is the disk of a simulated run.
 *
 * An operation is issued, waits for its latency, takes effect, and resolves. When the process is killed or the machine
 * loses power, operations in flight never resolve and may have taken partial effect. `kill` and `losePower` return the
 * disk that the next process sees.
 *
 * The disk also checks its caller. It records `violations`, such as a descriptor used after its close, a buffer
 * modified during its write, or a sync retried after a failed one. Legal but noteworthy behavior goes into `remarks`.
 */
import { crc32c } from '../../base/crc32c.ts'
import { Prng } from '../../base/prng.ts'
import { sliceRope } from '../../base/rope.ts'
import type { Disk, DiskFile, DiskSpace, OpenMode } from '../disk.ts'
import { type FileMark, type FileNode, FileSystem, type PowerLossReport, systemError } from './file-system.ts'

export const operationKinds = [
  'open',
  'list',
  'makeDirectory',
  'rename',
  'remove',
  'removeDirectory',
  'syncDirectory',
  'space',
  'read',
  'write',
  'writeSynced',
  'sync',
  'truncate',
  'size',
  'close',
] as const
export type OperationKind = (typeof operationKinds)[number]

export interface Operation {
  /** Counts from 1 in each process. */
  readonly number: number
  readonly kind: OperationKind
  readonly path: string
  readonly position: number
  readonly bytes: number
}

/** An injected fault, which replaces or adds to an operation's normal behavior. */
export interface Fault {
  /**
   * The operation rejects with this error. A failed write may have been applied in part. A failed sync marks pages
   * clean that never reached the disk, and a sync that ran out of space may also discard them.
   */
  readonly error?: 'EIO' | 'ENOSPC' | 'EDQUOT' | 'EMFILE' | 'EROFS' | 'EACCES'
  /** Extra latency. */
  readonly stallMs?: number
  /** The operation reports success without taking effect, as on a lying disk. Used for planted bugs. */
  readonly lie?: boolean
}

export interface MemoryDiskOptions {
  /** The disk's contents. Empty by default. */
  readonly files?: FileSystem
  /** The source of randomness for partial effects. Seeded with 1 by default. */
  readonly prng?: Prng
  /**
   * Decides when an operation takes effect. By default, operations take effect in order in the next event loop
   * iteration.
   */
  readonly schedule?: (operation: Operation, stallMs: number, task: () => void) => void
  readonly fault?: (operation: Operation) => Fault | null
  /** Called when a fault takes effect. */
  readonly onFault?: (operation: Operation, fault: Fault) => void
  /** Called when a sync runs out of space. The data that it covered may be lost. */
  readonly onDrop?: (path: string) => void
  /** Limit on open descriptors. Further opens fail with `EMFILE`. */
  readonly descriptorsMax?: number
  /** The probability that a write is applied in two steps, so that a concurrent reader may see it half done. */
  readonly splitWrites?: number
}

/** The possible effects of an issued operation. */
interface Effect<T> {
  /** Applies the whole operation. May throw a system error. */
  readonly apply: () => T
  /**
   * Applies part of the operation, when it fails or its process ends while it is in flight. If omitted, nothing is
   * applied.
   */
  readonly applySome?: () => void
  /** Replaces `applySome` when the operation fails by an injected fault. */
  readonly fail?: (error: NonNullable<Fault['error']>) => void
  /** The part of the operation that a lying disk applies. If omitted, nothing is applied. */
  readonly pretend?: () => void
  /** If set, the operation takes two steps: this runs first, and `apply` runs later. */
  readonly split?: () => void
}

type Run = <T>(kind: OperationKind, path: string, position: number, bytes: number, begin: () => Effect<T>) => Promise<T>

export class MemoryDisk implements Disk {
  readonly files: FileSystem
  /** Misuses of the disk that no correct program commits. */
  readonly violations: string[] = []
  /** Legal but noteworthy uses of the disk, with their counts. */
  readonly remarks = new Map<string, number>()
  readonly #options: MemoryDiskOptions
  readonly #prng: Prng
  readonly #underWay = new Set<Effect<unknown>>()
  readonly #watch: MisuseTracker
  #alive = true
  #operations = 0

  constructor(options: MemoryDiskOptions = {}) {
    this.files = options.files ?? new FileSystem()
    this.#options = options
    this.#prng = options.prng ?? new Prng(1)
    this.#watch = {
      open: new Map(),
      writes: new Map(),
      distrusted: new Set(),
      violate: sentence => void this.violations.push(sentence),
      remark: sentence => void this.remarks.set(sentence, (this.remarks.get(sentence) ?? 0) + 1),
    }
  }

  get alive(): boolean {
    return this.#alive
  }

  /** How many operations this process has issued. */
  get operations(): number {
    return this.#operations
  }

  /** The paths of open files, one for each descriptor. */
  get openPaths(): readonly string[] {
    return [...this.#watch.open.values()]
  }

  /**
   * Simulates SIGKILL: completed writes stay, and writes in flight may be applied in part. Returns the disk as the next
   * process sees it.
   */
  kill(options: MemoryDiskOptions = this.#options): MemoryDisk {
    this.#end()
    this.files.closeAll()
    return new MemoryDisk({ ...options, files: this.files, prng: this.#prng })
  }

  /** Simulates a power loss: only synced data is sure to survive. */
  losePower(options: MemoryDiskOptions = this.#options): { readonly disk: MemoryDisk; readonly loss: PowerLossReport } {
    this.#end()
    const loss = this.files.losePower(this.#prng)
    return { disk: new MemoryDisk({ ...options, files: this.files, prng: this.#prng }), loss }
  }

  #end(): void {
    this.#alive = false
    for (const effect of this.#underWay) effect.applySome?.()
    this.#underWay.clear()
  }

  open(path: string, mode: OpenMode): Promise<DiskFile> {
    const find = () => (mode === 'create' ? this.files.create(path) : this.files.file(path))
    return this.#run('open', path, 0, 0, () => ({
      apply: () => {
        if (this.#watch.open.size >= (this.#options.descriptorsMax ?? Number.MAX_SAFE_INTEGER)) {
          throw systemError('EMFILE', path)
        }
        const node = find()
        this.files.acquire(node)
        const file = new OpenFile(this.#deps, node, path, mode !== 'read')
        this.#watch.open.set(file, path)
        return file
      },
      applySome: () => this.#prng.chance(0.5) && ignoreErrors(find),
    }))
  }

  list(path: string): Promise<string[]> {
    return this.#run('list', path, 0, 0, () => ({ apply: () => this.files.list(path) }))
  }

  makeDirectory(path: string): Promise<void> {
    return this.#run('makeDirectory', path, 0, 0, () => this.#perhaps(() => this.files.makeFolder(path)))
  }

  rename(from: string, to: string): Promise<void> {
    return this.#run('rename', from, 0, 0, () =>
      this.#perhaps(() => {
        if (this.files.exists(to)) this.#watch.remark('a rename replaces a file')
        // Windows refuses this until the file is closed.
        if (this.openPaths.includes(to)) this.#watch.remark('a rename replaces an open file')
        this.files.rename(from, to)
      }),
    )
  }

  remove(path: string): Promise<void> {
    return this.#run('remove', path, 0, 0, () => this.#perhaps(() => this.files.remove(path)))
  }

  removeDirectory(path: string): Promise<void> {
    return this.#run('removeDirectory', path, 0, 0, () => this.#perhaps(() => this.files.removeFolder(path)))
  }

  syncDirectory(path: string): Promise<void> {
    return this.#run('syncDirectory', path, 0, 0, () => {
      const mark = this.files.folderMark(path)
      return this.#perhaps(() => this.files.syncFolder(mark))
    })
  }

  space(): Promise<DiskSpace> {
    return this.#run('space', '', 0, 0, () => ({
      apply: () => ({ path: 'memory', totalBytes: this.files.capacityBytes, freeBytes: this.files.freeBytes }),
    }))
  }

  /** An atomic effect: if the process ends while it is in flight, it is applied either fully or not at all. */
  #perhaps<T>(apply: () => T): Effect<T> {
    return { apply, applySome: () => this.#prng.chance(0.5) && ignoreErrors(apply) }
  }

  get #deps(): OpenFileDeps {
    return {
      run: this.#run,
      files: this.files,
      prng: this.#prng,
      watch: this.#watch,
      splitWrites: this.#options.splitWrites ?? 0,
      onDrop: this.#options.onDrop ?? (() => {}),
    }
  }

  readonly #run: Run = <T>(
    kind: OperationKind,
    path: string,
    position: number,
    bytes: number,
    begin: () => Effect<T>,
  ) => {
    // An operation of a dead process has no effect and never resolves.
    if (!this.#alive) return new Promise<T>(() => {})
    this.#operations += 1
    const operation = { number: this.#operations, kind, path, position, bytes }
    const fault = this.#options.fault?.(operation) ?? null
    return new Promise<T>((resolve, reject) => {
      let effect: Effect<T> | null = null
      let refusal: unknown
      try {
        effect = begin()
        this.#underWay.add(effect)
      } catch (error) {
        refusal = error
      }
      const finish = () => {
        if (!this.#alive) return
        if (effect === null) return reject(refusal as Error)
        this.#underWay.delete(effect)
        if (fault !== null) this.#options.onFault?.(operation, fault)
        if (fault?.lie === true) {
          effect.pretend?.()
          return resolve(undefined as T)
        }
        if (fault?.error !== undefined) {
          if (effect.fail === undefined) effect.applySome?.()
          else effect.fail(fault.error)
          return reject(systemError(fault.error, `${kind} ${path}`))
        }
        try {
          resolve(effect.apply())
        } catch (error) {
          reject(error as Error)
        }
      }
      const split = effect?.split
      const stallMs = fault?.stallMs ?? 0
      if (split === undefined) return this.#schedule(operation, stallMs, finish)
      this.#schedule(operation, stallMs, () => {
        if (!this.#alive) return
        split()
        this.#schedule(operation, 0, finish)
      })
    })
  }

  #schedule(operation: Operation, stallMs: number, task: () => void): void {
    if (this.#options.schedule === undefined) setImmediate(task)
    else this.#options.schedule(operation, stallMs, task)
  }
}

/** State shared by the open files of one process. */
interface OpenFileDeps {
  readonly run: Run
  readonly files: FileSystem
  readonly prng: Prng
  readonly watch: MisuseTracker
  readonly splitWrites: number
  readonly onDrop: (path: string) => void
}

interface MisuseTracker {
  readonly open: Map<DiskFile, string>
  /** The ranges of writes and truncations in flight, for detecting overlaps. */
  readonly writes: Map<FileNode, Span[]>
  /** Files on which a sync has failed permanently. */
  readonly distrusted: Set<FileNode>
  violate(sentence: string): void
  remark(sentence: string): void
}

interface Span {
  readonly from: number
  readonly to: number
}

class OpenFile implements DiskFile {
  readonly #deps: OpenFileDeps
  readonly #node: FileNode
  readonly #path: string
  readonly #writable: boolean
  #closed = false
  /**
   * Whether a sync of this descriptor ran out of space. The error is reported only once, so the success of a later sync
   * means nothing.
   */
  #isSpent = false
  #underWay = 0

  constructor(deps: OpenFileDeps, node: FileNode, path: string, writable: boolean) {
    this.#deps = deps
    this.#node = node
    this.#path = path
    this.#writable = writable
  }

  read(target: Buffer, position: number): Promise<number> {
    const { files, watch } = this.#deps
    return this.#run('read', position, target.length, () => ({
      apply: () => {
        if (position > this.#node.size) watch.remark('a read begins beyond the end')
        return files.read(this.#node, target, position)
      },
    }))
  }

  write(chunks: readonly Buffer[], position: number): Promise<void> {
    const { prng } = this.#deps
    const listed = [...chunks]
    const length = lengthOf(listed)
    return this.#change('write', position, length, () => {
      const writeTo = this.#writing(listed, length, position)
      const effect = {
        apply: () => {
          if (writeTo(length) < length) throw systemError('ENOSPC', this.#path)
        },
        applySome: () => void writeTo(someOf(prng, length)),
      }
      const splits = length > 1 && prng.chance(this.#deps.splitWrites)
      return splits ? { ...effect, split: () => void writeTo(prng.between(1, length)) } : effect
    })
  }

  /** Until the call resolves, the bytes may be in any state: torn, only in the page cache, or on the disk. */
  writeSynced(chunks: readonly Buffer[], position: number): Promise<void> {
    const { files, prng } = this.#deps
    this.#watchSync()
    const listed = [...chunks]
    const length = lengthOf(listed)
    return this.#change('writeSynced', position, length, () => {
      const writeTo = this.#writing(listed, length, position)
      return {
        apply: () => {
          const isWhole = writeTo(length) === length
          const mark = files.fileMark(this.#node)
          if (!isWhole || files.isFullFor(mark)) {
            this.#drop(mark)
            throw systemError('ENOSPC', this.#path)
          }
          files.syncNewest(this.#node)
        },
        applySome: () => {
          writeTo(someOf(prng, length))
          if (prng.chance(0.3)) files.syncNewest(this.#node)
        },
        fail: error => {
          writeTo(someOf(prng, length))
          this.#failSync(files.fileMark(this.#node), error)
        },
        pretend: () => void writeTo(length),
      }
    })
  }

  /**
   * Returns a function that writes the first `end` bytes, as far as free space allows. That function returns how many
   * bytes of the whole write fit.
   */
  #writing(chunks: readonly Buffer[], length: number, position: number): (end: number) => number {
    const { files, watch } = this.#deps
    const checksum = () => chunks.reduce((sum, chunk) => crc32c(chunk, sum), 0)
    const crc = checksum()
    let done = 0
    return end => {
      if (checksum() !== crc) watch.violate(`${this.#path}: bytes changed while they were being written`)
      const room = files.room(this.#node, position, length)
      const stop = Math.min(end, room)
      if (stop > done) files.write(this.#node, sliceRope({ chunks, length }, done, stop), position + done)
      done = Math.max(done, stop)
      return room
    }
  }

  sync(): Promise<void> {
    const { files, prng } = this.#deps
    this.#watchSync()
    return this.#run('sync', 0, 0, () => {
      const mark = files.fileMark(this.#node)
      return {
        apply: () => {
          if (files.isFullFor(mark)) {
            this.#drop(mark)
            throw systemError('ENOSPC', this.#path)
          }
          files.syncFile(mark)
        },
        applySome: () => void (prng.chance(0.5) && files.syncFile(mark)),
        fail: error => this.#failSync(mark, error),
      }
    })
  }

  #watchSync(): void {
    const { watch } = this.#deps
    if (watch.distrusted.has(this.#node)) watch.violate(`${this.#path}: a sync after one that failed`)
    if (this.#isSpent) watch.violate(`${this.#path}: a sync of a descriptor whose sync found no room`)
  }

  #failSync(mark: FileMark, error: NonNullable<Fault['error']>): void {
    if (error === 'ENOSPC' || error === 'EDQUOT') {
      this.#drop(mark)
      return
    }
    this.#deps.files.abandon(mark)
    this.#deps.watch.distrusted.add(this.#node)
  }

  #drop(mark: FileMark): void {
    this.#isSpent = true
    this.#deps.files.dropPages(mark, this.#deps.prng)
    this.#deps.onDrop(this.#path)
  }

  truncate(size: number): Promise<void> {
    const { files, prng } = this.#deps
    return this.#change('truncate', size, Number.MAX_SAFE_INTEGER - size, () => ({
      apply: () => files.truncate(this.#node, size),
      applySome: () => void (prng.chance(0.5) && ignoreErrors(() => files.truncate(this.#node, size))),
    }))
  }

  size(): Promise<number> {
    return this.#run('size', 0, 0, () => ({ apply: () => this.#node.size }))
  }

  close(): Promise<void> {
    const { files, watch } = this.#deps
    if (!this.#closed && this.#underWay > 0) watch.violate(`${this.#path}: closed with operations under way`)
    if (files.isDirty(this.#node) && this.#node.links > 0) watch.remark('a file is closed with unsynced changes')
    const apply = () => {
      files.release(this.#node)
      watch.open.delete(this)
    }
    // A failed close still closes the descriptor.
    const closing = this.#run('close', 0, 0, () => ({ apply, fail: apply }))
    this.#closed = true
    return closing
  }

  /**
   * Runs an operation that modifies the file. The file must be writable, and the range must not overlap another
   * modification in flight.
   */
  #change<T>(
    kind: 'write' | 'writeSynced' | 'truncate',
    position: number,
    length: number,
    begin: () => Effect<T>,
  ): Promise<T> {
    const { watch } = this.#deps
    if (!this.#writable) {
      watch.violate(`${this.#path}: ${kind} to a file opened for reading`)
      return Promise.reject(systemError('EBADF', this.#path))
    }
    if (this.#isSpent) watch.violate(`${this.#path}: a ${kind} through a descriptor whose sync found no room`)
    const spans = watch.writes.get(this.#node) ?? []
    watch.writes.set(this.#node, spans)
    const span = { from: position, to: position + length }
    if (spans.some(other => other.from < span.to && span.from < other.to)) {
      watch.violate(`${this.#path}: a ${kind} at ${position} meets another under way`)
    }
    spans.push(span)
    const running = this.#run(kind, position, kind === 'truncate' ? 0 : length, begin)
    const settle = () => void spans.splice(spans.indexOf(span), 1)
    running.then(settle, settle)
    return running
  }

  #run<T>(kind: OperationKind, position: number, bytes: number, begin: () => Effect<T>): Promise<T> {
    if (this.#closed) {
      this.#deps.watch.violate(`${this.#path}: ${kind} after close`)
      return Promise.reject(systemError('EBADF', this.#path))
    }
    this.#underWay += 1
    const running = this.#deps.run(kind, this.#path, position, bytes, begin)
    const settle = () => {
      this.#underWay -= 1
    }
    running.then(settle, settle)
    return running
  }
}

function lengthOf(chunks: readonly Buffer[]): number {
  return chunks.reduce((sum, chunk) => sum + chunk.length, 0)
}

/** Draws how many of `length` bytes get written: none, some or all. */
function someOf(prng: Prng, length: number): number {
  return prng.pick([0, prng.between(0, length + 1), length])
}

function ignoreErrors(task: () => unknown): void {
  try {
    task()
  } catch {
    // Errors in the last operations of a dying process are irrelevant.
  }
}
