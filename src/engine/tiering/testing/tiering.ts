/** For tests of what the archive does: the real engine on a disk in memory, with a store in memory that a test can make fail. */
import assert from 'node:assert/strict'
import { crc32c } from '../../../base/crc32c.ts'
import { TidelogError } from '../../../base/errors.ts'
import type { Offset } from '../../../base/ids.ts'
import { Prng } from '../../../base/prng.ts'
import { flattenRope, ropeOf } from '../../../base/rope.ts'
import { mortalClock } from '../../../broker/testing/engine-broker.ts'
import { noCompute } from '../../../broker/testing/test-broker.ts'
import type { Segment } from '../../../chain/segment.ts'
import { brokerConfigs, topicSettings } from '../../../config/configs.ts'
import type { ObjectStore } from '../../../io/object-store.ts'
import { MemoryDisk } from '../../../io/testing/disk.ts'
import { buildBatch } from '../../../wire/build-batch.ts'
import { readBatchHeader } from '../../../wire/record-batch.ts'
import type { PartitionApi } from '../../api/storage.ts'
import { Engine } from '../../engine.ts'
import { nodeLogSettings } from '../../settings.ts'

export type StoreRequest = 'put' | 'get' | 'list' | 'remove'

export class MemoryStore implements ObjectStore {
  readonly objects = new Map<string, Buffer>()
  readonly log: string[] = []
  /** Runs before a request, and after it was done and before it is answered. It may wait or throw. */
  before: (request: StoreRequest, key: string) => Promise<void> | void = () => {}
  after: (request: StoreRequest, key: string) => Promise<void> | void = () => {}

  put: ObjectStore['put'] = (key, body, sum, onlyNew) =>
    this.#do('put', key, () => {
      const bytes = Buffer.from(flattenRope(body))
      assert.equal(crc32c(bytes), sum, 'the sum is that of the bytes')
      const before = this.objects.get(key)
      // Only the test of conditional puts offers different bytes for one key, to see which put wins.
      assert.ok(key.startsWith('check/') || before?.equals(bytes) !== false, `${key} is written again with other bytes`)
      if (onlyNew && before !== undefined) return 'exists'
      this.objects.set(key, bytes)
      return 'stored'
    })

  get: ObjectStore['get'] = (key, range) =>
    this.#do('get', key, () => {
      const object = this.objects.get(key)
      if (object === undefined) throw new TidelogError('STORE_MISSING', 'no such key')
      const from = 'last' in range ? Math.max(0, object.length - range.last) : range.from
      const bytes = object.subarray(from, 'last' in range ? object.length : from + range.length)
      return { bytes: ropeOf(Buffer.from(bytes)), size: object.length }
    })

  list: ObjectStore['list'] = (folder, after) =>
    this.#do('list', folder, () => {
      assert.ok(typeof after === 'string', 'this store gives no tokens')
      const keys = [...this.objects.keys()].filter(key => key.startsWith(folder) && key > after).sort()
      const entries = keys.slice(0, 1000).map(key => ({ key, size: this.objects.get(key)?.length ?? 0, changedMs: 0 }))
      return { entries, isAll: keys.length <= 1000, storeTimeMs: 0 }
    })

  remove: ObjectStore['remove'] = keys =>
    this.#do('remove', keys.join(), () => {
      for (const key of keys) this.objects.delete(key)
      return []
    })

  close(): Promise<void> {
    return Promise.resolve()
  }

  async #do<T>(request: StoreRequest, key: string, task: () => T): Promise<T> {
    this.log.push(request)
    await this.before(request, key)
    const answer = task()
    await this.after(request, key)
    return answer
  }
}

export interface TieredNode extends AsyncDisposable {
  readonly engine: Engine
  readonly disk: MemoryDisk
  readonly problems: string[]
  /** As a SIGKILL does: nothing that it began goes on. The disk as the next process finds it. */
  kill(): MemoryDisk
  /** Of the one topic, made at the first start. */
  readonly partition: PartitionApi
  chain(): readonly Segment[]
  configure(configs: Readonly<Record<string, string>>): Promise<void>
  /** Until the metadata, or what it says of a partition, is like that. */
  until(holds: (chain: readonly Segment[]) => boolean): Promise<void>
  /** One batch, acknowledged. */
  write(text: string, bytes?: number, to?: PartitionApi): Promise<void>
  /** Every byte from the log start to the high watermark, as a consumer gets it. */
  readAll(from?: number): Promise<Buffer>
}

let starts = 0

