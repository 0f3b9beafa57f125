/**
 * `tidelog produce`: sends lines, or one value repeatedly, as records.
 *
 *     lines as they arrive → records → a round (all that are available, bounded) → sent, acknowledged → the next …
 *
 * Lines that arrive meanwhile go into the next round. After a failure or Ctrl-C, the command sends no further round, and
 * reports how many records were acknowledged.
 */
import { exitCodes } from '../../base/errors.ts'
import { type ClusterConnection, type TopicFacts, withCluster } from '../client/connection.ts'
import { describeConfigs } from '../client/resource-configs.ts'
import {
  attempt,
  CliError,
  failureOf,
  interruptedExitCode,
  isConnectionFailure,
  kafkaErrorName,
} from '../terminal/failure.ts'
import { interrupted } from '../terminal/interrupt.ts'
import { linesOf } from '../terminal/lines.ts'
import type { BrokerFlags } from '../terminal/options.ts'
import { note } from '../terminal/output.ts'
import { ProgressLine } from '../terminal/progress.ts'
import { type InputFlags, type RecordChunks, recordsOfLines, repeated, withEncodedValues } from './records.ts'
import { roundsOf } from './rounds.ts'
import { BatchSender, type SendSettings } from './sender.ts'
import { ProducerStallWarning } from './stall-notice.ts'

interface ProduceFlags extends BrokerFlags, SendSettings, InputFlags {
  readonly message?: string
  readonly create?: boolean
}

export async function produce(name: string, files: readonly string[], flags: ProduceFlags): Promise<void> {
  refuseContradictions(files, flags)
  const signal = interrupted()
  const { raw = false, schema, keepPartitionsAndTimestamps } = flags
  await withCluster(flags.brokers, async cluster => {
    await using encoder =
      schema === undefined
        ? null
        : await (await import('./encoder.ts')).ValueEncoder.open(cluster.addresses, schema, flags.message)
    const [topic, nodes] = await Promise.all([topicFor(cluster, name, flags.create === true), cluster.nodes()])
    if (topic.isInternal) throw new CliError(exitCodes.denied, `only brokers write to ${name}; choose another topic`)
    const partitions = topic.partitions.length
    if (flags.partition !== undefined && flags.partition >= partitions) {
      const which = partitions === 1 ? 'it has only partition 0' : `it has 0 to ${partitions - 1}`
      throw new CliError(exitCodes.notFound, `topic ${name} has no partition ${flags.partition}; ${which}`)
    }
    const retentionMs = keepPartitionsAndTimestamps === true ? await retentionMsOf(cluster, name) : Infinity
    const target = { name, partitions, retentionMs }
    const read =
      flags.value === undefined ? recordsOfLines(linesOf(files, { signal, raw }), flags, target) : repeated(flags)
    const records = encoder === null ? read : withEncodedValues(read, encoder)
    const heldUp = new ProducerStallWarning(flags)
    using sender = BatchSender.open(cluster, nodes, topic, flags, {
      signal,
      onRetry: error => heldUp.noteFailure(error),
    })
    const isTyped = flags.value === undefined && files.length === 0 && process.stdin.isTTY === true
    if (isTyped && flags.quiet !== true) note('each line is a record; Ctrl-D ends the input')
    try {
      const rounds = roundsOf(records, flags.partition === undefined ? partitions : 1)
      await sendAll(sender, rounds, { signal, flags, isTyped, heldUp })
    } catch (error) {
      const { reason } = heldUp
      // What the cluster has said explains more than a connection that was lost afterwards.
      const isExplained = reason !== null && isConnectionFailure(error)
      const { message, exitCode } = failureOf(isExplained ? new Error(reason) : error, `produce to ${name}`)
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
  const shaping = [flags.value, flags.key, flags.keySeparator, flags.raw, flags.tombstones, flags.schema]
  if (flags.input !== undefined && shaping.some(flag => flag !== undefined))
    refuse(
      '--input json sends keys and values as they are; omit --value, --key, --key-separator, --raw, --tombstones and --schema',
    )
  if (flags.keepPartitionsAndTimestamps === true && (flags.input === undefined || flags.partition !== undefined))
    refuse('--keep-partitions-and-timestamps needs --input json, and excludes --partition')
  if (flags.message !== undefined && flags.schema === undefined) refuse('--message needs --schema')
  if (flags.keySeparator === '') refuse('--key-separator must not be empty')
}

/** Describes the topic. With `mayCreate`, a missing topic is created with the broker's defaults. */
async function topicFor(cluster: ClusterConnection, name: string, mayCreate: boolean): Promise<TopicFacts> {
  const [topic] = await cluster.topics([name])
  if (topic !== undefined) return topic
  if (mayCreate) {
    try {
      await cluster.createTopic(name)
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

/** The age at which the topic deletes a record, counted from the timestamp that its producer gave it. */
async function retentionMsOf(cluster: ClusterConnection, name: string): Promise<number> {
  const [described] = await attempt(`read the retention of ${name}, which may delete records with old timestamps`, () =>
    describeConfigs(cluster, 'topic', [name]),
  )
  const config = (key: string) => described?.configs.find(one => one.name === key)?.value
  const ms = Number(config('retention.ms'))
  const isKept =
    ms < 0 || config('cleanup.policy') === 'compact' || config('message.timestamp.type') === 'LogAppendTime'
  return isKept ? Infinity : ms
}

interface Sending {
  readonly signal: AbortSignal
  readonly flags: ProduceFlags
  /** Whether a user types the lines at a terminal. */
  readonly isTyped: boolean
  readonly heldUp: ProducerStallWarning
}

async function sendAll(
  sender: BatchSender,
  rounds: RecordChunks,
  { signal, flags, isTyped, heldUp }: Sending,
): Promise<void> {
  using progress = new ProgressLine(flags.quiet !== true && !isTyped)
  const tell = (sentence: string) => {
    if (flags.quiet === true) return
    progress.clear()
    note(sentence)
  }
  for await (const round of rounds) {
    if (signal.aborted) return
    await heldUp.during(sender.send(round), tell)
    progress.tell(() => `${sender.acknowledged} records acknowledged`)
  }
}
