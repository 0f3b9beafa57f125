/** The clients of a workload: Kafka's Java clients (`../java/History.java`), and a raw connection that writes a history quickly. */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { createInterface } from 'node:readline'
import { ropeOf } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { javaArguments } from '../java-load.ts'

/** Of a client or a topic. */
export type Configs = { readonly [name: `${string}.${string}`]: string | number }

export interface Production extends Configs {
  readonly valueBytes: number
  /** Without it, the producer runs until it is stopped. */
  readonly records?: number
  readonly perSecond?: number
  /** Each record has a random one of this many keys. */
  readonly keys?: number
  /** The records go to the partitions in turn, and each begins with the offset that it must get in an empty topic. */
  readonly isNumbered?: boolean
  readonly recordsPerTransaction?: number
  /** Every second transaction is aborted. */
  readonly aborts?: boolean
}

export interface Produced {
  /** Acknowledged, and not aborted. */
  readonly records: number
  /** Of all values. */
  readonly mb: number
  readonly distinctKeys: number
  readonly seconds: number
  readonly medianMs: number
  readonly p99Ms: number
}

export interface Consumption extends Configs {
  /** The share of each partition's offsets that is skipped. */
  readonly from?: number
  /** The consumer stops at the present end, or after this many records or seconds. */
  readonly records?: number
  readonly seconds?: number
  /** Fails unless each partition has every offset from 0, in records that begin with it. */
  readonly isNumbered?: boolean
}

export interface Consumed {
  readonly records: number
  readonly mb: number
  readonly seconds: number
}

export interface Job<T> {
  readonly done: Promise<T>
  /** Ends the job early. */
  stop(): Promise<T>
}

/** One JVM for all runs, so that the clients are warm. It ends with this process. */
export class JavaClients {
  readonly #send: (line: string) => void
  readonly #waiting = new Map<number, PromiseWithResolvers<unknown>>()
  #lastId = 0

  constructor(args: readonly string[]) {
    const child = spawn('java', [...args, 'History'], { stdio: ['pipe', 'pipe', 'inherit'] })
    this.#send = line => child.stdin.write(`${line}\n`)
    child.on('exit', code => {
      throw new Error(`the Java clients ended with ${code}`)
    })
    createInterface({ input: child.stdout }).on('line', line => {
      const { id, error, ...result } = JSON.parse(line)
      if (error === undefined) this.#waiting.get(id)?.resolve(result)
      else this.#waiting.get(id)?.reject(new Error(error))
      this.#waiting.delete(id)
    })
  }

  static async start(): Promise<JavaClients> {
    // These clients run for minutes, so they get the optimizing compiler. The last flag counts.
    const flags = ['-XX:TieredStopAtLevel=4', '-Xmx2g', '-Dorg.slf4j.simpleLogger.defaultLogLevel=off']
    return new JavaClients([...(await javaArguments()), ...flags])
  }

  begin<T>(verb: string, options: object): Job<T> {
    const id = ++this.#lastId
    const result = Promise.withResolvers<unknown>()
    this.#waiting.set(id, result)
    this.#send([id, verb, ...Object.entries(options).map(([name, value]) => `${name}=${value}`)].join(' '))
    const done = result.promise as Promise<T>
    // A job may fail before the workload awaits it.
    done.catch(() => undefined)
    const stop = () => {
      this.#send(`${id} stop`)
      return done
    }
    return { done, stop }
  }

  /** Ends the jobs that a failed workload has left, without waiting for their retries. */
  abandonAll(): void {
    for (const id of this.#waiting.keys()) this.#send(`${id} abandon`)
  }
}

const fillBytesInFlight = 2e6
const fillRequestsInFlight = 200

export class Clients {
  readonly #java: JavaClients
  readonly #port: number
  readonly #replicas: number

  constructor(java: JavaClients, port: number, replicas: number) {
    this.#java = java
    this.#port = port
    this.#replicas = replicas
  }

  /** Resolves when every partition has a leader. */
  async create(topic: string, partitions: number, configs: Configs = {}): Promise<void> {
    await this.#begin('create', topic, { partitions, replicas: this.#replicas, ...configs }).done
  }

  async alter(topic: string, configs: Configs): Promise<void> {
    await this.#begin('alter', topic, configs).done
  }

  /** Fails unless every record is acknowledged. */
  produce(topic: string, options: Production): Promise<Produced> {
    return this.startProducer(topic, options).done
  }

  startProducer(topic: string, options: Production): Job<Produced> {
    return this.#begin('produce', topic, options)
  }

  consume(topic: string, options: Consumption = {}): Promise<Consumed> {
    return this.#begin<Consumed>('consume', topic, options).done
  }

  /** Looks up a time in all partitions with one call. Fails unless each has a record from then on. */
  seek(topic: string, timeMs: number): Promise<{ readonly seconds: number }> {
    return this.#begin<{ seconds: number }>('seek', topic, { timeMs }).done
  }

  /** Writes batches of one record to every partition of a single node, faster than a client could. Returns the number of records. */
  async fill(topic: string, partitions: number, mb: number, valueBytes: number): Promise<number> {
    await using client = await KafkaClient.connect(this.#port)
    const batch = buildBatch([{ key: 'fill', value: randomBytes(valueBytes), timestampMs: Date.now() }])
    const partitionData = Array.from({ length: partitions }, (_, index) => ({ index, records: ropeOf(batch) }))
    const request = { acks: -1, timeoutMs: 30_000, topicData: [{ name: topic, partitionData }] }
    const requests = Math.max(Math.round((mb * 1e6) / valueBytes / partitions), 1)
    let left = requests
    const send = async () => {
      while (left-- > 0) {
        const { responses } = await client.call(apis.produce, 9, request)
        const refused = responses[0]?.partitionResponses.find(({ errorCode }) => errorCode !== 0)
        if (refused !== undefined) throw new Error(`a batch was refused with ${kafkaErrorName(refused.errorCode)}`)
      }
    }
    const inFlight = Math.min(Math.ceil(fillBytesInFlight / batch.length / partitions), fillRequestsInFlight)
    await Promise.all(Array.from({ length: inFlight }, send))
    return requests * partitions
  }

  #begin<T>(verb: string, topic: string, options: object): Job<T> {
    return this.#java.begin(verb, { topic, 'bootstrap.servers': `127.0.0.1:${this.#port}`, ...options })
  }
}
