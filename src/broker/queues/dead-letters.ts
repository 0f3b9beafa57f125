/**
 * Writes failed records to the dead-letter topic (KIP-1191). The queue first marks a record as dead durably, then the
 * dead letter is appended, and then the record is marked as finished. A crash may therefore duplicate a dead letter but
 * never loses one. If the append fails, the dead letter stays pending and the problem is reported.
 *
 * As in Kafka, the broker writes dead letters without a principal. To keep that safe, a group's config can only name a
 * topic that has the required prefix and whose own config allows dead letters. That topic, the group and the job's
 * topic must have the same tenant. A queue that names no topic gets one of the broker's, which only super users can read.
 */

import { canWait } from '../../base/faults.ts'
import type { DeadLetterConfig, ShareGroupConfig } from '../../config/group-configs.ts'
import { ownLetterTopicConfigs, queueMark } from '../../config/queue-defaults.ts'
import type { StoredSummary } from '../../coordinator/groups/share/queue-storage.ts'
import { endOfFormerEpoch } from '../../engine/api/epoch-end.ts'
import { newFeature } from '../../engine/api/features.ts'
import type { Done } from '../../engine/api/refusals.ts'
import type { AppendOutcome, PartitionApi, Storage, Topic } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { SharePartitionQueue } from '../../queues/queue.ts'
import { isRestartedSince } from '../../queues/restarts.ts'
import type { DeadCause, DeadLetter } from '../../queues/types.ts'
import type { RecordDraft } from '../../wire/build-batch.ts'
import { batchHeaderBytes } from '../../wire/record-batch.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import { errorHeader, errorText, type JobErrors } from './job-errors.ts'
import { lettersRemedy } from './queue-health.ts'
import type { QueueReader } from './queue-reader.ts'

export interface DeadLetterDeps {
  readonly storage: Storage
  readonly clock: Clock
  /** Appends at the partition's leader, which may be another node. */
  append(topic: Topic, partition: PartitionApi, records: readonly RecordDraft[]): Promise<AppendOutcome>
  createTopic(name: string, configs: Readonly<Record<string, string>>, partitions?: number): Promise<Done>
  report(what: string): void
  fail(error: unknown): void
}

interface Source {
  readonly groupId: string
  readonly partition: PartitionApi
  readonly leaderEpoch: number
  readonly ownerEpoch: number
  readonly core: SharePartitionQueue
  readonly reader: QueueReader
  readonly errors: JobErrors
  readonly config: ShareGroupConfig
  readonly isRetired: boolean
  readonly isKept: boolean
  keepsLettersIn(topic: Topic): boolean
  settle(): void
}

/** Identifies the original record of a dead letter. */
export interface LetterAddress {
  readonly groupId: string
  readonly topic: string
  readonly partition: number
  readonly offset: number
  /** Parsed from the `tidelog-origin` header. Null for a dead letter that Apache Kafka wrote. */
  readonly origin: { readonly topicId: string; readonly leaderEpoch: number; readonly ownerEpoch: number } | null
}

const headerPrefix = '__dlq.errors.'
/**
 * tidelog's own header, with the topic id, leader epoch and the queue's owner epoch. Kafka's headers cannot distinguish
 * a record from a later one at the same offset, after the topic was recreated or the end of its log was lost. Nor do
 * they show whether the queue was reset since.
 */
const originHeader = 'tidelog-origin'
const enableConfig = 'errors.deadletterqueue.group.enable'
/** Kafka's exact messages, because consumers of dead letters may match on them. */
const causeTexts: Record<DeadCause, string> = {
  rejected: 'Offset rejected by client.',
  deliveryLimit: 'Offset delivery count exceeded the threshold.',
}

const ownLetters = newFeature('The dead jobs of queues without a dead-letter topic')

const lettersPerBatch = 500
const batchBytesMax = 256 << 10
const recordOverheadBytes = 32
const headerOverheadBytes = 10
const retryMs = 1_000
const lateAttemptsMax = 200
const lateAgainMs = 50

/** Writes the dead letters of one queue partition to the dead-letter topic, one batch at a time. */
export class DeadLetterWriter {
  /** Why the last attempt to write dead letters failed, or null. */
  problem: string | null = null
  readonly #deps: DeadLetterDeps
  readonly #source: Source
  readonly #topicName: string
  #isWriting = false
  #notBeforeMs = 0

  constructor(deps: DeadLetterDeps, source: Source, topicName: string) {
    this.#deps = deps
    this.#source = source
    this.#topicName = topicName
  }

