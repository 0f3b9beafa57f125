/** Fetches and prints the records of partitions, with or without a group, and decides which failures are retried. */
import { exitCodes, type TidelogError } from '../../base/errors.ts'
import { onAbort } from '../../base/on-abort.ts'
import { type Cluster, isPassing, silentReporter } from '../../clients/kafka/inner/connecting.ts'
import { type Cursor, Fetcher, type Problem, placeText } from '../../clients/kafka/inner/reading.ts'
import { CliError, isLasting } from '../terminal/failure.ts'
import { note } from '../terminal/output.ts'
import type { ConsumedRecord, Printer } from './format.ts'

export interface PrintOptions {
  readonly follow: boolean
  /** Whether to use the isolation level `read_committed`, which waits for open transactions. */
  readonly isCommitted?: boolean
  /** How long to wait for one. By default, the client's `timeoutMs`. */
  readonly transactionMsMax?: number | undefined
  readonly signal: AbortSignal
  /** Is also called without records while none arrive. */
  readonly print: Printer
}

const idleMs = 250
/** A shorter wait for a transaction is not worth a note. */
const quietMs = 1000
/** Batches share a write until they have this much, which compression may hide in a few bytes. */
const write = { bytesMax: 1 << 20, recordBytes: 100 }

/** Whether to give up. With `--follow`, the command outlasts even a slow broker restart. */
export function isFinal(error: TidelogError, lastedMs: number, follow: boolean): boolean {
  if (!isPassing(error) || isLasting(error)) return true
  if (error.code === 'NOT_FOUND') return lastedMs >= (follow ? 300_000 : 5_000)
  return lastedMs >= (follow ? 3_600_000 : 60_000)
}

/**
 * Returns when all cursors have reached their ends, the printer wants no more, or the signal aborts. `relocate` moves a
 * cursor whose offset no longer exists, or throws.
 */
export async function printCursors(
  client: Cluster,
  cursors: readonly Cursor[],
  { follow, isCommitted, transactionMsMax = client.settings.timeoutMs, signal, print }: PrintOptions,
  relocate: (cursor: Cursor, problem: Problem) => void | Promise<void>,
): Promise<void> {
  const open = new Set(cursors)
  const changed = new Set(cursors)
  let failure: TidelogError | null = null
  let wake = () => {}
  const checkTransactions = transactionWatch(follow ? null : transactionMsMax)
  const fetcher = new Fetcher(client, silentReporter(client), isCommitted ? 'committed' : 'uncommitted', {
    onChange(cursor) {
      changed.add(cursor)
      wake()
    },
    onError(error, lastedMs) {
      if (isFinal(error, lastedMs, follow)) failure ??= error
      wake()
    },
  })
  const unsubscribe = onAbort(signal, () => wake())
  try {
    for (const cursor of cursors) if (!cursor.isFinished) fetcher.add(cursor)
    while (!signal.aborted && (follow || open.size > 0)) {
      const [cursor] = changed
      if (failure !== null && !cursor?.hasBatches) throw failure
      if (cursor === undefined) {
        if (isCommitted) checkTransactions(open)
        await new Promise<void>(resolve => {
          const timer = setTimeout(resolve, idleMs)
          wake = () => resolve(clearTimeout(timer))
        })
      } else changed.delete(cursor)
      if (!(await print(cursor === undefined ? [] : takeSome(fetcher, cursor))).goesOn) return
      if (cursor?.hasBatches) changed.add(cursor)
      if (cursor === undefined || cursor.hasBatches) continue
      if (cursor.isFinished) open.delete(cursor)
      else if (cursor.problem !== null) {
        const { error, resumeAt } = cursor.problem
        if (resumeAt === null) throw new CliError(exitCodes.runtime, error.message)
        if (typeof resumeAt === 'string') await relocate(cursor, cursor.problem)
        else {
          note(error.message)
          cursor.seek(resumeAt)
        }
        changed.add(cursor)
        fetcher.wake()
      }
    }
  } finally {
    unsubscribe()
    fetcher.close()
  }
}

/**
 * Returns a check for when there is nothing to print. It tells of a wait for an open transaction, and limits it once
 * all other partitions are printed. Without a limit it tells only once, since a topic may have one open at all times.
 */
function transactionWatch(waitMsMax: number | null): (cursors: ReadonlySet<Cursor>) => void {
  let wait = { text: '', sinceMs: 0, isTold: false }
  const isHeld = (cursor: Cursor) => cursor.hasHiddenRecords && cursor.fetched.offset >= (cursor.endOffset as number)
  return cursors => {
    const held = waitMsMax === null && wait.isTold ? undefined : cursors.values().find(isHeld)
    if (held === undefined) return
    const text = `a transaction is open at ${placeText({ ...held, offset: held.endOffset as number })}`
    if (text !== wait.text) wait = { text, sinceMs: performance.now(), isTold: false }
    const waitedMs = performance.now() - wait.sinceMs
    if (waitMsMax !== null && waitedMs >= waitMsMax && cursors.values().every(isHeld)) {
      const advice = 'To print them with those of open and aborted transactions, use --isolation uncommitted'
      throw new CliError(exitCodes.runtime, `${text}, so later records were not printed. ${advice}`)
    }
    if (waitedMs < quietMs || wait.isTold) return
    wait.isTold = true
    note(`${text}; waiting ${waitMsMax === null ? '' : `up to ${waitMsMax / 1000} s `}for its end`)
  }
}

function takeSome(fetcher: Fetcher, cursor: Cursor): ConsumedRecord[] {
  const { topic, partition, stopAt } = cursor
  const all: ConsumedRecord[] = []
  for (let bytes = 0; bytes < write.bytesMax && cursor.hasBatches; ) {
    for (const { offset, timestampMs, key, value, headers } of fetcher.take(cursor) ?? []) {
      if (offset < (stopAt as number)) all.push({ topic, partition, offset, timestampMs, key, value, headers })
      bytes += write.recordBytes + (key?.length ?? 0) + (value?.length ?? 0)
      for (const header of headers) bytes += write.recordBytes + (header.value?.length ?? 0)
    }
  }
  return all
}
