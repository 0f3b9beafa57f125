/**
 * Copies a topic's records into data files, one commit's worth at a time. A batch that ends the child process is found
 * by halving, and then becomes rows with an error.
 */

import type { Slots } from '../../base/concurrently.ts'
import { asError, TidelogError } from '../../base/errors.ts'
import { isFatal } from '../../base/faults.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { SchemaKey, SchemasById } from '../../io/schemas.ts'
import type { EncodedRows } from '../../io/table-format.ts'
import type { BatchesJob, BeginJob, TableWork } from '../../io/table-work.ts'
import type { Position, Progress } from './metadata.ts'
import { afterRollback, type PartitionSource, type Read, readPartition } from './partition-reader.ts'
import type { PartitionTurns } from './partition-turns.ts'

export interface CopierDeps {
  readonly clock: Clock
  readonly work: TableWork
  readonly fileBytesMax: number
  /** The child process works for one table at a time. */
  readonly child: Slots
  /** Rejects if this node may lack one of the schemas. */
  schemas(keys: readonly SchemaKey[]): Promise<SchemasById>
}

export interface Copied {
  readonly progress: Progress
  /** Null if there were no records. */
  readonly rows: EncodedRows | null
  /** Why a partition could not be read. The others are copied all the same. */
  readonly problem: string | null
}

/** A table begins no more reads when its turn has taken this long. */
const turnMsMax = 5_000
const latePauseMs = 20
const gapsMax = 16

export class RowCopier {
  /** The last stable offset of each partition at its latest read. */
  readonly ends = new Map<number, number>()
  readonly #deps: CopierDeps
  readonly #compared = new Set<number>()
  /** By partition: the batch that has ended the child process when it was alone in it, and how often. */
  readonly #suspects = new Map<number, { readonly end: number; readonly crashes: number }>()
  #batchesMax = Number.POSITIVE_INFINITY

  constructor(deps: CopierDeps) {
    this.#deps = deps
  }

  /** Encodes one commit's rows. A partition leaves `turns` when it has reached its offset, or cannot be read. */
  async copy(turns: PartitionTurns, begin: BeginJob, before: Progress): Promise<Copied> {
    const { clock, work, child, fileBytesMax } = this.#deps
    const positions: Record<number, Position> = { ...before.positions }
    let { gaps, missedOffsets, lastError } = before
    let problem: string | null = null
    const turn = { isTaken: false, untilMs: Number.POSITIVE_INFINITY }
    const sent = { batches: 0, rows: 0, fileBytes: 0, partition: -1, end: -1 }
    const hasRoom = () => sent.batches < this.#batchesMax && sent.fileBytes < fileBytesMax
    try {
      for (const { source, bytesMax } of turns.reads()) {
        const { index: partition } = source.partition
        const read = await this.#read(source, positions[partition], bytesMax)
        if (typeof read === 'string') {
          turns.drop(source)
          problem ??= read
          continue
        }
        const { start, missed, end } = read
        this.ends.set(partition, end)
        if (read.isRolledBack)
          lastError = `partition ${partition} was rolled back, so its records from offset ${start.offset} on were written again, in generation ${start.generation}; the first of them may have two rows`
        const gap = { partition, from: start.offset - missed, to: start.offset, atMs: clock.nowMs() }
        if (missed > 0) {
          gaps = [...gaps.slice(1 - gapsMax), gap]
          missedOffsets = missedOffsets + missed
        }
        const due = { ...read, batches: turns.due(read) }
        const { batches, ends, position, skips } = this.#choose(partition, due, this.#batchesMax - sent.batches)
        if (batches.length > 0 && !turn.isTaken) {
          await child.take()
          turn.isTaken = true
          turn.untilMs = clock.monotonicMs() + turnMsMax
          await work('begin', begin)
        }
        const [firstEnd] = ends
        if (firstEnd !== undefined)
          Object.assign(sent, { batches: sent.batches + ends.length, partition, end: firstEnd })
        const job = { partition, generation: start.generation, from: start.offset, skips }
        await this.#add(job, Buffer.concat(batches), sent)
        positions[partition] = position
        // A read is empty while the leader fetches old records from the object store.
        const isLate = turns.advance(source, read, position.offset)
        if ((isLate && !turn.isTaken) || !hasRoom() || clock.monotonicMs() >= turn.untilMs) break
        if (isLate) await sleep(clock, latePauseMs)
      }
      const rows = turn.isTaken ? ((await work('finish', {})) ?? restarted()) : null
      if ((rows?.files ?? []).reduce((sum, file) => sum + file.rows, 0) !== sent.rows)
        throw new TidelogError('REFUSED', 'the data files do not have one row for each record')
      this.#batchesMax *= 2
      const errorRows = before.errorRows + (rows?.errorRows ?? 0)
      lastError = rows?.lastError ?? lastError
      const zone = rows?.hasLocalTimes === true && begin.timeZone !== undefined && { assumedZone: begin.timeZone }
      const names = rows !== null && ({ hasCorrectedNames: true } as const)
      const progress = { ...before, ...zone, ...names, positions, gaps, missedOffsets, errorRows, lastError }
      return { rows, problem, progress }
    } catch (error) {
      if (sent.batches > 0) this.#noteCrash(error, sent)
      throw error
    } finally {
      if (turn.isTaken) child.release()
    }
  }

