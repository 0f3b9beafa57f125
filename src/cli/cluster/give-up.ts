/**
 * `cluster give-up`: lists the offset ranges whose replicas or objects are all lost or corrupt, and gives them up with
 * `--accept-data-loss`.
 */
import { exitCodes } from '../../base/errors.ts'
import { giveUpApi } from '../../broker/internal/messages.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { bytesText, counted, note, printable, show, tableOf } from '../terminal/output.ts'
import { sendToAnyBroker } from './any-broker.ts'

interface Flags extends BrokerFlags, OutputFlags {
  readonly topic?: string
  readonly partition?: number
  readonly acceptDataLoss?: boolean
}

/** The response timeout. It is long, because thousands of partitions may each need a metadata command. */
const answerMsMax = 300_000

const exitCodeOf: Readonly<Record<string, number>> = {
  CLUSTER_AUTHORIZATION_FAILED: exitCodes.denied,
  UNKNOWN_TOPIC_OR_PARTITION: exitCodes.notFound,
  REQUEST_TIMED_OUT: exitCodes.unhealthy,
}

export async function giveUp(flags: Flags): Promise<void> {
  const { topic, partition = -1, acceptDataLoss: acceptsLoss = false } = flags
  if (partition >= 0 && topic === undefined) throw new CliError(exitCodes.usage, '--partition needs --topic')
  const { errorCode, errorMessage, ranges } = await sendToAnyBroker(
    { brokers: flags.brokers, waitMs: answerMsMax },
    giveUpApi,
    {
      topic: topic ?? null,
      partition,
      acceptsLoss,
    },
  )
  const error = kafkaErrorName(errorCode)
  const rows = ranges.map(({ isGivenUp, isCorrupt, isCompacted, end, ...range }) => ({
    ...range,
    end: end < 0 ? null : end,
    corrupt: isCorrupt,
    ...(isCompacted && { compacted: true }),
    givenUp: isGivenUp,
  }))
  if (error === 'NONE' || rows.length > 0) {
    await show(flags.output, {
      data: rows,
      names: () => [...new Set(rows.map(row => `${row.topic}-${row.partition}`))],
      table: () => (rows.length === 0 ? '' : rangeTable(rows)),
    })
  }
  if (error !== 'NONE') throw new CliError(exitCodeOf[error] ?? exitCodes.runtime, printable(errorMessage ?? error))
  const givenUp = rows.filter(row => row.givenUp).length
  const waiting = rows.filter(row => !row.givenUp)
  const isDue = ({ end, corrupt }: Row) => end !== null && (!corrupt || partition >= 0)
  const due = waiting.filter(isDue).length
  if (rows.length === 0) note('no records are lost')
  const hasCompacted = rows.some(({ compacted }) => compacted)
  const skipped = hasCompacted ? 'the lost records' : 'these offsets'
  if (givenUp > 0) note(`gave up ${counted(givenUp, 'range')}: consumers skip ${skipped}`)
  if (due > 0) note(`nothing was changed; --accept-data-loss gives up ${counted(due, 'range')} for good`)
  if (waiting.some(({ corrupt }) => corrupt)) {
    note('a corrupt segment is given up whole, with its valid records: first read those that you need')
  }
  if (rows.some(({ compacted }) => !compacted)) {
    note(
      'if a transaction was open where lost offsets begin, its earlier records may count as aborted; they are not listed',
    )
  }
  if (hasCompacted) {
    note('a compacted range keeps the records that compaction has left; keys that changed after the backup may be gone')
  }
  const steps = [...new Set(waiting.filter(row => !isDue(row)).map(nextStep))]
  const last = acceptsLoss ? steps.pop() : undefined
  for (const step of steps) note(step)
  if (last !== undefined) throw new CliError(exitCodes.unhealthy, last)
}

/** Advice to the operator for a range that this call cannot give up. */
function nextStep({ topic, partition, end, corrupt }: Row): string {
  const name = `${topic}-${partition}`
  const flags = `--topic ${topic} --partition ${partition}`
  if (!corrupt) return printable(`the open segment of ${name} is lost; run tidelog cluster recover ${flags}`)
  const first = end === null ? 'restart its node to seal it, then ' : ''
  return printable(`a segment of ${name} is corrupt; ${first}run tidelog cluster give-up ${flags}`)
}

interface Row {
  readonly topic: string
  readonly partition: number
  readonly start: number
  readonly end: number | null
  readonly bytes: number
  readonly corrupt: boolean
  readonly compacted?: boolean
  readonly givenUp: boolean
}

function rangeTable(rows: readonly Row[]): string {
  return tableOf<Row>(
    [
      { title: 'topic', of: ({ topic }) => topic },
      { title: 'partition', of: ({ partition }) => partition, right: true },
      { title: 'offsets', of: ({ start, end }) => (end === null ? `from ${start} on` : `${start} to ${end - 1}`) },
      { title: 'size', of: ({ end, bytes }) => (end === null ? null : bytesText(bytes)), right: true },
      {
        title: 'state',
        of: ({ givenUp, corrupt, compacted }) =>
          givenUp ? 'given up' : corrupt ? 'corrupt' : compacted ? 'compacted' : 'lost',
      },
    ],
    rows,
  )
}
