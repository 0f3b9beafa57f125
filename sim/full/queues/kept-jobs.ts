/**
 * A queue with the default holds, on a broker whose retention is one second. Its workers rest, postpone and reject for
 * longer than that. No job may be deleted before it has ended, every dead job must run again after a retry, and in the
 * end retention must empty the topic and its dead letters.
 */
import type { Prng } from '../../../src/base/prng.ts'
import { clusterWide } from '../../../src/cluster/broker-configs.ts'
import { ownLetterTopicOf } from '../../../src/security/own-letter-topics.ts'
import type { Acknowledgement, TakenRecord } from '../../../src/services/queues/model/api.ts'
import { queuesOf } from '../../../src/services/queues/service.ts'
import { type Feature, startLimitMs } from '../cluster.ts'
import type { NodesRun } from '../run.ts'
import { drawQueuePlan, groupId, lettersTopic, QueueContext, jobsTopic as topic } from './context.ts'
import { retryUntilConfirmed } from './operator.ts'

const retentionMs = 1000
/** Longer than the 30 s for which a failed retry may keep dead letters locked. */
const drainLimitMs = 60_000
const emptyLimitMs = 30_000
const againMs = 200

export const keptJobsConfigs = {
  'default.replication.factor': '3',
  // The queue and the group that retries its letters can then have different coordinators.
  'offsets.topic.num.partitions': '3',
}

interface KeptJob {
  /** Null until its add is confirmed, or it is delivered. */
  place: { readonly partition: number; readonly offset: number } | null
  /** What workers have sent for it, whether or not that was confirmed. */
  readonly sent: Set<Acknowledgement['type']>
}

export class KeptJobs implements Feature {
  readonly ground: QueueContext
  readonly letters: string
  /** By value. */
  readonly #jobs: KeptJob[] = []
  #busy = 0

  constructor(run: NodesRun) {
    this.ground = new QueueContext(run, drawQueuePlan(run.prng))
    this.letters = run.prng.pick([ownLetterTopicOf(groupId), lettersTopic])
  }

