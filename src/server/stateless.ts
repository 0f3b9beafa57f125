/** The part of a start that `--stateless` adds: it gives `engine/stateless/` the settings, the store and the log of this process. */
import { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { StoredOutcomes } from '../coordinator/transactions/stored-outcomes.ts'
import { within } from '../engine/api/deadline.ts'
import { statelessIdentity } from '../engine/stateless/directory.ts'
import { type Discard, type Entry, enterStateless } from '../engine/stateless/entry.ts'
import { StatelessWatch, type WatchParts } from '../engine/stateless/watch.ts'
import type { Disk } from '../io/disk.ts'
import type { Neighbors } from '../io/network.ts'
import { isStoreError, type ObjectStore } from '../io/object-store.ts'
import { heartbeatKey } from '../objects/keys.ts'
import { whileAlive } from '../platform/clock.ts'
import { nodeRandom } from '../platform/random.ts'
import type { Startup } from './startup.ts'

/** A stateless node empties its directory only while it is closed. Its owner therefore closes it, and opens another in its place. */
export interface Reopening {
  /** What the previous run was told by `onDiscard`. */
  readonly discard: Discard | null
  /** The node has stopped deciding anything. It may be called before the start has ended. */
  readonly onDiscard: (discard: Discard) => void
}

const leaveMsMax = 1000

export class StatelessNode {
  /** The node has given up its directory, and completes no request any more. */
  isDiscarded = false
  readonly #startup: Startup
  readonly #store: ObjectStore
  readonly #disk: Disk
  readonly #reopening: Reopening
  #watch: StatelessWatch | null = null
  /** Of a standalone node that has run. */
  #heartbeatKey: string | null = null

  private constructor(startup: Startup, store: ObjectStore, disk: Disk, reopening: Reopening) {
    this.#startup = startup
    this.#store = store
    this.#disk = disk
    this.#reopening = reopening
    startup.opened.defer(() => this.#leave())
  }

  /** Undefined for an ordinary node. */
  static of(
    startup: Startup,
    store: ObjectStore | null,
    disk: Disk,
    reopening: Reopening | undefined,
  ): StatelessNode | undefined {
    if (startup.settings.isStateless !== true) return undefined
    invariant(store !== null && reopening !== undefined, 'a stateless node has a store, and an owner that reopens it')
    return new StatelessNode(startup, store, disk, reopening)
  }

  /** For a node without `--peers` or `--join`. */
  async enterAlone(discard = this.#reopening.discard): Promise<void> {
    const known = await statelessIdentity(this.#disk)
    await this.enter(known?.nodeId ?? this.#startup.settings.nodeId?.nodeId ?? (1 as NodeId), null, discard)
  }

  async enter(nodeId: NodeId, neighbors: Neighbors | null, discard = this.#reopening.discard): Promise<Entry> {
    const { settings, host, health, signal } = this.#startup
    const log = this.#startup.log.child({ component: 'stateless' })
    const [store, disk] = [this.#store, this.#disk]
    // Only a node that may found the cluster makes the store's folder. For any other a missing folder is a volume that is not mounted.
    if (settings.cluster?.join === undefined && (await statelessIdentity(disk)) === null)
      await asConfig(store.found?.())
    const entry = await whileAlive(() =>
      enterStateless({
        ...{ nodeId, neighbors, discard, store, disk, signal },
        clock: host.clock,
        random: nodeRandom,
        named: typeof settings.restore === 'string' ? settings.restore : null,
        acceptDataLoss: settings.acceptDataLoss,
        // An embedded broker has a store of its own. The flag holds for one start, so that it cannot keep two clusters fighting.
        takesOver: host.disk !== null || (settings.takeOver && discard === null),
        outcomes: new StoredOutcomes(),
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

  /** Before the engine connects with other nodes; again for an engine that takes its place. */
  watch(engine: WatchParts['engine'], neighbors: Neighbors | null): void {
    const { host, log, onFatal } = this.#startup
    if (neighbors === null) this.#heartbeatKey = heartbeatKey(engine.identity.clusterId, engine.identity.statelessEra)
    this.#watch = new StatelessWatch({
      engine,
      store: this.#store,
      neighbors,
      clock: host.clock,
      fail: error => onFatal(error as Error),
      onDiscard: (discard, why) => {
        log.warn({ component: 'stateless' }, `${why}; this node closes its connections and starts again`)
        // There is nobody to hand anything over to.
        engine.node.end()
        this.isDiscarded = true
        this.#reopening.onDiscard(discard)
      },
    })
  }

  unwatch(): void {
    this.#watch?.close()
  }

  /** After the engine has closed. Without a heartbeat in the store, the next start need not watch it. */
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
