/**
 * The startup steps that `--stateless` adds. It connects `restore/stateless/` to this process's settings, object store
 * and log.
 */
import { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { StoredTransactionOutcomes } from '../coordinator/transactions/stored-outcomes.ts'
import type { Disk } from '../io/disk.ts'
import type { Neighbors } from '../io/network.ts'
import { isStoreError, type ObjectStore } from '../io/object-store.ts'
import { within } from '../io/waits.ts'
import { heartbeatKey } from '../objects/keys.ts'
import { whileAlive } from '../platform/clock.ts'
import { nodeRandom } from '../platform/random.ts'
import { statelessIdentity } from '../restore/stateless/directory.ts'
import { type Discard, type Entry, enterStateless } from '../restore/stateless/entry.ts'
import { ObsoleteDirectoryWatch, type WatchDeps } from '../restore/stateless/watch.ts'
import type { Startup } from './startup.ts'

/**
 * Lets a stateless node request its own restart. The node can empty its data directory only while it is closed, so the
 * code that opened it closes it and opens a new instance.
 */
export interface Reopening {
  /** The value that the previous instance passed to `onDiscard`, or null if there was none. */
  readonly discard: Discard | null
  /**
   * Called when the node has found its local state obsolete and stopped working, so that the caller restarts it. This
   * may happen before startup has finished.
   */
  readonly onDiscard: (discard: Discard) => void
}

const leaveMsMax = 1000

export class StatelessNodeLifecycle {
  /**
   * True once the node has found its data directory obsolete and awaits its restart. It then completes no more
   * requests.
   */
  isDiscarded = false
  readonly #startup: Startup
  readonly #store: ObjectStore
  readonly #disk: Disk
  readonly #reopening: Reopening
  #watch: ObsoleteDirectoryWatch | null = null
  /** The key of the node's heartbeat in the object store. Set only for a standalone node that has started. */
  #heartbeatKey: string | null = null

  private constructor(startup: Startup, store: ObjectStore, disk: Disk, reopening: Reopening) {
    this.#startup = startup
    this.#store = store
    this.#disk = disk
    this.#reopening = reopening
    startup.opened.defer(() => this.#leave())
  }

  /** Returns undefined unless `--stateless` is set. */
  static of(
    startup: Startup,
    store: ObjectStore | null,
    disk: Disk,
    reopening: Reopening | undefined,
  ): StatelessNodeLifecycle | undefined {
    if (startup.settings.isStateless !== true) return undefined
    invariant(store !== null && reopening !== undefined, 'a stateless node has a store, and an owner that reopens it')
    return new StatelessNodeLifecycle(startup, store, disk, reopening)
  }

  /** Runs the stateless startup for a standalone node, which has neither `--peers` nor `--join`. */
  async enterAlone(discard = this.#reopening.discard): Promise<void> {
    const known = await statelessIdentity(this.#disk)
    await this.enter(known?.nodeId ?? this.#startup.settings.nodeId?.nodeId ?? (1 as NodeId), null, discard)
  }

  async enter(nodeId: NodeId, neighbors: Neighbors | null, discard = this.#reopening.discard): Promise<Entry> {
    const { settings, host, health, signal } = this.#startup
    const log = this.#startup.log.child({ component: 'stateless' })
    const store = this.#store
    const disk = this.#disk
    // Only a node that may create the cluster creates the folder of a directory-based object store. For any other node,
    // a missing folder means an unmounted volume.
    if (settings.cluster?.join === undefined && (await statelessIdentity(disk)) === null)
      await asConfig(store.found?.())
    const entry = await whileAlive(() =>
      enterStateless({
        nodeId,
        neighbors,
        discard,
        store,
        disk,
        signal,
        clock: host.clock,
        random: nodeRandom,
        named: typeof settings.restore === 'string' ? settings.restore : null,
        acceptDataLoss: settings.acceptDataLoss,
        // An embedded broker is the object store's only user, so it always takes the store over. `--take-over` applies
        // only to the first start, not to restarts within the process, so that two clusters cannot keep taking the
        // store from each other.
        takesOver: host.disk !== null || (settings.takeOver && discard === null),
        outcomes: new StoredTransactionOutcomes(),
        info: message => log.info(message),
        warn: message => log.warn(message),
        onWait: until => {
          log.info(`waiting: ${until}`)
          health.waiting(until)
        },
      }),
    )
    health.waiting(null)
    return entry
  }

  /**
   * Starts watching for signs that this node's data directory is obsolete. Call this before the engine connects to
   * other nodes, and again for any engine that replaces it.
   */
  watch(engine: WatchDeps['engine'], neighbors: Neighbors | null): void {
    const { host, log, onFatal } = this.#startup
    if (neighbors === null) this.#heartbeatKey = heartbeatKey(engine.identity.clusterId, engine.identity.statelessEra)
    this.#watch = new ObsoleteDirectoryWatch({
      engine,
      store: this.#store,
      neighbors,
      clock: host.clock,
      fail: error => onFatal(error as Error),
      onDiscard: (discard, why) => {
        log.warn({ component: 'stateless' }, `${why}; this node closes its connections and starts again`)
        // Stop at once, without a graceful shutdown, since there is no node to hand leadership over to.
        engine.node.end()
        this.isDiscarded = true
        this.#reopening.onDiscard(discard)
      },
    })
  }

  unwatch(): void {
    this.#watch?.close()
  }

  /**
   * Deletes this node's heartbeat object from the object store after the engine has closed. The next start then need
   * not wait to see whether another instance still updates the heartbeat.
   */
  async #leave(): Promise<void> {
    if (this.#heartbeatKey === null || this.isDiscarded) return
    const removing = this.#store.remove([this.#heartbeatKey]).catch(() => [])
    await within(this.#startup.host.clock, leaveMsMax, removing)
  }
}

async function asConfig(request: Promise<void> | undefined): Promise<void> {
  try {
    await request
  } catch (error) {
    if (!isStoreError(error)) throw error
    throw new TidelogError('CONFIG', `the object store cannot be used with --stateless: ${error.message}`, error)
  }
}
