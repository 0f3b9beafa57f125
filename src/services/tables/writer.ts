/**
 * The writer of one table. It keeps no progress of its own: each commit continues from the offsets in the version that
 * it extends. So a writer may stop at any point, and two may run at once.
 *
 * In every version:
 * - The rows are those of the committed records before its offsets, each once, less what has expired or is a gap.
 * - Columns, offsets and files come from one base version. After any doubt, `#isLoaded` is false and the base is read again.
 * - Every file can be read with the current columns, and a merge keeps the number of rows.
 *
 *     load ──► copy up to the ends of the partitions ──► expire, merge and sweep ──► wait ──► copy …
 */
import { backoffMs } from '../../base/backoff.ts'
import type { Slots } from '../../base/concurrently.ts'
import { asError, TidelogError } from '../../base/errors.ts'
import { isFatal } from '../../base/faults.ts'
import { deletionTimeMs } from '../../io/clock.ts'
import { type FailureSources, ServiceLifetime } from '../../io/lifetime.ts'
import { isStoreError } from '../../io/object-store.ts'
import type { KnownSchema } from '../../io/schemas.ts'
import type { FieldMisfits } from '../../io/table-format.ts'
import { type Change, type CommitDeps, commit, type FileChange, writeHint } from './commit.ts'
import { columnsOf, type Progress, progressOf, type TableMetadata } from './metadata.ts'
import { type PartitionSource, resumeOffset } from './partition-reader.ts'
import { PartitionTurns } from './partition-turns.ts'
import { RecentMisfits } from './recent-misfits.ts'
import { type CopierDeps, RowCopier, restarted } from './row-copier.ts'
import { readTable, type StoredTable } from './stored-tables.ts'
import { sweep } from './sweep.ts'
import { type Layout, mergedOrigin, oldestMsOf, originOf } from './table-files.ts'
import { filesToMerge, keepMs, keptSnapshots } from './upkeep.ts'

export interface WriterDeps extends CopierDeps, CommitDeps {
  readonly topic: { readonly name: string; readonly id: string }
  /** Bounds how many tables hold records or files in memory. */
  readonly memory: Slots
  readonly failureSources?: FailureSources
  /** Returns the latest schema of a subject if that is a JSON Schema, or else why there is none. */
  subject(name: string): Promise<KnownSchema | string>
  /** Empty once the topic is deleted. The writer then only keeps up the table that there is. */
  partitions(): readonly PartitionSource[]
  catchUp(): Promise<boolean>
  /** Why the store must not be used now; null if it may. */
  whyNoStore(): Promise<string | null>
  /** Called after each load and commit. */
  onCommit(table: StoredTable): void
  /** Called after the first commit that has read a time without an offset in this zone. */
  onZoneAssumed?(zone: string): void
}

export interface WriterStatus {
  readonly table: StoredTable | null
  /** The offsets that the table lacked when the writer last read them. Null until it has read every partition. */
  readonly lag: number | null
  /** The table has every record that was committed before this time. */
  readonly caughtUpMs: number | null
  readonly problem: string | null
  readonly failingSinceMs: number | null
  /** The fields that often did not fit their columns in this writer's recent rows. */
  readonly misfits: readonly FieldMisfits[]
}

const retryMsMin = 100
const retryMsMax = 30_000
const upkeepMs = keepMs / 4
/** How long a writer waits for records that the partition's leader is fetching from the object store. */
const lateMsMax = 30_000
/** How long rows wait for the JSON Schema of `tidelog.table.value.subject`. */
const subjectMsMax = 60_000

/** Another writer has committed, or a deleted topic has no table. That is no failure. */
class Overtaken extends Error {}

export class TableWriter {
  /** Resolves after `stop`, when the writer has ended. Rejects only with a fatal error. */
  readonly stopped: Promise<void>
  readonly #lifetime: ServiceLifetime
  readonly #deps: WriterDeps
  readonly #copier: RowCopier
  readonly #misfits = new RecentMisfits()
  #table: StoredTable | null = null
  #isLoaded = false
  #lag: number | null = null
  #caughtUpMs: number | null = null
  #failure: { readonly why: string; readonly sinceMs: number } | null = null
  #upkeepFailure: { readonly why: string; readonly sinceMs: number } | null = null
  #subjectFailure: { readonly why: string; readonly sinceMs: number; readonly untilMs: number } | null = null
  #upkeptMs = Number.NEGATIVE_INFINITY
  #mayMerge = true
  /** The number of consecutive failed commits. Each may have left files, which no sweep deletes until a commit succeeds. */
  #failedCommits = 0
  /** Shared by the calls of `flush` since the current pass began. */
  #flush: PromiseWithResolvers<void> | null = null
  #wake = () => {}

