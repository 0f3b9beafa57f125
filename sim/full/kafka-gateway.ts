/**
 * Implements `ClientGateway`, the interface that the cluster simulation's clients use, with ordinary Kafka requests to
 * whole nodes. A client may address a node that does not lead the partition; it then continues at the leader that this
 * node names.
 */

import type { NodeId, Offset } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import { flattenRope, ropeOf, sliceRope } from '../../src/base/rope.ts'
import { connectionFor } from '../../src/broker/testing/shared-connection.ts'
import { sharedBrokerId } from '../../src/cluster/shared-address.ts'
import type { PartitionApi } from '../../src/engine/api/storage.ts'
import { copyIn } from '../../src/node/in-process-network.ts'
import { type Api, apis } from '../../src/wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../src/wire/exchange.ts'
import { frameLengthBytes } from '../../src/wire/frame.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { listOffsetsTimes } from '../../src/wire/messages/list-offsets.ts'
import type { Body, Draft } from '../../src/wire/messages/schema.ts'
import { ProtocolError } from '../../src/wire/protocol-error.ts'
import type {
  ClientGateway,
  ProduceRequest,
  ReadRecord,
  SimProduceResponse,
  SimReadResponse,
} from '../cores/client-gateway.ts'
import { fingerprint, makeBatch, readBatches } from '../single/batches.ts'
import { formatError } from '../single/world.ts'
import type { NodesCluster } from './cluster.ts'
import { isCutOff } from './kafka-client.ts'
import type { NodeIncarnation } from './machine.ts'

export const notIdempotent = { producerId: -1, producerEpoch: -1, baseSequence: -1 }
/** The topic stores batches unchanged. */
const plainly = { stampsAppendTime: false }
const requestTimeoutMs = 30_000
/**
 * Each simulated request has a connection of its own, so nothing would slow a producer with acks=0 that outruns the
 * disks. Beyond this many unfinished requests at a node it drops batches, as with a full socket.
 */
const unansweredMax = 64

interface Shown {
  highWatermark: number
  leaderEpoch: number
  logStart: number
}

export class KafkaGateway implements ClientGateway {
  readonly prng: Prng
  readonly partitions: number
  readonly #cluster: NodesCluster
  readonly #latency: Prng
  /** Maps a batch's fingerprint to the serial number of its first record. */
  readonly #serials = new Map<string, number>()
  /** What clients were last shown, by node incarnation and partition. */
  readonly #shown = new WeakMap<NodeIncarnation, Map<number, Shown>>()
  readonly #unanswered = new WeakMap<NodeIncarnation, number>()
  readonly #topic: string
  #correlation = 0

  constructor(cluster: NodesCluster, topic: string, partitions: number) {
    this.#cluster = cluster
    this.#topic = topic
    this.prng = cluster.prng.fork()
    this.#latency = cluster.prng.fork()
    this.partitions = partitions
  }

  get nodes(): readonly number[] {
    return this.#cluster.nodeIds
  }

  get nowMs(): number {
    return this.#cluster.scheduler.nowMs
  }

  after(delayMs: number, run: () => void): void {
    this.#cluster.scheduler.after(delayMs, run)
  }

