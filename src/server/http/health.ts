/** The node's liveness and readiness, as `/livez`, `/readyz` and `/readyz/replicas` report them. */
import type { ClusterProblem } from '../../wire/internal/cluster-findings.ts'

/** A reason why the node is not ready, or a warning about a node that is ready. */
export interface Reason {
  /** A stable code for programs. Its meaning never changes. */
  readonly code:
    | 'RECOVERING'
    | 'WAITING'
    | 'STOPPING'
    | 'DISK_FULL'
    | 'ANY_AUDIENCE'
    | 'STORE_FAILING'
    | 'DEAD_LETTERS_STUCK'
    | 'QUEUE_MEMORY_FULL'
    | 'JOBS_EXPIRING'
    | 'QUEUE_HOLDS_DISK'
    | 'JOB_IDS_FULL'
    | ClusterProblem['code']
  readonly message: string
}

interface StoreHealth {
  /** Why the node has stopped using the object store. The node is then not ready. */
  readonly problem: string | null
  /** Why requests to the object store fail. The node stays ready. */
  readonly warning: string | null
}

interface DiskHealth {
  readonly hung: readonly Reason[]
  /** Whether clients should go to other nodes. Otherwise a hung disk is only a warning. */
  readonly isReplaced: boolean
}

const recovering: Reason = { code: 'RECOVERING', message: 'the node is recovering its data from disk' }
const stopping: Reason = { code: 'STOPPING', message: 'the node is shutting down, and finishes in-flight requests' }

/**
 * Tracks the node's readiness. The node is ready from when recovery is done and all listeners are open until shutdown
 * begins. A full disk is only a warning, because reads continue, and would stop too if a load balancer removed the
 * node.
 */
export class NodeReadiness {
  #reasons: readonly Reason[] = [recovering]
  #warnings: readonly Reason[] = []
  #ofDns: readonly Reason[] = []
  readonly #ofSettings: Reason[] = []
  #cluster: () => readonly ClusterProblem[] = () => []
  #replicas: () => readonly ClusterProblem[] = () => []
  #queues: () => readonly Reason[] = () => []
  #disks: () => DiskHealth = () => ({ hung: [], isReplaced: false })
  #store: () => StoreHealth | null = () => null

  /** Why the node is not ready. Empty if it is ready. */
  get reasons(): readonly Reason[] {
    return this.isReady ? [] : [...this.#reasons, ...this.#warnings]
  }

  get warnings(): readonly Reason[] {
    return this.#warnings
  }

  /** Sets the disk-full warning, or clears it if `why` is null. */
  diskFull(why: string | null): void {
    const message = `the disk is full (${why}): writes wait for free space`
    this.#warnings = why === null ? [] : [{ code: 'DISK_FULL', message }]
  }

  /**
   * Reports the node as not ready until its name resolves to it; null ends the wait. The node serves meanwhile, but a
   * rollout must not go on to stop the nodes that clients can reach.
   */
  awaitingDns(host: string | null): void {
    this.#ofDns = host === null ? [] : [{ code: 'WAITING', message: `${host} does not resolve to this node yet` }]
  }

  /** Adds a warning that lasts as long as the node runs. The node stays ready. */
  warnOfSetting(warning: Reason): void {
    this.#ofSettings.push(warning)
  }

  /** Sets the function that each health check calls to get the cluster's problems. */
  watchCluster(problems: () => readonly ClusterProblem[]): void {
    this.#cluster = problems
  }

  /** Sets the function that reports why this node's replicas have not caught up yet. */
  watchReplicas(reasons: () => readonly ClusterProblem[]): void {
    this.#replicas = reasons
  }

  /** Sets the source of warnings about the queues that this node leads. They do not affect readiness. */
  watchQueues(warnings: () => readonly Reason[]): void {
    this.#queues = warnings
  }

  /** Sets the function that reports the object store's health. It returns null for a node without an object store. */
  watchStore(store: () => StoreHealth | null): void {
    this.#store = store
  }

  watchDisks(disks: () => DiskHealth): void {
    this.#disks = disks
  }

  /**
   * The response of `/readyz`. A node without a quorum can do little for clients, so it is not ready, although its
   * listeners stay open. Other cluster problems are not specific to this node, and are only warnings.
   */
  verdict(): {
    readonly status: 'ready' | 'not ready'
    readonly reasons?: readonly Reason[]
    readonly warnings?: readonly Reason[]
  } {
    if (!this.isReady) return { status: 'not ready', reasons: this.reasons }
    // The state of the object store and the disks does not come from the cluster problems. A standalone node does not
    // report it there, and a cluster node's list may be a second old.
    const problems = this.#cluster().filter(({ code }) => code !== 'STORE_STOPPED' && code !== 'DISK_HUNG')
    const { hung, isReplaced } = this.#disks()
    const { problem: stopped = null, warning = null } = this.#store() ?? {}
    const ofStore: Reason[] = stopped === null ? [] : [{ code: 'STORE_STOPPED', message: stopped }]
    const reasons = [
      ...(isReplaced ? hung : []),
      ...ofStore,
      ...problems.filter(({ code }) => code === 'NO_QUORUM'),
      ...this.#ofDns,
    ]
    const warnings: Reason[] = [
      ...(isReplaced ? [] : hung),
      ...this.#warnings,
      ...problems.filter(({ code }) => code !== 'NO_QUORUM'),
      ...this.#ofSettings,
      ...this.#queues(),
    ]
    if (warning !== null) warnings.push({ code: 'STORE_FAILING', message: warning })
    const told = warnings.length > 0 ? { warnings } : {}
    return reasons.length > 0 ? { status: 'not ready', reasons, ...told } : { status: 'ready', ...told }
  }

  /**
   * The response of `/readyz/replicas`, for rolling restarts: whether the node is ready, its replicas have caught up,
   * and it has its Raft vote.
   */
  replicasVerdict(): ReturnType<NodeReadiness['verdict']> {
    const verdict = this.verdict()
    const reasons = verdict.status === 'ready' ? [...this.#disks().hung, ...this.#replicas()] : []
    return reasons.length === 0 ? verdict : { status: 'not ready', reasons }
  }

  /** True once recovery is done and all listeners are open. */
  get isReady(): boolean {
    return this.#reasons.length === 0
  }

  /** Reports what startup is waiting for in the cluster. Null means that the wait is over. */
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