  /**
   * Starts writing if dead letters are pending. The queue calls this after every state change, and at least once a
   * second.
   */
  start(): void {
    if (this.#isWriting) return
    if (this.#source.core.deadLetters(1).length === 0) this.problem = null
    else if (this.#deps.clock.monotonicMs() >= this.#notBeforeMs) this.#run().catch(this.#deps.fail)
  }

  async #run(): Promise<void> {
    const { clock, report } = this.#deps
    const { groupId, partition } = this.#source
    this.#isWriting = true
    const problem = await this.#writeBatch().catch(error => {
      if (!canWait(error)) this.#deps.fail(error)
      return String(error.message)
    })
    if (problem !== null && problem !== this.problem && !this.#source.isRetired)
      report(
        `dead letters of group ${groupId} for ${this.#topicName}-${partition.index} wait: ${problem} ${lettersRemedy}.`,
      )
    this.problem = problem
    this.#notBeforeMs = problem === null ? 0 : clock.monotonicMs() + retryMs
    this.#isWriting = false
    this.#source.settle()
  }

  async #writeBatch(): Promise<string | null> {
    const { groupId, core, partition, config, errors } = this.#source
    const crossing = this.#deps.storage.security.state.tenants.whyNoDeadLettersFrom(groupId, this.#topicName)
    if (crossing !== null && config.deadLetters?.isOwn !== true) {
      if (config.deadLetters !== null) return crossing
      // No config could make these letters writable, so removing it ends their wait. The jobs still count as dead.
      this.#finish(core.deadLetters(lettersPerBatch).map(({ offset }) => offset))
      return null
    }
    if (config.deadLetters === null) return 'The group has no errors.deadletterqueue.topic.name.'
    const target = await (config.deadLetters.isOwn
      ? this.#ownTarget(config.deadLetters)
      : this.#target(config.deadLetters))
    if (typeof target === 'string') return target
    const letterBytesMax = Math.min(target.settings.maxMessageBytes, target.settings.segmentBytes) - batchHeaderBytes
    const drafts: RecordDraft[] = []
    const offsets: number[] = []
    let bytes = 0
    let tooLarge: string | null = null
    for (const letter of core.deadLetters(lettersPerBatch)) {
      const record = config.deadLetters.copiesRecord ? await this.#original(letter) : null
      if (typeof record === 'string') return `The record at offset ${letter.offset} cannot be read: ${record}.`
      const error = errors.of(letter.offset)
      const fitting = (draft: RecordDraft) => (bytesOf(draft) > letterBytesMax ? null : draft)
      // If the copied record is too large, omit the error, or else the content. The dead letter still identifies the
      // record, which is all that a retry needs while the record exists.
      const whole = fitting(this.#draft(letter, record, error)) ?? fitting(this.#draft(letter, record, null))
      // A letter that is kept outlasts the record, so the job stays unfinished until its content fits.
      if (whole === null && record !== null && this.#source.isKept && this.#source.keepsLettersIn(target)) {
        tooLarge = `The job at offset ${letter.offset} needs a larger max.message.bytes of ${target.name}.`
        continue
      }
      const draft = whole ?? fitting(this.#draft(letter, null, error)) ?? this.#draft(letter, null, null)
      bytes += bytesOf(draft)
      if (drafts.length > 0 && bytes > Math.min(letterBytesMax, batchBytesMax)) break
      drafts.push(draft)
      offsets.push(letter.offset)
    }
    if (drafts.length === 0 || this.#source.isRetired) return tooLarge
    const targetPartition = target.partitions[partition.index % target.partitions.length] as PartitionApi
    const outcome = await this.#deps.append(target, targetPartition, drafts)
    if (outcome.error !== 'NONE') return `${target.name} refused them with ${outcome.error}: ${outcome.message}`
    this.#finish(offsets)
    return null
  }

  #finish(offsets: readonly number[]): void {
    this.#source.core.deadLettersWritten(offsets)
    for (const offset of offsets) this.#source.errors.forget(offset)
  }

  async #original({ offset }: DeadLetter): ReturnType<QueueReader['record']> {
    const { reader } = this.#source
    for (let attempt = 1; ; attempt++) {
      const record = await reader.record(offset)
      if (record !== 'late' || attempt === lateAttemptsMax) return record
      await sleep(this.#deps.clock, lateAgainMs)
    }
  }

  /** Creates the topic at the first dead job, so that a queue without one costs no partition. */
  async #ownTarget({ topic: name }: DeadLetterConfig): Promise<Topic | string> {
    const { storage, createTopic } = this.#deps
    const isMissing = storage.topicByName(name) === undefined
    const created = isMissing
      ? ((await storage.features.requireLevel(ownLetters)) ?? (await createTopic(name, ownLetterTopicConfigs, 1)))
      : null
    const topic = storage.topicByName(name)
    if (topic === undefined)
      return created === null || created.error === 'NONE' ? `There is no topic ${name}.` : created.message
    return topic.settings.queueHolds.letters ? topic : `The topic ${name} lacks ${queueMark}=dead-jobs.`
  }

  /** Returns the dead-letter topic, creating it if allowed, or the reason why it cannot be used. */
  async #target({ topic: name, requiredPrefix, createsTopic }: DeadLetterConfig): Promise<Topic | string> {
    const { storage } = this.#deps
    if (name === this.#topicName) return `The dead-letter topic ${name} is the topic that the records come from.`
    if (!name.startsWith(requiredPrefix))
      return `The name ${name} does not start with ${requiredPrefix} (errors.deadletterqueue.topic.name.prefix).`
    // The config may be older than the tenant.
    const crossing = storage.security.state.tenants.whyNoDeadLetters(this.#source.groupId, name)
    if (crossing !== null) return crossing
    const mayCreate = createsTopic && storage.topicByName(name) === undefined
    const created = mayCreate ? await this.#deps.createTopic(name, { [enableConfig]: 'true' }) : null
    const topic = storage.topicByName(name)
    if (topic === undefined)
      return created === null || created.error === 'NONE' ? `There is no topic ${name}.` : created.message
    return topic.settings.acceptsDeadLetters && !topic.internal
      ? topic
      : `The topic ${name} lacks ${enableConfig}=true.`
  }

  #draft({ offset, deliveryCount, cause }: DeadLetter, record: KafkaRecord | null, error: string | null): RecordDraft {
    const { groupId, partition, leaderEpoch, ownerEpoch } = this.#source
    const own = record === null ? [] : ownHeaders(record)
    const facts = {
      topic: this.#topicName,
      partition: partition.index,
      offset,
      group: groupId,
      'delivery.count': deliveryCount,
      message: causeTexts[cause],
    }
    return {
      key: record?.key ?? null,
      value: record?.value ?? null,
      timestampMs: this.#deps.clock.nowMs(),
      headers: [
        ...own.map(({ key, value }) => [key, value] as const),
        ...Object.entries(facts).map(([name, value]) => [headerPrefix + name, String(value)] as const),
        [originHeader, `${partition.topicId}:${leaderEpoch}:${ownerEpoch}`],
        ...(error === null ? [] : [[errorHeader, error] as const]),
      ],
    }
  }
}

/** A record's headers, without those that the broker adds to a dead letter. */
export function ownHeaders({ headers }: KafkaRecord): KafkaRecord['headers'] {
  return headers.filter(({ key }) => !key.startsWith(headerPrefix) && key !== originHeader && key !== errorHeader)
}

/** Parses a dead letter's headers. Returns null for a record that is not a dead letter. */
export function addressOf({ headers }: Pick<KafkaRecord, 'headers'>): LetterAddress | null {
  const text = (name: string) => factIn(headers, name)
  const groupId = text('group')
  const topic = text('topic')
  const partition = text('partition')
  const offset = text('offset')
  if (!/^\d{1,9}$/.test(partition) || !/^\d{1,15}$/.test(offset)) return null
  const originText = headers.findLast(({ key }) => key === originHeader)?.value?.toString() ?? ''
  // A dead letter whose header has no owner epoch counts as newer than every reset of the queue.
  const [, topicId, leaderEpoch, ownerEpoch = Number.POSITIVE_INFINITY] =
    /^([0-9a-f]{32}):(\d{1,10})(?::(\d{1,16}))?$/.exec(originText) ?? []
  const origin =
    topicId === undefined ? null : { topicId, leaderEpoch: Number(leaderEpoch), ownerEpoch: Number(ownerEpoch) }
  return { groupId, topic, partition: Number(partition), offset: Number(offset), origin }
}

/**
 * Returns a predicate for dead letters that must not be retried. A dead letter is outdated if its original record is
 * gone, so that another record may have that offset, or if an offset reset has made the record deliverable again.
 * `queues` are the summaries of the group's queues.
 */
export function outdatedAmong(queues: readonly StoredSummary[]): (topic: Topic, letter: LetterAddress) => boolean {
  const restarts = new Map(queues.map(queue => [`${queue.topicId} ${queue.partition}`, queue.restarts]))
  return (topic, { partition: index, offset, origin }) => {
    const partition = topic.partitions[index]
    if (partition === undefined || origin === null) return partition === undefined
    const end = endOfFormerEpoch(partition, origin.leaderEpoch)
    if (origin.topicId !== topic.id || (end !== null && offset >= end)) return true
    return isRestartedSince(restarts.get(`${topic.id} ${index}`) ?? [], origin.ownerEpoch, offset)
  }
}

/** Returns the delivery count, the failure reason and the worker's error from a dead letter's headers. */
export function causeOf({ headers }: KafkaRecord) {
  const error = headers.findLast(({ key }) => key === errorHeader)?.value?.toString()
  const count = factIn(headers, 'delivery.count')
  return {
    deliveries: /^\d{1,9}$/.test(count) ? Number(count) : null,
    reason: factIn(headers, 'message').slice(0, 500),
    error: error === undefined ? null : errorText(error),
  }
}

function factIn(headers: KafkaRecord['headers'], name: string): string {
  return headers.findLast(({ key }) => key === headerPrefix + name)?.value?.toString() ?? ''
}

/** Returns an upper bound on the record's encoded size in a batch. */
function bytesOf({ key, value, headers = [] }: RecordDraft): number {
  let bytes = recordOverheadBytes + Buffer.byteLength(key ?? '') + Buffer.byteLength(value ?? '')
  for (const [name, content] of headers)
    bytes += headerOverheadBytes + Buffer.byteLength(name) + Buffer.byteLength(content ?? '')
  return bytes
}
