/**
 * A scenario with consumers of many partitions, few of them busy, so that fetches skip the rest
 * (`broker/records/idle-partitions.ts`). Each node has one consumer with a fetch session and one without. Their
 * responses are compared with what the node knew before it responded.
 */
import { ropeOf } from '../../../src/base/rope.ts'
import { measureBatches } from '../../../src/broker/records/fetch-read.ts'
import type { PartitionApi } from '../../../src/engine/api/storage.ts'
import { apis } from '../../../src/wire/api-keys.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { kafkaErrors } from '../../../src/wire/kafka-errors.ts'
import { anyFault } from '../faults.ts'
import { KafkaClient, orNull } from '../kafka-client.ts'
import type { NodesRun, NodesScenario } from '../run.ts'

const topic = 'sparse'
/** Enough for each node to lead eight: a fetch without a session skips nothing unless it has that many partitions. */
const partitions = 27
const waitMs = 600

type Facts = Pick<PartitionApi, 'leader' | 'leaderEpoch' | 'highWatermark' | 'logStartOffset'>

interface Position {
  offset: number
  /** The fetch offset that the session holds, or null if none was sent yet. */
  sentOffset: number | null
  /** The high watermark and log start offset from the latest response. */
  highWatermark: number
  logStartOffset: number
}

class Consumer {
  readonly #run: NodesRun
  readonly #client: KafkaClient
  readonly #node: number
  readonly #firstEpoch: number
  readonly #positions = new Map<number, Position>()
  #forgotten: number[] = []
  #sessionId = 0
  #sessionEpoch: number

  constructor(run: NodesRun, node: number, hasSession: boolean) {
    this.#run = run
    this.#client = new KafkaClient(run)
    this.#node = node
    this.#firstEpoch = hasSession ? 0 : -1
    this.#sessionEpoch = this.#firstEpoch
  }

  async poll(): Promise<void> {
    const run = this.#run
    const before = this.#facts()
    for (const [index, { leader, logStartOffset }] of before.entries()) {
      if (leader === this.#node && !this.#positions.has(index) && !this.#forgotten.includes(index))
        this.#positions.set(index, { offset: logStartOffset, sentOffset: null, highWatermark: -1, logStartOffset: -1 })
    }
    const beganMs = run.scheduler.nowMs
    let halfway: readonly Facts[] = []
    run.scheduler.after(waitMs / 2, () => (halfway = this.#facts()))
    const response = await orNull(this.#client.call(this.#node, apis.fetch, 12, this.#request()))
    const told = response?.responses.flatMap(one => one.partitions) ?? []
    this.#sessionId = response?.errorCode === 0 ? response.sessionId : 0
    this.#sessionEpoch = this.#sessionId === 0 ? this.#firstEpoch : this.#sessionEpoch + 1
    if (response?.errorCode !== 0 || this.#positions.size === 0) return run.sleep(50)

    for (const { partitionIndex, errorCode, highWatermark, logStartOffset, records } of told) {
      const position = this.#positions.get(partitionIndex)!
      Object.assign(position, { highWatermark, logStartOffset })
      position.offset = measureBatches(records ?? ropeOf()).end ?? position.offset
      if (errorCode === kafkaErrors.NONE) continue
      this.#positions.delete(partitionIndex)
      this.#forgotten.push(partitionIndex)
    }
    const hasFailed = this.#forgotten.length > 0
    const hasRecords = told.some(({ records }) => (records?.length ?? 0) > 0)
    this.#check(before, 'change not told')
    if (!hasFailed && !hasRecords && run.scheduler.nowMs - beganMs >= waitMs) this.#check(halfway, 'fetch not woken')
    if (hasRecords && this.#positions.size >= 8)
      run.count(`idle partitions: fetches with records ${this.#firstEpoch === 0 ? 'in' : 'without'} a session`)
    await run.sleep(hasFailed ? 20 : run.prng.pick([0, 0, 100]))
  }

  #request() {
    const isFull = this.#sessionId === 0
    const wanted = [...this.#positions].filter(([, { offset, sentOffset }]) => isFull || offset !== sentOffset)
    for (const [, position] of wanted) position.sentOffset = position.offset
    const asked = wanted.map(([partition, { offset }]) => ({ partition, fetchOffset: offset, partitionMaxBytes: 9999 }))
    const forgotten = this.#forgotten.splice(0)
    return {
      maxWaitMs: waitMs,
      minBytes: 1,
      sessionId: this.#sessionId,
      sessionEpoch: this.#sessionEpoch,
      topics: [{ topic, partitions: asked }],
      forgottenTopicsData: isFull ? [] : [{ topic, partitions: forgotten }],
    }
  }

  /**
   * Checks that the consumer has learned everything in `earlier`, for the partitions that had no error. A node that is
   * declared down wakes no fetch, so only the next fetch must report that the node no longer leads.
   */
  #check(earlier: readonly Facts[], kind: 'change not told' | 'fetch not woken'): void {
    const now = this.#facts()
    for (const [index, told] of this.#positions) {
      const known = earlier[index]
      if (known === undefined || known.leaderEpoch !== now[index]?.leaderEpoch) continue
      const isStale =
        known.leader === this.#node
          ? told.highWatermark < known.highWatermark || told.logStartOffset < known.logStartOffset
          : kind === 'change not told' && now[index].leader !== this.#node
      const text = `node ${this.#node} knew ${JSON.stringify(known)} of ${topic}-${index}, and its consumer ${JSON.stringify(told)}`
      if (isStale) this.#run.broken(kind, text)
    }
  }

  #facts(): Facts[] {
    const incarnation = this.#run.machine(this.#node).incarnation
    const all = incarnation?.isServing === true ? (incarnation.engine?.topicByName(topic)?.partitions ?? []) : []
    return all.map(({ leader, leaderEpoch, highWatermark, logStartOffset }) => {
      return { leader, leaderEpoch, highWatermark, logStartOffset }
    })
  }
}

/** Appends a record to a random partition, or deletes all of that partition's records. */
async function change(run: NodesRun, client: KafkaClient): Promise<void> {
  const index = run.prng.between(0, partitions - 1)
  const node = await client.findLeader(topic, index)
  if (run.prng.chance(0.1)) {
    const topics = [{ name: topic, partitions: [{ partitionIndex: index, offset: -1 }] }]
    await client.call(node, apis.deleteRecords, 2, { topics, timeoutMs: 1000 })
    return
  }
  const partitionData = [{ index, records: ropeOf(buildBatch([{ value: Buffer.from('a') }])) }]
  await client.call(node, apis.produce, 9, { acks: -1, timeoutMs: 1000, topicData: [{ name: topic, partitionData }] })
}

export const idlePartitions: NodesScenario = {
  name: 'nodes-idle-partitions',
  title:
    'consumers of mostly idle partitions see every record, deletion and leader change, with and without a fetch session',
  isUnhurried: true,
  run: async run => {
    await run.createTopic(topic, partitions, {})
    let isOver = false
    const repeat = async (step: () => Promise<unknown>) => {
      while (!isOver && !run.isBroken) await step()
    }
    for (const node of run.nodeIds) {
      for (const consumer of [true, false].map(hasSession => new Consumer(run, node, hasSession)))
        void repeat(() => consumer.poll())
    }
    const client = new KafkaClient(run)
    void repeat(() => {
      void orNull(change(run, client))
      return run.sleep(100 * run.prng.float())
    })
    for (let left = 3; left > 0 && !run.isBroken; left--) {
      await run.pass(1500)
      await anyFault(run)
    }
    await run.pass(1500)
    isOver = true
  },
}