  findWriter(node: number, partition: number, onAnswer: (writer: number | null) => void): void {
    this.#visit(node, onAnswer, async incarnation => {
      const answer = await this.#ask(incarnation, apis.metadata, 9, {
        topics: [{ name: this.#topic }],
        allowAutoTopicCreation: false,
      })
      const found = answer.topics[0]?.partitions.find(one => one.partitionIndex === partition)
      if (found?.leaderId === sharedBrokerId) return this.#latency.pick(this.nodes)
      return found === undefined || found.leaderId < 0 ? null : found.leaderId
    })
  }

  /** Asks `node` for the partition's latest offset. `onAnswer` gets null if the node responds with an error. */
  findEnd(node: number, partitionIndex: number, onAnswer: (end: number | null) => void): void {
    this.#visit(node, onAnswer, async incarnation => {
      const answer = await this.#ask(incarnation, apis.listOffsets, 5, {
        replicaId: -1,
        topics: [{ name: this.#topic, partitions: [{ partitionIndex, timestamp: listOffsetsTimes.latest }] }],
      })
      const found = answer.topics[0]?.partitions[0]
      return found?.errorCode === 0 ? found.offset : null
    })
  }

  produce(node: number, request: ProduceRequest, onAnswer: (answer: SimProduceResponse) => void): void {
    const { acks, partition } = request
    this.#visit<SimProduceResponse>(node, onAnswer, async incarnation => {
      const batch = this.#batchOf(request)
      const body = {
        acks: acks === 'all' ? -1 : acks,
        timeoutMs: requestTimeoutMs,
        topicData: [{ name: this.#topic, partitionData: [{ index: partition, records: ropeOf(batch) }] }],
      }
      if (acks === 0) return this.#produceUnanswered(incarnation, body)
      const answer = await this.#ask(incarnation, apis.produce, 9, body)
      const { errorCode = -1, baseOffset: base = -1 } = answer?.responses[0]?.partitionResponses[0] ?? {}
      const error = kafkaErrorName(errorCode)
      // A Kafka error code does not tell the client whether the records were written.
      if (error !== 'NONE') return { ok: false, error, isDefinite: false }
      return {
        ok: true,
        base,
        leaderEpoch: epochOf(incarnation.engine?.topicByName(this.#topic)?.partitions[partition], base),
      }
    })
  }

  read(
    node: number,
    partition: number,
    from: number,
    recordsMax: number,
    onAnswer: (answer: SimReadResponse) => void,
  ): void {
    this.#visit<SimReadResponse>(node, onAnswer, async incarnation => {
      const log = incarnation.engine?.topicByName(this.#topic)?.partitions[partition]
      const leader = log?.leader ?? (-1 as NodeId)
      const asked = leader === node ? incarnation : (this.#cluster.machines.get(leader)?.incarnation ?? null)
      if (log === undefined || asked === null || !asked.isServing) return { ok: false, error: 'LEADER_NOT_AVAILABLE' }
      const answer = await this.#fetch(asked, partition, from, recordsMax)
      if (!answer.ok) return answer
      const shown = this.#show(incarnation, partition, answer)
      if (answer.records.length === 0 && recordsMax > 0 && from < shown.highWatermark) {
        return { ok: false, error: 'OFFSET_NOT_AVAILABLE' }
      }
      return { ...answer, ...shown, isWriter: answer.isWriter && asked === incarnation }
    })
  }

  advanceStart(partition: number, offset: number, onAnswer: (isDone: boolean) => void): void {
    const node = this.#latency.pick(this.nodes)
    this.findWriter(node, partition, writer => {
      if (writer === null) return onAnswer(false)
      this.#visit(writer, onAnswer, async incarnation => {
        const answer = await this.#ask(incarnation, apis.deleteRecords, 2, {
          topics: [{ name: this.#topic, partitions: [{ partitionIndex: partition, offset: offset as Offset }] }],
          timeoutMs: requestTimeoutMs,
        })
        return answer.topics[0]?.partitions[0]?.errorCode === 0
      })
    })
  }

  async #fetch(
    incarnation: NodeIncarnation,
    partition: number,
    from: number,
    recordsMax: number,
  ): Promise<SimReadResponse> {
    const log = incarnation.engine?.topicByName(this.#topic)?.partitions[partition]
    if (log === undefined) return { ok: false, error: 'UNKNOWN_TOPIC_OR_PARTITION' }
    const { topicId, leaderEpoch } = log
    const wasWriter = log.isReady
    const answer = await this.#ask(incarnation, apis.fetch, 15, {
      maxWaitMs: 0,
      minBytes: 0,
      topics: [{ topicId, partitions: [{ partition, fetchOffset: from as Offset, partitionMaxBytes: 1 << 16 }] }],
    })
    const found = answer.responses[0]?.partitions[0]
    if (found === undefined) return { ok: false, error: kafkaErrorName(answer.errorCode ?? -1) }
    const error = kafkaErrorName(found.errorCode)
    if (error !== 'NONE') return { ok: false, error }
    const { highWatermark, logStartOffset: logStart } = found
    const records = this.#recordsOf(flattenRope(found.records ?? ropeOf()), from, recordsMax, logStart)
    // The guarantees for reads at the writer do not apply to a node that became or ceased to be the writer during the
    // fetch.
    const isWriter = wasWriter && log.isReady && log.leaderEpoch === leaderEpoch
    return { ok: true, records, highWatermark, logStart, leaderEpoch, isWriter }
  }

  #batchOf({ serials, producerId, producerEpoch, baseSequence }: ProduceRequest): Buffer {
    const id = serials[0] as number
    const producer = producerId < 0 ? null : { id: producerId, epoch: producerEpoch, sequence: baseSequence }
    const timestampsMs = serials.map(() => this.#cluster.scheduler.wallMs)
    const batch = makeBatch({ id, timestampsMs, fillBytes: 0, codec: 'none', producer })
    this.#serials.set(fingerprint(batch, plainly), id)
    return batch
  }

  #recordsOf(bytes: Buffer, from: number, recordsMax: number, logStart: number): readonly ReadRecord[] {
    const sent = (id: number, count: number) =>
      makeBatch({ id, timestampsMs: Array(count).fill(0), fillBytes: 0, codec: 'none', producer: null })
    // The oracle judges whether the offsets of a gap may be lost.
    const batches = readBatches(bytes, plainly, { allowsGap: true, erased: { below: logStart, sent } })
    if (typeof batches === 'string') {
      this.#cluster.broken('damaged answer', batches)
      return []
    }
    const records: ReadRecord[] = []
    for (const { base, end, leaderEpoch, fingerprint: print } of batches) {
      const first = this.#serials.get(print) ?? Number.NaN
      for (let offset = Math.max(base, from); offset < end && records.length < recordsMax; offset++) {
        records.push({ offset, serial: first + offset - base, leaderEpoch })
      }
    }
    return records
  }

  /**
   * Keeps the offsets and leader epoch shown through one node incarnation from decreasing, although its reads may go to
   * different leaders.
   */
  #show(incarnation: NodeIncarnation, partition: number, now: Shown): Shown {
    const partitions = this.#shown.get(incarnation) ?? new Map<number, Shown>()
    this.#shown.set(incarnation, partitions)
    const before = partitions.get(partition) ?? now
    const shown = {
      highWatermark: Math.max(before.highWatermark, now.highWatermark),
      leaderEpoch: Math.max(before.leaderEpoch, now.leaderEpoch),
      logStart: Math.max(before.logStart, now.logStart),
    }
    partitions.set(partition, shown)
    return shown
  }

  /**
   * Sends a request to a node over a simulated network, which occasionally loses the response. A node that is down does
   * not respond.
   */
  #visit<T>(node: number, onAnswer: (answer: T) => void, ask: (incarnation: NodeIncarnation) => Promise<T>): void {
    this.after(this.#latencyMs(), () => {
      const incarnation = this.#cluster.machines.get(node)?.incarnation ?? null
      if (incarnation === null || !incarnation.isServing) return
      ask(incarnation).then(
        answer => {
          if (incarnation.isOver || this.#latency.chance(0.002)) return
          this.after(this.#latencyMs(), () => onAnswer(answer))
        },
        error => {
          // A broker closes the connection to signal an error with acks=0, and when it shuts down. Neither is an
          // anomaly.
          const isClosed =
            error instanceof ProtocolError && (!incarnation.isServing || error.message.includes('acks=0'))
          if (!incarnation.isOver && !isClosed && !isCutOff(error))
            this.#cluster.broken('request failed', `node ${node}: ${formatError(error)}`)
        },
      )
    })
  }

  async #produceUnanswered(incarnation: NodeIncarnation, body: Draft<typeof apis.produce.request>): Promise<never> {
    const unfinished = () => this.#unanswered.get(incarnation) ?? 0
    if (unfinished() < unansweredMax) {
      this.#unanswered.set(incarnation, unfinished() + 1)
      try {
        await this.#send(incarnation, apis.produce, 9, body)
      } finally {
        this.#unanswered.set(incarnation, unfinished() - 1)
      }
    }
    return new Promise(() => {})
  }

  #send<A extends Api>(incarnation: NodeIncarnation, api: A, version: number, body: Draft<A['request']>) {
    const whole = encodeRequest(api, version, { correlationId: ++this.#correlation, clientId: 'simulated' }, body)
    const frame = copyIn(this.#cluster.memory, sliceRope(whole, frameLengthBytes, whole.length))
    return incarnation.broker?.handle(frame, connectionFor(incarnation.connection, api))
  }

  async #ask<A extends Api>(
    incarnation: NodeIncarnation,
    api: A,
    version: number,
    body: Draft<A['request']>,
  ): Promise<Body<A['response']>> {
    const answer = await this.#send(incarnation, api, version, body)
    if (answer == null) return new Promise(() => {})
    const copy = Buffer.concat(answer.chunks as Buffer[], answer.length)
    answer.release?.()
    return decodeResponse(api, version, ropeOf(copy.subarray(frameLengthBytes))).body
  }

  #latencyMs(): number {
    return 0.1 - Math.log(1 - this.#latency.float()) * 0.4
  }
}

/**
 * The leader epoch in which the batch at `base` was written. Returns null if the node is no longer the leader in that
 * epoch.
 */
function epochOf(log: PartitionApi | undefined, base: number): number | null {
  if (log?.isReady !== true || log.epochOf(base as Offset) !== log.leaderEpoch) return null
  return log.leaderEpoch
}