  async #read(source: PartitionSource, position: Position | undefined, bytesMax: number) {
    const { index } = source.partition
    try {
      const earlier = position === undefined || this.#compared.has(index) ? null : await afterRollback(source, position)
      // After a rollback the next read compares again, because the commit of the earlier position may fail.
      if (earlier === null) this.#compared.add(index)
      return { ...(await readPartition(source, earlier ?? position, bytesMax)), isRolledBack: earlier !== null }
    } catch (error) {
      if (isFatal(error)) throw error
      return asError(error).message
    }
  }

  /** Takes at most `countMax` batches with records. A batch that has crashed the child process is taken alone. */
  #choose(partition: number, read: Read, countMax: number) {
    const suspect = this.#suspects.get(partition)
    const batches: Buffer[] = []
    const ends: number[] = []
    let position = read.start
    for (const { bytes, after } of read.batches) {
      const isSuspect = bytes !== null && after.offset === suspect?.end
      if (batches.length >= countMax || (isSuspect && batches.length > 0)) break
      if (bytes !== null) {
        batches.push(bytes)
        ends.push(after.offset)
      }
      position = after
      // The batch is decoded again after its first crash, which may have had another cause.
      if (isSuspect) return { batches, ends, position, skips: skipsAfter(suspect.crashes) }
    }
    return { batches, ends, position, skips: undefined }
  }

  async #add(job: Omit<BatchesJob, 'batches' | 'schemas'>, bytes: Buffer, sent: { rows: number; fileBytes: number }) {
    let schemas: SchemasById = new Map()
    for (let batches = bytes; batches.length > 0; ) {
      const added = (await this.#deps.work('add', { ...job, batches, schemas })) ?? restarted()
      sent.rows += added.rows
      sent.fileBytes = added.fileBytes
      batches = batches.subarray(added.usedBytes)
      schemas = added.missing.length === 0 ? new Map() : await this.#deps.schemas(added.missing)
    }
  }

  #noteCrash(error: unknown, { batches, partition, end }: Record<'batches' | 'partition' | 'end', number>): void {
    const code = error instanceof TidelogError ? error.code : null
    if (code !== 'TOO_LARGE' && code !== 'REFUSED' && code !== 'OVERLOADED') return
    this.#batchesMax = Math.ceil(batches / 2)
    // `OVERLOADED` says nothing about the batch: the machine may be short of memory, or an operator ended the process.
    if (batches > 1 || code === 'OVERLOADED') return
    const known = this.#suspects.get(partition)
    this.#suspects.set(partition, { end, crashes: known?.end === end ? known.crashes + 1 : 1 })
  }
}

const skipsAfter = (crashes: number): BatchesJob['skips'] =>
  crashes < 2 ? undefined : crashes < 4 ? 'schemas' : 'records'

export function restarted(): never {
  throw new TidelogError('OVERLOADED', 'the process that writes tables has restarted')
}
