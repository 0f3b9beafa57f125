/**
 * Runs a writer for each topic with `tidelog.table` whose partition 0 this node leads, and for the tables of deleted
 * topics that it expires. The writers' code loads with the first such topic.
 */

import { TidelogError } from '../../base/errors.ts'
import type { TopicId } from '../../base/ids.ts'
import type { Subsystem } from '../../broker/request/handler.ts'
import { LedPartitions, type PartitionWork } from '../../engine/api/led-partitions.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { deletedTopicsOf, type TableTopic, writerOf } from './deleted-topics.ts'
import { TableHolds } from './hold.ts'
import type { StoredTable } from './stored-tables.ts'
import type { TableWriter, WriterStatus } from './writer.ts'
import type { TableWriters, WritersDeps } from './writers.ts'

export interface TableStatus extends WriterStatus {
  readonly topic: TableTopic
}

interface Running {
  readonly topic: TableTopic
  readonly started: Promise<TableWriter>
  writer: TableWriter | null
  settings: string
  retire(): void
}

const settingsOf = ({ settings }: TableTopic) => JSON.stringify(settings.table)

const starting: WriterStatus = {
  table: null,
  lag: null,
  caughtUpMs: null,
  problem: null,
  failingSinceMs: null,
  misfits: [],
}

export class NodeTables implements Subsystem {
  readonly #lifetime: ServiceLifetime
  readonly #deps: WritersDeps
  readonly #running: LedPartitions<Running & PartitionWork>
  readonly #ofDeleted = new Map<TopicId, Running>()
  readonly #stopping = new Map<TopicId, Promise<unknown>>()
  readonly #listeners: ((topic: TableTopic, table: StoredTable) => void)[] = []
  #writers: Promise<TableWriters> | null = null

  constructor(deps: WritersDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
    const holds = new TableHolds(deps, this.#lifetime)
    this.onCommit((topic, table) => holds.noteVersion(topic, table))
    this.#running = new LedPartitions(deps.storage, this.#lifetime)
    this.#running.run({
      wanted: ({ settings, partitions }) => (settings.table === null ? [] : partitions.slice(0, 1)),
      start: (topic, partition) => Object.assign(this.#start(topic), { partition }),
      onChange(topic, running) {
        if (running.settings !== settingsOf(topic)) running.writer?.wake()
        running.settings = settingsOf(topic)
      },
    })
    this.#lifetime.onEnd(deps.storage.onChange(() => this.#followDeleted()))
    this.#lifetime.onEnd(() => this.#followDeleted())
    this.#followDeleted()
  }

  /** Like `statuses`, for the tables of deleted topics. */
  deletedStatuses(): TableStatus[] {
    return [...this.#ofDeleted.values()].map(({ topic, writer }) => ({ ...(writer?.status ?? starting), topic }))
  }

  /** Returns the status of each writer on this node. */
  statuses(): TableStatus[] {
    return this.#running
      .topics()
      .map(topic => ({ ...(this.#running.of(topic.id)[0]?.writer?.status ?? starting), topic }))
  }

  /** Commits now. Resolves when the table has every record that was committed before the call. */
  async flush(id: TopicId): Promise<void> {
    const [running] = this.#running.of(id)
    if (running === undefined) throw new TidelogError('REFUSED', 'this node does not write a table of the topic')
    return (await running.started).flush()
  }

  /** Resolves when the writers that this node has stopped for the topic have ended. */
  async whenStopped(id: TopicId): Promise<void> {
    // The removal of a table is no change of a topic.
    this.#followDeleted()
    await this.#stopping.get(id)
  }

  /** Calls `listener` whenever a writer of this node has loaded or committed a version. */
  onCommit(listener: (topic: TableTopic, table: StoredTable) => void): void {
    this.#listeners.push(listener)
  }

  /** Stops the writers without waiting for them. A table stays correct whether or not a running commit succeeds. */
  stop(): void {
    this.#lifetime.end()
  }

  #followDeleted(): void {
    const { storage, configs } = this.#deps
    const all = this.#lifetime.isOver ? [] : deletedTopicsOf(storage, configs)
    const wanted = new Map(all.filter(one => writerOf(storage, one) === storage.nodeId).map(one => [one.id, one]))
    for (const [id, running] of this.#ofDeleted) if (!wanted.has(id) && this.#ofDeleted.delete(id)) running.retire()
    for (const [id, topic] of wanted) if (!this.#ofDeleted.has(id)) this.#ofDeleted.set(id, this.#start(topic))
  }

  #start(topic: TableTopic): Running {
    const { storage, onFatal } = this.#deps
    const onCommit = (table: StoredTable) => {
      for (const listener of this.#listeners) listener(storage.topicById(topic.id) ?? topic, table)
    }
    this.#writers ??= import('./writers.ts').then(({ TableWriters }) => new TableWriters(this.#deps))
    const started = Promise.all([this.#writers, this.#stopping.get(topic.id)]).then(([writers]) => {
      running.writer = writers.start(topic, onCommit)
      return running.writer
    })
    const retire = () => this.#stop(topic.id, running)
    const running: Running = { topic, started, writer: null, settings: settingsOf(topic), retire }
    started.then(writer => writer.stopped).catch(onFatal)
    return running
  }

  #stop(id: TopicId, running: Running): void {
    running.writer?.stop()
    const stopped: Promise<unknown> = running.started
      .then(writer => writer.stop())
      .catch(() => {})
      .finally(() => this.#stopping.get(id) === stopped && this.#stopping.delete(id))
    this.#stopping.set(id, stopped)
  }
}
