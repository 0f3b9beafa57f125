/** OpenTelemetry's metrics for messaging. They cost nothing unless the program has registered a meter provider. */
import type { Clock } from '../../../io/clock.ts'
import { registered } from '../../shared/tracing.ts'
import type { PartitionStatus } from '../api/types.ts'
import { isThenable } from './waits.ts'

type Attributes = Readonly<Record<string, string>>
type Observer = (result: { observe(value: number, attributes: Attributes): void }) => void

interface Gauge {
  addCallback(observer: Observer): void
  removeCallback(observer: Observer): void
}

interface MeterProvider {
  getMeter(name: string): {
    createCounter(name: string, options: object): { add(count: number, attributes: Attributes): void }
    createHistogram(name: string, options: object): { record(value: number, attributes: Attributes): void }
    createObservableGauge(name: string, options: object): Gauge
  }
}

/** The buckets that the semantic conventions advise. */
const explicitBucketBoundaries = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10]
const byProvider = new WeakMap<MeterProvider, Metrics>()

/** Null without a meter provider. A program may register one at any time. */
export function currentMetrics(): Metrics | null {
  const provider = registered()?.metrics as MeterProvider | undefined
  if (provider === undefined) return null
  if (!byProvider.has(provider)) byProvider.set(provider, new Metrics(provider))
  return byProvider.get(provider) as Metrics
}

/** What the spans and metrics of an operation have in common. */
export function attributesOf(
  operation: 'send' | 'receive' | 'process',
  place: { readonly topic: string; readonly partition?: number },
  group?: string,
): Attributes {
  return { 'messaging.operation.name': operation, 'messaging.operation.type': operation, ...placeOf(place, group) }
}

function placeOf({ topic, partition }: { readonly topic: string; readonly partition?: number }, group?: string) {
  return {
    'messaging.system': 'kafka',
    'messaging.destination.name': topic,
    ...(partition !== undefined && { 'messaging.destination.partition.id': String(partition) }),
    ...(group !== undefined && { 'messaging.consumer.group.name': group }),
  }
}

class Metrics {
  readonly consumed
  readonly lag
  readonly #sent
  readonly #sending
  readonly #processing

  constructor(provider: MeterProvider) {
    const meter = provider.getMeter('tidelog')
    const count = (description: string) => ({ description, unit: '{message}' })
    const time = (description: string) => ({ description, unit: 's', advice: { explicitBucketBoundaries } })
    this.consumed = meter.createCounter('messaging.client.consumed.messages', count('Records given to the program.'))
    this.lag = meter.createObservableGauge('messaging.kafka.consumer.lag', count('Offsets that await a handler.'))
    this.#sent = meter.createCounter('messaging.client.sent.messages', count('Records given to produce.'))
    this.#sending = meter.createHistogram('messaging.client.operation.duration', time('The time of a produce.'))
    this.#processing = meter.createHistogram('messaging.process.duration', time('The time of a handler.'))
  }

  send<T>(clock: Clock, topic: string, count: number, task: () => T): T {
    const attributes = attributesOf('send', { topic })
    return timed(clock, task, (seconds, outcome) => {
      this.#sent.add(count, { ...attributes, ...outcome })
      this.#sending.record(seconds, { ...attributes, ...outcome })
    })
  }

  process<T>(clock: Clock, attributes: Attributes, count: number, task: () => T): T {
    this.consumed.add(count, attributes)
    return timed(clock, task, (seconds, outcome) => this.#processing.record(seconds, { ...attributes, ...outcome }))
  }
}

function timed<T>(clock: Clock, task: () => T, onEnd: (seconds: number, outcome: Attributes) => void): T {
  const beganMs = clock.monotonicMs()
  const end = (outcome: Attributes) => onEnd((clock.monotonicMs() - beganMs) / 1000, outcome)
  const fail = (error: unknown): never => {
    const { code, name } = Object(error)
    end({ 'error.type': [code, name].find(one => typeof one === 'string') ?? '_OTHER' })
    throw error
  }
  const succeed = <R>(result: R) => {
    end({})
    return result
  }
  try {
    const result = task()
    return isThenable(result) ? (Promise.resolve(result).then(succeed, fail) as T) : succeed(result)
  } catch (error) {
    return fail(error)
  }
}

/** Reports the lag of one consumer. */
export class LagGauge {
  readonly #observer: Observer
  #gauge: Gauge | undefined

  constructor(group: string, partitions: () => readonly PartitionStatus[]) {
    this.#observer = result => {
      for (const status of partitions()) if (status.lag !== null) result.observe(status.lag, placeOf(status, group))
    }
  }

  /** Call from time to time, because the provider may come after the consumer. */
  attach(): void {
    const gauge = currentMetrics()?.lag
    if (gauge === this.#gauge) return
    this.detach()
    this.#gauge = gauge
    gauge?.addCallback(this.#observer)
  }

  detach(): void {
    this.#gauge?.removeCallback(this.#observer)
    this.#gauge = undefined
  }
}
