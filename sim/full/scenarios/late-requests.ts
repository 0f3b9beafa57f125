/**
 * A producer that keeps its epoch loses its way to a node with a request under way, and goes on elsewhere. The network
 * delivers that request seconds or minutes later. The rounds leave out the cases that docs/internals/relay.md names as
 * impossible to tell apart.
 */
import type { NodeId } from '../../../src/base/ids.ts'
import { transactionTopicName } from '../../../src/cluster/commands.ts'
import { partitionFor } from '../../../src/coordinator/state/topic-manager.ts'
import type { PartitionApi, Storage } from '../../../src/engine/api/storage.ts'
import { apis } from '../../../src/wire/api-keys.ts'
import { coordinatorMoved, type KafkaErrorName, kafkaErrorName, leaderMoved } from '../../../src/wire/kafka-errors.ts'
import type { ProducerIdentity } from '../../transactions/env.ts'
import { valueBatch } from '../../transactions/records.ts'
import { inputTopic, outputTopic, TransactionWorkload } from '../../transactions/workload.ts'
import { ConnectedClient } from '../connected-client.ts'
import { groupKeys, orNull, transactionKeys } from '../kafka-client.ts'
import type { NodesRun } from '../run.ts'
import { groundAt, KafkaServer } from '../transactions.ts'

const id = 'payments'
const timeoutMs = 900_000
const rounds = 5
const attemptsMax = 600
const hangMs = 15_000
const passing = new Set([
  ...coordinatorMoved,
  ...leaderMoved,
  'CONCURRENT_TRANSACTIONS',
  'NOT_ENOUGH_REPLICAS',
  'REQUEST_TIMED_OUT',
])

type Lost = 'end' | 'first add' | 'second add' | 'init' | 'offset commit'
type Fault = 'outage' | 'planned move' | 'hanging link'

export async function lateRequests(run: NodesRun): Promise<void> {
  for (const topic of [inputTopic, outputTopic]) await run.createTopic(topic, 1, {})
  if ((await run.complete(new LateRounds(run).play(), 3 * timeoutMs)) === null && !run.isBroken)
    run.broken('stuck client', 'the rounds do not end')
}

class LateRounds {
  readonly #run: NodesRun
  readonly #isNamed: boolean
  readonly #client: ConnectedClient
  readonly #server: KafkaServer
  readonly #all: TransactionWorkload
  readonly #sequences = new Map<string, number>()
  #who: ProducerIdentity = { transactionalId: id, self: { producerId: -1, producerEpoch: -1 }, version: 1 }
  #transaction = -1
  #offset = 0

