/**
 * Transactional producers, and consume-transform-produce loops. They behave like real clients: they retry requests that
 * may have been lost, abort after errors, and are replaced by a new producer with the same transactional id when they
 * die. Their requests may arrive after that, or twice.
 */

import type { Prng } from '../../src/base/prng.ts'
import type { KafkaErrorName } from '../../src/wire/kafka-errors.ts'
import type { Consumer, Member, ProducerIdentity, ProducerIdResponse, Server } from './env.ts'
import type { Source } from './oracle.ts'
import { type Producer, valueBatch } from './records.ts'
import { inputTopic, outputTopic, type TransactionWorkload } from './workload.ts'

const attemptsMax = 60

/** Retriable outcomes: the result is unknown or not yet decided. */
const passing: ReadonlySet<KafkaErrorName | 'no answer'> = new Set([
  'no answer',
  'CONCURRENT_TRANSACTIONS',
  'COORDINATOR_LOAD_IN_PROGRESS',
  'COORDINATOR_NOT_AVAILABLE',
  'KAFKA_STORAGE_ERROR',
  'NOT_COORDINATOR',
  'NOT_ENOUGH_REPLICAS',
  'NOT_LEADER_OR_FOLLOWER',
  'REQUEST_TIMED_OUT',
  'UNKNOWN_SERVER_ERROR',
])

type Request = (server: Server) => Promise<KafkaErrorName>

const none: Member = { memberId: '', generation: -1 }

class TransactionalProducer {
  readonly #all: TransactionWorkload
  readonly #prng: Prng
  readonly #id: string
  /**
   * The transaction version. With 2, a write adds its partition to the transaction, and each transaction has its own
   * epoch (KIP-890).
   */
  readonly #version: 1 | 2
  #self: Producer | null = null
  readonly #sequences = new Map<string, number>()
  readonly #added = new Set<string>()
  #transaction = -1
  #values = 0
  /** Requests of earlier transactions that are still in flight. */
  readonly #late: Request[] = []

  constructor(all: TransactionWorkload, prng: Prng, id: string) {
    this.#all = all
    this.#prng = prng
    this.#id = id
    this.#version = prng.chance(0.7) ? 2 : 1
    all.ids.add(id)
  }

  /**
   * Initializes the producer if needed, which fences earlier producers with this id. Returns false if that fails for
   * now.
   */
  async ready(): Promise<boolean> {
    this.#self ??= await this.#init()
    return this.#self !== null
  }

  begin(): void {
    this.#transaction = this.#all.oracle.begins()
    this.#added.clear()
    this.#all.lastCommitted.delete(this.#id)
    this.#all.ground.count('transactions begun')
  }

