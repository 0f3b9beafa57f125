/**
 * Keeps the `min.insync.replicas` in each topic's replication metadata at its effective value (`config/min-insync.ts`).
 * The two can differ for topics that an earlier release created or altered, after a reassignment to another number of
 * replicas, and after the cluster has grown. The broker defaults for `unclean.leader.election.enable` and
 * `tidelog.flush` are applied in the same way.
 *
 * Only the controller does this, so that nodes with different broker configs do not undo each other's changes.
 */

import { isUndecided } from '../base/faults.ts'
import type { ReplicationConfig } from '../chain/segment.ts'
import type { Topic } from '../cluster/state/topics.ts'
import { type ClusterSize, clusterSizeOf, replicationFor } from '../config/min-insync.ts'
import { type Clock, sleep } from '../io/clock.ts'
import { ServiceLifetime } from '../io/lifetime.ts'
import type { Node } from '../node/node.ts'
import type { Storage } from './api/storage.ts'
import { proposeConfigs } from './topics.ts'

export interface MinInsyncUpdaterDeps {
  readonly clock: Clock
  readonly node: () => Node
  readonly storage: Pick<Storage, 'onChange' | 'topicById'>
  readonly whyNotStored: () => Promise<string | null>
  readonly fail: (error: unknown) => void
}

/** The minimum interval between two scans of all topics. */
const pauseMs = 200
/** The maximum number of proposals in flight. */
const proposalsMax = 256

const unfitPauseMs = 2000

const keptFields = ['minInsync', 'uncleanSeal', 'flush'] as const

export class MinInsyncUpdater {
  readonly #lifetime: ServiceLifetime
  readonly #deps: MinInsyncUpdaterDeps
  #isWorking = false

  constructor(deps: MinInsyncUpdaterDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
  }

  start(): void {
    const { storage, node } = this.#deps
    if (this.#lifetime.isOver) return
    // A standalone broker's own topic commands already carry the effective config values.
    this.#lifetime.onEnd(storage.onChange(() => node().isAlone || this.#checkSoon()))
    this.#check()
  }

  stop(): void {
    this.#lifetime.end()
  }

  #checkSoon(): void {
    if (this.#deps.node().isLeader) this.#lifetime.schedule(pauseMs, () => this.#check())
  }

  #check(): void {
    const node = this.#deps.node()
    if (this.#isWorking || !node.isLeader || node.isOver) return
    const cluster = clusterSizeOf(node)
    const proposals: Promise<unknown>[] = []
    for (const topic of node.metadata.topics.values()) {
      const wanted = this.#wantedOf(topic, cluster)
      if (wanted === null || keptFields.every(field => wanted[field] === topic.replication[field])) continue
      const proposal = this.#propose(topic, wanted).catch(error => {
        if (!isUndecided(error) && !node.isOver) this.#deps.fail(error)
      })
      if (proposals.push(proposal) === proposalsMax) break
    }
    if (proposals.length === 0) return
    this.#isWorking = true
    void Promise.all(proposals).then(() => {
      this.#isWorking = false
      this.#checkSoon()
    })
  }

  /**
   * Leaves the topic unchanged if the broker default is `tidelog.flush=store` but the cluster cannot have diskless
   * topics.
   */
  async #propose(topic: Topic, wanted: ReplicationConfig): Promise<void> {
    const becomesStored = wanted.flush === 'store' && topic.replication.flush !== 'store'
    if (becomesStored && (await this.#deps.whyNotStored()) !== null) await sleep(this.#deps.clock, unfitPauseMs)
    else await proposeConfigs(this.#deps.node(), topic, wanted)
  }

  #wantedOf({ id, replication }: Topic, cluster: ClusterSize) {
    const open = this.#deps.storage.topicById(id)
    if (open === undefined) return null
    const wanted = replicationFor(open, replication.replicas, cluster)
    // Internal topics ignore the broker default for unclean elections, so that this default cannot cause a loss of
    // offsets or transactions. A standalone broker has no other leader to elect.
    return open.internal || cluster.isStandalone
      ? wanted
      : { ...wanted, uncleanSeal: open.settings.allowsUncleanElection }
  }
}
