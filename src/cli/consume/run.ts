/**
 * `tidelog consume`: prints the records of a topic. Without a group it reads the partitions directly
 * (`cli/consume/partition-reader.ts`). With a group it joins as a member (`group-reader.ts`). Both readers wait until a
 * chunk is printed before they continue, so the reader of the output sets the pace.
 */

import { exitCodes } from '../../base/errors.ts'
import { parseBrokers } from '../client/brokers.ts'
import { withCluster } from '../client/connection.ts'
import { attempt, CliError, interruptedExitCode } from '../terminal/failure.ts'
import { interrupted } from '../terminal/interrupt.ts'
import type { BrokerFlags } from '../terminal/options.ts'
import { type OutputFormat, printable, timeText, write, yamlOf } from '../terminal/output.ts'
import type { OffsetSpec } from '../terminal/values.ts'
import { chosen } from '../topic/change.ts'
import { RecordDecoder, withIntegerKey, withJson } from './decoder.ts'
import { type ConsumedRecord, compileFormat, type Printer, recordJson } from './format.ts'

interface ConsumeFlags extends BrokerFlags {
  readonly offset?: OffsetSpec
  readonly partition?: readonly number[]
  readonly count?: number
  readonly follow?: boolean
  readonly group?: string
  readonly isolation?: 'committed' | 'uncommitted'
  readonly format?: string
  readonly output?: OutputFormat
  readonly decode?: boolean
  readonly integerKeys?: boolean
}

/** How long a plain look at a topic waits for an open transaction. */
const briefWaitMs = 5000

export async function consume(name: string, flags: ConsumeFlags): Promise<void> {
  refuseContradictions(flags)
  await using decoder = new RecordDecoder(parseBrokers(flags.brokers))
  const print = printerOf(flags, decoder)
  const signal = interrupted()
  const { group, follow = false } = flags
  const isCommitted = flags.isolation !== 'uncommitted'
  await withCluster(flags.brokers, async cluster => {
    const topic = await cluster.topic(name)
    await attempt(`consume ${name}`, async () => {
      if (group === undefined) {
        const { readPartitions } = await import('./partition-reader.ts')
        const from = flags.offset ?? { at: 'beginning' }
        const transactionMsMax = flags.isolation === undefined ? briefWaitMs : undefined
        return await readPartitions(cluster, chosen(topic, flags.partition), {
          from,
          follow,
          isCommitted,
          transactionMsMax,
          signal,
          print,
        })
      }
      const { readAsMember } = await import('./group-reader.ts')
      const fallback = flags.offset?.at === 'end' ? 'latest' : 'earliest'
      return await readAsMember(cluster, topic, { group, fallback, follow, isCommitted, signal, print })
    })
  })
  // With `--follow`, a signal is the normal way to stop and is not an error.
  if (signal.aborted && !follow) throw new CliError(interruptedExitCode, 'interrupted before the end')
}

function refuseContradictions({ group, offset, partition, format, output }: ConsumeFlags): void {
  const refuse = (sentence: string) => {
    throw new CliError(exitCodes.usage, sentence)
  }
  if (format !== undefined && output !== undefined) refuse('--format and --output cannot be combined')
  if (group === undefined) return
  if (!/^\S+$/.test(group)) refuse(`--group '${group}': this command does not support group names with white space`)
  if (partition !== undefined) refuse('a group assigns partitions automatically; remove --partition')
  if (offset !== undefined && offset.at !== 'beginning' && offset.at !== 'end') {
    refuse(
      'a group starts at its committed offsets; for a new group, --offset can be beginning or end. To reset offsets: tidelog group seek',
    )
  }
}

function printerOf(flags: ConsumeFlags, decoder: RecordDecoder): Printer {
  // Scripts use a format to copy bytes exactly.
  const { format, output, count, integerKeys, decode = format === undefined && output !== 'name' } = flags
  const keepsBytes = output === 'json' || output === 'yaml'
  const fields = (format ?? output) === undefined ? (['value'] as const) : (['key', 'value'] as const)
  const render = renderOf(format, output)
  let left = count ?? Number.POSITIVE_INFINITY
  let isFirst = true
  return async records => {
    const wanted = records.length <= left ? records : records.slice(0, left)
    if (wanted.length > 0) {
      const head = isFirst && output === 'table' ? [Buffer.from(tableHead)] : []
      isFirst = false
      let shown = integerKeys ? wanted.map(withIntegerKey) : wanted
      if (decode) shown = await decoder.decode(shown, fields)
      await write(Buffer.concat([...head, ...(keepsBytes ? shown : shown.map(withJson)).map(render)]))
    }
    left -= wanted.length
    return { count: wanted.length, goesOn: left > 0 }
  }
}

function renderOf(format: string | undefined, output: OutputFormat | undefined): (record: ConsumedRecord) => Buffer {
  switch (output) {
    case 'json':
      return record => Buffer.from(`${JSON.stringify(recordJson(record))}\n`)
    case 'yaml':
      return record => Buffer.from(`---\n${yamlOf(recordJson(record))}`)
    case 'name':
      return ({ topic, partition, offset }) => Buffer.from(`${topic}/${partition}/${offset}\n`)
    case 'table':
      return record => Buffer.from(tableLine(record))
    default:
      return compileFormat(format ?? '%s\\n')
  }
}

const tableHead = `PARTITION      OFFSET  ${'TIME'.padEnd(24)}  KEY  VALUE\n`

/** Only the numbers and the time are aligned in columns, because the widths of later keys and values are unknown. */
function tableLine({ partition, offset, timestampMs, key, value }: ConsumedRecord): string {
  const time = timeText(timestampMs) ?? '-'
  const words = [key, value].map(bytes => printable(bytes === null ? null : bytes.toString()))
  return `${String(partition).padStart(9)}  ${String(offset).padStart(10)}  ${time.padEnd(24)}  ${words.join('  ')}\n`
}
