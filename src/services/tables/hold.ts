/**
 * Keeps retention by time and compaction away from the records that a topic's table lacks, for `tidelog.table.hold.ms`
 * (decision 134). Each node reads the table's positions from the object store, and never waits for that: older
 * positions only hold more, until the next check.
 */
import { counted } from '../../base/counted.ts'
import { isFatal } from '../../base/faults.ts'
import type { TopicId } from '../../base/ids.ts'
import type { DueSegment, HeldTopic, Hold } from '../../engine/api/holds.ts'
import { isLed } from '../../engine/api/led-partitions.ts'
import type { ChangedTopics, PartitionApi, Storage } from '../../engine/api/storage.ts'
import { type Clock, deletionTimeMs } from '../../io/clock.ts'
import type { ServiceLifetime } from '../../io/lifetime.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'
import { type Progress, progressOf } from './metadata.ts'
import { resumeOffset } from './partition-reader.ts'
import { folderOf, readTable, type StoredTable } from './stored-tables.ts'

export interface TableHoldsDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly onFatal: (error: unknown) => void
}

interface KnownTable {
  progress: Progress | null
  /** When this node saw the config being turned on. */
  readonly turnedOnMs: number
  /** When the first and the latest attempt to read the table began. Attempts that are under way do not count. */
  reads: { readonly firstMs: number; readonly lastMs: number } | null
  isReading: boolean
  /** The oldest segment that is spared in each partition, and the version of the topic's configs that made it due. */
  readonly spared: Map<PartitionApi, DueSegment & { readonly version: number }>
  /** When a hold last ran out. */
  ranOutMs: number
}

const hourMs = 3_600_000
/** How long a gap stays in the health notes. */
const notedMs = 24 * hourMs
const readPauseMs = 1000
const never = Number.POSITIVE_INFINITY

export class TableHolds {
  readonly #deps: TableHoldsDeps
  readonly #lifetime: ServiceLifetime
  readonly #tables = new Map<TopicId, KnownTable>()
  /** The first partitions of the topics that this node has seen without the config. */
  readonly #off = new WeakSet<PartitionApi>()

