/** Real clients that produce, transact and consume in a group, on replicated, tiered and compacted topics; and the verdict on what they saw. */
import assert from 'node:assert/strict'
import type { Prng } from '../../src/base/prng.ts'
import { eventually } from '../support/waiting.ts'
import { findAnomalies, ReadLog } from './checker.ts'
import { listenWithKcat, readPartition, readWhole } from './cluster-readers.ts'
import { consumeWithKafkajs } from './consumers.ts'
import type { ElasticCluster } from './elastic-cluster.ts'
import { History } from './history.ts'
import { judgeLedger, LedgerReader, LedgerWriter, ledger, ledgerPartitions } from './ledger.ts'
import { Positions } from './positions.ts'
import { kafkajsLoad, kcatLoad, type Run } from './producers.ts'
import { compactedAway, TableLoad, table, tableConfigs } from './table.ts'

/** Six nodes and their clients share one machine, and every drain copies the history: on a slow machine, more load would feed on itself. */
const rests = 30
const progressMsMax = 60_000

const tiered = { 'remote.storage.enable': 'true', 'local.retention.bytes': 1, 'tidelog.segment.records': 200 }
export const topics = [
  { name: 'plain', partitions: 2, configs: { 'tidelog.segment.records': 500 } },
  { name: 'tiered', partitions: 2, configs: tiered },
  { name: ledger, partitions: ledgerPartitions.length, configs: { 'tidelog.segment.records': 100 } },
  { name: table, partitions: 1, configs: tableConfigs },
  // The group's.
  { name: 'tides', partitions: 3, configs: {} },
]
export const topicNames = topics.map(({ name }) => name)
const places = ['plain', 'tiered'].flatMap(topic => [0, 1].map(partition => ({ topic, partition })))
const loads = [
  kafkajsLoad('kafkajs-idempotent', places, true),
  kcatLoad('kcat-plain', { topic: 'plain', partition: 1 }, true),
  kcatLoad('kcat-tiered', { topic: 'tiered', partition: 1 }, true),
]

export type Brokers = Pick<ElasticCluster, 'address' | 'runningAddress' | 'leaderOf'>

export class Clients {
  readonly history = new History(loads.map(({ name }) => name))
  readonly positions = new Positions()
  readonly logs = places.map(place => new ReadLog(place))
  readonly table: TableLoad
  readonly writers: readonly LedgerWriter[]
  readonly ended: Promise<unknown>
  readonly #fleet: Brokers
  readonly #runs: readonly Run[]
  readonly #listeners
  readonly #ledgerReader: LedgerReader
  #countsBefore = new Map<string, number>()

  constructor(fleet: Brokers, prng: Prng, note: (what: string) => void) {
    const { address } = fleet
    this.#fleet = fleet
    this.table = new TableLoad(address, prng.fork(), rests)
    this.writers = ['first', 'second'].map(name => new LedgerWriter(address, name, prng.fork()))
    const producers = loads.map(load => load.run(address, this.history, prng.fork(), rests))
    this.#runs = [this.table, ...this.writers, ...producers, consumeWithKafkajs(address, this.positions, rests)]
    this.ended = Promise.all(this.#runs.map(run => run.ended))
    this.#listeners = this.logs.map(log => listenWithKcat(address, log, note))
    this.#ledgerReader = new LedgerReader(address)
  }

  /** Waits until each client has had another acknowledgement. */
  async progress(): Promise<void> {
    this.#countsBefore = this.#counts()
    await eventually(progressMsMax, 'progress', () => this.stalled.length === 0, 100).catch(error => {
      const complaints = this.#runs.flatMap(run => run.complaints?.() ?? [])
      throw new Error([`${(error as Error).message}: ${this.stalled.join(', ')}`, ...complaints].join('\n'))
    })
  }

  /** Waits until compaction has removed records. It needs two sealed segments, which a short run may not yet have written. */
  async compaction(): Promise<void> {
    await eventually(progressMsMax, 'compaction', async () => compactedAway(await this.#readTable()) > 0, 500)
  }

  /** The clients for which `progress` waits. */
  get stalled(): string[] {
    return [...this.#counts()].filter(([name, count]) => count === this.#countsBefore.get(name)).map(([name]) => name)
  }

  stop(): void {
    for (const run of this.#runs) run.stop()
  }

  get summary(): string {
    return [...this.#counts()].map(([name, count]) => `${name} ${count}`).join(', ')
  }

  /** Reads everything anew. */
  async judgeStored(): Promise<string[]> {
    await readWhole(this.#fleet, this.logs)
    const batches = await this.#readTable()
    assert.ok(compactedAway(batches) > 0, 'compaction was at work')
    const read = await new LedgerReader(this.#fleet.runningAddress).finish(this.writers)
    const anomalies = [...this.table.judge(batches), ...this.writers.flatMap(writer => judgeLedger(writer, read))]
    for (const writer of this.writers) {
      const position = await writer.position()
      const last = writer.outcomes.length - 1
      if (position !== last) anomalies.push(`group ${writer.name} is at ${position}, and committed ${last}`)
    }
    return anomalies
  }

  /** Ends the consumers that have read through everything, and compares them and the last reading with what was acknowledged. */
  async judgeHeard(): Promise<string[]> {
    await Promise.all(this.#listeners.map(listener => listener.finish()))
    const heard = await this.#ledgerReader.finish(this.writers)
    return [
      ...this.positions.anomalies,
      ...this.writers.flatMap(writer => judgeLedger(writer, heard)),
      ...findAnomalies(this.history, this.logs),
      ...this.logs.filter(log => log.earliest > 0).map(({ place }) => `${place.topic} has lost its beginning`),
    ]
  }

  async #readTable() {
    return (await readPartition(this.#fleet, { topic: table, partition: 0 })).batches
  }

  #counts(): Map<string, number> {
    return new Map([
      ...loads.map(({ name }) => [name, this.history.acknowledgedBy(name)] as const),
      ...this.writers.map(writer => [`${writer.name} transactions`, writer.count('committed')] as const),
      [table, this.table.acknowledged],
      ['group commits', this.positions.count],
    ])
  }
}
