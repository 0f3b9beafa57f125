/**
 * Three producers and three consumers for each partition. Their requests are relayed, because the clients are in three
 * zones or ignore the leader. Producers keep five requests in flight on each connection, and retry.
 *
 * Every consumer checks three things. The first occurrences of a producer's batches are in send order. An idempotent
 * producer's batches occur once. No batch occurs more often than its producer sent it.
 *
 * Idempotent producers also send new records with old sequence numbers, as real clients do. None may be confirmed.
 */
import { flattenRope, ropeOf } from '../../../src/base/rope.ts'
import { sharedBrokerId } from '../../../src/cluster/shared-address.ts'
import { apis } from '../../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../../src/wire/kafka-errors.ts'
import { listOffsetsTimes } from '../../../src/wire/messages/list-offsets.ts'
import { readBatchHeader } from '../../../src/wire/record-batch.ts'
import { makeBatch } from '../../single/batches.ts'
import { ZoneClient, type ZoneContext } from './zone-client.ts'

export const zones = ['a', 'b', 'c']
export const disklessTopic = 'zoned'
export const replicatedTopic = 'beside'

export interface Load {
  /** The partition count of each topic. */
  readonly topics: Readonly<Record<string, number>>
  readonly batchBytes: readonly number[]
  readonly pauseMs: number
  /** Consumers in this zone state their zone only through `client.rack`. */
  readonly rackZone: string | null
  /** If true, clients have no zone, and a producer sends to an arbitrary node until it gets an error. */
  readonly ignoresLeaders?: boolean
  /** If true, there are no faults, so no producer may get an error. Some producers then use acks=1 or acks=0. */
  readonly isCalm?: boolean
}

interface Place {
  readonly topic: string
  readonly index: number
}

interface Producer extends Place {
  /** The index of the producer's zone in `zones`. */
  readonly number: number
  readonly isIdempotent: boolean
  readonly acks: number
  acknowledged: number
  /** Batches that were acknowledged before earlier ones, and are not sent again. */
  readonly acknowledgedEarly: Set<number>
  /** The highest serial number that is known to be stored. */
  newestStored: number
  /** The batches whose responses were lost at one of two nodes, each with the nodes' incarnations then. */
  readonly unanswered: Map<number, readonly unknown[]>
  /** How often each batch was sent, by serial number. */
  readonly sends: number[]
}

interface Position extends Place {
  offset: number
  /** The preferred read replica that the consumer was referred to, or null. */
  replica: number | null
  /** The next new serial number expected from each producer. */
  readonly next: number[]
  /** How often each batch has been read, by its timestamp minus `#firstMs`. */
  readonly reads: number[]
}

const inFlightMax = 5
/** Idempotent producers that ignore leaders change nodes after this many batches, and after an error. */
const overlapEvery = 40
const backOffMs = 100
const metadataAgeMs = 2000

export class RelayTraffic {
  readonly #ground: ZoneContext
  readonly #load: Load
  readonly #places: readonly Place[]
  readonly #topics: readonly string[]
  readonly #producers: Producer[] = []
  readonly #positions: Position[] = []
  /**
   * The base of all batch timestamps. A timestamp's distance from it encodes the batch's producer and serial number.
   */
  readonly #firstMs: number
  #producing = 0
  #state: 'running' | 'draining' | 'over' = 'running'

