/**
 * The process of a program that uses `tidelog/kafka`: the real client on a simulated `Host`. It can crash and be
 * frozen. It checks that the client throws no uncaught error, that its calls end in time, and that it leaves nothing
 * behind.
 */
import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { crc32 } from 'node:zlib'
import { TidelogError } from '../../../src/base/errors.ts'
import type { Prng } from '../../../src/base/prng.ts'
import type { KafkaError } from '../../../src/clients/kafka/api/errors.ts'
import type { Host } from '../../../src/clients/kafka/api/host.ts'
import type { ConnectOptions, Kafka } from '../../../src/clients/kafka/api/types.ts'
import { KafkaClient } from '../../../src/clients/kafka/client.ts'
import { settingsOf } from '../../../src/clients/kafka/core/settings.ts'
import type { Timer } from '../../../src/io/clock.ts'
import { codecs } from '../../single/node.ts'
import { formatError } from '../../single/world.ts'
import type { NodesCluster } from '../cluster.ts'
import type { ClientNetwork } from './network.ts'

/** What a handler throws on purpose. */
export const handlerFailure = new Error('the handler fails')

/** A simulated timer may be 50 ms late, and a call may wait for a few in a row. */
const slackMs = 300
/** The client's budget for batches that are open or decoded, with room for a batch beyond each. */
const decompressedBytesMax = 56 << 20
const largeBytesMin = 64 << 10

export class ClientProcess {
  readonly name: string
  readonly prng: Prng
  readonly kafka: Kafka
  state: 'running' | 'closing' | 'ended' = 'running'
  readonly #cluster: NodesCluster
  readonly #network: ClientNetwork
  /** The client's pending timers, with their delays. */
  readonly #timers = new Map<Timer, number>()
  #keepAlives = 0
  /** The large batches that the client has decompressed. */
  #decompressed: WeakRef<ArrayBufferLike>[] = []
  /** The tasks that came due while the process was frozen. Null while it runs. */
  #freezes = 0
  #deferred: (() => void)[] | null = null

  constructor(network: ClientNetwork, name: string, options: ConnectOptions) {
    const { cluster } = network
    this.#cluster = cluster
    this.#network = network
    this.name = name
    this.prng = network.prng.fork()
    const hosts = cluster.hasOneAddress ? ['balancer'] : cluster.shuffledNodeIds().map(nodeId => `node-${nodeId}`)
    const host = this.#host()
    const settings = settingsOf(
      hosts.map(name => `${name}:9092`),
      {
        clientId: name,
        compression: this.prng.pick(['none', 'none', 'gzip', 'zstd'] as const),
        requestTimeoutMs: this.prng.pick([1500, 4000]),
        onError: error => this.#takeError(error),
        ...options,
      },
    )
    this.kafka = new KafkaClient(host, settings)
  }

  note(what: string, a = 0, b = 0): void {
    this.#cluster.scheduler.note(this.name, what, a, b)
  }

  broken(kind: string, text: string): void {
    this.#cluster.broken(kind, `${this.name}: ${text}`)
  }

  /** A wait of the program. It never ends once the process has. */
  sleep(ms: number): Promise<void> {
    return new Promise(resolve => this.after(ms, resolve))
  }

  after(ms: number, task: () => void): Timer {
    return this.#cluster.scheduler.after(ms, () => this.#run(task))
  }

