/** The production writer of a table on a simulated store and clock, and a reader that looks into the bucket directly. */

import { Slots } from '../../../src/base/concurrently.ts'
import { TidelogError } from '../../../src/base/errors.ts'
import type { TableSettings } from '../../../src/config/topic-settings.ts'
import type { TableStore } from '../../../src/engine/api/table-store.ts'
import type { TableFormat } from '../../../src/io/table-format.ts'
import type { TableWork } from '../../../src/io/table-work.ts'
import { SimulatedBucket } from '../../../src/io/testing/object-store.ts'
import { decodeManifest, decodeManifestList, pathOf } from '../../../src/services/tables/manifests.ts'
import { parseMetadata, type Snapshot, type TableMetadata } from '../../../src/services/tables/metadata.ts'
import { TableFiles } from '../../../src/services/tables/table-files.ts'
import { tableJobs } from '../../../src/services/tables/table-jobs.ts'
import { TableWriter, type WriterDeps } from '../../../src/services/tables/writer.ts'
import { Scheduler } from '../../testing/scheduler.ts'
import { ModelPartition } from './partition.ts'
import { type Row, rowsIn, textFormat } from './text-format.ts'

export const folder = 'tables/c/t-0/'
export const minuteMs = 60_000
export const hourMs = 3_600_000
export const dayMs = 86_400_000

export interface WriterProcess {
  readonly writer: TableWriter
  kill(): void
  /** Lets the node's metadata catch up. */
  refresh(): void
}

export class TableWorld {
  readonly scheduler: Scheduler
  readonly bucket: SimulatedBucket
  readonly partitions: readonly ModelPartition[]
  settings: TableSettings = {
    commitMs: 10 * minuteMs,
    retentionMs: -1,
    holdMs: 0,
    historyMs: hourMs,
    valueSubject: null,
    timeZone: 'UTC',
  }
  readerUrl = 's3://bucket/'
  ownsStore = true
  format: TableFormat = textFormat
  /** The probability that the child process is killed before a job. */
  childKills = 0

  constructor(seed: number, partitions = 1) {
    this.scheduler = new Scheduler(seed)
    this.bucket = new SimulatedBucket(
      this.scheduler.clock(() => true),
      this.scheduler.prng,
    )
    this.partitions = Array.from({ length: partitions }, (_, index) => new ModelPartition(index))
  }

  tableStore(isAlive = () => true): TableStore {
    return {
      store: this.bucket.connect(isAlive),
      folder: 'tables/c/',
      urlOf: key => this.readerUrl + key,
      isOwned: () => true,
      confirmOwnership: async () => this.ownsStore,
    }
  }

  start(overrides: Partial<WriterDeps> = {}): WriterProcess {
    const { prng } = this.scheduler
    let isAlive = true
    const format: TableFormat = {
      encoder: (...given) => this.format.encoder(...given),
      merge: (columns, files) => this.format.merge(columns, files),
    }
    const newJobs = () => tableJobs(format, (_codec, bytes) => bytes)
    let jobs = newJobs()
    const work: TableWork = async (name, job) => {
      if (prng.chance(this.childKills)) jobs = newJobs()
      try {
        return jobs[name](job as never) as never
      } catch (error) {
        jobs = newJobs()
        throw new TidelogError('TOO_LARGE', String(error))
      }
    }
    const sources = this.partitions.map(partition => partition.source())
    const refresh = () => {
      for (const source of sources) source.refresh()
    }
    const writer = new TableWriter({
      clock: this.scheduler.clock(() => isAlive),
      topic: { name: 't', id: '0' },
      files: new TableFiles(
        this.tableStore(() => isAlive),
        folder,
        prng,
      ),
      fileBytesMax: 1 << 20,
      work,
      child: new Slots(1),
      memory: new Slots(1),
      settings: () => this.settings,
      partitions: () => sources,
      schemas: async () => new Map(),
      subject: async name => `${name} is not registered`,
      catchUp: async () => {
        refresh()
        return true
      },
      whyNoStore: async () => null,
      onCommit: () => {},
      ...overrides,
    })
    const kill = () => {
      isAlive = false
    }
    return { writer, kill, refresh }
  }

  get newestVersion(): number {
    const versions = [...this.bucket.objects.keys()].map(key => Number(/\/v(\d+)\.metadata/.exec(key)?.[1] ?? 0))
    return Math.max(0, ...versions)
  }

  get metadata(): TableMetadata | null {
    const path = `metadata/v${this.newestVersion}.metadata.json`
    return this.newestVersion === 0 ? null : parseMetadata(this.file(path).toString(), path)
  }

  /** Throws if a file is missing. */
  rows(snapshot = this.metadata?.snapshots.at(-1)): Row[] {
    return this.dataFiles(snapshot).flatMap(({ path }) => rowsIn(this.file(path)))
  }

  dataFiles(snapshot: Snapshot | undefined) {
    const manifests = snapshot ? decodeManifestList(this.file(pathOf(snapshot['manifest-list']))) : []
    return manifests.flatMap(({ path }) => decodeManifest(this.file(path)))
  }

  file(path: string): Buffer {
    const object = this.bucket.objects.get(folder + path)
    if (object === undefined) throw new Error(`a reader misses ${path}`)
    return object.bytes
  }
}
