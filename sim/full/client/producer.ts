/** A program that produces: concurrent and bulk calls, some with a short deadline, a signal or a bad record. */
import { type KafkaError, type Outcome, ProduceError } from '../../../src/clients/kafka/api/errors.ts'
import type { Codec, ProducerRecord, Topic } from '../../../src/clients/kafka/api/types.ts'
import { formatError } from '../../single/world.ts'
import type { NodesCluster } from '../cluster.ts'
import { topicName } from '../run.ts'
import type { ClientNetwork } from './network.ts'
import { ClientProcess } from './process.ts'
import { brief, type Sent } from './produce-oracle.ts'

const batchBytesMax = 2000
const dayMs = 86_400_000
/** With these configs the topic refuses `huge` and `future` records, and the larger batches of good ones. */
export const refusingConfigs = {
  'max.message.bytes': String(batchBytesMax),
  'message.timestamp.after.max.ms': String(dayMs),
}
const refusals = ['MESSAGE_TOO_LARGE', 'INVALID_TIMESTAMP']

/** Handlers fail at times for `flaky` records, and always for `poison`. An `invalid` value is not JSON. */
export type Kind = 'good' | 'flaky' | 'poison' | 'invalid' | 'huge' | 'future'
export const kindOf = (value: string) => (/ (\w+)\|/.exec(value)?.[1] ?? 'good') as Kind
const isRefused = (value: string) => ['huge', 'future'].includes(kindOf(value))

const longTimeoutMs = 20_000
/** The program makes no call while this many are pending, which bounds the size of a run. */
const pendingMax = 30

export class Producer {
  readonly process: ClientProcess
  /** By partition, when the newest call began that has a confirmed record there. */
  readonly confirmedCallsMs = new Map<number, number>()
  /** The mean pause between two bursts of calls. */
  pauseMs: number
  readonly #cluster: NodesCluster
  readonly #topic: Topic<string>
  readonly #sent: Sent[]
  readonly #kinds: readonly Kind[]
  #pending = 0

