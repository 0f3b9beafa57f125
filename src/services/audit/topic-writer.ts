/**
 * Writes a node's audit entries to the audit topic, in order, through a bounded queue. No request waits for it: a broker
 * that refused changes while the topic is unavailable could not be repaired.
 */

import { differences } from '../../broker/admin/config-changes.ts'
import { areEqual } from '../../broker/admin/config-resources.ts'
import { type AuditEntry, type ChangeEvent, isRepeated } from '../../broker/audit/events.ts'
import { auditTopicName } from '../../cluster/commands.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import { refusalFor } from '../../engine/api/refusals.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { within } from '../../io/waits.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'
import type { Routing } from '../gateway/routing.ts'
import { cloudEventOf } from './cloud-event.ts'
import { type ReplicaDeps, replicasWanted } from './replicas.ts'

export interface AuditTopicDeps extends ReplicaDeps {
  readonly clock: Clock
  readonly routing: Pick<Routing, 'append'>
  readonly onEvent?: (event: BrokerEvent) => void
}

/** Entries beyond this size are dropped. Repeated events may fill only half, so a flood leaves space for changes. */
export const queueBytesMax = 8 << 20
const batchBytesMax = 256 << 10
const retryMs = 1_000
/** Health reports the topic once an entry has waited for this long. */
export const lateMs = 5_000
const drainMsMax = 2_000
const foreign = `a client created this topic under an earlier release, so its records are no audit events; copy those that you need, and then delete it with 'tidelog topic rm ${auditTopicName}'`

/** Sets every topic config that could lose or refuse entries, because clients can change the broker's defaults. */
const fixedConfigs = {
  'cleanup.policy': 'delete',
  'compression.type': 'producer',
  'max.message.bytes': String(2 * queueBytesMax),
  'message.timestamp.type': 'CreateTime',
  'message.timestamp.after.max.ms': '9223372036854775807',
  'message.timestamp.before.max.ms': '9223372036854775807',
  'retention.bytes': '-1',
  'segment.bytes': String(128 << 20),
  'segment.ms': '86400000',
  'tidelog.audit.reads': 'true',
}

export class AuditTopicWriter {
  readonly #lifetime: ServiceLifetime
  readonly #deps: AuditTopicDeps
  readonly #record: (event: ChangeEvent) => void
  readonly #queue: (ReturnType<typeof cloudEventOf> & { readonly queuedMs: number })[] = []
  #bytes = 0
  #lost = 0
  #cause = ''
  #isConfigured = false
  /** The event for a change of the topic's configs, held until the change is confirmed, possibly by a later attempt. */
  #change: ChangeEvent | null = null
  #isStarted = false
  #writing: Promise<'done'> | null = null

  /** `record` takes the writer's own events. */
  constructor(deps: AuditTopicDeps, record: (event: ChangeEvent) => void) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock, deps.storage.health.failureSources)
    this.#record = record
    deps.storage.health.addNotes(() => this.#notes())
  }

  /** Starts writing. Until then, entries are only queued. */
  start(): void {
    this.#isStarted = true
    this.#wake()
  }

  add(entry: AuditEntry): void {
    const record = cloudEventOf(entry, this.#deps.storage)
    if (this.#bytes + record.value.length > queueBytesMax / (isRepeated(entry.action) ? 2 : 1)) {
      this.#lost++
      return
    }
    this.#bytes += record.value.length
    this.#queue.push({ ...record, queuedMs: this.#deps.clock.monotonicMs() })
    this.#wake()
  }

  /** Waits briefly for the queue to empty. What is left in it is in the log only. */
  async close(): Promise<void> {
    if (!this.#lifetime.isOver && this.#writing !== null) await within(this.#deps.clock, drainMsMax, this.#writing)
    this.#lifetime.end()
  }

  #wake(): void {
    if (this.#isStarted && !this.#lifetime.isOver && this.#queue.length > 0) this.#writing ??= this.#writeAll()
  }

  async #writeAll(): Promise<'done'> {
    const { clock } = this.#deps
    while (!this.#lifetime.isOver && this.#queue.length > 0) {
      const before = this.#cause
      const writing = this.#lifetime.watch('audit topic writer', this.#writeBatch())
      this.#cause = await writing.catch(error => refusalFor(error, 'audit topic', this.#deps).message)
      if (this.#cause === foreign && before !== foreign)
        for (const note of this.#notes()) this.#deps.onEvent?.({ event: 'note', ...note })
      if (this.#cause !== '') await sleep(clock, retryMs)
      else if (this.#lost > 0 && this.#bytes < queueBytesMax / 4) {
        const lost = this.#lost
        this.#lost = 0
        this.#record({ event: 'audit events lost', events: lost })
      }
    }
    this.#writing = null
    return 'done'
  }

  /** Returns the cause of a failure, or an empty string. A batch that timed out may be stored twice. */
  async #writeBatch(): Promise<string> {
    const { routing, clock } = this.#deps
    const topic = await this.#topic()
    if (typeof topic === 'string') return topic
    let count = 0
    let bytes = 0
    for (; count < this.#queue.length && bytes < batchBytesMax; count++) bytes += this.#queue[count]!.value.length
    const partition = topic.partitions[0] as PartitionApi
    const outcome = await routing.append(topic, partition, this.#queue.slice(0, count), clock.nowMs())
    if (outcome.error !== 'NONE') return outcome.message || outcome.error
    this.#queue.splice(0, count)
    this.#bytes -= bytes
    return ''
  }

  /** Creates the topic, and gives it this node's retention once for each start. Returns the cause of a failure. */
  async #topic(): Promise<Topic | string> {
    const { storage, configs } = this.#deps
    const { auditRetentionMs } = configs.settings
    const known = storage.topicByName(auditTopicName)
    if (known?.internal === false) return foreign
    if (known !== undefined && this.#isConfigured) return known
    const wanted = new Map(Object.entries({ ...fixedConfigs, 'retention.ms': String(auditRetentionMs) }))
    if (known === undefined) {
      const replicationFactor = replicasWanted(this.#deps)
      const made = await storage.createTopic({
        name: auditTopicName,
        partitions: 1,
        replicationFactor,
        configs: wanted,
      })
      if (made.error !== 'NONE' && made.error !== 'TOPIC_ALREADY_EXISTS') return made.message
      await storage.catchUp()
    } else if (!areEqual(known.configs, wanted)) {
      this.#change = { event: 'topic configured', topic: auditTopicName, configs: differences(known.configs, wanted) }
      const error = await storage.configureTopic(known.id, known.version, wanted)
      if (error !== 'NONE') return `its configs cannot be set: ${error}`
    }
    if (this.#change !== null) this.#record(this.#change)
    this.#change = null
    this.#isConfigured = known !== undefined
    const topic = storage.topicByName(auditTopicName)
    return topic?.internal === false ? foreign : (topic ?? 'this node does not know the topic yet')
  }

  #notes(): readonly ClusterNote[] {
    const { storage, clock } = this.#deps
    const [oldest] = this.#queue
    if (oldest === undefined || (this.#cause !== foreign && clock.monotonicMs() - oldest.queuedMs < lateMs)) return []
    const what = `node ${storage.nodeId} cannot write to ${auditTopicName} (${this.#cause || 'no response yet'})`
    const message = `${what}. Events waiting: ${this.#queue.length}; dropped: ${this.#lost}. The node's log has them at level info`
    return [{ code: 'AUDIT_TOPIC_BEHIND', message }]
  }
}
