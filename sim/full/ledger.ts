/**
 * Produces numbered records to topics with one, two and three replicas, for scenarios that lose data on purpose. The
 * ledger records what was acknowledged at which offset, so a scenario can state exactly which records must survive.
 */
import type { Offset } from '../../src/base/ids.ts'
import { ropeOf } from '../../src/base/rope.ts'
import { decodeRecords } from '../../src/broker/records/decode-records.ts'
import type { PartitionId } from '../../src/chain/segment.ts'
import type { Engine } from '../../src/engine/engine.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import { simulatedCompute } from '../single/node.ts'
import { type NodesCluster, startLimitMs } from './cluster.ts'

export interface Entry {
  readonly offset: number
  readonly value: string
  readonly atMs: number
}

export interface PartitionLedger {
  readonly id: PartitionId
  readonly topic: string
  readonly name: string
  readonly replicas: number
  /** With `tidelog.flush=relaxed`, a record is acknowledged before its sync. */
  readonly isRelaxed: boolean
  readonly acknowledged: Entry[]
}

export class Ledger {
  readonly books: PartitionLedger[] = []
  readonly #cluster: NodesCluster
  #isWriting = false
  #serial = 0

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
  }

  /** Creates the topics, and writes until `stop`. Without `flush`, the seed draws it for each topic. */
  async begin(flush?: 'relaxed'): Promise<void> {
    const cluster = this.#cluster
    const { prng } = cluster
    for (const replicas of [1, 2, 3]) {
      const configs = new Map([
        ['tidelog.segment.records', String(prng.pick([5, 30, 1_000_000]))],
        ['tidelog.segment.writer', prng.pick(['sticky', 'sticky', 'rotate'])],
        ['tidelog.flush', flush ?? prng.pick(['sync', 'sync', 'sync', 'relaxed'])],
      ])
      if (cluster.bucket !== null && prng.chance(0.5)) configs.set('remote.storage.enable', 'true')
      const topic = `ledger-${replicas}`
      const spec = { name: topic, partitions: 2, replicationFactor: replicas, configs }
      const made = (await cluster.complete((cluster.engines[0] as Engine).createTopic(spec), startLimitMs))?.value
      if (made?.error !== 'NONE') return cluster.broken('no start', `topic ${topic}: ${made?.error}`)
      for (const index of [0, 1]) {
        this.books.push({
          id: { topicId: made.topic.id, index },
          topic,
          name: `${topic}-${index}`,
          replicas,
          isRelaxed: configs.get('tidelog.flush') === 'relaxed',
          acknowledged: [],
        })
      }
    }
    this.#isWriting = true
    for (const book of this.books) {
      cluster.spawn(async chance => {
        for (; this.#isWriting; await cluster.sleep(150 * chance.float())) void this.#append(book)
      })
    }
  }

  stop(): void {
    this.#isWriting = false
  }

  /**
   * Checks that every partition accepts a new record and can be read from start to end. Each acknowledged record must
   * be at its offset, unless its loss is allowed. `whyKept` returns the reason why a record must survive, or null if it
   * may be lost.
   */
  async check(whyKept: (book: PartitionLedger, entry: Entry) => string | null): Promise<void> {
    const cluster = this.#cluster
    for (const book of this.books) {
      if (cluster.isBroken) return
      const before = [...book.acknowledged]
      const takes = () => {
        if (book.acknowledged.length === before.length) void this.#append(book)
        return book.acknowledged.length > before.length
      }
      if (!(await cluster.poll(takes, 200, startLimitMs)))
        return cluster.broken('L2 writable again', this.#stateOf(book))
      let found: ReadonlyMap<number, string> | undefined
      // Appends that waited for a leader may be acknowledged during the read, beyond the end that it chose.
      for (let count = 0; count < book.acknowledged.length; ) {
        count = book.acknowledged.length
        found = (await cluster.complete(this.#read(book), startLimitMs))?.value
        if (found === undefined) break
      }
      if (cluster.isBroken) return
      if (found === undefined) return cluster.broken('unreadable', this.#stateOf(book))
      for (const entry of book.acknowledged) {
        const isThere = found.get(entry.offset) === entry.value
        cluster.count(isThere ? 'ledger: records kept' : 'ledger: records lost')
        const why = before.includes(entry) ? whyKept(book, entry) : 'it was acknowledged afterwards'
        if (!isThere && why !== null)
          return cluster.broken('lost', `offset ${entry.offset}, although ${why}; ${this.#stateOf(book)}`)
      }
    }
  }

  #stateOf({ id, name }: PartitionLedger): string {
    const chain = this.#cluster.metadata?.partition(id)?.chain ?? []
    const told = chain.slice(-8).map(({ id, base, end, state, sealReason, writer, replicas, complete }) => {
      return `${id} [${base}, ${end}) ${state} (${sealReason}) by ${writer} on ${replicas.map(({ nodeId }) => nodeId)}, complete on ${complete}`
    })
    return `${name}: ${told.join('; ')}`
  }

  #leaderOf({ id }: PartitionLedger) {
    const all = this.#cluster.engines.map(engine => engine.topicById(id.topicId)?.partitions[id.index])
    return all.find(
      (partition, i) => partition?.isReady === true && partition.leader === this.#cluster.engines[i]?.nodeId,
    )
  }

  async #append(book: PartitionLedger): Promise<void> {
    const { scheduler } = this.#cluster
    const value = String(this.#serial++)
    const bytes = buildBatch([{ value }], { baseTimestamp: scheduler.wallMs })
    const outcome = await this.#leaderOf(book)?.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
    if (outcome?.error === 'NONE') book.acknowledged.push({ offset: outcome.baseOffset, value, atMs: scheduler.nowMs })
  }

  async #read(book: PartitionLedger): Promise<ReadonlyMap<number, string>> {
    const { scheduler, prng } = this.#cluster
    const compute = simulatedCompute(
      scheduler.clock(() => true),
      prng.fork(),
    )
    const found = new Map<number, string>()
    const end = (book.acknowledged.at(-1) as Entry).offset + 1
    for (let next = 0 as Offset; next < end; ) {
      const read = await this.#leaderOf(book)?.read({ from: next, bytesMax: 10_000, minOne: true })
      if (read?.error !== 'NONE' || read.records.length === 0) {
        await this.#cluster.sleep(200)
        continue
      }
      const decoded = await decodeRecords(read.records, next, compute, { recordsMax: 1e6, bytesMax: 1e6 })
      for (const { offset, value } of decoded.records) found.set(offset, String(value))
      next = decoded.next
    }
    return found
  }
}