  /** It adds its records to `sent`. A few of them are of the `kinds`. */
  constructor(network: ClientNetwork, name: string, sent: Sent[], kinds: readonly Kind[]) {
    const { cluster, prng } = network
    this.#cluster = cluster
    this.#sent = sent
    this.#kinds = kinds
    this.pauseMs = prng.pick([100, 250])
    this.process = new ClientProcess(network, name, {
      timeoutMs: longTimeoutMs,
      bufferBytes: prng.pick([4 * batchBytesMax, 1 << 20]),
    })
    // Later calls must wait for one whose codec is slow.
    const slowCodec: Codec<string> = {
      encode: value => (prng.chance(0.2) ? this.process.sleep(5 * prng.float()).then(() => value) : value),
      decode: String,
    }
    const { kafka } = this.process
    this.#topic = prng.chance(0.3)
      ? kafka.topic(topicName, { codec: slowCodec })
      : kafka.topic(topicName, { codec: 'string' })
    cluster.spawn(() => this.#run())
  }

  async close(timeoutMs: number): Promise<void> {
    await this.process.close(timeoutMs)
    if (this.#pending > 0) this.process.broken('deadline missed', `${this.#pending} calls are pending after close`)
  }

  async #run(): Promise<void> {
    const { process } = this
    const { prng } = process
    while (process.state === 'running') {
      if (this.#pending > 0) process.mustBeKeptAlive('produce')
      for (let calls = prng.pick([1, 1, 3, 6]); calls > 0 && this.#pending < pendingMax; calls--) {
        this.#cluster.spawn(() => this.#call(prng.chance(0.15) ? prng.between(2, 15) : 1))
        // The next call then finds a request in flight.
        if (prng.chance(0.4)) await process.sleep(2 * prng.float())
        if (process.state !== 'running') return
      }
      await process.sleep(2 * this.pauseMs * prng.float())
    }
  }

  async #call(count: number): Promise<void> {
    const { process } = this
    const { prng } = process
    const { scheduler } = this.#cluster
    const records = Array.from({ length: count }, () => this.#draw())
    const sent = this.#sent.slice(-count)
    const timeoutMs = prng.chance(0.15) ? prng.pick([2, 50, 1000]) : longTimeoutMs
    const abort = new AbortController()
    const abortMs = prng.chance(0.08) ? prng.pick([2, 500]) * prng.float() : null
    if (abortMs !== null) process.after(abortMs, () => abort.abort())
    const options = { timeoutMs, ...(abortMs === null ? {} : { signal: abort.signal }) }
    const beganMs = scheduler.nowMs
    const what = `produce of ${brief(sent[0]?.value ?? '')}`
    process.note(what, count, timeoutMs)
    const call =
      count === 1
        ? this.#topic.produce(records[0] as ProducerRecord<string>, options).then(place => [place])
        : this.#topic.produce(records, options)
    this.#pending++
    const outcomes = await process.within(Math.min(timeoutMs, abortMs ?? timeoutMs), what, call).then(
      places => places.map((place): Outcome => ({ status: 'stored', ...place })),
      error => {
        if (error instanceof ProduceError) return error.outcomes
        process.broken('uncaught error', `${what} rejects with ${formatError(error)}`)
        return []
      },
    )
    this.#pending--
    if (outcomes.length !== count) return process.broken('wrong outcomes', `${what} has ${outcomes.length} of ${count}`)
    // Nothing else justifies the failure of a record that the topic accepts.
    const causes = [
      ...(scheduler.nowMs >= beganMs + timeoutMs - 1 ? ['TIMED_OUT', 'UNREACHABLE', 'OVERLOADED'] : []),
      ...(abort.signal.aborted ? ['CANCELLED'] : []),
      ...(process.state === 'running' ? [] : ['CLOSED']),
    ]
    for (const [i, outcome] of outcomes.entries()) {
      const record = sent[i] as Sent
      if (outcome.status === 'stored') {
        record.outcome = outcome
        process.note(`${brief(record.value)} is stored`, outcome.partition, outcome.offset)
        this.confirmedCallsMs.set(
          outcome.partition,
          Math.max(beganMs, this.confirmedCallsMs.get(outcome.partition) ?? 0),
        )
        this.#cluster.count('client: records stored')
        continue
      }
      const { code, message, brokerError = '' } = outcome.error as KafkaError
      // The client may not split a batch that an earlier attempt may have stored.
      const isInseparable = outcome.status === 'unknown' && refusals.includes(brokerError)
      record.outcome = outcome.status
      process.note(`${brief(record.value)} is ${outcome.status}: ${code}`)
      this.#cluster.count(`client: records ${outcome.status}: ${code}`)
      if (!isRefused(record.value) && !isInseparable && !causes.includes(code))
        process.broken('good record fails', `${brief(record.value)}: ${code}: ${message}`)
      if (code === 'TIMED_OUT' && timeoutMs === longTimeoutMs && this.#cluster.plan.wishes.isCalm === true)
        process.broken('stuck producer', `${brief(record.value)} times out without a fault: ${message}`)
    }
  }

  #draw(): ProducerRecord<string> {
    const { prng, name } = this.process
    const { scheduler, plan } = this.#cluster
    const kind = prng.chance(0.08) ? prng.pick(this.#kinds) : 'good'
    // Random bytes, so that a huge record is still too large when it is compressed.
    const padding = prng.bytes(kind === 'huge' ? batchBytesMax + 200 : prng.pick([0, 0, 20, 300])).toString('base64')
    const text = `${name}:${this.#sent.length} ${kind}|${padding}`
    const value = kind === 'invalid' ? text : JSON.stringify(text)
    const partition = prng.chance(0.2) ? prng.between(0, plan.partitions) : undefined
    this.#sent.push({ producer: name, value, partition, outcome: 'unknown' })
    return {
      key: prng.chance(0.8) ? `key-${prng.between(0, 12)}` : null,
      value,
      partition,
      timestampMs: kind === 'future' ? scheduler.wallMs + 2 * dayMs : undefined,
    }
  }
}
