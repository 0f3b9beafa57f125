/** Whether this node lives, and whether it may be sent clients: what `/livez`, `/readyz` and `/readyz/replicas` say. */
import type { ClusterProblem } from '../../engine/api/cluster-findings.ts'

/** Why the node is not ready, or what is wrong though it is. */
export interface Reason {
  /** For programs; never changes its meaning. */
  readonly code:
    | 'RECOVERING'
    | 'WAITING'
    | 'STOPPING'
    | 'DISK_FULL'
    | 'ANY_AUDIENCE'
    | 'STORE_FAILING'
    | 'DEAD_LETTERS_STUCK'
    | 'QUEUE_MEMORY_FULL'
    | ClusterProblem['code']
  readonly message: string
}

interface StoreHealth {
  /** Why the node has stopped using the object store; it is not ready then. */
  readonly problem: string | null
  /** Why its requests fail; it stays ready. */
  readonly warning: string | null
}

const recovering: Reason = { code: 'RECOVERING', message: 'the node is recovering its data from disk' }
const stopping: Reason = { code: 'STOPPING', message: 'the node is shutting down, and finishes in-flight requests' }

/**
 * Begins not ready; ready when everything is recovered and every door is open, until the first moment of the end. On a full disk it stays
 * ready: reads go on, and whoever took its clients away would end those, too. It is a warning then.
 */
export class Health {
  #reasons: readonly Reason[] = [recovering]
  #warnings: readonly Reason[] = []
  readonly #ofSettings: Reason[] = []
  #cluster: () => readonly ClusterProblem[] = () => []
  #replicas: () => readonly ClusterProblem[] = () => []
  #queues: () => readonly Reason[] = () => []
  #store: () => StoreHealth | null = () => null

  /** Why the node is not ready; nothing when it is. */
  get reasons(): readonly Reason[] {
    return this.isReady ? [] : [...this.#reasons, ...this.#warnings]
  }

  get warnings(): readonly Reason[] {
    return this.#warnings
  }

  /** `why` is null when there is room again. */
  diskFull(why: string | null): void {
    const message = `the disk is full (${why}): writes wait for free space`
    this.#warnings = why === null ? [] : [{ code: 'DISK_FULL', message }]
  }

  /** For as long as the node runs. It stays ready. */
  warnOfSetting(warning: Reason): void {
    this.#ofSettings.push(warning)
  }

  /** Whom to ask what is wrong with the cluster; asked with each answer. */
  watchCluster(problems: () => readonly ClusterProblem[]): void {
    this.#cluster = problems
  }

  /** Whom to ask what this node still lacks. */
  watchReplicas(reasons: () => readonly ClusterProblem[]): void {
    this.#replicas = reasons
  }

  /** Whom to ask what is wrong with the queues that this node leads. It stays ready. */
  watchQueues(warnings: () => readonly Reason[]): void {
    this.#queues = warnings
  }

  /** `store` returns null for a node without an object store. */
  watchStore(store: () => StoreHealth | null): void {
    this.#store = store
  }

  /**
   * What `/readyz` says. A node without a quorum can do little for clients, and is not ready; all of its doors stay open. What else is wrong
   * with the cluster is not of this node, and a warning.
   */
  verdict(): {
    readonly status: 'ready' | 'not ready'
    readonly reasons?: readonly Reason[]
    readonly warnings?: readonly Reason[]
  } {
    if (!this.isReady) return { status: 'not ready', reasons: this.reasons }
    // Asked for by itself: a standalone node has no view of a cluster, and that of a member may be a second old.
    const problems = this.#cluster().filter(({ code }) => code !== 'STORE_STOPPED')
    const { problem: stopped = null, warning = null } = this.#store() ?? {}
    const ofStore: Reason[] = stopped === null ? [] : [{ code: 'STORE_STOPPED', message: stopped }]
    const reasons = [...ofStore, ...problems.filter(({ code }) => code === 'NO_QUORUM')]
    const warnings: Reason[] = [
      ...this.#warnings,
      ...problems.filter(({ code }) => code !== 'NO_QUORUM'),
      ...this.#ofSettings,
      ...this.#queues(),
    ]
    if (warning !== null) warnings.push({ code: 'STORE_FAILING', message: warning })
    const told = warnings.length > 0 ? { warnings } : {}
    return reasons.length > 0 ? { status: 'not ready', reasons, ...told } : { status: 'ready', ...told }
  }

  /** What `/readyz/replicas` says, for a rolling restart: ready, and this node has all its replicas and a vote. */
  replicasVerdict(): ReturnType<Health['verdict']> {
    const verdict = this.verdict()
    const reasons = verdict.status === 'ready' ? this.#replicas() : []
    return reasons.length === 0 ? verdict : { status: 'not ready', reasons }
  }

  /** Recovered, and every door is open. */
  get isReady(): boolean {
    return this.#reasons.length === 0
  }

  /** What has to happen among the nodes of the cluster first; null: nothing any more. */
  waiting(until: string | null): void {
    if (this.#reasons[0] === stopping || this.isReady) return
    this.#reasons = [until === null ? recovering : { code: 'WAITING', message: until }]
  }

  ready(): void {
    if (this.#reasons[0] !== stopping) this.#reasons = []
  }

  stopping(): void {
    this.#reasons = [stopping]
  }
}