  constructor(deps: WriterDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock, deps.failureSources)
    this.#lifetime.onEnd(() => this.#wake())
    this.#copier = new RowCopier(deps)
    this.stopped = this.#run()
  }

  get status(): WriterStatus {
    const failure = this.#failure ?? this.#upkeepFailure ?? this.#subjectFailure
    const problem = failure?.why ?? null
    const failingSinceMs = failure?.sinceMs ?? null
    const misfits = this.#misfits.frequent(this.#deps.clock.monotonicMs())
    return { table: this.#table, lag: this.#lag, caughtUpMs: this.#caughtUpMs, problem, failingSinceMs, misfits }
  }

  /** Resolves when the table has every record that was committed before the call. */
  flush(): Promise<void> {
    if (this.#lifetime.isOver) return Promise.reject(closed())
    this.#flush ??= Promise.withResolvers()
    this.#wake()
    return this.#flush.promise
  }

  /** Applies changed settings now. */
  wake(): void {
    this.#upkeptMs = Number.NEGATIVE_INFINITY
    this.#wake()
  }

  /** Stops the writer. It first commits the rows that it is encoding, so a table advances even if leaders change often. */
  stop(): Promise<void> {
    this.#lifetime.end()
    return this.stopped
  }

  async #run(): Promise<void> {
    const { clock } = this.#deps
    for (let failures = 0; !this.#lifetime.isOver; ) {
      const beganMs = clock.monotonicMs()
      const flush = this.#flush
      const version = this.#table?.version
      this.#flush = null
      try {
        await this.#pass()
        this.#lifetime.noteRun('table writer')
        this.#failure = null
        failures = 0
        flush?.resolve()
      } catch (error) {
        if (isFatal(error)) throw error
        // If another writer has committed first, the flush waits for the next pass.
        if (error instanceof Overtaken) {
          if (flush !== null) this.flush().then(flush.resolve, flush.reject)
        } else {
          this.#failure = { why: asError(error).message, sinceMs: this.#failure?.sinceMs ?? clock.nowMs() }
          this.#lifetime.noteRun('table writer', error instanceof PartlyRead ? undefined : error)
          flush?.reject(error)
        }
        failures = error instanceof PartlyRead || this.#table?.version === version ? failures + 1 : 1
      }
      const restMs = beganMs + this.#deps.settings().commitMs - clock.monotonicMs()
      const pauseMsMax = this.#failedCommits > 10 ? upkeepMs : retryMsMax
      if (failures > 0) await this.#sleep(backoffMs(failures - 1, retryMsMin, pauseMsMax))
      else if (this.#flush === null) await this.#sleep(restMs)
    }
    this.#flush?.reject(closed())
  }

  /** Copies each partition up to where it ends when it is first read. */
  async #pass(): Promise<void> {
    const { clock, memory } = this.#deps
    const beganMs = clock.nowMs()
    let problem: string | null = null
    await this.#loaded()
    const sources = this.#deps.partitions()
    if (sources.length === 0) return this.#upkeep()
    const turns = new PartitionTurns(clock, sources)
    for (let advancedMs = clock.monotonicMs(); !turns.isDone; ) {
      const table = await this.#loaded()
      const copied = await memory.use(() => this.#copy(table, sources, turns))
      problem ??= copied.problem
      if (this.#table !== table) advancedMs = clock.monotonicMs()
      else if (!turns.isDone) {
        if (clock.monotonicMs() - advancedMs > lateMsMax) throw new PartlyRead('a partition returns no records')
        await this.#sleep(retryMsMin)
      }
      await this.#upkeep()
    }
    if (problem !== null) throw new PartlyRead(problem)
    this.#caughtUpMs = beganMs
  }

  async #copy({ metadata }: StoredTable, sources: readonly PartitionSource[], turns: PartitionTurns) {
    const { clock } = this.#deps
    if (this.#lifetime.isOver) throw closed()
    const columns = columnsOf(metadata)
    const before = progressOf(metadata)
    const plain = await this.#plainSchema()
    // A table that has read times in a zone goes on in it, so that a column keeps one meaning.
    const timeZone = this.#deps.settings().timeZone || before.assumedZone
    const begin = { columns, plain, timeZone, correctsNames: !before.hasCorrectedNames }
    const { rows, progress, problem } = await this.#copier.copy(turns, begin, before)
    this.#lag = this.#lagOf(sources, before)
    if (JSON.stringify(progress) === JSON.stringify(before)) return { problem }
    const nowMs = clock.nowMs()
    const added = (rows?.files ?? []).map(file => ({ ...file, merges: 0, fromMs: nowMs, toMs: nowMs }))
    const layout = added.length > 0 ? await this.#layoutOf(metadata) : null
    await this.#commit({ columns: rows?.columns ?? columns, progress, files: layout && { layout, added, removed: [] } })
    if (rows !== null) this.#misfits.add(rows, clock.monotonicMs())
    if (timeZone && progress.assumedZone !== before.assumedZone) this.#deps.onZoneAssumed?.(timeZone)
    this.#lag = this.#lagOf(sources, progress)
    this.#mayMerge ||= added.length > 0
    return { problem }
  }

  /** Returns the schema of values that name none. Throws while rows should wait for it. */
  async #plainSchema(): Promise<KnownSchema | string | undefined> {
    const { clock } = this.#deps
    const { valueSubject } = this.#deps.settings()
    const found = valueSubject === null ? undefined : await this.#deps.subject(valueSubject)
    if (typeof found !== 'string') {
      this.#subjectFailure = null
      return found
    }
    const first = this.#subjectFailure ?? { sinceMs: clock.nowMs(), untilMs: clock.monotonicMs() + subjectMsMax }
    this.#subjectFailure = { ...first, why: `${found}, so values without a schema id get no columns` }
    if (clock.monotonicMs() >= first.untilMs) return found
    throw new TidelogError('REFUSED', `${found}; the table waits up to a minute for it`)
  }

  /** Reads a version's manifests. After a failure the writer reloads the table, since a sweep may have deleted them. */
  #layoutOf({ snapshots }: TableMetadata): Promise<Layout> {
    return this.#deps.files.layoutOf(snapshots.at(-1)).catch(error => {
      this.#isLoaded = false
      throw error
    })
  }

  #lagOf(sources: readonly PartitionSource[], { positions }: Progress): number | null {
    const { ends } = this.#copier
    if (ends.size < sources.length) return null
    const lagOf = ({ partition }: PartitionSource) =>
      (ends.get(partition.index) ?? 0) - resumeOffset(partition, positions[partition.index])
    return sources.reduce((sum, source) => sum + Math.max(lagOf(source), 0), 0)
  }

  async #loaded(): Promise<StoredTable> {
    const { files, topic, child, work } = this.#deps
    if (this.#lifetime.isOver) throw closed()
    const unfit = await this.#deps.whyNoStore()
    if (unfit !== null) throw new TidelogError('REFUSED', unfit)
    if (this.#isLoaded && this.#table !== null) return this.#table
    // With outdated metadata, this node could miss that the config is off, and create a removed table again.
    if (!(await this.#deps.catchUp())) throw noController()
    const table = await readTable(files.tables, files.folder, this.#table)
    // The other writer may belong to a copy of this cluster that has taken the store.
    if (this.#table !== null && table !== this.#table && !(await files.tables.confirmOwnership()))
      throw new TidelogError('REFUSED', 'this cluster cannot confirm that it owns the object store')
    this.#table = table
    if (this.#lifetime.isOver) throw closed()
    if (this.#table !== null) {
      await writeHint(files, this.#table.version)
      this.#mayMerge = true
      return this.#adopt(this.#table)
    }
    if (this.#deps.partitions().length === 0) {
      this.#lifetime.end()
      throw new Overtaken()
    }
    const { columns } = await child.use(async () => {
      await work('begin', { columns: null })
      return (await work('finish', {})) ?? restarted()
    })
    const counts = { errorRows: 0, lastError: null, missedOffsets: 0, gaps: [] }
    return this.#commit({
      columns,
      progress: { topic: topic.name, topicId: topic.id, createdMs: this.#deps.clock.nowMs(), positions: {}, ...counts },
      files: null,
    })
  }

  async #commit(change: Change): Promise<StoredTable> {
    this.#isLoaded = false
    this.#failedCommits++
    const table = await commit(this.#deps, this.#table, change)
    this.#failedCommits = 0
    if (table === null) throw new Overtaken()
    return this.#adopt(table)
  }

  #adopt(table: StoredTable): StoredTable {
    this.#table = table
    this.#isLoaded = true
    this.#deps.onCommit(table)
    return table
  }

  /** Expires, sweeps and merges files when that is due. A failure here does not keep new records out of the table. */
  async #upkeep(): Promise<void> {
    const { clock, files } = this.#deps
    const { retentionMs } = this.#deps.settings()
    const sinceMs = clock.monotonicMs() - this.#upkeptMs
    const isDue = sinceMs >= (retentionMs < 0 ? upkeepMs : Math.min(upkeepMs, retentionMs / 8))
    const isPaused = this.#upkeepFailure !== null
    if (!isDue && (isPaused || !this.#mayMerge)) return
    const failures: unknown[] = []
    const steps = isDue ? [() => this.#expire(), () => sweep(files), () => this.#merge()] : [() => this.#merge()]
    if (isDue) this.#upkeptMs = clock.monotonicMs()
    for (const step of steps) {
      await this.#loaded()
      await step().catch(error => {
        if (isFatal(error) || error instanceof Overtaken || this.#lifetime.isOver) throw error
        this.#isLoaded = false
        failures.push(error)
      })
    }
    this.#lifetime.noteRun('table upkeep', failures[0])
    const since = this.#upkeepFailure?.sinceMs ?? clock.nowMs()
    this.#upkeepFailure =
      failures.length === 0 ? null : { why: `its upkeep fails: ${asError(failures[0]).message}`, sinceMs: since }
    // Only a failure of the store is retried soon, because a failed merge may have taken a minute of CPU time.
    if (isStoreError(failures[0])) this.#upkeptMs = clock.monotonicMs() - upkeepMs + retryMsMax
  }

  async #merge(): Promise<void> {
    const { files, fileBytesMax, memory, child, work } = this.#deps
    while (this.#mayMerge) {
      const { metadata } = await this.#loaded()
      await memory.use(async () => {
        const layout = await this.#layoutOf(metadata)
        const removed = filesToMerge(layout.open, fileBytesMax, this.#deps.settings().retentionMs)
        this.#mayMerge = removed.length > 0
        if (!this.#mayMerge) return
        const parts: Buffer[] = []
        for (const file of removed) parts.push(await files.get(file))
        const merged = await child.use(() => work('merge', { columns: columnsOf(metadata), files: parts }))
        await this.#rewrite({ layout, added: [{ ...merged, ...mergedOrigin(removed) }], removed })
      })
    }
  }

  /** Drops expired rows and snapshots, and repairs what a late put, a moved store or an earlier release has outdated. */
  async #expire(): Promise<void> {
    const { files, clock } = this.#deps
    this.#isLoaded = false
    for (;;) {
      const { metadata } = await this.#loaded()
      const { retentionMs, historyMs } = this.#deps.settings()
      const { snapshots } = metadata
      const isOutdated = metadata.location !== files.location || (await files.hasExpiredValues(snapshots.at(-1)))
      if (retentionMs >= 0 || isOutdated) {
        const beforeMs = retentionMs < 0 ? Number.NEGATIVE_INFINITY : deletionTimeMs(clock) - retentionMs
        const { sealed, open } = await this.#layoutOf(metadata)
        const reopened = sealed.find(manifest => oldestMsOf(manifest) < beforeMs)
        const all = reopened === undefined ? open : [...(await files.filesOf(reopened)), ...open]
        const removed = all.filter(file => originOf(file).toMs < beforeMs)
        if (removed.length > 0 && !(await files.tables.confirmOwnership())) return
        if (removed.length > 0 || isOutdated) {
          await this.#rewrite({
            layout: { sealed: sealed.filter(one => one !== reopened), open: all },
            added: [],
            removed,
          })
          continue
        }
      }
      // Any other commit drops snapshots too, so only an idle table needs one for that.
      const isIdle = deletionTimeMs(clock) - metadata['last-updated-ms'] > keepMs
      const kept = keptSnapshots(snapshots, deletionTimeMs(clock), historyMs)
      if (isIdle && kept.length < snapshots.length) await this.#rewrite(null)
      return
    }
  }

  async #rewrite(files: FileChange | null): Promise<void> {
    const { metadata } = this.#table as StoredTable
    await this.#commit({ columns: columnsOf(metadata), progress: progressOf(metadata), files })
  }

  #sleep(waitMs: number): Promise<void> {
    if (this.#lifetime.isOver) return Promise.resolve()
    return new Promise(resolve => {
      const timer = this.#deps.clock.setTimer(waitMs, resolve)
      this.#wake = () => {
        timer.cancel()
        resolve()
      }
    })
  }
}

/** Some partitions could not be read, and the others were copied. */
class PartlyRead extends Error {}

const closed = () => new TidelogError('CLOSED', 'the writer of the table has stopped on this node')
const noController = () => new TidelogError('REFUSED', 'the controller does not respond')
