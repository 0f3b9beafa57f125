/**
 * A compacted topic on whole nodes, with the clients and the oracle of `sim/single/compaction-oracle.ts`. After the
 * faults have ended, compaction must finish on every node.
 */
import {
  CompactionOracle,
  type CompactionOracleDeps,
  type CompactionPlan,
  type TableLeader,
} from '../single/compaction-oracle.ts'
import { formatError } from '../single/world.ts'
import type { Feature, NodesCluster } from './cluster.ts'

export const compactedTopic = 'table'
/** How long a client waits for a response, or for the partition to have a leader. */
const answerMs = 4_000
const againMs = 20
const readLimitMs = 120_000
/** A long time limit, because a compaction round that hit a full disk or a lost node is retried only after a delay. */
const compactLimitMs = 90_000

export class CompactedTopic implements Feature {
  readonly #cluster: NodesCluster
  readonly #oracle: CompactionOracle
  readonly #configs: Readonly<Record<string, string>>
  readonly #clients: Promise<unknown>[] = []

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
    const { prng } = cluster
    const { hasEverything = false } = cluster.plan.wishes
    const plan: CompactionPlan = {
      topic: compactedTopic,
      keys: prng.pick([1, 4, 30]),
      minLagMs: 0,
      deleteRetentionMs: prng.pick([0, 100, 1_000_000]),
      pauseMs: prng.pick(hasEverything ? [200, 400] : [5, 30]),
      checkPauseMs: hasEverything ? 1500 : 300,
    }
    this.#configs = {
      'cleanup.policy': 'compact',
      'min.cleanable.dirty.ratio': '0',
      // With this config, the newest sealed segment is compacted too.
      ...(plan.keys === 4 ? { 'max.compaction.lag.ms': '300' } : {}),
      'delete.retention.ms': String(plan.deleteRetentionMs),
      'segment.bytes': String(prng.pick(hasEverything ? [700, 1500] : [1500, 10_000])),
      'file.delete.delay.ms': String(prng.pick([0, 100])),
      ...(hasEverything
        ? { 'tidelog.segment.writer': prng.pick(['sticky', 'rotate']) }
        : { 'min.insync.replicas': String(prng.pick([1, 2])) }),
    }
    this.#oracle = new CompactionOracle(this.#ground(), plan)
  }

  async begin(): Promise<void> {
    const { prng } = this.#cluster
    await this.#cluster.createTopic(compactedTopic, 1, this.#configs)
    this.#clients.push(this.#oracle.write(prng.fork()), this.#oracle.read(prng.fork()))
  }

  /** Stops the clients, and checks that the sealed segments get compacted. */
  async finish(): Promise<void> {
    const cluster = this.#cluster
    this.#oracle.isStopping = true
    await this.#check()
    if (!(await cluster.poll(() => this.#isCompact(), 100, compactLimitMs)) && !cluster.isBroken) {
      cluster.broken('compaction: stuck', `what is sealed stays as it is: ${this.#states()}`)
    }
    await this.#check()
    const compacted = this.#chains()[0]?.filter(({ sealReason }) => sealReason === 'compaction')
    cluster.count('compaction: segments at the end', compacted?.length ?? 0)
  }

  async #check(): Promise<void> {
    const cluster = this.#cluster
    const check = Promise.all(this.#clients).then(() => this.#oracle.check())
    if ((await cluster.complete(check, readLimitMs)) === null && !cluster.isBroken) {
      cluster.broken('stuck', 'the compacted topic cannot be looked at when all is well')
    }
  }

  /** Whether, on every node, all sealed segments but the newest are compacted. */
  #isCompact(): boolean {
    const chains = this.#chains()
    return chains.every(chain => {
      const sealed = chain.filter(({ state }) => state === 'sealed')
      return sealed.slice(0, -1).every(({ sealReason }) => sealReason === 'compaction')
    })
  }

  #states(): string {
    return this.#chains()
      .map(chain => chain.map(one => `${one.base} ${one.state} ${one.sealReason} ${one.complete}`).join(', '))
      .join(' | ')
  }

  #chains() {
    return [...this.#cluster.machines.values()].map(({ incarnation }) => {
      const topicId = incarnation?.engine?.topicByName(compactedTopic)?.id
      return topicId === undefined
        ? []
        : (incarnation?.engine?.node.metadata.partition({ topicId, index: 0 })?.chain ?? [])
    })
  }

  #ground(): CompactionOracleDeps {
    const cluster = this.#cluster
    const sleep = (ms: number) => cluster.sleep(ms)
    return {
      hasOthers: true,
      get wallMs() {
        return cluster.scheduler.wallMs
      },
      sleep,
      count: (what, by) => cluster.count(what, by),
      broken: (kind, text) => cluster.broken(kind, text),
      leader: async () => {
        for (let waitedMs = 0; waitedMs < answerMs; waitedMs += againMs) {
          const leader = this.#leader()
          if (leader !== null) return leader
          await sleep(againMs)
        }
        return null
      },
    }
  }

  #leader(): TableLeader | null {
    const cluster = this.#cluster
    for (const { incarnation } of cluster.machines.values()) {
      const engine = incarnation?.isServing === true ? incarnation.engine : null
      const log = engine?.topicByName(compactedTopic)?.partitions[0]
      if (incarnation === null || engine === null || log?.isReady !== true) continue
      return {
        log,
        era: engine.node.metadata.era,
        get version() {
          return engine.node.metadata.partition({ topicId: log.topicId, index: 0 })?.version ?? 0
        },
        ask: <T>(request: () => Promise<T> | T) =>
          cluster.unlessPaused(async () => {
            if (incarnation.isOver) return null
            const late = cluster.sleep(answerMs).then(() => null)
            try {
              const answer = await Promise.race([late, (async () => ({ value: await request() }))()])
              return incarnation.isOver ? null : answer
            } catch (error) {
              if (!incarnation.isOver) cluster.broken('rejected request', formatError(error))
              return null
            }
          }),
      }
    }
    return null
  }
}
