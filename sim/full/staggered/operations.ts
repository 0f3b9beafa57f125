/** The topics of a cluster with staggered backups, and all that moves or replaces their segments. */
import type { NodeId } from '../../../src/base/ids.ts'
import { isInternalTopic } from '../../../src/config/topic-names.ts'
import { startLimitMs } from '../cluster.ts'
import { takeDown } from '../operator.ts'
import type { NodesRun } from '../run.ts'
import { BackupClients, consumedRecords, consumedTopic, type TransactionalProducer } from './clients.ts'
import type { PartitionHistory } from './history.ts'

export const eraseWithinMs = 3000
/** Half of the runs replace the replicas of a node that is down for this long. */
const absenceMs = 2000
const busyGroups = ['group-1', 'group-2']
const accounts = ['ann', 'bob', 'eve']
const stepLimitMs = 60_000

export type Operation = keyof typeof operations

export class Workload {
  readonly run: NodesRun
  readonly clients: BackupClients
  readonly producers: readonly TransactionalProducer[]
  readonly #configs = new Map<string, Record<string, string>>()

  constructor(run: NodesRun) {
    this.run = run
    this.clients = new BackupClients(run)
    this.producers = ['idle-producer', 'producer-1', 'producer-2'].map(transactionalId => {
      return { transactionalId, version: run.prng.pick([1, 2] as const), self: null, open: null, sequences: new Map() }
    })
  }

