/**
 * `tidelog produce`: sends lines, or one value repeatedly, as records.
 *
 *     lines as they arrive → records → a batch (all that are available, bounded) → sent, acknowledged → the next …
 *
 * One batch is in flight at a time, so the lines of a partition keep their order. Lines that arrive meanwhile go into
 * the next batch. After a failure or Ctrl-C, the command sends nothing more and reports how many records were
 * acknowledged.
 */
import { isUtf8 } from 'node:buffer'
import { exitCodes } from '../../base/errors.ts'
import { type ClusterConnection, type TopicFacts, withCluster } from '../client/connection.ts'
import { Partitioner } from '../client/partitioner.ts'
import { BatchSender, type OutgoingRecord, type SendSettings } from '../client/sender.ts'
import { unescaped } from '../consume/format.ts'
import { CliError, failureOf, interruptedExitCode, kafkaErrorName } from '../terminal/failure.ts'
import { interrupted } from '../terminal/interrupt.ts'
import { type Line, linesOf } from '../terminal/lines.ts'
import type { BrokerFlags } from '../terminal/options.ts'
import { note } from '../terminal/output.ts'
import { ProgressLine } from '../terminal/progress.ts'
import { ProducerStallWarning } from './stall-notice.ts'
import { compileTemplate } from './template.ts'

interface ProduceFlags extends BrokerFlags, SendSettings {
  readonly keySeparator?: string
  readonly raw?: boolean
  readonly key?: string
  readonly header?: readonly (readonly [string, string])[]
  readonly value?: string
  readonly count?: number
  readonly tombstones?: boolean
  readonly partition?: number
  readonly create?: boolean
  readonly quiet?: boolean
}

type RecordChunks = AsyncIterable<readonly Unplaced[]> | Iterable<readonly Unplaced[]>
type Unplaced = Omit<OutgoingRecord, 'partition'>

/**
 * The size limit of a batch. It is below the brokers' default maximum, because all of its records may go to one
 * partition.
 */
const batchBytesMax = 512 << 10
const batchRecordsMax = 10_000

export async function produce(name: string, files: readonly string[], flags: ProduceFlags): Promise<void> {
  refuseContradictions(files, flags)
  const signal = interrupted()
  const { raw = false } = flags
  const records = flags.value === undefined ? recordsOfLines(linesOf(files, { signal, raw }), flags) : repeated(flags)
  await withCluster(flags.brokers, async cluster => {
    const topic = await topicFor(cluster, name, flags.create === true)
    // The client library does not see internal topics, and would not report that as the cause.
    if (topic.isInternal) throw new CliError(exitCodes.denied, `only brokers write to ${name}; choose another topic`)
    const partitions = topic.partitions.length
    if (flags.partition !== undefined && flags.partition >= partitions) {
      const which = partitions === 1 ? 'it has only partition 0' : `it has 0 to ${partitions - 1}`
      throw new CliError(exitCodes.notFound, `topic ${name} has no partition ${flags.partition}; ${which}`)
    }
    const heldUp = new ProducerStallWarning(flags)
    await using sender = await BatchSender.open(cluster, name, flags, {
      signal,
      onRetry: error => heldUp.noteFailure(error),
    })
    const isTyped = flags.value === undefined && files.length === 0 && process.stdin.isTTY === true
    if (isTyped && flags.quiet !== true) note('each line is a record; Ctrl-D ends the input')
    try {
      await sendAll(sender, records, { partitions, signal, flags, isTyped, heldUp })
    } catch (error) {
      const { message, exitCode } = failureOf(error, `produce to ${name}`)
      const { reason } = heldUp
      const why = reason === null || message.includes(reason) ? '' : `: ${reason}`
      if (!signal.aborted) throw new CliError(exitCode, `${message}${why}; ${sender.summary()}, nothing after that`)
    }
    if (signal.aborted) throw new CliError(interruptedExitCode, `interrupted; ${sender.summary()}, nothing after that`)
    if (flags.quiet !== true) note(sender.summary())
  })
}

function refuseContradictions(files: readonly string[], flags: ProduceFlags): void {
  const refuse = (sentence: string) => {
    throw new CliError(exitCodes.usage, sentence)
  }
  if (flags.count !== undefined && flags.value === undefined) refuse('--count needs --value')
  if (flags.value !== undefined && files.length > 0) refuse('--value cannot be combined with files')
  if (flags.value !== undefined && flags.keySeparator !== undefined)
    refuse('--key-separator is for lines; with --value use --key')
  if (flags.value !== undefined && flags.raw === true) refuse('--raw is for lines; --value is sent as it is')
  if (flags.key !== undefined && flags.keySeparator !== undefined)
    refuse('--key and --key-separator cannot be combined')
  if (flags.keySeparator === '') refuse('--key-separator must not be empty')
}

