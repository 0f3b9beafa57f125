/** Reads a topic as an async iterator, from a start position up to the current end or indefinitely. */

import { isDate } from 'node:util/types'
import { TidelogError } from '../base/errors.ts'
import type { Offset } from '../base/ids.ts'
import { sleep } from '../io/clock.ts'
import { nodeClock } from '../platform/clock.ts'
import { nextIteration } from '../platform/real-time.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import type { ReadDone } from '../services/gateway/read-records.ts'
import { orThrow, shown, wrongUse } from './failure.ts'
import { checkNames } from './options.ts'
import { type ConsumedRecord, consumed, timeOf } from './records.ts'

/** Where reading begins and ends. All options are optional. */
export interface ReadOptions {
  /** The partitions to read. Defaults to all. */
  readonly partition?: number | readonly number[]
  /**
   * `'earliest'` (the default), `'latest'` (only new records), an offset (the same in each partition), or a date (the
   * first record at or after it).
   */
  readonly from?: 'earliest' | 'latest' | number | Date
  /**
   * `'end'` (the default) stops at the end offsets that apply when the iteration begins. `'never'` keeps waiting for
   * new records until the loop exits, the signal aborts or the broker closes.
   */
  readonly until?: 'end' | 'never'
  /**
   * `'uncommitted'` (the default, as for Kafka's consumers) returns all records as they are written. `'committed'`
   * returns transactional records only once they are committed, and nothing after the start of an open transaction.
   * It first waits for the markers of the transactions that have just ended.
   */
  readonly isolation?: 'uncommitted' | 'committed'
  /** Waits until the topic exists, instead of throwing `NOT_FOUND`. For a topic that the application creates. */
  readonly waitForTopic?: boolean
  /** Ends the iteration without an error. */
  readonly signal?: AbortSignal
}

/** The access to the embedded broker that `readTopic` needs. */
export interface ReadSource {
  /** Returns the gateway. Throws if the broker was closed or reset since the read began. */
  gateway(): Gateway
  /** Runs `work` like a client request, so that a reset of the broker waits for it to finish. */
  pass<T>(work: (passing: AbortSignal) => Promise<T>): Promise<T>
  /** Waits for the markers of the transactions that have just ended. */
  untilMarked?(): Promise<void>
}

interface Cursor {
  readonly partition: number
  next: Offset
  /** The offset at which reading stops; null to read indefinitely. */
  readonly end: Offset | null
}

/** The longest single wait for new records. After it, the reader checks that the broker is still open. */
const waitMs = 1000
const topicPollMs = 10
const bytesMax = 1 << 20
const optionNames: ReadonlySet<string> = new Set([
  'partition',
  'from',
  'until',
  'isolation',
  'waitForTopic',
  'signal',
] satisfies (keyof ReadOptions)[])

/** Yields each partition's records in order. Records of different partitions are interleaved. */
export async function* readTopic(
  source: ReadSource,
  topic: string,
  options: ReadOptions,
): AsyncGenerator<ConsumedRecord, void> {
  checkRead(options)
  const { signal, isolation } = options
  const isCommitted = isolation === 'committed'
  const isOver = () => signal?.aborted === true
  const isNew = options.waitForTopic === true && (await untilCreated(source, topic, isOver))
  if (isNew && isOver()) return
  if (isCommitted) await source.untilMarked?.()
  // All records of a topic that was created during the read are new.
  const start = isNew && options.from === 'latest' ? { ...options, from: 'earliest' as const } : options
  let cursors = await source.pass(() => cursorsOf(source.gateway(), topic, start))
  while (!isOver()) {
    cursors = cursors.filter(({ next, end }) => end === null || next < end)
    if (cursors.length === 0) return
    let isIdle = true
    for (const cursor of cursors) {
      const records = await readSome(source, topic, cursor, isCommitted)
      if (records.length > 0) isIdle = false
      for (const record of records) {
        if (isOver()) return
        if (cursor.end !== null && record.offset >= cursor.end) break
        yield record
      }
    }
    if (isIdle && cursors.some(({ end }) => end === null)) await untilMore(source, topic, cursors, isCommitted, signal)
  }
}