  /** The idle group and the idle producer are used only here, so that only rewrites carry their state forward. */
  async begin(): Promise<void> {
    const { prng, plan } = this.run
    const { clients } = this
    const topics = {
      events: {},
      table: {
        'cleanup.policy': 'compact',
        'min.cleanable.dirty.ratio': '0',
        'delete.retention.ms': String(prng.pick([0, 300, 1_000_000])),
        ...(prng.chance(0.3) && { 'max.compaction.lag.ms': '500' }),
      },
      expiring: { 'retention.bytes': '1500' },
      scratch: {},
    }
    for (const [name, own] of Object.entries(topics)) {
      const isTiered = plan.hasStore && prng.chance(0.7)
      this.#configs.set(name, {
        ...own,
        'retention.ms': '-1',
        'file.delete.delay.ms': String(prng.pick([0, 100])),
        'tidelog.segment.records': String(name === 'events' ? prng.pick([15, 1000]) : 15),
        'tidelog.segment.writer': prng.pick(['sticky', 'sticky', 'rotate']),
        ...(isTiered && { 'remote.storage.enable': 'true', 'local.retention.ms': String(prng.pick([0, 1_000_000])) }),
      })
    }
    await this.must('the first requests', async () => {
      // The first user is a super user, so the clients keep their access when there are ACLs.
      await clients.setUser('simulated', true)
      await clients.createTopic(consumedTopic, 1, 3, {})
      for (const name of this.#configs.keys()) await this.create(name)
      await this.write([consumedTopic], 1, consumedRecords)
      await this.write([...this.#configs.keys()], 5)
      for (const group of ['idle-group', ...busyGroups]) await clients.commit(group)
      for (const producer of this.producers) {
        await this.transact(producer)
        await clients.end(producer, producer === this.producers[0] || prng.chance(0.5))
      }
    })
  }

  create(name: string): Promise<void> {
    const partitions = name === 'events' || name === 'table' ? 2 : 1
    const replicas = this.run.prng.pick([1, 2, 2, 3, 3])
    return this.clients.createTopic(name, partitions, replicas, this.#configs.get(name) ?? {})
  }

  async write(topics: readonly string[], batches: number, records?: number): Promise<void> {
    const writeTo = async (partition: PartitionHistory) => {
      for (let i = 0; i < batches; i++)
        await this.clients.writeSurely(partition, records ?? this.run.prng.between(1, 8))
    }
    await Promise.all(this.clients.partitionsOf(...topics).map(writeTo))
  }

  transact(producer: TransactionalProducer): Promise<void> {
    const partitions = this.clients.partitionsOf('events', 'table').filter(() => this.run.prng.chance(0.6))
    return this.clients.transact(producer, partitions)
  }

  /** Advances time until the clients have finished. Resolves to undefined if they do not. */
  async must<T>(what: string, work: () => Promise<T>, describe = () => ''): Promise<T | undefined> {
    const { run } = this
    const done = run.isBroken ? null : await run.complete(work(), stepLimitMs)
    if (done === null && !run.isBroken) run.broken('stuck', `${what} (${this.clients.lastError})${describe()}`)
    return done?.value
  }

  async perform(operation: Operation): Promise<void> {
    this.run.scheduler.note('operation', operation, 0, 0)
    if (!this.run.isBroken) await operations[operation](this)
  }
}

export const operations = {
  async roll(workload: Workload) {
    const { run } = workload
    await workload.must('writes', () => workload.write(['events', 'table', 'scratch'], 1))
    for (const engine of run.engines) {
      const led = engine.topics().flatMap(({ partitions }) => partitions.filter(({ isReady }) => isReady))
      for (const { topicId, index } of led) if (run.prng.chance(0.5)) engine.seal(topicId, index).catch(() => {})
    }
    await run.pass(100)
  },

  async compaction(workload: Workload) {
    for (let rounds = workload.run.prng.between(1, 4); rounds > 0; rounds--) {
      await workload.must('writes', () => workload.write(['table'], 5))
      await workload.run.pass(500)
    }
  },

  /** Writes records and deletes them again, as Kafka Streams does. */
  async trim(workload: Workload) {
    await workload.must('writes', () => workload.write(['events'], 3))
    await trimEvents(workload, 0.7, 1)
    await workload.run.pass(300 * workload.run.prng.float())
  },

  /** Trims a few records, so that most of their segment stays, and waits until they are erased. */
  async erasure(workload: Workload) {
    await trimEvents(workload, 0, 0.2)
    await workload.run.pass(eraseWithinMs)
  },

  async retention(workload: Workload) {
    await workload.must('writes', () => workload.write(['expiring'], workload.run.prng.pick([3, 6, 15])))
    await workload.run.pass(600)
  },

  /** Enough commits for a rewrite of `__consumer_offsets`, or only a few. */
  commits: (workload: Workload) =>
    workload.must('commits', async () => {
      const { run, clients } = workload
      for (let left = run.prng.pick([2, 30, 30]); left > 0; left--) await clients.commit(run.prng.pick(busyGroups))
    }),

  /** Enough transactions for a rewrite of `__transaction_state`, or only one. The last may stay open. */
  transactions: (workload: Workload) =>
    workload.must('transactions', async () => {
      const { run, clients } = workload
      for (let left = run.prng.pick([1, 2, 8]); left > 0; left--) {
        const producer = run.prng.pick(workload.producers.slice(1))
        await clients.end(producer, run.prng.chance(0.5))
        await workload.transact(producer)
        if (run.prng.chance(0.4)) await clients.end(producer, run.prng.chance(0.5))
      }
    }),

  /** A node is down while clients write, at times until its replicas are replaced. */
  async repair({ run, clients }: Workload) {
    const nodeId = run.prng.pick(run.nodeIds)
    await takeDown(run, nodeId)
    for (let left = run.prng.pick([2, 8]); left > 0; left--) {
      for (const partition of clients.partitionsOf('events', 'table')) run.spawn(() => clients.write(partition, 2))
      await run.pass(absenceMs / 3)
    }
    run.start(nodeId)
    if (!(await run.until(() => run.engines.length === run.nodeIds.length, startLimitMs)))
      run.broken('no start', `node ${nodeId} does not return`)
    await run.pass(1000 * run.prng.float())
  },

  async reassignment({ run }: Workload) {
    const engine = run.prng.pick(run.engines)
    for (const { id, name, partitions } of engine.topics()) {
      if (name === consumedTopic || !run.prng.chance(isInternalTopic(name) ? 0.2 : 0.5)) continue
      const { index: partition, redundancy } = run.prng.pick(partitions)
      const replicas = run.shuffledNodeIds().slice(0, redundancy.wanted) as NodeId[]
      await run.complete(engine.reassign(id, [{ partition, replicas }]), startLimitMs)
    }
    await run.pass(run.prng.pick([100, 1500]))
  },

  /** Drains a node, and cancels the drain when it has moved some or all replicas. */
  async drain({ run }: Workload) {
    const nodeId = run.prng.pick(run.nodeIds) as NodeId
    const { departures } = run.prng.pick(run.engines).health
    await run.complete(departures.change({ nodeId, action: 'drain', acceptsDataLoss: false }), startLimitMs)
    await run.pass(run.prng.pick([300, 2000]))
    await run.complete(departures.change({ nodeId, action: 'undrain', acceptsDataLoss: false }), startLimitMs)
  },

  /** Seals segments, and leaves time to upload them if there is a store. */
  async upload(workload: Workload) {
    await workload.must('writes', () => workload.write(['events', 'table', 'scratch'], 4))
    await workload.run.pass(1000)
  },

  'topic deletion': (workload: Workload) =>
    workload.must('the deletion of a topic', async () => {
      const { run, clients } = workload
      const exists = clients.partitionsOf('scratch').length > 0
      if (exists) await clients.deleteTopic('scratch')
      if (exists && run.prng.chance(0.4)) return
      await workload.create('scratch')
      await workload.write(['scratch'], 4)
    }),

  'users and ACLs': (workload: Workload) =>
    workload.must('changes of users and ACLs', async () => {
      const { run, clients } = workload
      const lacks = (key: string) => (clients.history.metadata.get(key)?.at(-1)?.value ?? null) === null
      for (const name of accounts) {
        if (run.prng.chance(0.6)) await clients.setUser(name, lacks(`user ${name}`))
        if (run.prng.chance(0.6)) await clients.setAcl(name, lacks(`ACL ${name}`))
      }
    }),
} satisfies Record<string, (workload: Workload) => Promise<unknown>>

/** Trims a share between `least` and `most` of the records that are left in each partition. */
async function trimEvents(workload: Workload, least: number, most: number): Promise<void> {
  const { run, clients } = workload
  for (const partition of clients.partitionsOf('events')) {
    const start = partition.trims.at(-1)?.before ?? 0
    const end = Math.max(...partition.writes.map(({ offset }) => (offset ?? -1) + 1))
    const before = start + Math.ceil((end - start) * (least + (most - least) * run.prng.float()))
    if (before > start) await workload.must('a trim', () => clients.trim(partition, before))
  }
}