  constructor(deps: TableHoldsDeps, lifetime: ServiceLifetime) {
    const { storage } = deps
    this.#deps = deps
    this.#lifetime = lifetime
    const hold: Hold = async topic => (partition, due) => this.#heldFrom(topic, partition, due)
    storage.holds.retention.set('tables', hold)
    storage.holds.compaction.set('tables', hold)
    storage.health.addNotes(() => this.#notes())
    lifetime.onEnd(storage.onChange(changed => this.#follow(changed)))
    this.#follow(null)
  }

  noteVersion(topic: Pick<HeldTopic, 'id'>, { metadata }: StoredTable): void {
    const table = this.#tables.get(topic.id)
    if (table !== undefined) table.progress = progressOf(metadata)
  }

  #follow(changed: ChangedTopics): void {
    const { storage, clock } = this.#deps
    for (const id of changed ?? [...this.#tables.keys(), ...storage.topics().map(topic => topic.id)]) {
      const { settings, partitions: [first] = [] } = storage.topicById(id) ?? {}
      if (first === undefined || settings?.table == null) {
        this.#tables.delete(id)
        if (first !== undefined) this.#off.add(first)
      } else if (!this.#tables.has(id)) {
        const turnedOnMs = this.#off.has(first) ? clock.nowMs() : -never
        const unread = { progress: null, reads: null, isReading: false }
        this.#tables.set(id, { ...unread, turnedOnMs, spared: new Map(), ranOutMs: -never })
      }
    }
  }

  #heldFrom(topic: HeldTopic, partition: PartitionApi, due: readonly DueSegment[]): number {
    const holdMs = topic.settings.table?.holdMs ?? 0
    const table = this.#tables.get(topic.id)
    if (holdMs === 0) return never
    // The config has just changed, or the broker has stopped.
    if (table === undefined) return 0
    let offset = neededFrom(table, partition)
    for (const segment of due) {
      if (segment.end <= offset) continue
      this.#read(topic, table)
      // Only a read that began after the hold's end shows that the table still lacks the segment.
      if (table.reads === null || table.reads.lastMs < sparedSinceMs(table, segment) + holdMs) {
        table.spared.set(partition, { ...segment, version: topic.version })
        break
      }
      table.spared.delete(partition)
      table.ranOutMs = this.#deps.clock.nowMs()
      offset = segment.end
    }
    return offset
  }

  #read(topic: HeldTopic, table: KnownTable): void {
    const { storage, clock, onFatal } = this.#deps
    if (table.isReading) return
    table.isReading = true
    const lastMs = deletionTimeMs(clock)
    const tables = storage.tiering?.tables
    const read = async () => {
      const stored = tables === undefined ? null : await readTable(tables, folderOf(tables, topic))
      // In a store that this cluster may not use, the positions can be those of other records.
      if (stored !== null && tables?.isOwned()) table.progress = progressOf(stored.metadata)
    }
    void this.#lifetime
      .within(read)
      // A table that cannot be read keeps its known positions. Its writer reports the failure.
      .catch(error => isFatal(error) && onFatal(error))
      .then(async () => {
        if (Number.isFinite(lastMs)) table.reads = { firstMs: table.reads?.firstMs ?? lastMs, lastMs }
        await this.#lifetime.sleep(readPauseMs).catch(() => {})
        table.isReading = false
      })
  }

  /** Returns the health notes. They name no topic, because they are shown without a check of the topics' ACLs. */
  #notes(): ClusterNote[] {
    const { storage, clock } = this.#deps
    const nowMs = clock.nowMs()
    const held = { count: 0, leftMs: never }
    const lacking = { ranOut: 0, deleted: 0 }
    for (const [id, table] of this.#tables) {
      const topic = storage.topicById(id)
      const holdMs = topic?.settings.table?.holdMs
      if (topic === undefined || holdMs === undefined) continue
      if (nowMs - table.ranOutMs < notedMs) lacking.ranOut++
      const isWriter = topic.partitions[0]?.leader === storage.nodeId
      if (isWriter && nowMs - (table.progress?.gaps.at(-1)?.atMs ?? -never) < notedMs) lacking.deleted++
      for (const [partition, segment] of table.spared) {
        const sparedMs = nowMs - sparedSinceMs(table, segment)
        if (sparedMs < Math.min(hourMs, holdMs / 8) || segment.end <= neededFrom(table, partition)) continue
        if (segment.version !== topic.version) continue
        // A node may compact a diskless partition that it does not lead.
        if (!isLed(storage, { partition }) && topic.settings.flush !== 'store') continue
        // The table may have caught up since the last check of retention. A new read then ends the note.
        this.#read(topic, table)
        held.count++
        held.leftMs = Math.min(held.leftMs, holdMs - sparedMs)
      }
    }
    const node = `node ${storage.nodeId}`
    const notes: ClusterNote[] = []
    if (held.count > 0) {
      const message = `retention or compaction of ${counted(held.count, 'partition')} at ${node} waits for a table; in ${timeText(held.leftMs)} it removes records that the table lacks. 'tidelog table ls' shows why a table lags, and a higher tidelog.table.hold.ms gives it more time`
      notes.push({ code: 'TABLE_HOLDING', message })
    }
    if (lacking.ranOut > 0) {
      const message = `in the last day, tidelog.table.hold.ms ran out for ${counted(lacking.ranOut, 'table')} at ${node}, so retention and compaction no longer spared records that had not become rows; 'tidelog table ls' shows why a table lags`
      notes.push({ code: 'TABLE_GAP', message })
    }
    if (lacking.deleted > 0) {
      const message = `in the last day, ${counted(lacking.deleted, 'table')} at ${node} skipped records that the topic had already deleted; 'tidelog table info' shows the offsets`
      notes.push({ code: 'TABLE_GAP', message })
    }
    return notes
  }
}

const neededFrom = ({ progress }: KnownTable, partition: PartitionApi) =>
  resumeOffset(partition, progress?.positions[partition.index])

/**
 * When the hold of a segment began. That is not before the table began, so a new table of an old topic gets the whole
 * hold. A table that cannot be read counts as begun at this node's first attempt to read it.
 */
const sparedSinceMs = ({ progress, reads, turnedOnMs }: KnownTable, { sinceMs }: DueSegment) =>
  Math.max(sinceMs, turnedOnMs, progress === null ? (reads?.firstMs ?? never) : (progress.createdMs ?? -never))

const timeText = (ms: number) =>
  ms < 2 * hourMs ? counted(Math.max(Math.floor(ms / 60_000), 0), 'minute') : counted(Math.floor(ms / hourMs), 'hour')
