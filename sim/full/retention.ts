/**
 * A topic whose records expire during the run. No record may be deleted before it has expired by true time, and expired
 * records must be deleted eventually. After a restore, none may be deleted until an operator resumes retention.
 */

import { isUndecided } from '../../src/base/faults.ts'
import { clusterWide, configsWithoutPause, pausedUntilMs } from '../../src/cluster/broker-configs.ts'
import type { Feature, NodesCluster } from './cluster.ts'
import { KafkaGateway, notIdempotent } from './kafka-gateway.ts'
import { drawTopicConfigs } from './topics.ts'

const topic = 'expiring'
const retentionMs = 3000
const pauseMs = 200
const deletedLimitMs = 30_000

export class Retention implements Feature {
  readonly #cluster: NodesCluster
  readonly #gateway: KafkaGateway
  /** Acknowledged records that have not yet been seen deleted. A record's timestamp is no earlier than `sentMs`. */
  #kept: { readonly offset: number; readonly sentMs: number }[] = []
  /** The highest log start offset that the current pause of retention allows. */
  #pause: { readonly untilMs: number; readonly start: number } | null = null
  /** A restored node that starts late brings the log start offset of its backup, also during the pause. */
  #backedUpStart = 0
  #serial = 0
  #isStopping = false

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
    this.#gateway = new KafkaGateway(cluster, topic, 1)
  }

  async begin(): Promise<void> {
    const configs = { ...drawTopicConfigs(this.#cluster), 'retention.ms': String(retentionMs) }
    await this.#cluster.createTopic(topic, 1, { ...configs, 'tidelog.segment.records': '5' })
    this.#turn()
  }

  async finish(): Promise<void> {
    const cluster = this.#cluster
    this.#isStopping = true
    await this.#resume()
    const isOverdue = () => {
      const [oldest] = this.#record?.chain.filter(({ end }) => end !== null && end > this.#start) ?? []
      // Uses the segment's own maximum timestamp, because unacknowledged records may be newer than all in `#kept`.
      return oldest !== undefined && oldest.maxTimestamp + 2 * retentionMs < cluster.scheduler.wallMs
    }
    if (!(await cluster.poll(() => !isOverdue(), 100, deletedLimitMs)) && !cluster.isBroken) {
      cluster.broken('retention: stuck', `${topic} still starts at ${this.#start}`)
    }
    this.#check()
  }

  noteBackup(): void {
    this.#backedUpStart = this.#start
  }

  /** Does what `tidelog cluster resume-retention` does. */
  async #resume(): Promise<void> {
    const cluster = this.#cluster
    const deadlineMs = cluster.scheduler.nowMs + deletedLimitMs
    while (!cluster.isBroken && cluster.scheduler.nowMs < deadlineMs) {
      const { metadata, engines } = cluster
      if (metadata === null || pausedUntilMs(metadata) === 0) return
      cluster.count('retention: resumed')
      cluster.spawn(async () =>
        engines[0]?.brokerConfigs
          .change(clusterWide, metadata.brokerConfigs.version, configsWithoutPause(metadata))
          .catch(error => isUndecided(error) || Promise.reject(error)),
      )
      await cluster.pass(1000)
    }
  }

  #turn(): void {
    if (this.#isStopping) return
    const gateway = this.#gateway
    gateway.after(pauseMs, () => this.#turn())
    this.#check()
    if (this.#cluster.isPaused) return
    const sentMs = gateway.nowMs
    gateway.findWriter(gateway.prng.pick(gateway.nodes), 0, writer => {
      if (writer === null) return
      gateway.produce(writer, { ...notIdempotent, partition: 0, acks: 'all', serials: [++this.#serial] }, answer => {
        if (answer.ok) this.#kept.push({ offset: answer.base, sentMs })
      })
    })
  }

  #check(): void {
    const cluster = this.#cluster
    const start = this.#start
    this.#checkPause(start)
    for (const { offset, sentMs } of this.#kept) {
      if (offset >= start) continue
      cluster.count('retention: records deleted')
      const ageMs = Math.ceil(cluster.scheduler.nowMs - sentMs)
      if (ageMs >= retentionMs) continue
      cluster.broken('young record deleted', `offset ${offset} of ${topic} after ${ageMs} of ${retentionMs} ms`)
    }
    this.#kept = this.#kept.filter(({ offset }) => offset >= start)
  }

  #checkPause(start: number): void {
    const { metadata } = this.#cluster
    const untilMs = metadata === null ? 0 : pausedUntilMs(metadata)
    if (this.#pause?.untilMs !== untilMs) {
      this.#pause = untilMs === 0 ? null : { untilMs, start: Math.max(start, this.#backedUpStart) }
    } else if (start > this.#pause.start) {
      this.#cluster.broken('deleted during the pause', `${topic} starts at ${start}, not at ${this.#pause.start}`)
    }
  }

  get #record() {
    const { metadata } = this.#cluster
    const topicId = metadata?.byName.get(topic)
    return topicId === undefined ? null : metadata?.partition({ topicId, index: 0 })
  }

  get #start(): number {
    return this.#record?.logStartOffset ?? 0
  }
}
