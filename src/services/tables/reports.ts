/** Reports on the writers of tables: their figures, their failures, and the sizes that count against tenants. */

import { isFatal } from '../../base/faults.ts'
import { noTopicId, type TopicId } from '../../base/ids.ts'
import { printable } from '../../base/printable.ts'
import type { BrokerDeps } from '../../broker/request/context.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'
import { type TableTopic, writerOf } from './deleted-topics.ts'
import { noWriter, storedFiguresOf, type TableFigures } from './figures.ts'
import { tableWritersApi } from './messages.ts'
import { totalsOf } from './metadata.ts'
import type { NodeTables } from './node-tables.ts'
import { isHistoryShort } from './upkeep.ts'

type Deps = Pick<BrokerDeps, 'storage' | 'clock' | 'forwarder'> & { readonly onFatal: (error: unknown) => void }

const nodeMsMax = 1_500
/** How long a writer may fail before health reports it. Shorter failures are usual during a failover. */
const failingMsMax = 60_000
const namedFieldsMax = 3
const fieldLengthMax = 200
/** A table's size is recorded only when it has changed by both amounts, because that costs a metadata command. */
const resize = { bytesMin: 64 << 10, shareMin: 1 / 64 }

export class TableReports {
  readonly #deps: Deps
  readonly #tables: NodeTables
  /** The latest sizes of the tables whose size is being recorded. */
  readonly #sizes = new Map<TopicId, number>()

  constructor(deps: Deps, tables: NodeTables) {
    this.#deps = deps
    this.#tables = tables
    deps.storage.health.addNotes(() => this.#notes())
    tables.onCommit((topic, { metadata }) => {
      const isRecording = this.#sizes.has(topic.id)
      this.#sizes.set(topic.id, totalsOf(metadata).bytes)
      if (!isRecording) this.#recordSize(topic).catch(error => isFatal(error) && deps.onFatal(error))
    })
  }

  /** The writers of this node: of one topic, or of all. A deleted topic may have the name of another. */
  here(id = noTopicId, withDeleted = false): (TableFigures & { readonly name: string })[] {
    const { storage, clock } = this.#deps
    const all = [...this.#tables.statuses(), ...(withDeleted ? this.#tables.deletedStatuses() : [])]
    const statuses = all.filter(({ topic }) => id === noTopicId || id === topic.id)
    return statuses.map(({ topic, table, lag, caughtUpMs, problem }) => ({
      name: topic.name,
      topicId: topic.id,
      ...storedFiguresOf(table),
      nodeId: storage.nodeId,
      lag: lag ?? -1,
      behindMs: caughtUpMs === null ? -1 : Math.max(Math.round(clock.nowMs() - caughtUpMs), 0),
      problem,
    }))
  }

  /** The figures of topics whose table is on, from their writers. It does not use the object store. */
  async of(topics: readonly TableTopic[]): Promise<ReadonlyMap<TopicId, TableFigures>> {
    const { storage, forwarder } = this.#deps
    const figures = new Map<TopicId, TableFigures>()
    const on = topics.filter(({ settings }) => settings.table !== null)
    const asking = [...Map.groupBy(on, topic => writerOf(storage, topic))].map(async ([nodeId, led]) => {
      const topicId = led.length === 1 ? (led[0] as TableTopic).id : noTopicId
      const response =
        nodeId === storage.nodeId
          ? { writers: this.here(topicId, true) }
          : nodeId === undefined || nodeId < 0
            ? null
            : await forwarder.askNode(nodeId, tableWritersApi, { topicId }, nodeMsMax)
      const byId = new Map(response?.writers.map(writer => [writer.topicId, writer]))
      const problem = 'the leader of partition 0, which writes the table, is missing or does not respond'
      for (const { id } of led)
        figures.set(id, byId.get(id) ?? { topicId: id, ...storedFiguresOf(null), ...noWriter, problem })
    })
    await Promise.all(asking)
    return figures
  }

  /** Records a table's size in the metadata. After a failure, the writer's next load or commit tries again. */
  async #recordSize({ id, name }: TableTopic): Promise<void> {
    const { metadata } = this.#deps.storage
    try {
      for (;;) {
        const record = metadata.current?.tables.records.get(id)
        const bytes = this.#sizes.get(id) ?? 0
        if (record === undefined || record.bytes === bytes) return
        const differenceMin = bytes === 0 ? 0 : Math.max(resize.bytesMin, record.bytes * resize.shareMin)
        if (Math.abs(bytes - record.bytes) < differenceMin) return
        if (!(await metadata.propose({ do: 'changeTable', topicId: id, name, action: 'resize', bytes })).ok) return
      }
    } finally {
      this.#sizes.delete(id)
    }
  }

  /** A note names no topic, because it is shown without a check of the topics' ACLs. */
  #notes(): ClusterNote[] {
    const { storage, clock } = this.#deps
    const nowMs = clock.nowMs()
    const statuses = this.#tables.statuses()
    const notes: ClusterNote[] = []
    const writers = [...statuses, ...this.#tables.deletedStatuses()]
    const { length } = writers.filter(one => nowMs - (one.failingSinceMs ?? nowMs) > failingMsMax)
    if (length > 0) {
      const some = length === 1 ? 'the writer of 1 table' : `the writers of ${length} tables`
      const message = `${some} at node ${storage.nodeId} failed for more than a minute; 'tidelog table ls' shows the reason`
      notes.push({ code: 'TABLE_FAILING', message })
    }
    const unfit = statuses.filter(({ misfits }) => misfits.length > 0)
    if (unfit.length > 0) {
      const some = unfit.length === 1 ? '1 table' : `${unfit.length} tables`
      const all = unfit.flatMap(({ misfits }) => misfits)
      const named = all
        .slice(0, namedFieldsMax)
        .map(({ field, why }) => `${printable(JSON.stringify(field.slice(0, fieldLengthMax)))} (${why})`)
      const fields = [...named, ...(all.length > named.length ? [`${all.length - named.length} more`] : [])].join(', ')
      const message = `in ${some} at node ${storage.nodeId}, more than 1% of the recent rows have null for a field that does not fit its column: ${fields}; 'tidelog table ls' shows the tables with errors`
      notes.push({ code: 'TABLE_COLUMN_FAILING', message })
    }
    const short = statuses.filter(({ topic, table }) =>
      isHistoryShort(table?.metadata.snapshots ?? [], nowMs, topic.settings.table?.historyMs ?? 0),
    )
    if (short.length > 0) {
      const some = short.length === 1 ? '1 table' : `${short.length} tables`
      const message = `the limit on snapshots makes the history of ${some} at node ${storage.nodeId} shorter than tidelog.table.history.ms; raise tidelog.table.commit.ms, or lower that config`
      notes.push({ code: 'TABLE_HISTORY_SHORT', message })
    }
    return notes
  }
}
