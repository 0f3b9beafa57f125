/** A queue with its producers, workers and operator. At the end it must drain, and every job in the log must have been accepted. */
import type { Offset } from '../../../src/base/ids.ts'
import { addressOf } from '../../../src/broker/queues/dead-letters.ts'
import { brokerConfigs } from '../../../src/config/configs.ts'
import { offsetsTopicName } from '../../../src/config/topic-names.ts'
import { setGroupConfigs } from '../../../src/engine/api/group-configs.ts'
import { queuesOf } from '../../../src/services/queues/service.ts'
import type { KafkaRecord } from '../../../src/wire/records.ts'
import { type Feature, startLimitMs } from '../cluster.ts'
import type { NodesRun } from '../run.ts'
import { groupId, jobsTopic, lettersTopic, QueueContext, type QueuePlan } from './context.ts'
import { type Action, createJobsTopic, retryLetters, retryUntilConfirmed } from './operator.ts'
import { type Letter, nameOf, type Stored } from './oracle.ts'
import { addJobs, addJobsInTransactions } from './producers.ts'
import { consumeShare, work, workWithSharedSyncs } from './workers.ts'

/** Longer than the 30 s for which a failed retry may keep dead letters locked. */
const drainLimitMs = 45_000
const checkMs = 500

export class Jobs implements Feature {
  readonly ground: QueueContext
  readonly #actions: readonly Action[]
  #adding = 0
  #log: readonly Stored[] = []
  #letters: readonly Letter[] = []

  constructor(run: NodesRun, plan: QueuePlan, actions: readonly Action[]) {
    this.ground = new QueueContext(run, plan)
    this.#actions = actions
  }

