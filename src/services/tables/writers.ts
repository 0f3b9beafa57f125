/** Connects the writers of one node's tables to its partitions, its schema registry and its object store. */

import { Slots } from '../../base/concurrently.ts'
import { TidelogError } from '../../base/errors.ts'
import type { TopicId } from '../../base/ids.ts'
import type { Access } from '../../broker/access/api-permissions.ts'
import { nothingFound } from '../../broker/records/fetch-read.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import type { TableSettings } from '../../config/topic-settings.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { TableStore } from '../../engine/api/table-store.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { Random } from '../../io/random.ts'
import type { KnownSchema, SchemaKey, SchemasById } from '../../io/schemas.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { Routing } from '../gateway/routing.ts'
import { RegistryError } from '../registry/errors.ts'
import { RegistryView } from '../registry/view.ts'
import type { TableTopic } from './deleted-topics.ts'
import type { PartitionSource } from './partition-reader.ts'
import { folderOf, type StoredTable } from './stored-tables.ts'
import { TableFiles } from './table-files.ts'
import { TableWriter } from './writer.ts'

export interface WritersDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly random: Random
  readonly compute: Compute
  readonly configs: BrokerConfigs
  readonly routing: Pick<Routing, 'read'>
  readonly gateway: () => Pick<Gateway, 'withContext'>
  readonly onFatal: (error: unknown) => void
  readonly onEvent?: (event: BrokerEvent) => void
}

/** The size limit of a data file. The broker and the child process each hold a whole file in memory. */
const fileBytesMax = 16 << 20
/** How many tables may hold records or files in the broker's memory at once. */
const copiesMax = 3
/** How long a writer waits for a starting node to learn whether its cluster owns the store. */
const ownershipChecks = { count: 100, pauseMs: 100 }
const removing =
  "the former table is being removed. If 'tidelog table rm' has failed, turn tidelog.table off and repeat it"
const never = new AbortController().signal

export class TableWriters {
  readonly #deps: WritersDeps
  readonly #child = new Slots(1)
  readonly #memory = new Slots(copiesMax)

  constructor(deps: WritersDeps) {
    this.#deps = deps
  }

  start(first: TableTopic, onCommit: (table: StoredTable) => void): TableWriter {
    const { storage, clock, random, compute, configs } = this.#deps
    // Without a store, `whyNoStore` ends each attempt before it uses the files.
    const tables = storage.tiering?.tables ?? ({ folder: '' } as TableStore)
    const topic = () => storage.topicById(first.id) ?? first
    let settings = first.settings.table as TableSettings
    return new TableWriter({
      clock,
      topic: first,
      files: new TableFiles(tables, folderOf(tables, first), random),
      fileBytesMax: Math.min(fileBytesMax, configs.settings.tiering.objectBytes),
      work: compute.tableWork ?? (() => Promise.reject(new TidelogError('CONFIG', 'this broker writes no tables'))),
      child: this.#child,
      memory: this.#memory,
      failureSources: storage.health.failureSources,
      settings() {
        settings = topic().settings.table ?? settings
        return settings
      },
      partitions: () => this.#sourcesOf(first.id),
      schemas: keys => this.#schemas(first, keys),
      subject: name => this.#latestJson(first, name),
      catchUp: () => storage.catchUp(),
      whyNoStore: async () =>
        storage.metadata.current?.tables.records.get(first.id)?.isRemoving ? removing : this.#whyNoStore(),
      onCommit,
      onZoneAssumed: zone => this.#deps.onEvent?.({ event: 'time zone assumed', topic: first.name, zone }),
    })
  }

  #sourcesOf(id: TopicId): PartitionSource[] {
    const { storage, routing } = this.#deps
    const topic = storage.topicById(id)
    if (topic === undefined) return []
    return topic.partitions.map(partition => ({
      partition,
      catchUp: () => storage.catchUp(),
      read: async (from, bytesMax) =>
        partition.leader < 0
          ? nothingFound('LEADER_NOT_AVAILABLE')
          : routing.read(topic, partition, { from, bytesMax, waitMs: 0, isCommitted: true, signal: never }),
    }))
  }

  async #whyNoStore(): Promise<string | null> {
    const { storage, clock } = this.#deps
    const { tiering } = storage
    if (tiering === null) return 'this broker has no object store; start it with --store'
    for (let left = ownershipChecks.count; !tiering.tables.isOwned(); left--) {
      if (tiering.problem !== null || left === 0)
        return tiering.problem ?? 'this node has not confirmed that its cluster owns the object store'
      await sleep(clock, ownershipChecks.pauseMs)
    }
    // The operator may have replaced the store since the config was accepted.
    return storage.whyNotStored()
  }

  #schemas(topic: TableTopic, keys: readonly SchemaKey[]): Promise<SchemasById> {
    return this.#withRegistry(topic, async view => {
      await view.prepare(keys)
      if (!keys.every(key => view.isReadable(key)) && !(await this.#deps.storage.catchUp())) return null
      await view.prepare(keys)
      return new Map(keys.map(key => [key, schemaOf(view, key)]))
    })
  }

  #latestJson(topic: TableTopic, subject: string): Promise<KnownSchema | string> {
    return this.#withRegistry(topic, async view => {
      // Catch up first, because records may already follow a version that was just registered.
      const isCurrent = await this.#deps.storage.catchUp()
      const latest = view.may('DESCRIBE', subject) ? view.versions(subject).at(-1) : undefined
      const what = `the subject ${subject} of tidelog.table.value.subject`
      if (latest === undefined) return isCurrent ? `${what} is not registered` : null
      return view.schemaOf(latest).type === 'JSON' ? schemaOf(view, latest.id) : `${what} is no JSON Schema`
    })
  }

  /**
   * Shows the schemas of the topic's tenant only, because the table's columns would reveal another tenant's schema.
   * `find` returns null if this node may lack a schema.
   */
  async #withRegistry<T>(topic: TableTopic, find: (view: RegistryView) => Promise<T | null>): Promise<T> {
    const tenantOf = (name: string) => this.#deps.storage.security.state.tenants.ofTopic(name)
    const access: Access = { check: (_principal, _rule, name) => tenantOf(name) === tenantOf(topic.name) }
    const result = await this.#deps.gateway().withContext('table', async context => {
      const found = await find(new RegistryView({ ...context, deps: { ...context.deps, access } }))
      if (found === null) return { error: 'REQUEST_TIMED_OUT' as const, message: 'the controller does not respond' }
      return { error: 'NONE' as const, found }
    })
    if (result.error === 'NONE') return result.found
    throw new TidelogError('TIMED_OUT', `a schema cannot be looked up: ${result.message}`)
  }
}

function schemaOf(view: RegistryView, key: SchemaKey): KnownSchema | string {
  try {
    return view.known(key)
  } catch (error) {
    if (error instanceof RegistryError) return error.message
    throw error
  }
}