  async begin(): Promise<void> {
    const { run } = this.ground
    if ((await run.complete(this.#setUp(), startLimitMs)) === null)
      return run.broken('no start', 'the queue cannot be set up')
    run.spawn(prng => this.#untilDraining(() => this.#add(prng), 300, prng))
    run.spawn(prng => this.#untilDraining(() => this.#retry(), 12_000, prng))
    run.spawn(() => this.#shortenOwnLetters())
    run.spawn(() => this.#watch())
    // The first jobs wait for a queue that has never had a worker.
    await run.pass(3 * retentionMs * run.prng.float())
    for (let i = 0; i < 2; i++) run.spawn(prng => this.#work(prng))
  }

  async finish(): Promise<void> {
    const { ground } = this
    const { run } = ground
    ground.isDraining = true
    const isDrained = (await run.complete(this.#drain(), drainLimitMs)) !== null
    if (!isDrained && !run.isBroken) run.broken('stuck queue', 'the queue does not drain')
    for (const [value, { place, sent }] of run.isBroken ? [] : this.#jobs.entries()) {
      if (place === null || sent.has('accept')) continue
      run.broken(sent.has('reject') ? 'dead job deleted' : 'job vanished', `job ${value} at ${JSON.stringify(place)}`)
    }
    const left = () => [topic, this.letters].filter(name => this.#hasRecords(name))
    if (!(await run.poll(() => left().length === 0, againMs, emptyLimitMs)) && !run.isBroken)
      run.broken('finished jobs stay', `retention does not empty ${left().join(' and ')}`)
    ground.isOver = true
  }

  /** None of the queue's settings concerns retention. With so many attempts, only a rejection kills a job. */
  async #setUp(): Promise<void> {
    const { ground } = this
    const defaults = new Map(Object.entries({ 'log.retention.ms': String(retentionMs), 'log.roll.ms': '500' }))
    await retryUntilConfirmed(ground, async ({ brokerConfigs, node }) => {
      await brokerConfigs.change(clusterWide, node.metadata.brokerConfigs.version, defaults)
      return node.metadata.brokerConfigs.version > 0
    })
    const deadLetters = this.letters === lettersTopic ? { deadLetters: lettersTopic } : {}
    const { partitions } = ground.plan
    const settings = { topic, partitions, attempts: 1000, backoffMs: 0, lockMs: 1500, ...deadLetters }
    const setUp = () => ground.throughGateway('setup', gateway => queuesOf(gateway).setup(groupId, settings))
    while ((await setUp())?.error !== 'NONE') await ground.run.sleep(againMs)
  }

  /** The broker's own topic for dead jobs has a retention of an hour, which no run reaches. */
  async #shortenOwnLetters(): Promise<void> {
    if (this.letters === lettersTopic) return
    await retryUntilConfirmed(this.ground, async engine => {
      const found = engine.topicByName(this.letters)
      if (found === undefined) return false
      const configs = new Map(found.configs).set('retention.ms', String(retentionMs))
      return (await engine.configureTopic(found.id, found.version, configs)) === 'NONE'
    })
  }

  async #untilDraining(action: () => Promise<unknown>, pauseMsMax: number, prng: Prng): Promise<void> {
    const { ground } = this
    for (; !ground.isDraining; await ground.run.sleep(pauseMsMax * prng.float())) {
      this.#busy++
      await action()
      this.#busy--
    }
  }

  async #add(prng: Prng): Promise<void> {
    const job: KeptJob = { place: null, sent: new Set() }
    const value = Buffer.from(String(this.#jobs.push(job) - 1))
    const record = { value, partition: prng.between(0, this.ground.plan.partitions) }
    const added = await this.ground.throughGateway('add', gateway => gateway.addRecords(topic, [record]))
    job.place ??= added?.places[0] ?? null
  }

  /** Resolves to how many jobs were put back, or null if that is not known. */
  async #retry(): Promise<number | null> {
    const outcome = await this.ground.throughGateway('retry', gateway => queuesOf(gateway).retry(groupId))
    return outcome?.error === 'NONE' ? outcome.retried : null
  }

  async #work(prng: Prng): Promise<void> {
    const { ground } = this
    for (; !ground.isOver; await ground.run.sleep(againMs * prng.float())) {
      if (!ground.isDraining && prng.chance(0.1)) await ground.run.sleep(4 * retentionMs * prng.float())
      if (ground.isResting) continue
      const request = { groupId, topic, recordsMax: 10, waitMs: 400 }
      const taken = await ground.throughGateway('take', gateway => queuesOf(gateway).take(request))
      if (taken?.error === 'NONE') await Promise.all(taken.records.map(record => this.#handle(record, prng)))
    }
  }

  async #handle({ value, partition, offset, receipt }: TakenRecord, prng: Prng): Promise<void> {
    const { ground } = this
    const job = this.#jobs[Number(value?.toString())]
    if (job === undefined) return ground.run.broken('wrong job', `nobody added the record at ${partition}/${offset}`)
    job.place ??= { partition, offset }
    if (offset < this.#startOf(partition)) ground.count('kept jobs that ran from their letters')
    const type = ground.isDraining ? 'accept' : prng.pick(['accept', 'accept', 'accept', 'reject', 'release'] as const)
    job.sent.add(type)
    await ground.throughGateway(type, gateway => queuesOf(gateway).acknowledge(groupId, topic, [{ receipt, type }]))
  }

  async #watch(): Promise<void> {
    const { ground } = this
    for (; !ground.isOver; await ground.run.sleep(againMs / 4)) {
      for (const [value, { place, sent }] of this.#jobs.entries()) {
        if (place === null || sent.has('accept') || sent.has('reject')) continue
        if (place.offset < this.#startOf(place.partition))
          return ground.run.broken('unfinished job deleted', `job ${value} at ${JSON.stringify(place)}`)
      }
    }
  }

  async #drain(): Promise<void> {
    const { ground } = this
    for (; ; await ground.run.sleep(againMs)) {
      // In this order, because a job that is still dying has no letter to retry.
      if (this.#busy === 0 && (await this.#isEmpty()) && (await this.#retry()) === 0 && (await this.#isEmpty())) return
    }
  }

  async #isEmpty(): Promise<boolean> {
    const described = await this.ground.throughGateway('describe', gateway =>
      queuesOf(gateway).describe(groupId, topic),
    )
    return (
      described?.error === 'NONE' &&
      described.partitions.every(
        ({ counts: c }) => c !== null && c.ready + c.locked + c.delayed + c.deadLettersWaiting === 0,
      )
    )
  }

  #startOf(index: number): number {
    const { metadata } = this.ground.run
    const topicId = metadata?.byName.get(topic)
    return (topicId && metadata?.partition({ topicId, index })?.logStartOffset) || 0
  }

  #hasRecords(name: string): boolean {
    return this.ground.run.engines.some(engine =>
      engine.topicByName(name)?.partitions.some(one => one.highWatermark > one.logStartOffset),
    )
  }
}
