/**
 * Clients send bursts of produces, commits and lookups on one connection, without waiting for responses. Each client is
 * the only writer of its partition and group, so it knows which results a lookup may have.
 */
import type { Prng } from '../../../src/base/prng.ts'
import { type Api, apis } from '../../../src/wire/api-keys.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import type { Body, Draft } from '../../../src/wire/messages/schema.ts'
import { anyFault, partitionNetwork } from '../faults.ts'
import { KafkaClient, noAnswer, orNull } from '../kafka-client.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { moveLeaders } from './forwarding.ts'

const topic = 'looked-up'
const partitions = 3
const lookups = ['latest offset', 'end of epoch', 'committed offset'] as const

interface Step {
  readonly kind: 'produce' | 'commit' | (typeof lookups)[number]
  /** The offset of a batch, the offset that a commit stores, or a lookup's result. Null after an error. */
  offset: number | null
}

const pipelined: NodesScenario = {
  name: 'nodes-pipelined-lookups',
  title: "a lookup sees its connection's earlier changes and none of its later ones, and no replaced leader serves it",
  isUnhurried: true,
  hasOwnClients: true,
  fiveShare: 0.2,
  run: async run => {
    await run.createTopic(topic, partitions, {})
    let isOver = false
    const sending = Array.from({ length: partitions }, async (_, partition) => {
      const client = new PipeliningClient(run, partition)
      while (!isOver && !run.isBroken) await client.sendBurst()
    })
    for (let left = run.prng.between(4, 8); left > 0 && !run.isBroken; left--) {
      await run.pass(1000 * run.prng.float())
      await run.prng.pick([anyFault, partitionNetwork, partitionNetwork, moveLeaders])(run)
    }
    isOver = true
    if ((await run.complete(Promise.all(sending), 30_000)) === null && !run.isBroken)
      run.broken('stuck client', 'a burst does not end')
  },
}

export const pipelinedLookupScenarios: readonly NodesScenario[] = [
  pipelined,
  {
    ...pipelined,
    name: 'nodes-pipelined-one-address',
    title: 'lookups keep their place among the changes of their connection, also when a node forwards them',
    hasOneAddress: true,
  },
]

class PipeliningClient extends KafkaClient {
  readonly #run: NodesRun
  readonly #prng: Prng
  readonly #partition: number
  readonly #groupId: string
  /** The offset after the latest acknowledged batch. */
  #end = 0
  /** The latest acknowledged commit. Each commit stores a higher offset than the one before. */
  #committed = -1
  /** Commits without an acknowledgement, which may take effect at any time. */
  readonly #inDoubt = new Set<number>()
  #commits = 0

  constructor(run: NodesRun, partition: number) {
    super(run)
    this.#run = run
    this.#prng = run.prng.fork()
    this.#partition = partition
    this.#groupId = `group-${partition}`
  }

