/** A program that reads topics without a group: each from its start for ever, and again and again up to its end or from there. */
import { onAbort } from '../../../src/base/on-abort.ts'
import type { KafkaError } from '../../../src/clients/kafka/api/errors.ts'
import type { ReadOptions } from '../../../src/clients/kafka/api/types.ts'
import { formatError } from '../../single/world.ts'
import type { Placed } from '../../transactions/oracle.ts'
import type { NodesCluster } from '../cluster.ts'
import { compactedTopic } from '../compacted-topic.ts'
import { topicName } from '../run.ts'
import { type Logs, logsOf, partitionName } from './logs.ts'
import type { ClientNetwork } from './network.ts'
import { ClientProcess } from './process.ts'
import { brief, type Sent } from './produce-oracle.ts'

interface Reading {
  readonly topic: string
  readonly from: number
  /** By partition, what the iteration has yielded. */
  readonly records: Map<string, Placed[]>
}

export class Reader {
  readonly process: ClientProcess
  readonly #cluster: NodesCluster
  readonly #abort = new AbortController()
  readonly #readings: Reading[] = []
  /** The readings that never end, each with the number of partitions that it began with. */
  readonly #followers = new Map<Reading, number>()
  #iterations = 0

  constructor(network: ClientNetwork, topics: readonly string[], sent: readonly Sent[]) {
    const { cluster } = network
    this.#cluster = cluster
    this.process = new ClientProcess(network, 'reader', {})
    for (const topic of topics) {
      const reading = { topic, from: 0, records: new Map() }
      this.#followers.set(reading, cluster.metadata?.topicNamed(topic)?.partitions.length ?? 0)
      cluster.spawn(() => this.#read(reading, { until: 'never' }))
    }
    cluster.spawn(() => this.#readToEnds(sent))
    cluster.spawn(() => this.#readFromEnds(sent))
  }

  /** Describes a partition whose last record has not been read. Null if there is none. */
  whyBehind(logs: Logs): string | null {
    for (const [{ topic, records }, partitions] of this.#followers) {
      for (const [name, log] of logsOf(logs, topic).slice(0, partitions)) {
        const read = records.get(name)?.at(-1)?.offset ?? -1
        const last = log.at(-1)?.offset ?? -1
        if (read < last) return `${name} is read up to ${read}, and has a record at ${last}`
      }
    }
    return null
  }

  async close(timeoutMs: number): Promise<void> {
    const { process } = this
    this.#abort.abort()
    await process.sleep(100)
    if (this.#iterations > 0) process.broken('deadline missed', 'an iteration outlasts its signal')
    await process.close(timeoutMs)
  }

  check(logs: Logs): void {
    for (const { topic, from, records } of this.#readings) {
      for (const [name, read] of records) {
        const last = read.at(-1)?.offset ?? -1
        const wanted = (logs.get(name) ?? []).filter(({ offset }) => offset >= from && offset <= last)
        const offsets = new Set(wanted.map(({ offset }) => offset))
        // Compaction may have removed a record since it was read.
        const kept = topic === compactedTopic ? read.filter(({ offset }) => offsets.has(offset)) : read
        for (let i = 0; i < Math.max(kept.length, wanted.length); i++) {
          if (kept[i]?.offset === wanted[i]?.offset && kept[i]?.value === wanted[i]?.value) continue
          this.process.broken('wrong read', `${name} yields ${describe(kept[i])} instead of ${describe(wanted[i])}`)
          break
        }
      }
    }
  }

  /** Reads from a confirmed record, which may be in the middle of a batch, and requires those confirmed after it. */
  async #readToEnds(sent: readonly Sent[]): Promise<void> {
    const { process } = this
    const { signal } = this.#abort
    while (!signal.aborted) {
      const confirmed = sent.slice(-60).flatMap(({ outcome }) => (typeof outcome === 'string' ? [] : [outcome]))
      if (confirmed.length > 0) {
        const { partition, offset: from } = process.prng.pick(confirmed)
        const last = Math.max(...confirmed.filter(one => one.partition === partition).map(({ offset }) => offset))
        const reading: Reading = { topic: topicName, from, records: new Map() }
        const until = process.prng.pick(['end', 'never'] as const)
        await this.#read(reading, { partition, from: process.prng.pick([from, { [partition]: from }]), until }, true)
        if (signal.aborted) return
        const name = partitionName({ topic: topicName, partition })
        const read = reading.records.get(name)?.at(-1)?.offset ?? -1
        if (read < last) process.broken('wrong read', `${name} ends at ${read}, and ${last} was confirmed before`)
        this.#cluster.count('client: reads to the end')
      }
      await process.sleep(2000 * process.prng.float())
    }
  }

  /** Once a read from the end is ready, it must not pass over the next record that is sent. */
  async #readFromEnds(sent: readonly Sent[]): Promise<void> {
    const { process } = this
    const { signal } = this.#abort
    const topic = process.kafka.topic(topicName, { codec: 'string' })
    while (!signal.aborted) {
      const records = topic.read({ from: 'latest', until: 'never', signal })
      await records.ready.catch(error => signal.aborted || process.broken('read ends', formatError(error)))
      const later = sent.length
      const { value: first } = await records.next()
      await records.return()
      await process.sleep(3000 * process.prng.float())
      if (first === undefined) continue
      this.#cluster.count('client: reads from the end')
      for (const { outcome, value } of sent.slice(later)) {
        if (typeof outcome !== 'string' && outcome.partition === first.partition && outcome.offset < first.offset)
          process.broken('missed after ready', brief(value))
      }
    }
  }

  async #read(reading: Reading, options: ReadOptions, endsWhenCaughtUp = false): Promise<void> {
    const { process } = this
    const ending = new AbortController()
    const { signal } = ending
    const unsubscribe = onAbort(this.#abort.signal, () => ending.abort())
    const topic = process.kafka.topic(reading.topic, { codec: 'string' })
    this.#readings.push(reading)
    this.#iterations++
    try {
      const records = topic.read({ ...options, signal })
      // The loop reports a failure.
      if (endsWhenCaughtUp && options.until === 'never')
        records.caughtUp.then(
          () => ending.abort(),
          () => {},
        )
      for await (const record of records) {
        const name = partitionName(record)
        const read = reading.records.get(name) ?? []
        read.push({ offset: record.offset, value: record.value ?? '' })
        reading.records.set(name, read)
        this.#cluster.count(`client: records read from ${reading.topic}`)
        if (process.prng.chance(0.02)) await process.sleep(50 * process.prng.float())
      }
      if (options.until === 'never' && !signal.aborted)
        process.broken('read ends', `${reading.topic}, without an error`)
    } catch (error) {
      const isCancelled = options.until !== 'never' && signal.aborted && (error as KafkaError).code === 'CANCELLED'
      if (!isCancelled) process.broken('read ends', `${reading.topic}: ${formatError(error)}`)
    }
    unsubscribe()
    this.#iterations--
  }
}

const describe = (record: Placed | undefined) =>
  record === undefined ? 'nothing' : `${brief(record.value)} at ${record.offset}`
