/**
 * Allocates page-aligned memory, which the kernel requires for I/O that bypasses the page cache. A WebAssembly memory
 * is page-aligned. V8 reserves gigabytes of unused address space around each one, so there are only a few, and they are
 * reused.
 */

/** Node has this global, but only the browser type definitions declare it. */
declare const WebAssembly: {
  readonly Memory: new (pages: {
    readonly initial: number
    readonly maximum: number
    readonly shared: boolean
  }) => { readonly buffer: ArrayBuffer }
}

const wasmPageBytes = 64 * 1024
/** The size of each buffer from `takeMemory`. */
export const lentBytes = 4 << 20
/** The most idle buffers that are kept for reuse. At most as many are in use at once as libuv has threads. */
export const idleMax = 4
const idle: Buffer[] = []

/** Returns null if the address space is limited. With `shared`, other threads can access the memory. */
export function alignedMemory(bytes: number, { shared = false } = {}): Buffer | null {
  const pages = Math.ceil(bytes / wasmPageBytes)
  try {
    return Buffer.from(new WebAssembly.Memory({ initial: pages, maximum: pages, shared }).buffer)
  } catch {
    return null
  }
}

/** Asks for huge pages for `bytes` from the first huge page boundary in `memory` on. Returns that boundary's offset. */
export type AdviseHugePages = (memory: Buffer, bytes: number) => number

export const hugePageBytes = 2 << 20
let advise: AdviseHugePages | null = null
/** The memory that was allocated since `setHugePages`. */
const advised = new WeakSet<ArrayBufferLike>()

export function setHugePages(routine: AdviseHugePages): void {
  advise = routine
}

/** Like `alignedMemory`, but in huge pages if they are in use. */
export function bulkMemory(bytes: number): Buffer | null {
  if (advise === null) return alignedMemory(bytes)
  // The surplus is never touched, so it takes only address space.
  const memory = alignedMemory(bytes + hugePageBytes)
  if (memory === null) return null
  advised.add(memory.buffer)
  try {
    return memory.subarray(advise(memory, bytes)).subarray(0, bytes)
  } catch {
    // Ordinary pages work too.
    return memory.subarray(0, bytes)
  }
}

/** Whether `memory` should be replaced, because it was allocated before huge pages came into use. */
export const isOutdated = (memory: Buffer): boolean => advise !== null && !advised.has(memory.buffer)

/** Returns `lentBytes` of aligned memory with arbitrary contents. */
export function takeMemory(): Buffer | null {
  const memory = idle.pop() ?? null
  return memory === null || isOutdated(memory) ? (bulkMemory(lentBytes) ?? memory) : memory
}

export function giveMemory(memory: Buffer): void {
  if (idle.length < idleMax) idle.push(memory)
}