  /** Requires that `call` settles within `limitMs`. A freeze extends the limit. */
  within<T>(limitMs: number, what: string, call: Promise<T>): Promise<T> {
    // A timer that came due in a freeze still runs, although the call may settle just before it.
    let isPending = true
    const awaitSlack = () => {
      const freezes = this.#freezes
      timer = this.after(slackMs, () => {
        if (!isPending) return
        // After a stall, the client reads what has arrived before it judges a deadline.
        if (this.#freezes > freezes) awaitSlack()
        else this.broken('deadline missed', `${what} is pending after ${limitMs} ms`)
      })
    }
    let timer = this.after(limitMs, awaitSlack)
    return call.finally(() => {
      isPending = false
      timer.cancel()
    })
  }

  /** Call this while the program waits for the client. Without a keepAlive, Node.js would exit. */
  mustBeKeptAlive(what: string): void {
    if (this.#keepAlives === 0) this.broken('early exit', `nothing keeps the process alive during ${what}`)
  }

  /** Asks the garbage collector how much the clients hold of what they have decompressed. No simulated time passes. */
  static async checkMemory(processes: readonly ClientProcess[]): Promise<void> {
    // What was made in this turn of the event loop stays until it is over.
    await setImmediate()
    setFlagsFromString('--expose-gc')
    runInNewContext('gc')()
    for (const process of processes) {
      process.#decompressed = process.#decompressed.filter(one => one.deref() !== undefined)
      const bytes = process.#decompressed.reduce((sum, one) => sum + (one.deref()?.byteLength ?? 0), 0)
      if (bytes > decompressedBytesMax) process.broken('memory', `it holds ${bytes >> 20} MiB of decompressed batches`)
    }
  }

  async close(timeoutMs: number): Promise<void> {
    this.state = 'closing'
    this.note('closes', timeoutMs)
    await this.within(timeoutMs, 'close', this.kafka.close({ timeoutMs }))
    await this.sleep(1)
    const left = [
      ...this.#timers.values().map(delayMs => `a timer of ${Math.round(delayMs)} ms`),
      ...this.#connections.map(({ nodeId }) => `a socket to node ${nodeId}`),
      ...(this.#keepAlives > 0 ? ['a keepAlive'] : []),
    ]
    if (left.length > 0) this.broken('leak', `close leaves ${left.join(', ')}`)
    this.#cluster.count('client: closes')
    this.state = 'ended'
  }

  crash(): void {
    this.note('crashes')
    this.state = 'ended'
    for (const connection of this.#connections) connection.close()
  }

  /** Simulates SIGSTOP, and SIGCONT after `ms`. */
  async freeze(ms: number): Promise<void> {
    if (this.#deferred !== null) return
    const deferred: (() => void)[] = []
    this.#deferred = deferred
    this.#freezes++
    this.note('is frozen', Math.round(ms))
    const end = this.#network.silence(({ owner }, direction) => owner === this.name && direction === 'responses')
    await this.#cluster.sleep(ms)
    this.#deferred = null
    for (const [i, task] of deferred.entries()) this.after(i / 1000, task)
    end()
  }

  get #connections() {
    return [...this.#network.connections].filter(one => one.owner === this.name && one.closedAtMs === null)
  }

  #run(task: () => void): void {
    if (this.state === 'ended') return
    if (this.#deferred !== null) return void this.#deferred.push(task)
    try {
      task()
    } catch (error) {
      this.broken('uncaught error', formatError(error))
    }
  }

  #takeError(error: unknown): void {
    if (error === handlerFailure) return
    if (!(error instanceof TidelogError)) this.broken('uncaught error', `onError gets ${formatError(error)}`)
    const { code, message, brokerError } = error as KafkaError
    this.note(`reports ${code}: ${message}`)
    this.#cluster.count(`client: onError: ${brokerError ?? code}`)
  }

  #host(): Host {
    const { scheduler } = this.#cluster
    const clock = scheduler.clock(() => true)
    const random = this.prng.fork()
    const unused = () => {
      throw new Error('the simulated nodes have no logins')
    }
    return {
      clock: {
        ...clock,
        setTimer: (delayMs, task) => {
          const timer = clock.setTimer(delayMs, () => this.#run(() => this.#timers.delete(timer) && task()))
          this.#timers.set(timer, delayMs)
          return { cancel: () => void (this.#timers.delete(timer) && timer.cancel()) }
        },
      },
      random,
      codecs: {
        ...codecs,
        crc32,
        decompress: (...batch) => {
          const plain = codecs.decompress(...batch)
          if (plain.length < largeBytesMin) return plain
          this.#decompressed.push(new WeakRef(plain.buffer))
          this.#cluster.count('client: large batches decompressed')
          return plain
        },
      },
      hashes: { hash: unused, hmac: unused, derive: unused },
      soon: task => void this.after(0.05 * random.float(), task),
      dial: (address, listener) =>
        this.#network.dial(this.name, address, {
          onData: chunk => this.#run(() => listener.onData(chunk)),
          onClose: failure => this.#run(() => listener.onClose(failure)),
        }),
      // No simulated program nests transactions.
      context: { run: (_, task) => task(), getStore: () => undefined },
      keepAlive: () => {
        let isHeld = true
        this.#keepAlives++
        return () => {
          if (isHeld) this.#keepAlives--
          isHeld = false
        }
      },
      warn: error => this.broken('uncaught error', `a warning bypasses onError: ${formatError(error)}`),
    }
  }
}
