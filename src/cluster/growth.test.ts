/**
 * The story of a data directory that release 0.1.0 left: a node by itself goes on with it, two more join, the topic gets three copies, and
 * loses them again. The very cores; disks and the network between them are plain values, and Raft is one copy of the metadata.
 */

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { floorLevel, newestFeatureLevel } from '../base/feature-levels.ts'
import type { DiskId, NodeId, Offset, SegmentId, TopicId } from '../base/ids.ts'
import { type Chain, commitAsWriter, createChain, highWatermark, readLimit, step } from '../chain/core.ts'
import type { ChainEffect, ChainEvent, ChainRecord } from '../chain/events.ts'
import type { Batch, ChainMessage, Peer } from '../chain/messages.ts'
import type { Partition, PartitionId, ReplicationConfig } from '../chain/segment.ts'
import { MemoryStorage } from '../chain/testing/memory-storage.ts'
import { decodeWhole } from '../log/disk/whole-file.ts'
import { fromChain } from '../node/proposals.ts'
import type { Command } from './commands.ts'
import { control, createController, defaultControllerSettings } from './control/controller.ts'
import { createGrantor, defaultLivenessSettings, grantorStep } from './control/liveness.ts'
import { placeNext } from './control/placement.ts'
import { decodeMetadata, fromFile, metadataFile } from './snapshot.ts'
import { oneNodeFile } from './testing/one-node.ts'

const orders = '000000000000000000000000000000aa' as TopicId
const partition: PartitionId = { topicId: orders, index: 0 }
const roundMs = 100

interface Member {
  readonly peer: Peer
  readonly chain: Chain
  readonly storage: MemoryStorage
}

class SmallCluster {
  readonly metadata = decodeMetadata(fromFile(decodeWhole(Buffer.from(oneNodeFile, 'base64'), 'm', metadataFile)).state)
  readonly members = new Map<NodeId, Member>()
  readonly answers: boolean[] = []
  readonly #controller = createController({ ...defaultControllerSettings, growPauseMs: 200, repeatMs: 200 })
  readonly #grantor = createGrantor(defaultLivenessSettings)
  readonly #queue: { readonly to: NodeId; readonly event: ChainEvent }[] = []
  #requests = 0x9000
  #nowMs = 0
  #crc = 0

