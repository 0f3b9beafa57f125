/**
 * Keeps a restored cluster from deleting by age what the restore has brought back. The records, offsets and
 * transactional ids of an old backup may all be due at once.
 */

import { canWait } from '../base/faults.ts'
import { clusterWide, configsAfterRestore, configsWithoutPause, pausedUntilMs } from '../cluster/broker-configs.ts'
import type { Metadata } from '../cluster/metadata.ts'
import type { Outcome } from '../cluster/outcome.ts'
import type { Clock } from '../io/clock.ts'
import { ServiceLifetime } from '../io/lifetime.ts'
import type { Node } from '../node/node.ts'
import { requestError } from '../node/requests.ts'
import type { ClusterNote } from '../wire/internal/cluster-findings.ts'

export interface RetentionPauseDeps {
  readonly clock: Clock
  readonly metadata: () => Metadata | null
  readonly node: () => Pick<Node, 'request' | 'isLeader'>
  /** True until a node that started from an older state serves clients. The pause may not be recorded before that. */
  readonly isRestoring: () => boolean
  readonly isNearlyFull: () => boolean
  readonly warn: (message: string) => void
  readonly fail: (error: unknown) => void
}

const diskCheckMs = 5_000
const changeMsMax = 10_000
/** The latest time that a `Date` can show. */
const dateMsMax = 8.64e15

export class RetentionPause {
  readonly #deps: RetentionPauseDeps
  readonly #lifetime: ServiceLifetime
  #isWatching = false

  constructor(deps: RetentionPauseDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
  }

  /** A node with a nearly full disk does not wait until it has recorded the end, which may need space. */
  get isActive(): boolean {
    return this.#deps.isRestoring() || (this.#isRecorded && !this.#deps.isNearlyFull())
  }

  get #isRecorded(): boolean {
    const metadata = this.#deps.metadata()
    return metadata !== null && this.#deps.clock.nowMs() < pausedUntilMs(metadata)
  }

  /** Rejects if the outcome is unknown. Nodes that were restored together may all call it. */
  async begin(): Promise<void> {
    const { clock, metadata } = this.#deps
    for (let current = metadata(); current !== null; current = metadata()) {
      const outcome = await this.#change(current, configsAfterRestore(current, clock.nowMs()))
      if (outcome.ok || outcome.error !== 'STALE') return
    }
  }

  /** Call it when the metadata has changed. It watches the disk for as long as the pause lasts. */
  follow(): void {
    if (this.#isWatching || !this.#isRecorded) return
    this.#isWatching = true
    this.#lifetime.schedule(diskCheckMs, async () => {
      await this.#endIfNearlyFull().catch(error => canWait(error) || this.#deps.fail(error))
      this.#isWatching = false
      this.follow()
    })
  }

  async #endIfNearlyFull(): Promise<void> {
    const { isNearlyFull, warn } = this.#deps
    const metadata = this.#deps.metadata()
    if (metadata === null || !this.#isRecorded || !isNearlyFull()) return
    const outcome = await this.#change(metadata, configsWithoutPause(metadata))
    if (outcome.ok) warn('the pause of retention has ended early, because the disk of this node is nearly full')
  }

  /** Unlike a client's change, this does not wait for the object store, which a restored node may not use yet. */
  #change({ brokerConfigs: { version } }: Metadata, values: ReadonlyMap<string, string>): Promise<Outcome> {
    const configs = [...values].map(([name, value]) => ({ name, value }))
    const command = { do: 'configureBrokers', scope: clusterWide, version, configs } as const
    const node = this.#deps.node()
    return new Promise((resolve, reject) => {
      node.request(command, changeMsMax, result =>
        typeof result === 'string' ? reject(requestError(result)) : resolve(result),
      )
    })
  }

  /** Health collects the notes of all nodes, so only one reports the pause. */
  notes(): ClusterNote[] {
    const metadata = this.#deps.metadata()
    if (metadata === null || !this.#isRecorded || !this.#deps.node().isLeader) return []
    const until = new Date(Math.min(pausedUntilMs(metadata), dateMsMax)).toISOString()
    const message = `after a restore, no record, committed offset or transactional id is deleted by age until ${until}. Before then, read what you need or raise its retention; 'tidelog cluster resume-retention' ends the pause`
    return [{ code: 'RETENTION_PAUSED', message }]
  }

  stop(): void {
    this.#lifetime.end()
  }
}