  async #init(): Promise<Producer | null> {
    let self: Producer | null = null
    const error = await this.#insist('init', async server => {
      const answer = await server.init(this.#id, this.#all.plan.timeoutMs)
      if (answer.error === 'NONE') self = identityOf(answer)
      return answer.error
    })
    this.#sequences.clear()
    this.#all.lastCommitted.delete(this.#id)
    if (error !== 'NONE' && !passing.has(error))
      this.#all.ground.broken('unjustified refusal', `init of ${this.#id}: ${error}`)
    return self
  }

  /** Writes `count` values in one batch. Returns false if the transaction must be abandoned. */
  async write(topic: string, partition: number, count: number, source: Source | null = null): Promise<boolean> {
    const { ground, oracle } = this.#all
    const who = this.#who()
    const key = `${topic}-${partition}`
    if (!(await this.#add(topic, partition))) return false
    const values = Array.from({ length: count }, () => `${this.#id}:${this.#transaction}:${++this.#values}`)
    for (const value of values) oracle.writes(this.#transaction, key, value, source)
    const sequence = this.#sequences.get(key) ?? 0
    this.#sequences.set(key, sequence + count)
    const bytes = valueBatch(values, who.self, sequence, ground.wallMs)
    const send: Request = server => server.produce(who, topic, partition, bytes)
    this.#keepForLater(send)
    const error = await this.#insist('produce', send)
    // The producer sends a batch only after the one before was acknowledged, so there is never a gap.
    if (error === 'OUT_OF_ORDER_SEQUENCE_NUMBER')
      ground.broken('unjustified refusal', `sequence ${sequence} of ${this.#id} in ${key}: ${error}`)
    if (error !== 'NONE') return false
    if (who.version === 1) this.#keepForLater(send, true)
    for (const value of values) oracle.wrote(this.#transaction, value)
    return true
  }

  /** Commits a group's offset as part of the transaction. */
  async take(consumer: Consumer, offset: number): Promise<boolean> {
    const who = this.#who()
    const { group } = consumer
    if (who.version === 1 && (await this.#insist('add offsets', server => server.addOffsets(who, group))) !== 'NONE') {
      return false
    }
    const stage: Request = server => server.stage(who, consumer, offset)
    this.#keepForLater(stage)
    return (await this.#insist('stage offsets', stage)) === 'NONE'
  }

  async end(isCommit: boolean): Promise<boolean> {
    const { oracle, ground } = this.#all
    const transaction = this.#transaction
    const who = this.#who()
    if (isCommit) oracle.commits(transaction)
    else oracle.over(transaction)
    let next: Producer | null = null
    const ask: Request = async server => {
      const answer = await server.end(who, isCommit)
      if (answer.error === 'NONE') next = identityOf(answer)
      return answer.error
    }
    const error = await this.#insist(isCommit ? 'commit' : 'abort', ask)
    if (error !== 'NONE') return this.giveUp()
    ground.count(isCommit ? 'transactions committed' : 'transactions aborted')
    if (isCommit) {
      oracle.committed(transaction)
      this.#all.lastCommitted.set(this.#id, transaction)
    }
    this.#keepForLater(async server => (await server.end(who, isCommit)).error)
    if (this.#version === 2) {
      this.#self = next
      this.#sequences.clear()
    }
    return true
  }

  /** Abandons the transaction as if the producer had died. A new producer with the same id takes over. */
  giveUp(): false {
    this.#all.oracle.over(this.#transaction)
    this.#all.ground.count('transactions given up')
    this.#self = null
    return false
  }

  /** Starts a write without waiting for it, so that the producer dies with a request in flight. */
  async dieWriting(topic: string, partition: number): Promise<void> {
    const writing = this.write(topic, partition, 1)
    await this.#all.ground.sleep(this.#prng.float() * 2)
    this.giveUp()
    await writing
  }

  /** Aborts with a request in flight, as clients do that abandon what they have sent, and then reinitializes. */
  async abortWriting(topic: string, partition: number): Promise<void> {
    const writing = this.write(topic, partition, 1)
    await this.#all.ground.sleep(this.#prng.float() * 4)
    await this.end(false)
    this.giveUp()
    await writing
  }

  async #add(topic: string, partition: number): Promise<boolean> {
    const key = `${topic}-${partition}`
    if (this.#version === 2 || this.#added.has(key)) return true
    this.#added.add(key)
    const who = this.#who()
    return (await this.#insist('add partition', server => server.add(who, topic, partition))) === 'NONE'
  }

  #who(): ProducerIdentity {
    return { transactionalId: this.#id, self: this.#self as Producer, version: this.#version }
  }

  /**
   * Retries a request until its outcome is known, up to `attemptsMax` times. Late requests of earlier transactions are
   * sent in between.
   */
  async #insist(what: string, request: Request): Promise<KafkaErrorName | 'no answer'> {
    const { ground } = this.#all
    let error: KafkaErrorName | 'no answer' = 'no answer'
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      this.#sendLate()
      error = (await ground.ask(`${what} of ${this.#id}`, request)) ?? 'no answer'
      ground.count(`${what}: ${error}`)
      if (!passing.has(error)) return error
      await ground.sleep(10 + 40 * this.#prng.float())
    }
    return error
  }

  /**
   * Sometimes keeps a request to resend it late, if that is harmless. With version 2 it always is, because each
   * transaction has its own epoch. With version 1, only a copy of a stored batch is.
   */
  #keepForLater(request: Request, isHarmless = this.#version === 2): void {
    if (isHarmless && this.#prng.chance(0.2) && this.#late.length < 5) this.#late.push(request)
  }

  #sendLate(): void {
    if (this.#late.length === 0 || !this.#prng.chance(0.2)) return
    const [request] = this.#late.splice(this.#prng.between(0, this.#late.length), 1)
    this.#all.ground.count('requests that came late')
    void this.#all.ground.ask(`late request of ${this.#id}`, request as Request)
  }
}

/** Writes transactions to the input topic. */
async function transactionalProducer(all: TransactionWorkload, prng: Prng, id: string): Promise<void> {
  const producer = new TransactionalProducer(all, prng, id)
  const partition = () => prng.between(0, all.plan.partitions)
  while (!all.ground.isStopping && all.transactionsLeft > 0) {
    await all.ground.sleep(2 * all.plan.pauseMs * prng.float())
    if (!(await producer.ready())) continue
    producer.begin()
    all.transactionsLeft--
    let isSound = true
    for (let batches = prng.between(1, 6); isSound && batches > 0; batches--) {
      isSound = await producer.write(inputTopic, partition(), prng.between(1, 4))
      if (prng.chance(0.2)) await all.ground.sleep(2 * all.plan.pauseMs * prng.float())
    }
    if (!isSound) producer.giveUp()
    else if (prng.chance(0.08)) await producer.dieWriting(inputTopic, partition())
    else if (prng.chance(0.1)) await producer.abortWriting(inputTopic, partition())
    else await producer.end(prng.chance(0.75))
  }
}

/**
 * Consumes a partition of the input topic. Each transaction writes one output record for each input record, and commits
 * the consumer's offset.
 */
async function transformingLoop(all: TransactionWorkload, prng: Prng, index: number): Promise<void> {
  const group = `loop-${index}`
  const partition = index % all.plan.partitions
  all.groups.set(group, partition)
  const producer = new TransactionalProducer(all, prng, group)
  while (!all.ground.isStopping) {
    await all.ground.sleep(2 * all.plan.pauseMs * prng.float())
    // Fences the previous producer first, because that one may still commit.
    if (!(await producer.ready())) continue
    const commit = await transformSome(all, prng, producer, { group, partition, member: none })
    await commit?.()
  }
}

/**
 * Like `transformingLoop`, but run by successive members of a group. A member does not fence its predecessor, which may
 * be about to commit. The new member must therefore wait for pending transactional offsets, and the old one must no
 * longer be able to add any (KIP-447).
 */
async function team(all: TransactionWorkload, prng: Prng, index: number): Promise<void> {
  const group = `team-${index}`
  const partition = (index + 1) % all.plan.partitions
  all.groups.set(group, partition)
  for (let turn = 0; !all.ground.isStopping; turn++) {
    const producer = new TransactionalProducer(all, prng, `${group}-${turn % 3}`)
    const member = (await producer.ready()) ? await join(all, prng, group) : null
    for (let rounds = prng.between(1, 8); member !== null && rounds > 0; rounds--) {
      await all.ground.sleep(2 * all.plan.pauseMs * prng.float())
      const commit = await transformSome(all, prng, producer, { group, partition, member })
      if (rounds > 1) await commit?.()
      // The last commit is delayed, so that it overlaps with the next member's start.
      else if (commit !== null) void all.during(() => later(all, prng.pick([1, 100, 400]) * prng.float(), commit))
    }
    await all.ground.sleep(2 * all.plan.pauseMs * prng.float())
  }
}

async function later(all: TransactionWorkload, delayMs: number, commit: () => Promise<void>): Promise<void> {
  await all.ground.sleep(delayMs)
  await commit()
}

/** Joins as a new member that gets all of the group's partitions. Returns null if the join fails. */
async function join(all: TransactionWorkload, prng: Prng, group: string): Promise<Member | null> {
  const answer = await all.ground.ask(`join of ${group}`, server => server.join(group, prng.pick([100, 3000])))
  all.ground.count(`team member: ${answer?.error ?? 'no answer'}`)
  return answer?.error === 'NONE' ? { memberId: answer.memberId, generation: answer.generation } : null
}

/**
 * Transforms some records in a new transaction, and returns a function that ends it. Returns null if the transaction
 * was abandoned or there was nothing to read.
 */
async function transformSome(
  all: TransactionWorkload,
  prng: Prng,
  producer: TransactionalProducer,
  consumer: Consumer,
): Promise<(() => Promise<void>) | null> {
  const { group, partition } = consumer
  const from = await all.position(group, partition)
  const some = from === null ? null : await all.read(inputTopic, partition, from, prng.pick([1, 500, 5000]))
  if (from === null || some === null || some.next === from || !(await producer.ready())) return null
  producer.begin()
  for (const { offset } of some.found) {
    const source = { group, partition: `${inputTopic}-${partition}`, offset }
    const isWritten = await producer.write(outputTopic, prng.between(0, all.plan.partitions), 1, source)
    if (!isWritten || prng.chance(0.02)) {
      producer.giveUp()
      return null
    }
  }
  return async () => {
    if (await producer.take(consumer, some.next)) await producer.end(prng.chance(0.85))
    else producer.giveUp()
  }
}

function identityOf({ producerId, producerEpoch }: ProducerIdResponse): Producer {
  return { producerId, producerEpoch }
}

/** Starts all transactional clients. */
export function startClients(all: TransactionWorkload, spawn: (client: (prng: Prng) => Promise<void>) => void): void {
  const { producers, loops, teams, readers } = all.plan
  for (let i = 0; i < producers; i++) {
    spawn(prng => all.during(() => transactionalProducer(all, prng, `producer-${i}`)))
  }
  for (let i = 0; i < loops; i++) spawn(prng => all.during(() => transformingLoop(all, prng, i)))
  for (let i = 0; i < teams; i++) spawn(prng => all.during(() => team(all, prng, i)))
  for (let i = 0; i < readers; i++) spawn(prng => all.reader(prng))
}