  constructor() {
    grantorStep(this.#grantor, { type: 'lead', nowMs: 0, nodes: [] })
  }

  apply(command: Command) {
    const outcome = this.metadata.apply(command, (this.#requests++).toString(16).padStart(32, '0') as TopicId)
    for (const id of this.metadata.takeTouched()) {
      const record = this.metadata.partition(id)
      for (const to of this.members.keys()) this.#queue.push({ to, event: { type: 'metadata', partition: id, record } })
    }
    return outcome
  }

  start(id: number, storage: MemoryStorage): void {
    const nodeId = id as NodeId
    const known = this.metadata.nodes.get(nodeId)
    const confirmed = known?.incarnation ?? 0
    const diskId = known?.diskId ?? (`${id}`.padStart(32, 'd') as DiskId)
    const peer = { nodeId, diskId, incarnation: confirmed + 1 }
    const boot = { ...peer, confirmed, attempted: confirmed, resumes: true, featureLevel: newestFeatureLevel }
    assert.ok(this.apply({ do: 'registerNode', ...boot }).ok)
    const chain = createChain({
      self: peer,
      restored: storage.restored(),
      isStandalone: this.metadata.nodes.size === 1,
    })
    this.members.set(nodeId, { peer, chain, storage })
    for (const each of this.metadata.allPartitions()) {
      const record = this.metadata.partition(each)
      this.#queue.push({ to: nodeId, event: { type: 'metadata', partition: each, record } })
    }
  }

  produce(count: number): void {
    const { writer } = this.record.chain.at(-1) as { writer: NodeId }
    for (let i = 0; i < count; i++) {
      const facts = { records: 1, bytes: 10, maxTimestamp: 1, producerId: -1, producerEpoch: -1, baseSequence: -1 }
      const batch = { ...facts, crc: 1000 + this.#crc++, payload: null }
      this.#queue.push({ to: writer, event: { type: 'produce', token: 0, partition, batch, acks: 'all' } })
    }
    this.settle()
  }

  get record(): Partition {
    return this.metadata.partition(partition) as Partition
  }

  /** Leases, time, and what the controller orders. */
  round(): void {
    this.#nowMs += roundMs
    const nowMs = this.#nowMs
    for (const { peer } of this.members.values()) grantorStep(this.#grantor, { type: 'renewal', ...peer, nowMs })
    for (const to of this.members.keys()) {
      this.#queue.push({ to, event: { type: 'lease', untilMs: nowMs + 1000 } }, { to, event: { type: 'tick', nowMs } })
    }
    const { metadata } = this
    for (const order of control(this.#controller, { metadata, grantor: this.#grantor, nowMs, wallMs: nowMs })) {
      if (order.do === 'propose') this.apply(order.command)
      else this.#queue.push({ to: order.to, event: order.event })
    }
    this.settle()
  }

  until(what: string, isTrue: () => boolean): void {
    for (let i = 0; !isTrue(); i++) {
      assert.ok(i < 200, `never comes: ${what}`)
      this.round()
    }
  }

  settle(): void {
    for (;;) {
      const next = this.#queue.shift()
      if (next !== undefined) this.#feed(next.to, next.event)
      else if (!this.#sync()) return
    }
  }

  #sync(): boolean {
    let isNew = false
    for (const [to, { storage }] of this.members) {
      if (storage.pending.length === 0) continue
      this.#queue.push({ to, event: { type: 'durable', write: storage.sync(storage.pending.length) } })
      isNew = true
    }
    return isNew
  }

  #feed(to: NodeId, event: ChainEvent): void {
    const member = this.members.get(to)
    if (member === undefined) return
    const { chain, storage } = member
    const effects = step(
      chain,
      event,
      storage.asked(segment => commitAsWriter(chain, segment)),
    )
    for (const effect of effects) this.#perform(member, effect)
  }

  #perform({ peer, storage }: Member, effect: ChainEffect): void {
    const to = peer.nodeId
    if (effect.do === 'write') storage.write(effect.write, effect.record)
    else if (effect.do === 'send') this.#send(peer, effect.to, effect.message)
    else if (effect.do === 'answer') this.answers.push(effect.result.ok)
    else if (effect.do === 'halt') assert.fail(effect.sentence)
    else if (effect.do === 'propose') {
      const { proposal, command } = effect
      const outcome = this.apply(fromChain(command, 0))
      const told = outcome.ok
        ? ({ kind: 'done', value: outcome.value } as const)
        : ({ kind: 'refused', error: outcome.error } as const)
      this.#queue.push({ to, event: { type: 'outcome', proposal, outcome: told } })
    } else if (effect.do === 'place') {
      const { partition: id, reason, avoid } = effect
      const isLive = (nodeId: NodeId) => this.members.has(nodeId)
      const next = placeNext({ metadata: this.metadata, partition: id, isLive, avoid, reason })
      this.#queue.push({ to, event: { type: 'placement', partition: id, reason, next } })
    }
  }

  #send(from: Peer, to: NodeId, message: ChainMessage): void {
    this.#queue.push({ to, event: { type: 'message', from, message } })
  }
}

/** What the release had written of the segments that its metadata names: one record for each offset. */
function releasedDisk(): MemoryStorage {
  const storage = new MemoryStorage()
  let write = 0
  const put = (record: ChainRecord) => storage.write(++write, record)
  const add = (id: number, index: number, base: number, end: number, isSealed: boolean) => {
    const segment = id as SegmentId
    put({ kind: 'open', partition: { topicId: orders, index }, segment, base: base as Offset, epoch: 0, producers: [] })
    for (let offset = base; offset < end; offset++) put({ kind: 'batch', segment, batch: batchAt(offset) })
    if (isSealed) put({ kind: 'seal', segment, end: end as Offset, checksum: 0 })
  }
  add(1, 0, 0, 10, true)
  add(3, 0, 10, 20, true)
  add(4, 0, 20, 25, false)
  add(2, 1, 0, 3, false)
  storage.sync(storage.pending.length)
  return storage
}

function batchAt(offset: number): Batch {
  const facts = { bytes: 10, maxTimestamp: 1, producerId: -1, producerEpoch: -1, baseSequence: -1, payload: null }
  return { base: offset as Offset, end: (offset + 1) as Offset, crc: offset + 1, ...facts }
}

const wanted = (replicas: number, minInsync: number): ReplicationConfig => ({
  replicas,
  minInsync,
  flush: 'sync',
  uncleanSeal: false,
})

describe('a topic of release 0.1.0', () => {
  it('keeps working with one replica, grows to three on three nodes, and shrinks to one again', () => {
    const cluster = new SmallCluster()
    const { metadata } = cluster
    const leaderEpoch = cluster.record.leaderEpoch
    const configure = (replication: ReplicationConfig) => {
      const version = metadata.topics.get(orders)?.version ?? 0
      assert.ok(cluster.apply({ do: 'configureTopic', topicId: orders, version, configs: [], replication }).ok)
    }
    const copies = () => cluster.record.chain.map(({ complete, replicas }) => (complete ?? replicas).length)

    cluster.start(1, releasedDisk())
    assert.ok(cluster.apply({ do: 'setFeatureLevel', level: floorLevel }).ok)
    cluster.settle()
    cluster.produce(5)
    assert.equal(cluster.record.leaderEpoch, leaderEpoch, 'a start is no failover')
    assert.deepEqual(
      [highWatermark(cluster.members.get(1 as NodeId)!.chain, partition), cluster.answers],
      [30, Array(5).fill(true)],
    )
    cluster.until('what was deleted is gone', () => cluster.record.chain[0]?.id === 3)
    assert.equal(cluster.record.chain[0]?.checksum, 0)

    cluster.start(2, new MemoryStorage())
    cluster.start(3, new MemoryStorage())
    for (let i = 0; i < 5; i++) cluster.round()
    assert.deepEqual(copies(), [1, 1], 'nothing is copied before somebody wants it')

    configure(wanted(3, 2))
    cluster.until('three copies of everything', () => copies().every(count => count === 3))
    cluster.produce(5)
    assert.equal(cluster.record.chain.length, 3, 'one roll')
    assert.ok(cluster.record.chain.slice(0, -1).every(({ checksum }) => checksum !== 0))
    for (const { chain } of cluster.members.values()) {
      for (const offset of [12, 22, 29]) assert.equal(readLimit(chain, partition, offset as Offset).kind, 'here')
    }
    assert.equal(cluster.record.chain.at(-1)?.ackQuorum, 2)

    configure(wanted(1, 1))
    cluster.until('one copy of everything', () => copies().every(count => count === 1))
    cluster.produce(5)
    cluster.until('the copies are gone', () => {
      const held = [...cluster.members.values()].map(
        ({ chain }) => chain.partitions.get(`${orders}-0`)?.copies.size ?? 0,
      )
      return held.reduce((sum, count) => sum + count, 0) === cluster.record.chain.length
    })
    assert.deepEqual([cluster.answers.length, cluster.answers.includes(false)], [15, false])
  })
})