/** Waits until the topic exists or the read is over. Returns whether it was missing. */
async function untilCreated(source: ReadSource, topic: string, isOver: () => boolean): Promise<boolean> {
  const isMissing = async () =>
    (await source.pass(() => source.gateway().find(topic))).error === 'UNKNOWN_TOPIC_OR_PARTITION'
  if (!(await isMissing())) return false
  do await sleep(nodeClock, topicPollMs)
  while (!isOver() && (await isMissing()))
  return true
}

async function cursorsOf(gateway: Gateway, topic: string, options: ReadOptions): Promise<Cursor[]> {
  const found = orThrow(await gateway.find(topic)).topic
  const { partition, from = 'earliest', until = 'end', isolation } = options
  const partitions = partition === undefined ? found.partitions.map(({ index }) => index) : [partition].flat()
  return Promise.all(
    partitions.map(async index => {
      const end = orThrow(await gateway.offsetAt(topic, index, 'latest', isolation === 'committed')).offset as Offset
      const next = typeof from === 'number' ? (from as Offset) : await offsetOf(gateway, topic, index, from, end)
      return { partition: index, next, end: until === 'never' ? null : end }
    }),
  )
}

async function offsetOf(
  gateway: Gateway,
  topic: string,
  partition: number,
  from: 'earliest' | 'latest' | Date,
  end: Offset,
) {
  const at = isDate(from) ? timeOf(from) : from
  return orThrow(await gateway.offsetAt(topic, partition, at)).offset ?? end
}

async function readSome(
  source: ReadSource,
  topic: string,
  cursor: Cursor,
  isCommitted: boolean,
): Promise<ConsumedRecord[]> {
  const read = await source.pass(() =>
    source.gateway().read({ topic, partition: cursor.partition, from: cursor.next, bytesMax, isCommitted }),
  )
  const done = found(read)
  // Yield to the event loop, because reads from memory never wait.
  await nextIteration()
  cursor.next = done.next
  return consumed(topic, cursor.partition, done)
}

/** Waits up to `waitMs` until one of the partitions has new records. */
async function untilMore(
  source: ReadSource,
  topic: string,
  cursors: readonly Cursor[],
  isCommitted: boolean,
  signal?: AbortSignal,
): Promise<void> {
  await source.pass(async passing => {
    const enough = new AbortController()
    const any = AbortSignal.any([passing, enough.signal, ...(signal === undefined ? [] : [signal])])
    const reads = cursors.map(async ({ partition, next }) => {
      const ask = { topic, partition, from: next, bytesMax: 1, recordsMax: 1, waitMs, isCommitted, signal: any }
      const read = source.gateway().read(ask)
      await read.finally(() => enough.abort())
    })
    await Promise.all(reads)
  })
}

function found(read: ReadDone) {
  return orThrow(read) as Extract<ReadDone, { error: 'NONE' }>
}

function checkRead(options: ReadOptions): void {
  checkNames(options, optionNames, 'read')
  const {
    partition,
    from = 'earliest',
    until = 'end',
    isolation = 'uncommitted',
    waitForTopic = false,
    signal,
  } = options
  for (const index of partition === undefined ? [] : [partition].flat()) {
    if (!Number.isSafeInteger(index)) throw wrongUse(`A partition must be a whole number, not ${shown(index)}.`)
  }
  const isPlace = from === 'earliest' || from === 'latest' || isDate(from) || isOffset(from)
  if (!isPlace) throw wrongUse(`from must be 'earliest', 'latest', an offset or a Date, not ${shown(from)}.`)
  if (until !== 'end' && until !== 'never') throw wrongUse(`until must be 'end' or 'never', not ${shown(until)}.`)
  if (isolation !== 'uncommitted' && isolation !== 'committed')
    throw wrongUse(`isolation must be 'uncommitted' or 'committed', not ${shown(isolation)}.`)
  if (typeof waitForTopic !== 'boolean')
    throw wrongUse(`waitForTopic must be true or false, not ${shown(waitForTopic)}.`)
  if (signal !== undefined && !(signal instanceof AbortSignal)) throw wrongUse('signal must be an AbortSignal.')
}

export function isOffset(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

/** The error for a read whose broker was closed or reset meanwhile. */
export function readingEnded(what: 'closed' | 'reset'): TidelogError {
  return new TidelogError('CLOSED', `The broker was ${what} while this was read.`)
}
