/**
 * Plants marked records, has them deleted in every way there is, and searches all disks and objects for their bytes.
 * The simulations of one node and of whole nodes share it.
 */
import type { Offset } from '../../src/base/ids.ts'
import { ropeOf } from '../../src/base/rope.ts'
import type { PartitionApi, Storage } from '../../src/engine/api/storage.ts'
import type { FileSystem } from '../../src/io/testing/file-system.ts'
import type { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import { type BatchOptions, buildBatch, type RecordDraft } from '../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'

export interface ErasureGround {
  /** The engines that serve now. */
  engines(): readonly Storage[]
  disks(): readonly FileSystem[]
  readonly bucket: SimulatedBucket | null
  readonly replicationFactor: number
  wallMs(): number
  /** Advances virtual time until the promise settles, for a few seconds at most. */
  settle<T>(work: Promise<T>): Promise<T | undefined>
  pass(ms: number): Promise<unknown>
  count(what: string): void
  broken(kind: string, text: string): void
}

const ways = {
  deleted: {},
  trimmed: {},
  /** The trim ends inside a batch and inside an aborted transaction, and later records stay. */
  partly: {},
  expired: { 'retention.ms': '300' },
  table: { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': '300', 'delete.retention.ms': '1500' },
  kept: {},
} as const

type Way = keyof typeof ways

const places = {
  disk: { 'tidelog.flush': 'sync' },
  tiered: { 'tidelog.flush': 'sync', 'remote.storage.enable': 'true' },
  stored: { 'tidelog.flush': 'store' },
} as const

type Place = keyof typeof places

const attemptsMax = 200
/** Far above the ids that the cluster gives to the workload's producers. */
const firstProducerId = 2 ** 40
const survivorOf = (text: string) => text.replace('<', '<after ')

export class ErasureOracle {
  readonly #ground: ErasureGround
  readonly #places: readonly Place[]
  /** The planted marks, with the topics that have them. */
  readonly #marks: { readonly place: Place; readonly way: Way; readonly text: string }[] = []
  #round = 0

  constructor(ground: ErasureGround) {
    this.#ground = ground
    this.#places = ground.bucket === null ? ['disk'] : ['disk', 'tiered', 'stored']
  }

  async plant(): Promise<void> {
    this.#round++
    for (const place of this.#places) {
      for (const way of Object.keys(ways) as Way[]) {
        const name = `${way}-${place}`
        const text = `<${name} ${this.#round}>`
        await this.#create(name, { ...ways[way], ...places[place], 'file.delete.delay.ms': '100' })
        // In the compacted topic, the mark is also the key, so that the tombstone contains it too.
        await this.#append(name, [{ key: way === 'table' ? text : 'key', value: text }])
        this.#marks.push({ place, way, text })
      }
    }
  }

  /** Returns when no client can read a planted record any more, except those that are kept. */
  async delete(): Promise<void> {
    for (const { place, way, text } of this.#marks.slice(-this.#places.length * Object.keys(ways).length)) {
      const name = `${way}-${place}`
      if (way === 'deleted') await this.#remove(name)
      if (way === 'trimmed')
        await this.#atLeader(name, async one => (await one.deleteRecords(-1 as Offset)).error === 'NONE')
      if (way === 'partly') await this.#trimPartly(name, text)
      if (way !== 'table') continue
      await this.#append(name, [{ key: text, value: null }])
      await this.#append(name, [{ key: 'last', value: 'stays' }])
    }
    for (const { place, way, text } of this.#marks) {
      if (way === 'expired' || way === 'table')
        await this.#atLeader(`${way}-${place}`, async one => (await serves(one, text)) === false)
    }
  }

  async #trimPartly(name: string, text: string): Promise<void> {
    const producer = { producerId: firstProducerId + this.#round, producerEpoch: 0 }
    await this.#append(name, [{ value: text }], { ...producer, baseSequence: 0, transactional: true })
    const base = await this.#append(name, [{ value: text }, { value: survivorOf(text) }])
    await this.#append(name, [{ value: 'aborted' }], { ...producer, baseSequence: 1, transactional: true })
    const marker = { ...producer, coordinatorEpoch: 0, isCommit: false }
    await this.#atLeader(name, async one => (await one.appendMarker(marker)).error === 'NONE')
    await this.#atLeader(name, async one => (await one.deleteRecords((base + 1) as Offset)).error === 'NONE')
  }

  /** Checks that kept records are served, and that no file or object has another mark. Call it after the deadline. */
  async check(): Promise<void> {
    const { bucket } = this.#ground
    for (const { place, way, text } of this.#marks)
      if (way === 'kept') await this.#atLeader(`${way}-${place}`, async one => (await serves(one, text)) === true)
    for (const { place, text } of this.#marks.filter(({ way }) => way === 'partly').slice(-this.#places.length)) {
      await this.#atLeader(`partly-${place}`, async one => {
        const aborted = await one.abortedIn(one.logStartOffset, one.highWatermark)
        const isAborted = aborted.some(({ producerId }) => producerId === firstProducerId + this.#round)
        return isAborted && (await serves(one, survivorOf(text))) === true
      })
    }
    const files = this.#ground
      .disks()
      .flatMap((disk, i) => disk.walk().map(path => [`${path} of disk ${i + 1}`, disk.peek(path)] as const))
    const all = [...files, ...Array.from(bucket?.objects ?? [], ([key, { bytes }]) => [key, bytes] as const)]
    for (const { text } of this.#marks.filter(({ way }) => way !== 'kept')) {
      const found = all.filter(([, bytes]) => bytes.includes(text)).map(([where]) => where)
      if (found.length > 0) this.#ground.broken('not erased', `${text} is in ${found.join(', ')}`)
      else this.#ground.count('marks erased')
    }
  }

  async removeTopics(): Promise<void> {
    for (const { place, way } of this.#marks) await this.#remove(`${way}-${place}`)
  }

  #create(name: string, configs: Readonly<Record<string, string>>): Promise<void> {
    const { replicationFactor } = this.#ground
    return this.#until(`${name} is not created`, async ([engine]) => {
      if (engine?.topicByName(name) !== undefined) return true
      await engine?.createTopic({ name, partitions: 1, replicationFactor, configs: new Map(Object.entries(configs)) })
      return false
    })
  }

  #remove(name: string): Promise<void> {
    return this.#until(`${name} is not deleted`, async ([engine]) => {
      const topic = engine?.topicByName(name)
      if (topic !== undefined) await engine?.deleteTopic(topic.id)
      return engine !== undefined && topic === undefined
    })
  }

  /** Resolves to the batch's base offset. */
  async #append(name: string, records: readonly RecordDraft[], options: BatchOptions = {}): Promise<number> {
    let base = -1
    await this.#atLeader(name, async partition => {
      const bytes = buildBatch(records, { baseTimestamp: Math.floor(this.#ground.wallMs()), ...options })
      const outcome = await partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
      if (outcome.error === 'NONE') base = Math.max(base, outcome.baseOffset)
      return outcome.error === 'NONE'
    })
    return base
  }

  #atLeader(name: string, attempt: (partition: PartitionApi) => Promise<boolean>): Promise<void> {
    return this.#until(`the leader of ${name} does not get there: ${attempt}`, async engines => {
      const leader = engines.map(engine => engine.topicByName(name)?.partitions[0]).find(one => one?.isReady)
      return leader !== undefined && attempt(leader)
    })
  }

  async #until(failure: string, attempt: (engines: readonly Storage[]) => Promise<boolean>): Promise<void> {
    const ground = this.#ground
    for (let left = attemptsMax; left > 0; left--) {
      if ((await ground.settle(attempt(ground.engines()).catch(() => false))) === true) return
      await ground.pass(left === attemptsMax ? 0 : 200)
    }
    ground.broken('stuck', failure)
  }
}

/** Whether the partition serves a record that contains `text`. Null if it cannot be read now. */
async function serves(partition: PartitionApi, text: string): Promise<boolean | null> {
  for (let from = partition.logStartOffset; from < partition.highWatermark; ) {
    const read = await partition.read({ from, bytesMax: 1, minOne: true })
    if (read.error !== 'NONE' || read.records.length === 0) return null
    const bytes = Buffer.concat(read.records.chunks)
    read.release?.()
    if (bytes.includes(text)) return true
    const { baseOffset, lastOffsetDelta } = readBatchHeader(bytes)
    from = (baseOffset + lastOffsetDelta + 1) as Offset
  }
  return false
}
