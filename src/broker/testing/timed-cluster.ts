/** An `EngineCluster` in virtual time, with one topic `t` of one partition and the events of all nodes. */
import assert from 'node:assert/strict'
import type { NodeId, Offset } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { Partition } from '../../engine/partition/partition.ts'
import { sleep } from '../../io/clock.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { decodeRecords } from '../records/decode-records.ts'
import { EngineCluster, type EngineClusterOptions } from './engine-cluster.ts'
import { inlineCompute } from './inline-compute.ts'

export type TimedCluster = Awaited<ReturnType<typeof timedCluster>>

export async function timedCluster(count: number, options: EngineClusterOptions = {}) {
  const time = new ManualClock()
  const events: (BrokerEvent & { readonly at: number })[] = []
  let isOver = false
  const passing = (async () => {
    while (!isOver) await time.run(50)
  })()
  const onEvent = (at: number, event: BrokerEvent) => events.push({ ...event, at })
  const cluster = await EngineCluster.start(count, { ...options, clockOf: () => time, onEvent }).catch(error => {
    isOver = true
    throw error
  })
  const wait = (ms: number) => sleep(time, ms)
  const until = async (what: string, isSo: () => boolean | Promise<boolean>, limitMs = 60_000) => {
    for (const untilMs = time.monotonicMs() + limitMs; !(await isSo()); await wait(20))
      assert.ok(time.monotonicMs() < untilMs, `waited in vain: ${what}; ${JSON.stringify(events.slice(-15))}`)
  }
  const partition = (id: number, name = 't') => cluster.node(id).engine.topicByName(name)?.partitions[0] as Partition
  const leader = (name = 't') => cluster.running.find(id => partition(id, name)?.isReady === true) ?? 0
  const chain = (name = 't') => {
    const id = leader(name) || (cluster.running[0] as number)
    return cluster.node(id).engine.node.metadata.partition(partition(id, name))?.chain ?? []
  }
  const write = async (bytes: Buffer) => {
    const outcome = await partition(leader()).append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
    assert.equal(outcome.error, 'NONE')
  }
  return {
    cluster,
    time,
    events,
    wait,
    until,
    partition,
    leader,
    chain,
    write,
    /** `replicas`: the nodes that it is assigned to, the leader first; or only how many. */
    async create(replicas: readonly number[] | number, configs: Record<string, string> = {}) {
      const placed =
        typeof replicas === 'number'
          ? { replicationFactor: replicas }
          : { replicationFactor: replicas.length, assignments: [replicas as NodeId[]] }
      const spec = { name: 't', partitions: 1, ...placed, configs: new Map(Object.entries(configs)) }
      assert.equal((await cluster.node(1).engine.createTopic(spec)).error, 'NONE')
      await until('it has a leader', () => leader() > 0 && cluster.running.every(id => partition(id) !== undefined))
    },
    append: (key: string, value: string | null) => write(buildBatch([{ key, value }], { baseTimestamp: time.nowMs() })),
    seal: () => partition(leader()).seal(),
    /** As `key=value`, up to the high watermark. An error ends the list with its name. */
    async read(id = leader()): Promise<string[]> {
      const log = partition(id)
      const found: string[] = []
      for (let next = log.logStartOffset as Offset; next < log.highWatermark; ) {
        const { error, records } = await log.read({ from: next, bytesMax: 1000, minOne: true })
        if (error !== 'NONE') return [...found, error]
        assert.ok(records.length > 0, `there is a batch at offset ${next}`)
        const decoded = await decodeRecords(records, next, inlineCompute, { recordsMax: 1e6, bytesMax: 1e6 })
        for (const { key, value } of decoded.records) found.push(`${key}=${value}`)
        next = decoded.next
      }
      return found
    },
    async [Symbol.asyncDispose]() {
      await cluster[Symbol.asyncDispose]()
      isOver = true
      await passing
    },
  }
}
