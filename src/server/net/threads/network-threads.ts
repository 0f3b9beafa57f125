/** The threads that encrypt and decrypt for Kafka's TLS listeners (decision 116). The thread's side is `network-worker.ts`. */
import type { Socket } from 'node:net'
import type { TlsOptions } from 'node:tls'
import { Worker } from 'node:worker_threads'
import { asError, TidelogError } from '../../../base/errors.ts'
import { withinBudget } from '../../../base/memory-budget.ts'
import { nextTick } from '../../../platform/real-time.ts'
import { newRing, type Order, type Report, ThreadChannel } from './channel.ts'
import { type OwningThread, ThreadSocket } from './thread-socket.ts'

const ringBytesMax = 8 << 20
/** In the repository the TypeScript sources run directly; in the package they are compiled. */
const ending = import.meta.filename.endsWith('.ts') ? 'ts' : 'js'

/** A small request pays for two more wake-ups, which is worth it only with free cores. A limit of 0 means none. */
export function defaultThreadCount(cores: number, memoryLimitBytes: number): number {
  const isSmall = cores < 4 || (memoryLimitBytes > 0 && memoryLimitBytes < 1 << 30)
  return isSmall ? 0 : Math.min(Math.floor(cores / 2), 4)
}

/** Whether this runtime can move a socket to another thread. */
export function movesSockets({ node = '', bun, deno }: NodeJS.Dict<string> = process.versions): boolean {
  const [major = 0, minor = 0] = node.split('.').map(Number)
  return (bun ?? deno) === undefined && (major > 26 || (major === 26 && minor >= 7) || (major === 24 && minor >= 21))
}

export class NetworkThreads {
  readonly #count: number
  readonly #onFatal: (error: Error) => void
  readonly #threads: (OwningThread & { readonly worker: Worker })[] = []
  #isOver = false

  constructor(count: number, onFatal: (error: Error) => void) {
    this.#count = count
    this.#onFatal = onFatal
  }

  /** Sets the TLS options of a listener's new connections. The first call starts the threads. */
  configure(listenerId: number, options: TlsOptions): void {
    while (this.#threads.length < this.#count) this.#start()
    for (const { channel } of this.#threads) channel.send(['configure', listenerId, options])
  }

  /** Assigns the socket to the thread with the fewest connections. */
  adopt(accepted: Socket): ThreadSocket {
    const thread = this.#threads.reduce((least, one) => (one.sockets.size < least.sockets.size ? one : least))
    const socket = new ThreadSocket(accepted, thread)
    return this.#isOver ? socket.destroy() : socket
  }

  async close(): Promise<void> {
    this.#isOver = true
    await Promise.all(this.#threads.map(({ worker }) => worker.terminate()))
  }

  #start(): void {
    const ringCount = 2 * this.#count
    const ringBytes = Math.floor(withinBudget('ceiling', ringCount * ringBytesMax) / ringCount)
    const rings = [newRing(ringBytes), newRing(ringBytes)] as const
    const file = new URL(`./network-worker.${ending}`, import.meta.url)
    const worker = new Worker(file, { name: 'tidelog-network', workerData: rings.toReversed() })
    const sockets = new Map<number, ThreadSocket>()
    const channel = new ThreadChannel<Order, Report>(worker, rings, nextTick, {
      onMessage: report => sockets.get(report[1])?.onReport(report),
      onBytes: (id, bytes) => sockets.get(id)?.onBytes(bytes),
    })
    worker.on('error', error => this.#lose(asError(error)))
    worker.on('exit', code => {
      this.#lose(new Error(`it exited with code ${code}`))
      for (const socket of sockets.values()) socket.destroy().onClosed()
    })
    this.#threads.push({ worker, channel, sockets })
  }

  #lose(cause: Error): void {
    if (this.#isOver) return
    this.#isOver = true
    const advice = 'Start the broker again; with tidelog.network.threads=0 it needs no such thread'
    this.#onFatal(new TidelogError('LISTEN', `a network thread has died (${cause.message}). ${advice}`, cause))
  }
}
