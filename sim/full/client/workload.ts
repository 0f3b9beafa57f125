/**
 * The programs that use `tidelog/kafka` in a run, and their topics. After the faults they must catch up within a time
 * limit. Then they close, and the oracles compare what they saw with the logs.
 */
import { apis } from '../../../src/wire/api-keys.ts'
import { startClients } from '../../transactions/clients.ts'
import { inputTopic, outputTopic, TransactionWorkload } from '../../transactions/workload.ts'
import { CompactedTopic, compactedTopic } from '../compacted-topic.ts'
import { KafkaClient } from '../kafka-client.ts'
import { topicName } from '../run.ts'
import { groundAt } from '../transactions.ts'
import { deadLetterTopic, Group, lateTopic } from './group.ts'
import { partitionName } from './logs.ts'
import { ClientProcess } from './process.ts'
import { checkProduced, type Sent } from './produce-oracle.ts'
import { type Kind, Producer, refusingConfigs } from './producer.ts'
import { closeMs, healedLimitMs, Programs } from './programs.ts'
import { Reader } from './reader.ts'
import { wideTopic, writeWideTopic } from './wide-topic.ts'

export const transactionTimeoutMs = 4000

export class Workload extends Programs {
  readonly busyApis = [
    apis.produce,
    apis.produce,
    apis.offsetCommit,
    this.run.plan.wishes.groupProtocols === undefined ? apis.joinGroup : apis.consumerGroupHeartbeat,
    apis.fetch,
  ]
  readonly producers: Producer[] = []
  readonly groups: Group[] = []
  readonly #topics = [topicName]
  readonly #sent: Sent[] = []
  #reader: Reader | null = null
  #transactions: TransactionWorkload | null = null
  #table: CompactedTopic | null = null
  #producersStarted = 0
  #isStopping = false