  constructor(ground: ZoneContext, load: Load) {
    this.#ground = ground
    this.#load = load
    this.#firstMs = Math.floor(ground.scheduler.wallMs)
    this.#topics = Object.keys(load.topics)
    this.#places = Object.entries(load.topics).flatMap(([topic, length]) =>
      Array.from({ length }, (_, index) => ({ topic, index })),
    )
  }

  start(): void {
    const ground = this.#ground
    const { ignoresLeaders = false, isCalm = false } = this.#load
    for (const [number, zone] of zones.entries()) {
      const named = ignoresLeaders ? '' : `tidelog_zone=${zone}`
      const sender = new ZoneClient(ground, zone, `sender,${named}`)
      for (const place of this.#places) {
        const isIdempotent = ground.prng.chance(0.5)
        const acks = isCalm && !isIdempotent ? ground.prng.pick([-1, 1, 0]) : -1
        const producer = {
          ...place,
          number,
          isIdempotent,
          acks,
          acknowledged: 0,
          acknowledgedEarly: new Set<number>(),
          newestStored: -1,
          unanswered: new Map(),
          sends: [],
        }
        this.#producers.push(producer)
        this.#producing++
        ground.spawn(prng => this.#produce(sender, producer, () => prng.float()).then(() => this.#producing--))
      }
      const isByRack = zone === this.#load.rackZone
      const reader = new ZoneClient(ground, zone, isByRack ? 'reader' : `reader ${named}`)
      const positions = this.#places.map(place => ({
        ...place,
        offset: 0,
        replica: null,
        next: zones.map(() => 0),
        reads: [],
      }))
      this.#positions.push(...positions)
      for (const client of [sender, reader]) ground.spawn(() => this.#keepFresh(client))
      for (const nodeId of [...ground.machines.keys(), ...(ground.hasOneAddress ? [sharedBrokerId] : [])])
        ground.spawn(() => this.#consume(reader, nodeId, positions, isByRack))
    }
  }

  /** Makes the producers stop sending new batches. */
  drain(): void {
    this.#state = 'draining'
  }

  /** After `drain`, describes what is not yet acknowledged or read. Null when all is done. */
  get unfinished(): string | null {
    if (this.#producing > 0) return `${this.#producing} producers wait for acknowledgements`
    for (const { topic, index, number, acknowledged } of this.#producers) {
      const isBehind = (one: Position) => one.topic === topic && one.index === index && one.next[number]! < acknowledged
      const behind = this.#positions.find(isBehind)
      if (behind !== undefined) return `a consumer of ${topic}-${index} stays at ${behind.offset}`
    }
    return null
  }

  end(): void {
    this.#state = 'over'
  }

  get #goesOn(): boolean {
    return this.#state !== 'over' && !this.#ground.isBroken
  }

  async #keepFresh(client: ZoneClient): Promise<void> {
    for (; this.#goesOn; await this.#ground.sleep(metadataAgeMs)) await client.refresh(this.#topics)
  }

  /**
   * Runs one producer. After an error it waits for the requests in flight, and then resends from the first
   * unacknowledged batch.
   */
  async #produce(client: ZoneClient, producer: Producer, draw: () => number): Promise<void> {
    let sent = 0
    while (this.#goesOn && (this.#state === 'running' || producer.acknowledged < sent)) {
      await client.refresh(this.#topics)
      const named = () => client.partition(producer.topic, producer.index)?.leaderId ?? -1
      const isFree = this.#load.ignoresLeaders === true && !this.#ground.hasOneAddress
      const mayOverlap = isFree && producer.isIdempotent && !this.#load.isCalm
      const leader = isFree ? client.anyNode() : named()
      const underWay: Promise<void>[] = []
      const connection = client.connectionTo(leader)
      let hasFailed = connection === null
      for (let serial = producer.acknowledged; !hasFailed && this.#goesOn; serial++) {
        const isMoved = (!isFree && named() !== leader) || client.connectionTo(leader) !== connection
        if (isMoved || (serial >= sent && this.#state !== 'running')) break
        if (mayOverlap && serial >= sent && serial % overlapEvery === overlapEvery - 1) break
        const sending = this.#send(client, leader, producer, serial).then(isStored => {
          if (!isStored) hasFailed = true
          else if (!hasFailed) producer.acknowledged = serial + 1
        })
        underWay.push(sending)
        sent = Math.max(sent, serial + 1)
        const paused = this.#ground.sleep(2 * this.#load.pauseMs * draw())
        await Promise.all([paused, underWay.length >= inFlightMax ? underWay.shift() : null])
        // Lets the producer process all responses that arrived together before it sends again.
        await this.#ground.sleep(0.01)
      }
      await Promise.all(underWay)
      // A partition accepts any first sequence number, so the first batch must not be overtaken.
      if (mayOverlap && producer.acknowledged > 0 && this.#state === 'running')
        sent = Math.max(sent, await this.#sendOnTwoConnections(client, producer))
      if (producer.isIdempotent) await this.#reuseSequence(client, leader, producer)
      await this.#ground.sleep(backOffMs)
    }
  }

  /** Sends other records with the sequence number of a batch before the last five. */
  async #reuseSequence(client: ZoneClient, node: number, producer: Producer): Promise<void> {
    const ground = this.#ground
    const serial = producer.newestStored - inFlightMax - ground.prng.between(0, inFlightMax)
    if (serial < 0) return
    const response = await produceAt(client, node, producer, this.#batchOf(producer, serial, serial + 1))
    const error = kafkaErrorName(response?.responses[0]?.partitionResponses[0]?.errorCode ?? -1)
    if (error === 'OUT_OF_ORDER_SEQUENCE_NUMBER') ground.count('reused sequence numbers')
    if (error === 'NONE')
      ground.broken('lost write', `${producer.topic}-${producer.index} confirms new records with sequence ${serial}`)
  }

  /**
   * Does what Java's producer does when it learns of a new leader: with a full window at one node, it fills another at
   * the next. The first node's responses are then lost, so the caller retries. Returns the next unused serial number.
   */
  async #sendOnTwoConnections(client: ZoneClient, producer: Producer): Promise<number> {
    const { acknowledged, sends, unanswered } = producer
    const first = client.anyNode()
    const second = client.anyNode()
    const incarnations = this.#incarnations()
    const underWay: Promise<boolean>[] = []
    for (const node of [first, second]) {
      for (let left = inFlightMax; left > 0; left--)
        underWay.push(this.#send(client, node, producer, acknowledged + underWay.length))
      await this.#ground.sleep(this.#ground.prng.pick([0, this.#load.pauseMs]))
    }
    const outcomes = await Promise.all(underWay)
    unanswered.clear()
    for (const [at, isStored] of outcomes.entries()) {
      if (isStored && at >= inFlightMax) producer.acknowledgedEarly.add(acknowledged + at)
      else if (isStored && first !== second && sends[acknowledged + at] === 1)
        unanswered.set(acknowledged + at, incarnations)
    }
    return acknowledged + underWay.length
  }

  #incarnations(): unknown[] {
    return Array.from(this.#ground.machines.values(), ({ incarnation }) => incarnation)
  }

  #batchOf({ index, number, isIdempotent }: Producer, serial: number, id = serial): Buffer {
    const { batchBytes } = this.#load
    return makeBatch({
      id,
      timestampsMs: [this.#firstMs + serial * zones.length + number],
      fillBytes: batchBytes[(serial * serial + (serial >> 2) + index) % batchBytes.length] as number,
      codec: 'none',
      producer: isIdempotent ? { id: 1e9 + number, epoch: 0, sequence: serial } : null,
    })
  }

  /** Returns whether the batch is known to be stored. */
  async #send(client: ZoneClient, leader: number, producer: Producer, serial: number): Promise<boolean> {
    if (producer.acknowledgedEarly.has(serial)) return true
    const ground = this.#ground
    const { topic, index, acks, sends } = producer
    const batch = this.#batchOf(producer, serial)
    const { signal } = client.connectionTo(leader)?.closed ?? {}
    sends[serial] = (sends[serial] ?? 0) + 1
    const response = await produceAt(client, leader, producer, batch)
    const told = response?.responses[0]?.partitionResponses[0]
    const isSilentSuccess = acks === 0 && signal?.aborted === false
    const error = told === undefined ? (isSilentSuccess ? 'NONE' : 'no response') : kafkaErrorName(told.errorCode)
    if (error !== 'NONE' && this.#load.isCalm === true)
      ground.broken('produce error', `${topic}-${index} at node ${leader}: ${error}, ${told?.errorMessage}`)
    ground.count(error === 'NONE' ? 'zones: bytes produced' : `zones: ${error}`, error === 'NONE' ? batch.length : 1)
    if (error === 'NONE') producer.newestStored = Math.max(producer.newestStored, serial)
    const hint = told?.currentLeader.leaderId ?? -1
    const rackOf = (nodeId: number) => ground.machines.get(nodeId)?.rack
    // A serving node considers itself up, unless it has been partitioned from the cluster.
    if (topic === disklessTopic && hint >= 0 && rackOf(leader) === client.zone && this.#isUpForItself(leader)) {
      ground.count('zones: hints')
      if (rackOf(hint) !== client.zone && response?.nodeEndpoints.length !== 0)
        ground.broken('hint leaves the zone', `node ${leader} sends a client of zone ${client.zone} to node ${hint}`)
    }
    const isOld = producer.isIdempotent && serial <= producer.newestStored - inFlightMax
    if (isOld && error === 'NONE') ground.count('old retries')
    if (error !== 'OUT_OF_ORDER_SEQUENCE_NUMBER') return error === 'NONE'
    // Kafka refuses the retry of a batch that is older than the last five. A retry of one of a node's last five must
    // succeed, also after a failover, unless a restarted node has lost the batch's fingerprint.
    const before = producer.unanswered.get(serial)
    if (before !== undefined && this.#incarnations().every(one => one === null || before.includes(one)))
      ground.broken('produce error', `${topic}-${index} refuses the retry of batch ${serial}`)
    return isOld || mayBeOldUnnoticed(producer, serial)
  }

  #isUpForItself(nodeId: number): boolean {
    const nodes = this.#ground.machines.get(nodeId)?.incarnation?.engine?.nodes()
    return nodes?.some(one => one.nodeId === nodeId && one.isUp) === true
  }

  /** Fetches from one node, one request at a time, for all partitions that the node serves. */
  async #consume(client: ZoneClient, nodeId: number, positions: readonly Position[], isByRack: boolean): Promise<void> {
    const ground = this.#ground
    const sourceOf = ({ topic, index, replica }: Position) => replica ?? client.partition(topic, index)?.leaderId ?? -1
    for (let round = nodeId; this.#goesOn; round++) {
      const own = positions.filter(one => sourceOf(one) === nodeId)
      const isWell = own.length > 0 && (await this.#fetch(client, nodeId, own, isByRack))
      if (isWell && round % 16 === 0) await this.#checkEnd(client, own[0] as Position)
      if (isWell) continue
      await ground.sleep(2 * backOffMs)
      if (own.length > 0) await client.refresh(this.#topics)
    }
  }

  async #fetch(client: ZoneClient, nodeId: number, own: readonly Position[], isByRack: boolean): Promise<boolean> {
    const offsets = own.map(({ offset }) => offset)
    const topics = own.map(({ topic, index, offset }) => {
      const currentLeaderEpoch = client.partition(topic, index)?.leaderEpoch ?? -1
      return {
        topic,
        partitions: [{ partition: index, fetchOffset: offset, currentLeaderEpoch, partitionMaxBytes: 1 << 20 }],
      }
    })
    const request = {
      maxWaitMs: 500,
      minBytes: 1,
      isolationLevel: nodeId % 2,
      rackId: isByRack ? client.zone : '',
      topics,
    }
    const told = (await client.send(nodeId, apis.fetch, 12, request))?.responses.flatMap(one => one.partitions)
    let isWell = true
    for (const [at, position] of own.entries()) {
      const { errorCode = -1, preferredReadReplica = -1, records = null } = told?.[at] ?? {}
      if (kafkaErrorName(errorCode) === 'OFFSET_OUT_OF_RANGE')
        this.#ground.broken('offset out of range', `${position.topic}-${position.index} at ${offsets[at]}`)
      if (errorCode !== 0 || preferredReadReplica >= 0) {
        // Like Java's consumer, it reads only from a node that the metadata lists as a replica.
        if (preferredReadReplica >= 0) await client.refresh(this.#topics)
        const isListed = client.partition(position.topic, position.index)?.replicaNodes.includes(preferredReadReplica)
        position.replica = isListed === true ? preferredReadReplica : null
        isWell &&= position.replica !== null
        if (isListed === true && position.topic === disklessTopic) this.#ground.count('zones: referrals')
      } else if (records !== null && position.offset === offsets[at]) this.#take(position, flattenRope(records))
    }
    return isWell
  }

  #take(position: Position, bytes: Buffer): void {
    const { topic, index, next, reads } = position
    const producers = this.#producers.filter(one => one.topic === topic && one.index === index)
    for (let at = 0; at < bytes.length; ) {
      const header = readBatchHeader(bytes.subarray(at))
      const stamp = header.baseTimestamp - this.#firstMs
      const number = stamp % zones.length
      const serial = Math.floor(stamp / zones.length)
      const what = `${topic}-${index} has batch ${serial} of zone ${zones[number]} at ${header.baseOffset}`
      if (header.baseOffset !== position.offset)
        this.#ground.broken('wrong offset', `${what}, not at ${position.offset}`)
      if (serial > next[number]!) this.#ground.broken('out of order', `${what}, before batch ${next[number]}`)
      if (serial < next[number]! && header.producerId >= 0) this.#ground.broken('stored twice', what)
      reads[stamp] = (reads[stamp] ?? 0) + 1
      if (reads[stamp] > (producers[number]?.sends[serial] ?? 0)) this.#ground.broken('sent again by a broker', what)
      next[number] = Math.max(next[number]!, serial + 1)
      position.offset++
      at += header.bytes
    }
    this.#ground.count('zones: bytes consumed', bytes.length)
  }

  /**
   * Checks at the leader named in the metadata that neither the log nor the current leader epoch ends before the
   * consumer's position.
   */
  async #checkEnd(client: ZoneClient, { topic, index, offset }: Position): Promise<void> {
    const { leaderId = -1, leaderEpoch = -1 } = client.partition(topic, index) ?? {}
    const latest = { partitionIndex: index, currentLeaderEpoch: leaderEpoch, timestamp: listOffsetsTimes.latest }
    const listing = { replicaId: -1, topics: [{ name: topic, partitions: [latest] }] }
    const ofEpoch = {
      topics: [{ topic, partitions: [{ partition: index, currentLeaderEpoch: leaderEpoch, leaderEpoch }] }],
    }
    const listed = (await client.send(leaderId, apis.listOffsets, 7, listing, false))?.topics[0]?.partitions[0]
    const ended = (await client.send(leaderId, apis.offsetForLeaderEpoch, 4, ofEpoch, false))?.topics[0]?.partitions[0]
    for (const [errorCode, end = 0] of [
      [listed?.errorCode, listed?.offset],
      [ended?.errorCode, ended?.endOffset],
    ]) {
      this.#ground.count(errorCode === 0 ? 'zones: lookups' : 'zones: failed lookups')
      if (errorCode === 0 && end < offset)
        this.#ground.broken('end went back', `${topic}-${index}: ${end} after ${offset}`)
    }
  }
}

/**
 * Whether a refused batch may be older than the partition's last five, although the producer has no confirmation of
 * later ones. That happens when the responses to two windows are lost. The consumers check that the batch is stored.
 */
export const mayBeOldUnnoticed = ({ acknowledged, sends }: Pick<Producer, 'acknowledged' | 'sends'>, serial: number) =>
  serial === acknowledged && (sends[serial] ?? 0) > 1 && serial < sends.length - inFlightMax

function produceAt(client: ZoneClient, node: number, { topic, index, acks }: Producer, batch: Buffer) {
  const topicData = [{ name: topic, partitionData: [{ index, records: ropeOf(batch) }] }]
  return client.send(node, apis.produce, 11, { acks, timeoutMs: 8000, topicData })
}
