/**
 * A fixture for tests and figures of topics with `tidelog.flush=store`, in simulated time: three whole nodes with
 * production settings, and an object store as slow as S3.
 */
import assert from 'node:assert/strict'
import type { Offset } from '../../../src/base/ids.ts'
import { flattenRope, ropeOf } from '../../../src/base/rope.ts'
import { type TieringSettings, tieringSettings } from '../../../src/config/tiering-settings.ts'
import type { AppendOutcome, PartitionApi } from '../../../src/engine/api/storage.ts'
import type { SimulatedBucket, StoreRequest } from '../../../src/io/testing/object-store.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../../src/wire/record-batch.ts'
import type { ScenarioOptions } from '../plan.ts'
import { NodesRun } from '../run.ts'

/** Puts take 100 ms at the median and 400 ms at the 99th percentile, gets 40 ms, and both move 100 MB/s. */
const putMs = 100
const putSpread = Math.log(4) / 2.326
const getMs = 40
const bytesPerMs = 100_000

export class DisklessFixture implements Disposable {
  readonly run: NodesRun
  readonly bucket: SimulatedBucket
  readonly requests: StoreRequest[] = []

  private constructor(
    tiering: Partial<TieringSettings>,
    cacheBytes: number,
    wishes: ScenarioOptions,
    retentionCheckMs: number,
  ) {
    const flush = { flushRunBytes: 4 << 20, flushRunBytesMax: 8 << 20, flushThinBytes: 65_536, flushIdleMs: 2000 }
    const journal = { journalFileBytes: 1 << 20, journalBytes: 16 * cacheBytes, groupBytesMax: 2 << 20 }
    const rest = { cacheBytes, openFilesMax: 1000, retentionCheckMs, straightBytesMin: 0 }
    const tuning = () => ({ ...flush, ...journal, ...rest, tiering: { ...tieringSettings, ...tiering } })
    this.run = new NodesRun(1, { storeShare: 1, isUnhurried: true, tuning, ...wishes })
    this.bucket = this.run.bucket as SimulatedBucket
    this.bucket.latencyMs = [0, 0.01]
    const prng = this.run.prng.fork()
    this.bucket.intercept = request => {
      this.requests.push(request)
      const normal = Math.sqrt(-2 * Math.log(1 - prng.float())) * Math.cos(2 * Math.PI * prng.float())
      const ms = request.kind === 'put' ? putMs * Math.exp(putSpread * normal) + request.bytes / bytesPerMs : getMs
      return { until: this.run.sleep(ms), isAfter: false }
    }
  }

  static async start(
    tiering: Partial<TieringSettings> = {},
    cacheBytes = 4 << 20,
    wishes: ScenarioOptions = {},
    retentionCheckMs = 300_000,
  ): Promise<DisklessFixture> {
    const ground = new DisklessFixture(tiering, cacheBytes, wishes, retentionCheckMs)
    await ground.run.begin(true)
    return ground
  }

  get nowMs(): number {
    return this.run.scheduler.nowMs
  }

  async finish<T>(work: Promise<T>, limitMs = 60_000): Promise<T> {
    const done = await this.run.complete(work, limitMs)
    assert.deepEqual(this.run.anomalies, [])
    assert.ok(done !== null, 'it ends in time')
    return done.value
  }

  async createStored(name: string, partitions: number, configs: Record<string, string> = {}): Promise<void> {
    await this.run.createTopic(name, partitions, { 'tidelog.flush': 'store', ...configs })
    await this.run.pass(1000)
    assert.deepEqual(this.run.anomalies, [])
  }

  /** The partition at its leader, or undefined if no leader is ready. */
  partition(topic: string, index = 0): PartitionApi | undefined {
    return this.run.engines.map(engine => engine.topicByName(topic)?.partitions[index]).find(one => one?.isReady)
  }

  async appendOnce(topic: string, index: number, value: string | Buffer): Promise<AppendOutcome['error']> {
    const bytes = buildBatch([{ value, timestampMs: Math.floor(this.run.scheduler.wallMs) }])
    const appending = this.partition(topic, index)?.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
    return (await appending)?.error ?? 'NOT_LEADER_OR_FOLLOWER'
  }

  /** Appends a record and retries until it is acknowledged. Resolves to the elapsed time in milliseconds. */
  async append(topic: string, index: number, value: string | Buffer): Promise<number> {
    const sinceMs = this.nowMs
    while ((await this.appendOnce(topic, index, value)) !== 'NONE') await this.run.sleep(100)
    return this.nowMs - sinceMs
  }

  /** Reads partition 0, whose values are letters in angle brackets such as `<a>`, and returns the letters. */
  async valuesOf(topic: string): Promise<string> {
    let text = ''
    for (let from = 0; from < (this.partition(topic)?.highWatermark ?? 0); from++) {
      const request = { from: from as Offset, bytesMax: 1, minOne: true }
      const read = await this.finish(Promise.resolve(this.partition(topic)?.read(request)))
      text += /<(\w)>/.exec(read === undefined ? '' : flattenRope(read.records).toString('latin1'))?.[1] ?? '?'
    }
    return text
  }

  /** Counts the requests of one kind whose key contains `folder`. */
  count(kind: string, folder = '/'): number {
    return this.requests.filter(request => request.kind === kind && request.key.includes(folder)).length
  }

  [Symbol.dispose](): void {
    this.run.end()
  }
}