export interface TieredNodeOptions {
  readonly set?: Readonly<Record<string, string>>
  readonly topic?: Readonly<Record<string, string>>
  readonly onProblem?: () => void
}

export async function startTiered(
  store: ObjectStore | null,
  disk = new MemoryDisk(),
  { set = {}, topic: overrides = {}, onProblem = () => {} }: TieredNodeOptions = {},
): Promise<TieredNode> {
  const configs = {
    ...brokerConfigs({
      'remote.log.manager.task.interval.ms': '5',
      'tidelog.store.metadata.ms': '100',
      'log.segment.delete.delay.ms': '0',
      ...set,
    }),
    hasStore: store !== null,
  }
  const log = nodeLogSettings({
    journalBytes: 64 << 20,
    cacheBytes: 16 << 20,
    openFilesMax: 100,
    acceptDataLoss: false,
  })
  const problems: string[] = []
  const lifetime: EngineLifetime = { isOver: false }
  const { clock, end } = mortalClock()
  const engine = await Engine.open(
    {
      disk,
      clock,
      random: new Prng(++starts),
      compute: noCompute,
      store: store === null ? null : storeOf(store, lifetime),
    },
    {
      log: { ...log, wipesMemory: true },
      retentionCheckMs: 20,
      producerIdExpirationMs: 86_400_000,
      tiering: configs.settings.tiering,
      topicSettings: given => topicSettings(configs, given),
    },
    {
      report: () => {},
      onTiering: ({ event, what }) => {
        if (event !== 'archive problem') return
        problems.push(what)
        onProblem()
      },
      fail: error => assert.fail(error),
    },
  )
  const made = store === null ? overrides : { 'remote.storage.enable': 'true', ...overrides }
  const spec = { name: 't', partitions: 1, replicationFactor: 1, configs: new Map(Object.entries(made)) }
  const topic = engine.topicByName('t') ?? (await created(engine, spec))
  const partition = topic.partitions[0] as PartitionApi
  const id = { topicId: topic.id, index: 0 }
  const chain = () => engine.node.metadata.partition(id)?.chain ?? []
  return {
    engine,
    disk,
    problems,
    kill() {
      lifetime.isOver = true
      end()
      return disk.kill()
    },
    partition,
    chain,
    async configure(configs) {
      const { id, version } = engine.topicByName('t') ?? topic
      assert.equal(await engine.configureTopic(id, version, new Map(Object.entries(configs))), 'NONE')
    },
    async until(holds) {
      await new Promise<void>(resolve => {
        const check = () => {
          if (!holds(chain())) return
          stop()
          resolve()
        }
        const stop = engine.onChange(check)
        check()
      })
    },
    async write(text, bytes = 0, to = partition) {
      const batch = buildBatch([{ value: text + '.'.repeat(bytes), timestampMs: Date.now() }])
      const { error } = await to.append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)
      assert.equal(error, 'NONE')
    },
    async readAll(from = partition.logStartOffset) {
      const chunks: Buffer[] = []
      for (let next: number = from; next < partition.highWatermark; ) {
        const { error, records, release } = await partition.read({
          from: next as Offset,
          bytesMax: 1 << 20,
          minOne: true,
        })
        assert.equal(error, 'NONE', `at offset ${next}`)
        const bytes = Buffer.from(flattenRope(records))
        release?.()
        for (let at = 0; at < bytes.length; ) {
          const header = readBatchHeader(bytes, at)
          assert.equal(header.baseOffset, next)
          next += header.lastOffsetDelta + 1
          at += header.bytes
        }
        chunks.push(bytes)
      }
      return Buffer.concat(chunks)
    },
    async [Symbol.asyncDispose]() {
      if (!lifetime.isOver) await engine.close()
    },
  }
}

interface EngineLifetime {
  isOver: boolean
}

const never = new Promise<never>(() => {})

/** A process that was killed asks nothing more, and hears no answer. */
function storeOf(store: ObjectStore, lifetime: EngineLifetime): ObjectStore {
  const ask = async <T>(task: () => Promise<T>): Promise<T> => {
    if (lifetime.isOver) return never
    const answer = await task()
    return lifetime.isOver ? never : answer
  }
  return {
    put: (...request) => ask(() => store.put(...request)),
    get: (...request) => ask(() => store.get(...request)),
    list: (...request) => ask(() => store.list(...request)),
    remove: keys => ask(() => store.remove(keys)),
    close: () => store.close(),
  }
}

async function created(engine: Engine, spec: Parameters<Engine['createTopic']>[0]) {
  const outcome = await engine.createTopic(spec)
  assert.ok(outcome.error === 'NONE')
  return outcome.topic
}