  get processes(): ClientProcess[] {
    const programs = [...this.producers, ...this.groups.flatMap(({ members }) => members), this.#reader]
    return programs.flatMap(program => (program === null || program.process.state === 'ended' ? [] : [program.process]))
  }

  async begin(): Promise<void> {
    const { run, network } = this
    const { prng } = run
    const { hasTransactions = false, hasTable = false, hasWideTopic = false } = run.plan.wishes
    await run.createTopic(topicName, run.partitions, {
      ...refusingConfigs,
      'min.insync.replicas': String(prng.pick([1, 2])),
      'tidelog.segment.records': String(prng.pick([60, 1_000_000])),
      'tidelog.segment.writer': prng.pick(['sticky', 'sticky', 'rotate']),
    })
    // With 3, dead letters wait while any node is down, and commits do not.
    await run.createTopic(deadLetterTopic, 1, { 'min.insync.replicas': String(prng.pick([2, 3])) })
    if (hasTransactions) await this.#beginTransactions()
    if (hasTable) {
      this.#table = new CompactedTopic(run)
      this.#topics.push(compactedTopic)
      await this.#table.begin()
    }
    if (hasWideTopic) await this.#beginWideTopic()
    if (run.isBroken) return
    for (let slot = prng.between(1, 3); slot > 0; slot--) this.#startProducer(slot - 1)
    await run.pass(1000 * prng.float())
    for (let i = hasWideTopic ? 1 : prng.between(1, 3); i > 0; i--)
      this.groups.push(new Group(network, `group-${i}`, this.#topics, this.#sent))
    this.#reader = new Reader(network, this.#topics, this.#sent)
  }

  /** Replaces the programs whose processes have ended, as a supervisor does. */
  restart(): void {
    for (const [slot, { process }] of this.producers.entries()) if (process.state === 'ended') this.#startProducer(slot)
    for (const group of this.groups) group.restartMembers()
  }

  async finish(): Promise<void> {
    const { run, groups } = this
    const reader = this.#reader as Reader
    for (const group of groups) group.hasSlowHandlers = false
    await this.#mustProduce()
    await this.mustEnd('producers close', Promise.all(this.producers.map(producer => producer.close(closeMs))))
    this.#isStopping = true
    await this.#endTransactions()
    await this.#table?.finish()
    if (groups.some(({ hasPattern }) => hasPattern)) await this.#addLateTopic()
    // Requests that the producers have given up may still be executed.
    await run.pass(2000)
    const logs = await this.read(this.#topics)
    const withLate = groups.some(({ hasPattern }) => hasPattern)
      ? new Map([...logs, ...(await this.read([lateTopic]))])
      : logs
    const logsOf = ({ hasPattern }: Group) => (hasPattern ? withLate : logs)
    if (run.isBroken) return
    checkProduced(topicName, this.#sent, logs, (kind, text) => run.broken(kind, text))
    for (const group of groups) {
      await this.mustCatchUp('stuck group', () => {
        group.restartMembers()
        const why = group.oracle.whyBehind(logsOf(group))
        return why && `${group.name}: ${why}; ${JSON.stringify(group.members.map(({ consumer }) => consumer.status))}`
      })
    }
    await this.mustCatchUp('stuck reader', () => reader.whyBehind(logs))
    if (run.isBroken) return
    const members = groups.flatMap(group => group.members).filter(({ process }) => process.state === 'running')
    await this.mustEnd(
      'consumers close',
      Promise.all([reader.close(closeMs), ...members.map(one => one.stop(closeMs))]),
    )
    const deadLetters = [...(await this.read([deadLetterTopic])).values()].flat()
    if (run.isBroken) return
    for (const group of groups) group.oracle.check(logsOf(group), new Set(deadLetters.map(({ value }) => value)))
    reader.check(logs)
  }

  #startProducer(slot: number): void {
    const refused: Kind[] = ['huge', 'future']
    // A record that waits for a retry makes the ones behind it run again after a stop.
    const kinds: Kind[] = this.run.plan.wishes.isCalm ? refused : [...refused, 'flaky', 'flaky', 'poison', 'invalid']
    this.producers[slot] = new Producer(this.network, `producer-${++this.#producersStarted}`, this.#sent, kinds)
  }

  async #beginWideTopic(): Promise<void> {
    const partitions = this.run.prng.between(300, 400)
    this.#topics.push(wideTopic)
    await this.run.createTopic(wideTopic, partitions, {})
    await this.mustEnd('the backlog is written', writeWideTopic(this.network, partitions))
  }

  /** Its records are owed to each group with a pattern, once that is ready. */
  async #addLateTopic(): Promise<void> {
    const { run, groups } = this
    await this.mustCatchUp('stuck group', () => {
      for (const group of groups) group.restartMembers()
      const waiting = groups.flatMap(({ members }) => members).find(({ isReady }) => !isReady)
      return waiting === undefined ? null : `${waiting.process.name} is not ready`
    })
    for (const { oracle } of groups) oracle.partitionAdded(partitionName({ topic: lateTopic, partition: 0 }))
    await run.createTopic(lateTopic, 1, {})
    const process = new ClientProcess(this.network, 'latecomer', {})
    const writing = process.kafka.topic(lateTopic, { codec: 'string' }).produce({ value: 'late' })
    await this.mustEnd(
      'the late topic is written',
      writing.then(() => process.close(closeMs)),
    )
  }

  async #beginTransactions(): Promise<void> {
    const { run } = this
    const ground = groundAt(run, new KafkaClient(run), () => this.#isStopping || run.isBroken)
    const clients = { producers: 2, loops: 0, teams: 0, readers: 0, transactionsMax: 100, pauseMs: 200 }
    this.#transactions = new TransactionWorkload(ground, {
      ...clients,
      partitions: 1,
      timeoutMs: transactionTimeoutMs,
      segmentBytes: 1 << 20,
    })
    this.#topics.push(inputTopic)
    for (const topic of [inputTopic, outputTopic]) await run.createTopic(topic, 1, {})
    startClients(this.#transactions, client => run.spawn(client))
  }

  async #endTransactions(): Promise<void> {
    const transactions = this.#transactions
    if (transactions === null) return
    await this.run.until(() => !transactions.isBusy, healedLimitMs)
    await this.mustEnd('transactions end', transactions.verify(healedLimitMs))
  }

  /** Each producer must get a new record confirmed in each partition, also in an added one. */
  async #mustProduce(): Promise<void> {
    const { run } = this
    const sinceMs = run.scheduler.nowMs
    const partitions = [...(run.metadata?.topicNamed(topicName)?.partitions.keys() ?? [])]
    await this.mustCatchUp('stuck producer', () => {
      this.restart()
      for (const { process, confirmedCallsMs } of this.producers) {
        const stuck = partitions.filter(partition => (confirmedCallsMs.get(partition) ?? -1) < sinceMs)
        if (stuck.length > 0) return `${process.name} stores nothing in partitions ${stuck}`
      }
      return null
    })
  }
}
