/** Saves and replaces the data of an embedded broker, while its ports and connections stay open. */
import { TidelogError } from '../base/errors.ts'
import type { TopicId } from '../base/ids.ts'
import { loadIdentity } from '../cluster/identity.ts'
import { proposeAtLevel } from '../engine/api/propose-at-level.ts'
import type { Server } from '../server/server.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import { orThrow, wrongUse } from './failure.ts'
import type { BrokerParts } from './parts.ts'
import { Snapshot } from './snapshot.ts'
import type { StorageSnapshot } from './storage.ts'
import { createMissingUsers, type GivenUsers } from './users.ts'

interface Deps extends BrokerParts {
  readonly users: GivenUsers
  readonly isMember: boolean
  readonly isStateless: boolean
  /** The in-process API of the current broker instance. */
  gateway(): Gateway
  assertOpen(): void
}

export class Resets {
  readonly #deps: Deps
  readonly #snapshots = new WeakSet<Snapshot>()
  /** Serializes the operations that replace the broker: snapshot, reset and wipe. */
  #exchanging: Promise<unknown> = Promise.resolve()

  constructor(deps: Deps) {
    this.#deps = deps
  }

  async snapshot(): Promise<Snapshot> {
    this.#assertOrdinary('snapshot')
    const { isLive, disk } = this.#deps.place
    const kept = await this.#exchange(!isLive, async () => {
      if (isLive) return this.#deps.place.snapshot()
      const keeping = Promise.withResolvers<StorageSnapshot>()
      await this.#swap(async () => {
        keeping.resolve(await this.#deps.place.snapshot())
        return disk
      })
      return keeping.promise
    })
    const snapshot = new Snapshot(kept)
    this.#snapshots.add(snapshot)
    return snapshot
  }

  async reset(snapshot?: Snapshot): Promise<void> {
    this.#assertOrdinary('reset')
    if (snapshot !== undefined && !this.#snapshots.has(snapshot)) {
      throw wrongUse('reset() needs a snapshot of this same broker.')
    }
    await this.#exchange(true, async () => {
      const { engine } = this.#deps.server
      const clusterId = (await loadIdentity(this.#deps.place.disk))?.clusterId as TopicId
      // Clients keep producer ids and schema ids across the reset, so new ids must start above all that were given out.
      const { nextId } = engine.node.metadata.registry
      const { first: producerIdsEnd } = await engine.allocateProducerIds(1)
      await this.#swap(() =>
        snapshot === undefined ? this.#deps.place.clear(clusterId) : this.#deps.place.restore(snapshot.kept),
      )
      this.#deps.server.engine.forgetProducers()
      orThrow(await this.#deps.gateway().dismissMembers())
      if (snapshot === undefined) await createMissingUsers(this.#deps.server.engine.security, this.#deps.users)
      const { first } = await this.#deps.server.engine.allocateProducerIds(1)
      if (first < producerIdsEnd) await this.#deps.server.engine.allocateProducerIds(producerIdsEnd - first)
      const { node } = this.#deps.server.engine
      if (node.metadata.registry.nextId < nextId) await proposeAtLevel(node, node.metadata.registry.reservation(nextId))
      this.#deps.faults.clear()
      this.#deps.recorder.clear()
    })
  }

  async wipe(): Promise<void> {
    if (!this.#deps.isStateless) throw wrongUse('wipe() needs a broker that was started with stateless: true.')
    await this.#exchange(true, async () => {
      await this.#emptyGate()
      await this.#deps.server.wipe(this.#deps.place.disk)
    })
  }

  /** Resolves when the operations that have begun are over. */
  async finished(): Promise<void> {
    await this.#exchanging.catch(() => {})
  }

  /**
   * Runs `work`, an operation that replaces the broker's data (snapshot, reset or wipe), after all earlier ones. With
   * `isShut`, new client requests wait until `work` has finished.
   */
  #exchange<T>(isShut: boolean, work: () => Promise<T>): Promise<T> {
    this.#deps.assertOpen()
    if (this.#deps.isMember)
      throw new TidelogError('REFUSED', 'The data of a single broker of a cluster cannot be replaced.')
    if (isShut) this.#deps.gate.shut()
    const done = this.#exchanging
      .catch(() => {})
      .then(() => {
        this.#deps.assertOpen()
        return work()
      })
      .finally(() => {
        if (isShut) this.#deps.gate.open()
      })
    this.#exchanging = done
    return done
  }

  async #swap(change: Parameters<Server['swap']>[0]): Promise<void> {
    await this.#emptyGate()
    await this.#deps.server.swap(change)
  }

  async #emptyGate(): Promise<void> {
    await this.#deps.gate.emptied(() => {
      this.#deps.faults.release()
      return this.#deps.server.broker.close()
    })
  }

  #assertOrdinary(method: string): void {
    if (this.#deps.isStateless)
      throw new TidelogError('REFUSED', `A stateless broker has no ${method}(): its state is in its store.`)
  }
}
