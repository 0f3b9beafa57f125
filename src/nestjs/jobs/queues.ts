/** An application's connection, and its one queue for each name. */
import { isDeepStrictEqual } from 'node:util'
import { Logger, type OnApplicationShutdown } from '@nestjs/common'
import { asError } from '../../base/errors.ts'
import { connectOptionNames } from '../../clients/queue/http-client.ts'
import { checkOptions, usageError } from '../../clients/shared/arguments.ts'
import { type Connection, type ConnectOptions, connect, type Job, type Queue, type QueueOptions } from '../../queue.ts'

export interface QueueModuleOptions extends ConnectOptions {
  /** The HTTP address of a broker, or those of several nodes of one cluster. */
  readonly url: string | URL | readonly (string | URL)[]
  /** Options for all queues. A queue's own win. */
  readonly defaults?: QueueOptions<unknown>
}

export interface OptionsOfQueue<T = unknown> extends QueueOptions<T> {
  /** The queue's name by default. */
  readonly topic?: string
  /** Every job needs a name. Inject such a queue as a `NamedQueue`. */
  readonly named?: boolean
}

const insteadOfBullMq = { connection: "url, with the broker's HTTP port", defaultJobOptions: 'defaults' }
const logger = new Logger('QueueModule')

/** The failures that a listener of `'failed'` has got, which are not reported a second time. */
export const heardFailures = new WeakMap<Job<unknown>, unknown>()

export function isHeard(error: unknown, job: Job<unknown> | undefined): boolean {
  return job !== undefined && heardFailures.has(job) && heardFailures.get(job) === error
}

export function logError(queue: string, thrown: unknown, job: Job<unknown> | undefined): void {
  if (isHeard(thrown, job)) return
  const error = asError(thrown)
  const place = job ? `Job ${job.id ?? `${job.partition}:${job.offset}`} of ${queue}, attempt ${job.attempt}` : queue
  logger.error(`${place}: ${error.message}`, error.stack)
}

export class Queues implements OnApplicationShutdown {
  readonly #connection: Connection
  readonly #defaults: QueueModuleOptions['defaults']
  readonly #opened = new Map<string, { options: OptionsOfQueue; queue: Promise<Queue<unknown>> }>()

  constructor(given: QueueModuleOptions) {
    checkOptions(given, ['url', 'defaults', ...connectOptionNames], 'QueueModule', insteadOfBullMq)
    const { url, defaults, ...options } = given
    if (!url) throw usageError("QueueModule needs the option url, such as 'http://localhost:8080'.")
    this.#connection = connect(url, options)
    this.#defaults = defaults
  }

  open(name: string, options: OptionsOfQueue = {}): Promise<Queue<unknown>> {
    const opened = this.#opened.get(name) ?? { options, queue: this.#open(name, options) }
    this.#opened.set(name, opened)
    if (isDeepStrictEqual(opened.options, options)) return opened.queue
    throw usageError(`The queue ${name} is registered with different options. Give them in one module only.`)
  }

  onApplicationShutdown(): Promise<void> {
    return this.#connection.close()
  }

  #open(name: string, { topic = name, ...options }: OptionsOfQueue): Promise<Queue<unknown>> {
    const onError = (error: unknown, job: Job<unknown> | undefined) => logError(name, error, job)
    return this.#connection.queue(topic, { onError, ...this.#defaults, ...options })
  }
}
