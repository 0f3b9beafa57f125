/** Transactional producers of partition 0 of topic `t`, with a model of what a read_committed consumer must get. */
import assert from 'node:assert/strict'
import type { AssembledBroker } from '../../assembly/broker.ts'
import type { Offset } from '../../base/ids.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import { readCommitted, transactionalBatch } from './committed-reader.ts'
import type { TestClient } from './test-broker.ts'

interface Written {
  readonly producerId: number
  readonly values: readonly string[]
  readonly offset: number
}

/** Producers of one partition, and which of their records are committed. */
export class Producers {
  readonly #sequences = new Map<number, number>()
  readonly #open = new Map<number, Written[]>()
  readonly #committed: Written[] = []
  #count = 0
  #coordinatorEpoch = 1

  /** Tried again until another leader has taken over. */
  async write(partition: () => PartitionApi, producerId: number): Promise<void> {
    const baseSequence = this.#sequences.get(producerId) ?? 0
    const values = Array.from({ length: 1 + (this.#count % 3) }, () => `${producerId}:${this.#count++}`)
    const offset = await untilTaken(() =>
      partition().append(transactionalBatch({ producerId, baseSequence, values }), -1),
    )
    this.#sequences.set(producerId, baseSequence + values.length)
    this.#open.set(producerId, [...(this.#open.get(producerId) ?? []), { producerId, values, offset }])
  }

  async end(partition: () => PartitionApi, producerId: number, isCommit: boolean): Promise<void> {
    const marker = { producerId, producerEpoch: 0, coordinatorEpoch: this.#coordinatorEpoch, isCommit }
    await untilTaken(() => partition().appendMarker(marker))
    if (isCommit) this.#committed.push(...(this.#open.get(producerId) ?? []))
    this.#open.delete(producerId)
  }

  async check(client: Pick<TestClient, 'ask'>, partition: PartitionApi, from = 0): Promise<void> {
    const firsts = [...this.#open.values()].map(([first]) => first!.offset)
    const stable = Math.min(partition.highWatermark, ...firsts)
    assert.equal(partition.lastStableOffset, stable)
    for (const producerId of this.#sequences.keys()) {
      assert.equal(partition.openTransaction(producerId)?.firstOffset, this.#open.get(producerId)?.[0]?.offset)
    }
    const { values, end } = await readCommitted(client, 't', from)
    assert.equal(end, stable)
    assert.deepEqual(values, this.#committedIn(from, stable))
  }

  #committedIn(from: number, to: number): string[] {
    const committed = this.#committed.filter(({ offset }) => offset < to && offset >= from)
    return committed.sort((a, b) => a.offset - b.offset).flatMap(({ values }) => values)
  }

  /** What programs read that are no Kafka clients, at any node. */
  async checkProducer(broker: AssembledBroker): Promise<void> {
    const gateway = broker.gateway('User:a')
    const end = await gateway.offsetAt('t', 0, 'latest', true)
    assert.ok(end.error === 'NONE' && end.offset !== null)
    const values: string[] = []
    for (let from = 0 as Offset; from < end.offset; ) {
      const read = await gateway.read({
        topic: 't',
        partition: 0,
        from,
        bytesMax: 300,
        recordsMax: 2,
        isCommitted: true,
      })
      assert.ok(read.error === 'NONE')
      assert.equal(read.highWatermark, end.offset)
      values.push(...read.records.map(({ value }) => String(value)))
      from = read.next
    }
    assert.deepEqual(values, this.#committedIn(0, end.offset))
  }
}

async function untilTaken(append: () => ReturnType<PartitionApi['append']>): Promise<number> {
  for (;;) {
    const outcome = await append()
    if (outcome.error === 'NONE') return outcome.baseOffset
    assert.ok(['NOT_LEADER_OR_FOLLOWER', 'NOT_ENOUGH_REPLICAS'].includes(outcome.error), outcome.message)
    await new Promise(resolve => setTimeout(resolve, 5))
  }
}
