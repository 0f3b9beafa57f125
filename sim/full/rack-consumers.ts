/**
 * Consumers with `client.rack`, which follow `PreferredReadReplica`. Like franz-go, they leave a follower after an
 * error only if the leader has changed. Each must finally reach the end of its partition, and have seen the same
 * records that the leader serves.
 */
import type { Offset } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import { flattenRope, ropeOf, sliceRope } from '../../src/base/rope.ts'
import type { ConnectionContext } from '../../src/broker/request/context.ts'
import { copyIn } from '../../src/node/in-process-network.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../src/wire/exchange.ts'
import { frameLengthBytes } from '../../src/wire/frame.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { formatError } from '../single/world.ts'
import type { Placed } from '../transactions/oracle.ts'
import { committedValues } from '../transactions/records.ts'
import type { NodesCluster } from './cluster.ts'
import type { NodeIncarnation } from './machine.ts'

const fetchVersion = 11
const waitMs = 500
const responseMsMax = 8000
const backoffMs = 50

export interface Subscription {
  readonly topic: string
  readonly partition: number
  /** Empty for a consumer that reads from the leader. */
  readonly rack: string
  readonly isCommitted: boolean
}

export class RackConsumer {
  readonly subscription: Subscription
  /** The record values seen so far, by offset. */
  readonly seen = new Map<number, string>()
  position = 0
  readonly #cluster: NodesCluster
  readonly #prng: Prng
  readonly #connections = new WeakMap<NodeIncarnation, ConnectionContext>()
  #leader = -1
  #leaderEpoch = -1
  #node = -1

  constructor(cluster: NodesCluster, subscription: Subscription) {
    this.#cluster = cluster
    this.#prng = cluster.prng.fork()
    this.subscription = subscription
  }

  get name(): string {
    const { topic, partition, rack, isCommitted } = this.subscription
    return `the ${isCommitted ? 'read_committed ' : ''}consumer of ${topic}-${partition} in rack '${rack}'`
  }

  /** One fetch; returns the records that the application gets. */
  async poll(): Promise<readonly Placed[]> {
    const cluster = this.#cluster
    const node = this.#node
    const found = await this.#fetch(node)
    if (found?.errorCode !== 0) {
      if (found !== null) cluster.count(`racks: ${kafkaErrorName(found.errorCode)}`)
      await cluster.sleep(backoffMs)
      this.#refreshMetadata(found === null)
      return []
    }
    if (found.preferredReadReplica >= 0) {
      cluster.count(node === this.#leader ? 'racks: sent to a follower' : 'racks: sent back')
      this.#node = found.preferredReadReplica
      return []
    }
    const { rack, isCommitted } = this.subscription
    const bytes = flattenRope(found.records ?? ropeOf())
    const { found: records, next } = committedValues(bytes, found.abortedTransactions ?? [], this.position)
    const [limit, end] = isCommitted
      ? ['last stable offset', found.lastStableOffset]
      : ['high watermark', found.highWatermark]
    if (next > Math.max(end, this.position))
      cluster.broken(`read beyond the ${limit}`, `node ${node} gives ${this.name} offset ${next - 1}; it is ${end}`)
    if (cluster.machines.get(node)?.rack === rack) cluster.count('racks: bytes within a rack', bytes.length)
    else if (rack !== '') cluster.count('racks: bytes across racks', bytes.length)
    if (node !== this.#leader)
      cluster.count(`racks: ${isCommitted ? 'committed ' : ''}records from followers`, records.length)
    for (const { offset, value } of records) {
      if ((this.seen.get(offset) ?? value) !== value) cluster.broken('replicas differ', `${this.name}, at ${offset}`)
      this.seen.set(offset, value)
    }
    this.position = next
    return records
  }

  #refreshMetadata(isDisconnected: boolean): void {
    const { topic, partition } = this.subscription
    const { engines } = this.#cluster
    const known = engines.length === 0 ? undefined : this.#prng.pick(engines).topicByName(topic)?.partitions[partition]
    if (known === undefined || known.leader < 0 || known.leaderEpoch < this.#leaderEpoch) return
    if (isDisconnected || known.leaderEpoch > this.#leaderEpoch) this.#node = known.leader
    this.#leader = known.leader
    this.#leaderEpoch = known.leaderEpoch
  }

  /** Returns null if there is no response. */
  async #fetch(node: number) {
    const cluster = this.#cluster
    await cluster.sleep(this.#prng.float())
    const incarnation = cluster.machines.get(node)?.incarnation
    if (incarnation?.isServing !== true || incarnation.broker === null) return null
    const { topic, partition, rack, isCommitted } = this.subscription
    const wanted = {
      partition,
      currentLeaderEpoch: this.#leaderEpoch,
      fetchOffset: this.position as Offset,
      partitionMaxBytes: this.#prng.pick([1, 1000, 100_000]),
    }
    const request = encodeRequest(
      apis.fetch,
      fetchVersion,
      { correlationId: 1, clientId: 'simulated' },
      {
        maxWaitMs: waitMs,
        minBytes: 1,
        isolationLevel: +isCommitted,
        rackId: rack,
        topics: [{ topic, partitions: [wanted] }],
      },
    )
    const connection = this.#connections.get(incarnation) ?? { ...incarnation.connection }
    this.#connections.set(incarnation, connection)
    const frame = copyIn(cluster.memory, sliceRope(request, frameLengthBytes, request.length))
    const responding = incarnation.broker.handle(frame, connection).catch(error => {
      if (incarnation.isServing) cluster.broken('request failed', `Fetch at node ${node}: ${formatError(error)}`)
      return null
    })
    const response = await Promise.race([responding, cluster.sleep(responseMsMax)])
    if (response == null || incarnation.isOver) return null
    const copy = Buffer.concat(response.chunks as Buffer[], response.length).subarray(frameLengthBytes)
    response.release?.()
    return decodeResponse(apis.fetch, fetchVersion, ropeOf(copy)).body.responses[0]?.partitions[0] ?? null
  }
}