  async sendBurst(): Promise<void> {
    const run = this.#run
    const prng = this.#prng
    await run.sleep(100 * prng.float())
    const changeShare = prng.pick([0, 0, 0.2, 0.5])
    // A burst for the partition waits long at a partitioned node, so some leave it out and reach more nodes meanwhile.
    const isForGroup = prng.chance(0.5)
    const steps = Array.from({ length: prng.pick([2, 6, 40]) }, (): Step => {
      const isChange = prng.chance(changeShare)
      if (isForGroup) return { kind: isChange ? 'commit' : 'committed offset', offset: null }
      return { kind: prng.pick(isChange ? ['produce', 'commit'] : lookups), offset: null }
    })
    const nodeId = this.anyNode()
    await orNull(this.call(nodeId, apis.findCoordinator, 4, { keyType: 0, coordinatorKeys: [this.#groupId] }))
    // The client has the metadata of the node that it asks, which may be outdated.
    const epoch = this.#epochAt(nodeId)
    const newestEpoch = this.#epochAt(...run.nodeIds)
    if (epoch < newestEpoch) run.count('bursts with an old leader epoch')
    const commitsBefore = this.#commits
    const closing = new AbortController()
    const sent = this.visit(nodeId, 'burst', async (broker, incarnation) => {
      const connection = { ...incarnation.connection, signal: closing.signal }
      const ask = <A extends Api>(api: A, version: number, body: Draft<A['request']>) =>
        this.exchange(broker, connection, api, version, body)
      const sending: Promise<unknown>[] = []
      for (const step of steps) {
        if (prng.chance(0.2)) await run.sleep(2 * prng.float())
        if (closing.signal.aborted || !incarnation.isServing) throw noAnswer
        const one = this.#send(step.kind, epoch, ask).then(offset => (step.offset = offset))
        // A failure closes the connection.
        one.catch(() => closing.abort())
        sending.push(one)
      }
      return Promise.all(sending)
    })
    const isAnswered = (await orNull(sent)) !== null
    closing.abort()
    if (!isAnswered) return
    if (epoch < newestEpoch && steps.some(({ kind, offset }) => offset !== null && isOfLeader(kind)))
      run.broken('replaced leader responds', `node ${nodeId} in epoch ${epoch}, after epoch ${newestEpoch} began`)
    this.#judge(steps, commitsBefore, this.#epochAt(...run.nodeIds) === epoch)
  }

  #judge(steps: readonly Step[], commitsBefore: number, isSameEpoch: boolean): void {
    let commitsSent = commitsBefore
    for (const [place, { kind, offset }] of steps.entries()) {
      if (kind === 'commit') commitsSent++
      // After a change of leader, an epoch may end below later batches, or above those that replaced its tail.
      if (offset === null || (kind === 'end of epoch' && !isSameEpoch)) continue
      if (kind === 'produce') this.#end = Math.max(this.#end, offset + 1)
      else if (kind === 'commit') {
        this.#committed = offset
        this.#inDoubt.delete(offset)
      } else {
        const later = steps.slice(place).flatMap(one => (one.kind === 'produce' ? (one.offset ?? []) : []))
        const [min, max] = isOfLeader(kind) ? [this.#end, Math.min(...later)] : [this.#committed, commitsSent]
        const text = `partition ${this.#partition}: the ${kind} is ${offset}, but must be from ${min} to ${max}`
        if (offset < min && (isOfLeader(kind) || !this.#inDoubt.has(offset))) this.#run.broken('change missed', text)
        if (offset > max) this.#run.broken('later change seen', text)
        this.#run.count(`lookups: ${kind}`)
      }
    }
  }

  async #send(kind: Step['kind'], epoch: number, ask: Ask): Promise<number | null> {
    const index = this.#partition
    const groupId = this.#groupId
    switch (kind) {
      case 'produce': {
        const batch = buildBatch([{ value: 'x' }], { baseTimestamp: this.#run.scheduler.wallMs })
        const partitionData = [{ index, records: { chunks: [batch], length: batch.length } }]
        const request = { acks: -1, timeoutMs: 2000, topicData: [{ name: topic, partitionData }] }
        const told = (await ask(apis.produce, 9, request)).responses[0]?.partitionResponses[0]
        return told?.errorCode === 0 ? told.baseOffset : null
      }
      case 'commit': {
        const committedOffset = ++this.#commits
        this.#inDoubt.add(committedOffset)
        const partitions = [{ partitionIndex: index, committedOffset, committedMetadata: null }]
        const request = { groupId, memberId: '', generationIdOrMemberEpoch: -1, topics: [{ name: topic, partitions }] }
        const told = (await ask(apis.offsetCommit, 8, request)).topics[0]?.partitions[0]
        return told?.errorCode === 0 ? committedOffset : null
      }
      case 'latest offset': {
        const partitions = [{ partitionIndex: index, currentLeaderEpoch: epoch, timestamp: -1 }]
        const { topics } = await ask(apis.listOffsets, 7, { replicaId: -1, topics: [{ name: topic, partitions }] })
        return topics[0]?.partitions[0]?.errorCode === 0 ? topics[0].partitions[0].offset : null
      }
      case 'end of epoch': {
        const partitions = [{ partition: index, currentLeaderEpoch: epoch, leaderEpoch: epoch }]
        const { topics } = await ask(apis.offsetForLeaderEpoch, 4, { topics: [{ topic, partitions }] })
        return topics[0]?.partitions[0]?.errorCode === 0 ? topics[0].partitions[0].endOffset : null
      }
      case 'committed offset': {
        const response = await ask(apis.offsetFetch, 7, {
          groupId,
          topics: [{ name: topic, partitionIndexes: [index] }],
        })
        const told = response.topics[0]?.partitions[0]
        return response.errorCode === 0 && told?.errorCode === 0 ? told.committedOffset : null
      }
    }
  }

  /** The partition's highest leader epoch that these nodes know. */
  #epochAt(...nodeIds: number[]): number {
    const engines = this.#run.engines.filter(({ nodeId }) => nodeIds.includes(nodeId))
    return Math.max(0, ...engines.map(one => one.topicByName(topic)?.partitions[this.#partition]?.leaderEpoch ?? 0))
  }
}

type Ask = <A extends Api>(api: A, version: number, body: Draft<A['request']>) => Promise<Body<A['response']>>

const isOfLeader = (kind: Step['kind']) => kind === 'latest offset' || kind === 'end of epoch'
