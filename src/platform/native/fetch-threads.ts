/**
 * Loads the add-on `fetch-threads.c`, whose threads read, verify and send large fetch responses (decision 154). They
 * are neither libuv's nor the ring's, so readers take no thread from the journal. Reads and sends have separate
 * threads, so that a disk that hangs stops no response that is in memory.
 */
import { readFile } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { Slots } from '../../base/concurrently.ts'
import type { ThreadReads } from '../disk/disk.ts'
import type { ThreadSend } from '../sockets/thread-writes.ts'
import { type LoadOptions, loadAddOn } from './add-on.ts'

interface Range {
  readonly position: number
  readonly pieceBytes: number
  readonly base: number
  readonly leaderEpoch: number
  readonly limit: number
}

export interface FetchThreadsAddOn {
  readonly pool: (threadsMax: number) => unknown
  readonly read: (
    pool: unknown,
    fd: number,
    buffers: readonly Buffer[],
    range: Range,
    walker: unknown,
  ) => ReturnType<ThreadReads['read']>
  readonly send: (pool: unknown, fd: number, chunks: readonly Buffer[]) => Promise<number>
  readonly view: (memory: Buffer) => Buffer
}

export interface FetchThreads {
  /** Null without the add-on for checksums. */
  readonly reads: ThreadReads | null
  readonly send: ThreadSend
}

/** Threads start when they are needed. */
const sendersMax = Math.min(availableParallelism(), 8)
const readersMax = 4 * sendersMax
/** Each send that the add-on has queued holds a descriptor. */
const sendsMax = 4 * sendersMax
const { POSITIVE_INFINITY: unlimited } = Number

/** Returns null if the add-on is unavailable. `walker` is that of `crc32c.c`, or null. */
export async function loadFetchThreads(options: LoadOptions, walker: unknown): Promise<FetchThreads | null> {
  const loaded = await loadAddOn<FetchThreadsAddOn>({ name: 'fetch-threads', trial }, options)
  return loaded && fetchThreadsOf(loaded.exports, walker)
}

/** The add-on throws if it lacks a thread, memory or a descriptor. The caller then does the work with Node's calls. */
export function fetchThreadsOf(addOn: FetchThreadsAddOn, walker: unknown): FetchThreads {
  const readers = addOn.pool(readersMax)
  const senders = addOn.pool(sendersMax)
  const sends = new Slots(sendsMax)
  const read: ThreadReads['read'] = async (
    fd,
    buffers,
    position,
    pieceBytes,
    { base, leaderEpoch, limit = unlimited },
  ) => {
    try {
      return await addOn.read(readers, fd, buffers, { position, pieceBytes, base, leaderEpoch, limit }, walker)
    } catch {
      return null
    }
  }
  const send: ThreadSend = (descriptor, chunks) =>
    sends.use(async () => {
      const fd = descriptor()
      try {
        return fd === null ? 0 : await addOn.send(senders, fd, chunks)
      } catch {
        return 0
      }
    })
  return { reads: walker === null ? null : { read, view: addOn.view }, send }
}

/** The self-test sends to the child process's standard output, which is a socket. */
async function trial(source: string) {
  const program = `
    globalThis.bytes = require('node:fs').readFileSync(${JSON.stringify(source)})
    addOn.send(addOn.pool(1), 1, [addOn.view(bytes).subarray(0, 9), bytes.subarray(9, 999)]).then(n => console.log(String(n)))`
  return { program, prints: Buffer.concat([(await readFile(source)).subarray(0, 999), Buffer.from('999\n')]) }
}