/** Describes the topic. With `mayCreate`, a missing topic is created with the broker's defaults. */
async function topicFor(cluster: ClusterConnection, name: string, mayCreate: boolean): Promise<TopicFacts> {
  const [topic] = await cluster.topics([name])
  if (topic !== undefined) return topic
  if (mayCreate) {
    try {
      await cluster.admin.createTopics({ topics: [name] })
      return await cluster.createdTopic(name)
    } catch (error) {
      if (kafkaErrorName(error) !== 'TOPIC_ALREADY_EXISTS') throw failureOf(error, `create topic ${name}`)
    }
  }
  try {
    return await cluster.topic(name)
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    throw new CliError(error.exitCode, `${error.message}; add --create to create it`)
  }
}

interface Sending {
  readonly partitions: number
  readonly signal: AbortSignal
  readonly flags: ProduceFlags
  /** Whether a user types the lines at a terminal. */
  readonly isTyped: boolean
  readonly heldUp: ProducerStallWarning
}

async function sendAll(
  sender: BatchSender,
  handfuls: RecordChunks,
  { partitions, signal, flags, isTyped, heldUp }: Sending,
): Promise<void> {
  using progress = new ProgressLine(flags.quiet !== true && !isTyped)
  const tell = (sentence: string) => {
    if (flags.quiet === true) return
    progress.clear()
    note(sentence)
  }
  const partitioner = new Partitioner(partitions)
  for await (const handful of handfuls) {
    for (const batch of cut(handful)) {
      if (signal.aborted) return
      const placed = batch.map(record => ({ ...record, partition: flags.partition ?? partitioner.of(record.key) }))
      await heldUp.during(sender.send(placed), tell)
      partitioner.nextBatch()
      progress.tell(() => `${sender.acknowledged} records acknowledged`)
    }
  }
}

/** Splits the records into batches that are small enough for a broker to accept. */
function* cut(records: readonly Unplaced[]): Generator<readonly Unplaced[]> {
  let from = 0
  let bytes = 0
  for (const [i, record] of records.entries()) {
    const size = (record.key?.length ?? 0) + (record.value?.length ?? 0)
    if (i > from && (bytes + size > batchBytesMax || i - from >= batchRecordsMax)) {
      yield records.slice(from, i)
      from = i
      bytes = 0
    }
    bytes += size
  }
  if (from < records.length) yield records.slice(from)
}

async function* recordsOfLines(lines: AsyncIterable<readonly Line[]>, flags: ProduceFlags): AsyncGenerator<Unplaced[]> {
  let isTold = flags.raw === true || flags.quiet === true
  const separator = flags.keySeparator === undefined ? null : unescaped(flags.keySeparator)
  const key = flags.key === undefined ? null : Buffer.from(flags.key)
  const { header: headers = [], tombstones = false } = flags
  for await (const handful of lines) {
    const odd = isTold ? undefined : handful.find(({ bytes }) => !isUtf8(bytes))
    if (odd !== undefined) {
      isTold = true
      note(
        `line ${odd.number} of ${odd.source} is not UTF-8; such lines are sent byte for byte (--raw if that is meant)`,
      )
    }
    const filled = separator === null ? handful : handful.filter(line => !isBlank(line, separator))
    yield filled.map(line => {
      const parts = separator === null ? { key, value: line.bytes } : split(line, separator)
      return tombstones ? { ...withNulls(parts), headers } : { ...parts, headers }
    })
  }
}

/**
 * A blank line without the separator is not a record. Editors and spreadsheets leave such lines between records and at
 * the end.
 */
function isBlank({ bytes }: Line, separator: Buffer): boolean {
  return bytes.every(byte => byte === 0x20 || byte === 0x09 || byte === 0x0d) && !bytes.includes(separator)
}

function split({ bytes, source, number }: Line, separator: Buffer): { key: Buffer; value: Buffer } {
  const at = bytes.indexOf(separator)
  if (at < 0) {
    throw new CliError(exitCodes.runtime, `line ${number} of ${source} has no '${separator}' between key and value`)
  }
  return { key: bytes.subarray(0, at), value: bytes.subarray(at + separator.length) }
}

function withNulls({ key, value }: { key: Buffer | null; value: Buffer | null }) {
  return { key: key?.length === 0 ? null : key, value: value?.length === 0 ? null : value }
}

const repeatedAtOnce = 1_000

/** Generates `--count` records from `--value`. Templates are expanded even without `--count`. */
function* repeated({
  value = '',
  key,
  header = [],
  count = 1,
  tombstones = false,
}: ProduceFlags): Generator<Unplaced[]> {
  const fillValue = compileTemplate(value)
  const fillKey = key === undefined ? null : compileTemplate(key)
  const fillHeaders = header.map(([name, text]) => [name, compileTemplate(text)] as const)
  const recordOf = (number: number): Unplaced => {
    const parts = {
      key: fillKey === null ? null : Buffer.from(fillKey(number)),
      value: Buffer.from(fillValue(number)),
    }
    const headers = fillHeaders.map(([name, fill]) => [name, fill(number)] as const)
    return { ...(tombstones ? withNulls(parts) : parts), headers }
  }
  for (let from = 1; from <= count; from += repeatedAtOnce) {
    yield Array.from({ length: Math.min(repeatedAtOnce, count - from + 1) }, (_, i) => recordOf(from + i))
  }
}