  async begin(): Promise<void> {
    const { ground } = this
    const { run, plan } = ground
    await run.createTopic(lettersTopic, run.prng.between(1, 3), { 'errors.deadletterqueue.group.enable': 'true' })
    if ((await run.complete(this.#configure(), startLimitMs)) === null) {
      return run.broken('no start', 'the queue cannot be set up')
    }
    const isKnown = () => run.engines.every(({ node }) => node.metadata.applied === run.metadata?.applied)
    await run.until(isKnown, startLimitMs)
    const adders = [addJobs, ...(plan.hasTransactions ? [addJobsInTransactions] : [])]
    const operate: Action = async (_ground, prng) => {
      for (await run.sleep(1500); !ground.isDraining; await run.sleep(3000 * prng.float()))
        await prng.pick(this.#actions)(ground, prng)
    }
    for (const client of [...adders, ...(this.#actions.length > 0 ? [operate] : [])]) {
      this.#adding++
      run.spawn(prng => client(ground, prng).finally(() => this.#adding--))
    }
    for (let i = 0; i < (plan.sharingWorkers ?? 0); i++) run.spawn(prng => workWithSharedSyncs(ground, prng, `w${i}`))
    if (plan.sharingWorkers !== undefined) return
    for (let i = 0; i < 3; i++) run.spawn(prng => work(ground, prng))
    run.spawn(prng => consumeShare(ground, prng, 'consumer'))
  }

  async finish(): Promise<void> {
    const { ground } = this
    const { run, oracle } = ground
    ground.isDraining = true
    if (!(await run.until(() => this.#adding === 0, drainLimitMs)) && !run.isBroken)
      run.broken('no answer', 'a producer or the operator does not come to rest')
    const left = (await run.complete(this.#drain(), 2 * drainLimitMs))?.value
    ground.isOver = true
    if (run.isBroken) return
    if (left?.kind !== 'stuck queue')
      for (const { kind, text } of oracle.violations(this.#log, this.#letters)) run.broken(kind, text)
    if (left !== null) run.broken(left?.kind ?? 'stuck queue', left?.text ?? 'a request waits for ever')
    ground.count('finished jobs repeated after shared syncs', oracle.lostAcceptances().flat().length)
    ground.count('dead letters', this.#letters.length)
    if (run.engines[0]?.topicByName(jobsTopic)?.partitions.some(one => one.logStartOffset > 0))
      ground.count('runs with deleted jobs')
    const offsets = run.engines[0]?.topicByName(offsetsTopicName)?.partitions[0]
    if ((offsets?.logStartOffset ?? 0) > 0) ground.count('runs with a rewrite')
  }

  async #configure(): Promise<void> {
    const { ground } = this
    const { isOrdered, keyConcurrency, deliveryLimit, lockMs, locksMax, backoffMs } = ground.plan
    await createJobsTopic(ground)
    const values = {
      'share.auto.offset.reset': 'earliest',
      'share.isolation.level': 'read_committed',
      'share.delivery.count.limit': deliveryLimit,
      'share.record.lock.duration.ms': lockMs,
      'share.partition.max.record.locks': locksMax,
      'tidelog.share.retry.backoff.ms': backoffMs,
      'tidelog.share.retry.backoff.max.ms': 3 * backoffMs + 1,
      'tidelog.share.order': isOrdered ? 'key' : 'none',
      'tidelog.share.key.concurrency': keyConcurrency,
      'errors.deadletterqueue.topic.name': lettersTopic,
      'errors.deadletterqueue.copy.record.enable': true,
    }
    const configs = brokerConfigs({})
    await retryUntilConfirmed(
      ground,
      async storage => (await setGroupConfigs({ storage, configs }, groupId, values)) === null,
    )
  }

  /**
   * Retries dead letters until every job is accepted, and then resolves to null. On timeout, resolves to the remaining
   * problem.
   */
  async #drain(): Promise<{ readonly kind: string; readonly text: string } | null> {
    const { ground } = this
    const untilMs = ground.nowMs + drainLimitMs
    for (let problem = { kind: 'stuck queue', text: '' }; ; await ground.run.sleep(checkMs)) {
      const retried = await retryLetters(ground)
      const backlog = await this.#backlog()
      if (backlog === null && retried === 0 && (await this.#readTopics())) {
        const [lost] = ground.oracle.unaccepted(this.#log)
        if (lost === undefined) return null
        problem = { kind: 'job vanished', text: `${nameOf(lost)} was not accepted, and the queue is empty` }
      } else if (backlog !== 'no response' && retried !== null) {
        problem = { kind: 'stuck queue', text: backlog ?? `${retried} jobs were retried, or a topic cannot be read` }
      }
      if (ground.nowMs > untilMs) return problem
    }
  }

  /** Describes the remaining backlog. Returns null if the queue reports that it is empty. */
  async #backlog(): Promise<string | null> {
    const described = await this.ground.throughGateway('describe', gateway =>
      queuesOf(gateway).describe(groupId, jobsTopic),
    )
    if (described === null) return 'no response'
    if (described.error !== 'NONE') return described.message
    const expired = described.partitions.find(({ counts }) => (counts?.expired ?? 0) > 0)
    if (expired !== undefined && 'tidelog.retention.share.groups' in this.ground.plan.topicConfigs)
      this.ground.run.broken('kept job expired', JSON.stringify(expired))
    const busy = described.partitions.find(
      ({ counts: c }) => c === null || c.ready + c.locked + c.delayed + c.blocked + c.deadLettersWaiting > 0,
    )
    return busy === undefined ? null : JSON.stringify(busy)
  }

  async #readTopics(): Promise<boolean> {
    const { ground } = this
    const jobs = await this.#read(jobsTopic)
    const letters = await this.#read(lettersTopic)
    if (jobs === null || letters === null) return false
    this.#log = jobs.flatMap((records, partition) => records.map(record => ground.stored(partition, record)))
    this.#letters = letters.flat().flatMap(letter => {
      const address = addressOf(letter)
      const serial = letter.value === null ? null : Number(letter.value.toString())
      return address === null ? [] : { ...address, serial, writtenMs: ground.fromWallMs(letter.timestampMs) }
    })
    return true
  }

  /** The committed records of each partition. Null if a read fails, or a transaction is open. */
  #read(topic: string): Promise<KafkaRecord[][] | null> {
    return this.ground.atAnyNode('read', async (broker, { engine }) => {
      const all: KafkaRecord[][] = []
      for (const { index: partition, logStartOffset } of engine?.topicByName(topic)?.partitions ?? []) {
        const records: KafkaRecord[] = []
        for (let from: Offset = logStartOffset, end = Number.POSITIVE_INFINITY; from < end; ) {
          const read = await broker.ownGateway('User:simulated').read({ topic, partition, from, isCommitted: true })
          if (read.error !== 'NONE' || (read.next <= from && from < read.highWatermark)) return null
          records.push(...read.records.map(one => ({ ...one, value: one.value && Buffer.from(one.value) })))
          from = read.next
          end = read.highWatermark
        }
        all.push(records)
      }
      return all.length === 0 ? null : all
    })
  }
}
