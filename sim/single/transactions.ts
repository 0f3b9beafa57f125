/** Connects the transactional clients to a single node, through the same interfaces that its request handlers use. */
import type { Offset } from '../../src/base/ids.ts'
import { ropeOf } from '../../src/base/rope.ts'
import { readInOrder, wantedFrom } from '../../src/broker/records/fetch-read.ts'
import { offsetsTopicName } from '../../src/config/topic-names.ts'
import type { KafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import type { ProducerIdentity, Server, TransactionEnv } from '../transactions/env.ts'
import { inputTopic, outputTopic, type TransactionsPlan } from '../transactions/workload.ts'
import type { Workload } from './workload.ts'
import { formatError, type Node } from './world.ts'

export function transactionEnvOf(workload: Workload): TransactionEnv {
  const { world } = workload
  let requests = 0
  return {
    get isStopping() {
      return workload.stopping
    },
    get nowMs() {
      return world.scheduler.nowMs
    },
    get wallMs() {
      return world.scheduler.wallMs
    },
    sleep: ms => world.sleep(ms),
    count: (what, by) => world.count(what, by),
    broken: (kind, text) => world.broken(kind, text),
    async ask(what, request) {
      const process = await workload.admitted()
      // The fraction keeps these request numbers distinct from those of other clients.
      const number = ++requests + 0.25
      workload.open.set(number, what)
      const answer = await world.ask(process, () => request(serverOf(process.node)))
      workload.open.delete(number)
      if (answer.kind === 'answered') return answer.value
      if (answer.kind === 'failed') {
        const { code } = answer.error as { code?: string }
        // With these codes the node is about to stop, and reports the reason itself.
        if (code !== 'CLOSED' && code !== 'DISK_FAILED')
          world.broken('rejected request', `${what}: ${formatError(answer.error)}`)
      }
      return null
    },
  }
}

/** Creates both topics, retrying across node restarts. */
export async function makeTopics(workload: Workload, plan: TransactionsPlan): Promise<void> {
  const configs = new Map([['segment.bytes', String(plan.segmentBytes)]])
  if (plan.isTiered === true) configs.set('remote.storage.enable', 'true')
  for (const name of [inputTopic, outputTopic]) {
    for (let attempt = 0; attempt < 50; attempt++) {
      const process = await workload.admitted()
      const { storage } = process.node
      const spec = { name, partitions: plan.partitions, replicationFactor: 1, configs }
      await workload.world.ask(process, () => storage.createTopic(spec))
      if (process.alive && storage.topicByName(name) !== undefined) break
      await workload.world.sleep(50)
    }
  }
}

export function serverOf({ storage, groups, transactions, verifier, appends }: Node): Server {
  const logOf = (topic: string, partition: number) => storage.topicByName(topic)?.partitions[partition]
  const add = async ({ transactionalId, self }: ProducerIdentity, topic: string, partition: number) => {
    const asked = { transactionalId, ...self, partitions: [{ topic, partition }], verifyOnly: false, version: 0 }
    return (await transactions.addPartitions(asked)).errors[0] as KafkaErrorName
  }
  return {
    init: (transactionalId, timeoutMs) => transactions.init({ transactionalId, timeoutMs, present: null }),
    end: ({ transactionalId, self, version }, isCommit) =>
      transactions.end({ transactionalId, ...self, isCommit, raisesEpoch: version === 2 }),
    add,
    async addOffsets(who, group) {
      const partition = await groups.partitionOf(group)
      return partition === null ? 'COORDINATOR_NOT_AVAILABLE' : add(who, offsetsTopicName, partition)
    },
    async produce({ transactionalId, version }, topic, partition, bytes) {
      const log = logOf(topic, partition)
      if (log === undefined) return 'UNKNOWN_TOPIC_OR_PARTITION'
      const copy = Buffer.from(bytes)
      const batch = { header: readBatchHeader(copy), bytes: ropeOf(copy) }
      const asked = { transactionalId, topic, partition: log, batch, acks: -1, adds: version === 2 } as const
      return (await appends.append(asked)).error
    },
    async stage({ transactionalId, self, version }, { group, partition, member }, offset) {
      const topic = storage.topicByName(inputTopic)
      if (topic === undefined) return 'UNKNOWN_TOPIC_OR_PARTITION'
      const place = { topic: inputTopic, topicId: topic.id, partition }
      const offsets = [{ ...place, offset, leaderEpoch: -1, metadata: '' }]
      const question = { transactionalId, ...self, topic: offsetsTopicName, adds: version === 2 }
      const request = { groupId: group, ...member, instanceId: null, retentionMs: -1, offsets, producer: self }
      const { errors } = await groups.stage(request, index => verifier.verify({ ...question, partition: index }))
      return errors[0] as KafkaErrorName
    },
    async join(groupId, sessionTimeoutMs) {
      const joined = await groups.join({
        groupId,
        memberId: '',
        instanceId: null,
        clientId: 'team',
        clientHost: '/simulated',
        sessionTimeoutMs,
        rebalanceTimeoutMs: 50,
        protocolType: 'stream',
        protocols: [{ name: 'all', metadata: Buffer.alloc(0) }],
        requiresKnownMember: false,
        supportsSkippingAssignment: false,
        reason: null,
      })
      const { error, memberId, generation } = joined
      if (error !== 'NONE') return { error, memberId, generation }
      const assignments = [{ memberId, assignment: Buffer.from('all') }]
      const nothing = { instanceId: null, protocolType: null, protocol: null }
      const synced = await groups.sync({ groupId, memberId, generation, ...nothing, assignments })
      return { error: synced.error, memberId, generation }
    },
    async position(groupId, partition) {
      const partitions = [{ topic: inputTopic, partition }]
      const question = { groupId, memberId: null, memberEpoch: -1, partitions, requireStable: true }
      const { error, partitions: told } = await groups.fetchOffsets(question)
      return { error: error === 'NONE' ? (told[0]?.error ?? error) : error, offset: told[0]?.offset ?? -1 }
    },
    async read(topic, partition, from, bytesMax) {
      const log = logOf(topic, partition)
      const nothing = { bytes: Buffer.alloc(0), aborted: [], lastStableOffset: -1, highWatermark: -1 }
      if (log === undefined) return { error: 'UNKNOWN_TOPIC_OR_PARTITION', ...nothing }
      const wanted = [wantedFrom(log, from as Offset, bytesMax, { isCommitted: true })]
      const [got] = await readInOrder(wanted, bytesMax, new Set())
      if (got === undefined || got.error !== 'NONE') return { error: got?.error ?? 'UNKNOWN_SERVER_ERROR', ...nothing }
      const { aborted = [], highWatermark, lastStableOffset, records, release } = got
      const bytes = Buffer.concat(records.chunks as Buffer[])
      release?.()
      return { error: 'NONE', bytes, aborted, lastStableOffset, highWatermark }
    },
  }
}
