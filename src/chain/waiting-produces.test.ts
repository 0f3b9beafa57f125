/** What partitions of a node share while their batches wait for others: the script of one is `testdata/produce-waits.txt`. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset, SegmentId } from '../base/ids.ts'
import type { ProduceResult } from './events.ts'
import type { PartitionId, Segment } from './segment.ts'
import { partition as first, ScriptWorld } from './testing/script-world.ts'

const stuckBytesMax = 1000
const bytes = 400

class Node {
  readonly results: (ProduceResult | null)[] = []
  readonly #world = new ScriptWorld()
  readonly #ends: number[] = []
  #appended = 0

  /** It writes so many partitions, all of them on two others, too. */
  constructor(partitions: number) {
    const world = this.#world
    world.addNodes(3)
    world.apply({ do: 'create', config: { replicas: 3, minInsync: 2, flush: 'sync', uncleanSeal: false } })
    world.apply({ do: 'openFirst', version: 0, next: world.placement(1, [1, 2, 3]) })
    world.node(1).storage.stuckBytesMax = stuckBytesMax
    world.onEffect = (_, effect) => {
      if (effect.do === 'answer') this.results[effect.token] = effect.result
      if (effect.do === 'write' && effect.record.kind === 'batch') this.#appended += 1
    }
    const { record } = world
    assert.ok(record !== null)
    for (let i = 0; i < partitions; i++) {
      const chain = [{ ...(record.chain[0] as Segment), id: this.#segment(i) }]
      world.feed(1, { type: 'metadata', partition: this.#partition(i), record: { ...record, chain } })
      this.#ends.push(0)
    }
    world.sync(1)
    world.feed(1, { type: 'lease', untilMs: 1_000_000 })
  }

  #partition(index: number): PartitionId {
    return { ...first, index }
  }

  #segment(index: number): SegmentId {
    return (index + 1) as SegmentId
  }

  /** How many batches went to the log since it was last asked. */
  appended(): number {
    const count = this.#appended
    this.#appended = 0
    return count
  }

  produce(index: number): number {
    const token = this.results.push(null) - 1
    const facts = { records: 1, bytes, crc: token, maxTimestamp: 0, payload: null }
    const batch = { ...facts, producerId: -1, producerEpoch: -1, baseSequence: -1 }
    this.#world.feed(1, { type: 'produce', token, partition: this.#partition(index), batch, acks: 'all' })
    return token
  }

  /** Another node has one more batch of this partition. */
  acknowledge(index: number): void {
    this.#world.sync(1)
    const end = (this.#ends[index]! + 1) as Offset
    this.#ends[index] = end
    const { peer } = this.#world.node(2)
    const message = { type: 'ack', segment: this.#segment(index), epoch: 1, end } as const
    this.#world.feed(1, { type: 'message', from: peer, message })
  }

  tick(ms: number): void {
    const node = this.#world.node(1)
    node.nowMs += ms
    this.#world.feed(1, { type: 'tick', nowMs: node.nowMs })
  }
}

describe('batches that wait for replication', () => {
  it('share one size limit across partitions, but each partition may always have one batch in flight', () => {
    const node = new Node(10)
    for (let round = 0; round < 2; round++) for (let i = 0; i < 10; i++) node.produce(i)
    // One of each partition, whatever the bound; of the others as many wait as there is room for.
    assert.equal(node.appended(), 10)
    const refused = node.results.filter(result => result?.ok === false).length
    assert.equal(refused, 10 - Math.floor(stuckBytesMax / bytes))
    for (let round = 0; round < 2; round++) for (let i = 0; i < 10; i++) node.acknowledge(i)
    assert.equal(node.results.filter(result => result?.ok === true).length, 20 - refused)
  })

  it('are limited to twice the size limit, counting both queued and sent batches', () => {
    const node = new Node(1)
    for (let i = 0; i < 20; i++) node.produce(0)
    const waiting = node.results.filter(result => result === null).length
    assert.equal(waiting, 2 * Math.floor(stuckBytesMax / bytes))
  })

  it('are appended once commits in other partitions bring the total below the size limit', () => {
    const node = new Node(3)
    for (const index of [0, 0, 1, 1, 2]) node.produce(index)
    assert.equal(node.appended(), 5)
    const waiting = node.produce(2)
    assert.equal(node.appended(), 0)
    node.acknowledge(0)
    node.acknowledge(0)
    node.tick(5)
    assert.equal(node.appended(), 1)
    node.acknowledge(2)
    node.acknowledge(2)
    assert.equal(node.results[waiting]?.ok, true)
  })
})
