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
const idleMax = 4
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

/** Returns `lentBytes` of aligned memory with arbitrary contents. */
export function takeMemory(): Buffer | null {
  return idle.pop() ?? alignedMemory(lentBytes)
}

export function giveMemory(memory: Buffer): void {
  if (idle.length < idleMax) idle.push(memory)
}