  constructor(run: NodesRun) {
    this.#run = run
    this.#isNamed = run.prng.chance(0.5)
    this.#client = new ConnectedClient(run, this.#isNamed ? 'librdkafka' : null)
    this.#server = new KafkaServer(this.#client)
    const plan = { producers: 0, loops: 0, teams: 0, readers: 0, transactionsMax: 0, pauseMs: 0, segmentBytes: 0 }
    const ground = groundAt(run, this.#client, () => run.isBroken)
    this.#all = new TransactionWorkload(ground, { ...plan, partitions: 1, timeoutMs })
  }

  async play(): Promise<void> {
    const { prng, hasOneAddress } = this.#run
    this.#all.ids.add(id)
    await this.#init()
    await this.#commitOffset()
    for (let round = 0; round < rounds; round++) {
      const fault = prng.pick<Fault>(['outage', 'planned move', hasOneAddress ? 'hanging link' : 'planned move'])
      const losable: Lost[] = fault === 'hanging link' ? ['end'] : ['end', 'end', 'first add', 'second add']
      if (hasOneAddress && fault === 'outage') losable.push('init', 'init', 'offset commit', 'offset commit')
      await this.#round(prng.pick(losable), fault, round === 0 && prng.chance(0.3) ? 130_000 : prng.pick([1500, 5000]))
    }
    if (!(await this.#all.verify(30_000))) this.#run.broken('stuck', 'the transactions cannot be read')
  }

  async #round(lost: Lost, fault: Fault, lateMs: number): Promise<void> {
    const run = this.#run
    let heal = async () => {}
    // kafkajs is not refused by a coordinator that has come back in planned moves.
    const mayReturn = fault !== 'planned move' || this.#isNamed || run.hasOneAddress
    let victim = -1 as NodeId
    const loseIf = (now: Lost) => {
      if (now !== lost) return
      victim = this.#client.lastNodeId as NodeId
      heal = this.#cut(victim, fault, mayReturn)
    }
    // The request that is lost is never the first of its connection.
    await this.#state()
    loseIf('init')
    if (lost === 'init') await this.#init()
    if (lost === 'offset commit') await this.#commitOffset()
    loseIf('offset commit')
    if (lost === 'offset commit') for (const _ of [1, 2]) await this.#commitOffset()
    this.#transaction = this.#all.oracle.begins()
    loseIf('first add')
    await this.#write(inputTopic)
    loseIf('second add')
    await this.#write(outputTopic)
    loseIf('end')
    const wasCommit = run.prng.chance(0.5)
    await this.#end(wasCommit)

    const deliver = async () => {
      await heal()
      const { leader, leaderEpoch } = this.#stateLog
      await run.sleep(lateMs)
      if (!mayReturn && (leader === victim || this.#stateLog.leaderEpoch !== leaderEpoch)) this.#client.loseLate()
      await this.#client.deliverLate(run.prng.chance(0.5))
    }
    if (lost.endsWith('add')) {
      await deliver()
      if ((await this.#state()) === 'Ongoing') run.broken('opened late', `by the ${lost} after a ${fault}`)
    }
    this.#transaction = this.#all.oracle.begins()
    await this.#write(inputTopic)
    if (!lost.endsWith('add')) await deliver()
    const state = await this.#state()
    if (state !== 'Ongoing') run.broken('ended late', `a late ${lost} after a ${fault} leaves the state ${state}`)
    await this.#write(outputTopic)
    await this.#end(run.prng.chance(0.7))
    const position = await this.#all.position(id, 0)
    if (position !== null && position !== this.#offset) run.broken('offset went back', `${this.#offset} to ${position}`)
  }

  /** Cuts the client off from a node. Returns the function that ends the fault. */
  #cut(victim: NodeId, fault: Fault, mayReturn: boolean): () => Promise<void> {
    const run = this.#run
    const coordinator = this.#stateLog.leader
    run.count(`late requests: ${fault}`)
    if (fault === 'hanging link') {
      // The request reaches the node at once, and its envelope is late.
      if (coordinator !== victim) run.hang(victim, [coordinator], hangMs)
      const hanging = run.sleep(hangMs)
      void run.sleep(1000).then(() => (this.#client.unreachable = victim))
      return async () => {
        await hanging
        this.#client.unreachable = null
      }
    }
    this.#client.unreachable = victim
    const other = run.prng.pick(run.nodeIds.filter(nodeId => nodeId !== victim)) as NodeId
    // The move follows the request, so that the client does not learn of it first.
    const away = run.sleep(100).then(() => (fault === 'outage' ? run.part([victim]) : this.#moveTo(other)))
    const absent = run.sleep(fault === 'outage' ? 6000 : 0)
    return async () => {
      await Promise.all([away, absent])
      run.heal()
      if (mayReturn && run.prng.chance(0.5)) {
        run.count('coordinators moved back')
        await this.#moveTo(victim)
      }
      this.#client.unreachable = null
    }
  }

  get #stateLog(): PartitionApi {
    const partitions = this.#run.engines.flatMap(engine => stateLogAt(engine) ?? [])
    return partitions.reduce((a, b) => (b.leaderEpoch > a.leaderEpoch ? b : a))
  }

  /** Assigns the coordinator to a node, so that the balancer leaves it there. */
  async #moveTo(leader: NodeId): Promise<void> {
    const run = this.#run
    const replicas = [leader, ...run.nodeIds.filter(nodeId => nodeId !== leader)].slice(0, 3) as NodeId[]
    do {
      const engine = run.prng.pick(run.engines)
      const { topicId, index: partition } = stateLogAt(engine) as PartitionApi
      await engine.reassign(topicId, [{ partition, replicas }]).catch(() => {})
      await engine.electLeaders(topicId, [{ partition, leader }]).catch(() => {})
      await run.sleep(200)
    } while (this.#stateLog.leader !== leader || this.#stateLog.assignment[0] !== leader)
  }

  async #init(): Promise<void> {
    this.#sequences.clear()
    await this.#insist('InitProducerId', async () => {
      const { error, producerId, producerEpoch } = await this.#server.init(id, timeoutMs)
      this.#who = { ...this.#who, self: { producerId, producerEpoch } }
      return error
    })
  }

  async #write(topic: string): Promise<void> {
    const { oracle } = this.#all
    const value = `${id}:${this.#transaction}:${topic}`
    const sequence = this.#sequences.get(topic) ?? 0
    this.#sequences.set(topic, sequence + 1)
    await this.#insist('AddPartitionsToTxn', () => this.#server.add(this.#who, topic, 0))
    oracle.writes(this.#transaction, `${topic}-0`, value)
    const batch = valueBatch([value], this.#who.self, sequence, this.#run.scheduler.wallMs)
    await this.#insist('Produce', () => this.#server.produce(this.#who, topic, 0, batch))
    oracle.wrote(this.#transaction, value)
  }

  async #end(isCommit: boolean): Promise<void> {
    const { oracle } = this.#all
    if (isCommit) oracle.commits(this.#transaction)
    else oracle.over(this.#transaction)
    await this.#insist('EndTxn', async () => (await this.#server.end(this.#who, isCommit)).error)
    if (isCommit) oracle.committed(this.#transaction)
  }

  #commitOffset(): Promise<void> {
    const partitions = [{ partitionIndex: 0, committedOffset: ++this.#offset, committedMetadata: null }]
    const request = {
      groupId: id,
      memberId: '',
      generationIdOrMemberEpoch: -1,
      topics: [{ name: inputTopic, partitions }],
    }
    return this.#insist('OffsetCommit', async () => {
      const { topics } = await this.#client.coordinator(groupKeys, id, apis.offsetCommit, 8, request)
      return kafkaErrorName(topics[0]?.partitions[0]?.errorCode ?? -1)
    })
  }

  async #state(): Promise<string> {
    let state = ''
    await this.#insist('DescribeTransactions', async () => {
      const request = { transactionalIds: [id] }
      const response = await this.#client.coordinator(transactionKeys, id, apis.describeTransactions, 0, request)
      state = response.transactionStates[0]?.transactionState ?? ''
      return kafkaErrorName(response.transactionStates[0]?.errorCode ?? -1)
    })
    return state
  }

  /** Retries as clients do. The request must succeed in the end. */
  async #insist(what: string, request: () => Promise<KafkaErrorName>): Promise<void> {
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const error = await orNull(request())
      if (error === 'NONE') return
      if (error !== null && !passing.has(error)) return this.#run.broken('unjustified refusal', `${what}: ${error}`)
      await this.#run.sleep(50)
    }
    this.#run.broken('stuck client', `${what} does not succeed`)
  }
}

function stateLogAt(storage: Storage): PartitionApi | undefined {
  const partitions = storage.topicByName(transactionTopicName)?.partitions
  return partitions?.[partitionFor(id, partitions.length)]
}
