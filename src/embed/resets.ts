/** Saves and replaces the data of an embedded broker, while its ports and connections stay open. */

import { TidelogError } from '../base/errors.ts'
import type { TopicId } from '../base/ids.ts'
import { loadIdentity } from '../cluster/identity.ts'
import { proposeAtLevel } from '../engine/api/propose-at-level.ts'
import type { Server } from '../server/server.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import { orThrow, wrongUse } from './failure.ts'
import type { KeptGroup } from './kept-groups.ts'
import { describeTopics, type KeptTopic, restoreTopic } from './kept-topics.ts'
import type { BrokerParts } from './parts.ts'
import { Snapshot } from './snapshot.ts'
import type { StorageSnapshot } from './storage.ts'
import { copyStore, resetStore } from './store.ts'
import type { SavedTime } from './time/movable-time.ts'
import { TopicsAfterReset } from './topics-after-reset.ts'
import { createMissingUsers, type GivenUsers } from './users.ts'

interface Deps extends BrokerParts {
  readonly users: GivenUsers
  readonly isMember: boolean
  readonly isStateless: boolean
  /** The folder of the temporary object store, which is part of the data. */
  readonly storePath: string | null
  /** The in-process API of the current broker instance. */
  gateway(): Gateway
  assertOpen(): void
}

export class Resets {
  readonly topics: TopicsAfterReset
  readonly #deps: Deps
  readonly #snapshots = new WeakMap<Snapshot, { time: SavedTime | undefined; store: string | undefined }>()
  /** Serializes the operations that replace the broker: snapshot, reset and wipe. */
  #exchanging: Promise<unknown> = Promise.resolve()

  constructor(deps: Deps) {
    this.#deps = deps
    this.topics = new TopicsAfterReset(deps.server, deps.gateway)
  }

  async snapshot(): Promise<Snapshot> {
    this.#assertOrdinary('snapshot')
    const { place, storePath } = this.#deps
    const { disk } = place
    const isLive = place.isLive && storePath === null
    let store: string | undefined
    const kept = await this.#exchange(!isLive, async () => {
      if (isLive) return this.#deps.place.snapshot()
      const keeping = Promise.withResolvers<StorageSnapshot>()
      await this.#emptyGate()
      await this.#swap(async () => {
        if (storePath !== null) store = await copyStore(storePath)
        keeping.resolve(await this.#deps.place.snapshot())
        return disk
      })
      return keeping.promise
    })
    const snapshot = new Snapshot(kept)
    this.#snapshots.set(snapshot, { time: this.#deps.time?.save(), store })
    return snapshot
  }

  async reset(snapshot?: Snapshot): Promise<void> {
    this.#assertOrdinary('reset')
    if (snapshot !== undefined && !this.#snapshots.has(snapshot)) {
      throw wrongUse('reset() needs a snapshot of this same broker.')
    }
    const { server, gate, faults, keptGroups, keptQueues } = this.#deps
    const waits = keptGroups.mayBeStarting || keptQueues.hasTakenJobs
    await this.#exchange(!waits, async () => {
      faults.clear()
      if (waits) await Promise.all([keptGroups.started(server.broker.groups), keptQueues.acknowledged()])
      gate.shut()
      await this.#reset(snapshot).finally(() => gate.open())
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

  async #reset(snapshot: Snapshot | undefined): Promise<void> {
    const { server, place, gateway, users, keptGroups, keptProducers, recorder } = this.#deps
    const clusterId = (await loadIdentity(place.disk))?.clusterId as TopicId
    // Clients keep producer ids and schema ids across the reset, so new ids must start above all that were given out.
    const { nextId } = server.engine.node.metadata.registry
    const { first: producerIdsEnd } = await server.engine.allocateProducerIds(1)
    const restoreProducers = await keptProducers.save(server.broker.transactions)
    const groups = await keptGroups.save(server.broker.groups)
    await this.#emptyGate()
    const topics = describeTopics(server.engine)
    await this.#swap(async () => {
      const saved = snapshot && this.#snapshots.get(snapshot)
      if (this.#deps.storePath !== null) await resetStore(this.#deps.storePath, saved?.store)
      this.#deps.time?.restore(saved?.time)
      return snapshot === undefined ? place.clear(clusterId) : place.restore(snapshot.kept)
    })
    const { engine } = server
    engine.forgetProducers()
    orThrow(await gateway().dismissMembers())
    if (snapshot === undefined) await createMissingUsers(engine.security, users)
    const { first } = await engine.allocateProducerIds(1)
    if (first < producerIdsEnd) await engine.allocateProducerIds(producerIdsEnd - first)
    const { node } = engine
    if (node.metadata.registry.nextId < nextId) await proposeAtLevel(node, node.metadata.registry.reservation(nextId))
    await this.#keepClients(groups, topics)
    await restoreProducers(server.broker.transactions)
    recorder.clear()
  }

  async #keepClients(groups: readonly KeptGroup[], topics: ReadonlyMap<string, KeptTopic>): Promise<void> {
    const { server, gateway, keptGroups, keptQueues, starts } = this.#deps
    const restored = this.topics.noteRemoved(topics)
    const consumed = new Set(groups.flatMap(group => group.topics))
    // The client of `tidelog-nestjs` reads its replies without a group, and would miss those below its position.
    for (const topic of topics.values())
      if (topic.name.endsWith('.reply') && starts.hasReader(topic)) consumed.add(topic.name)
    for (const topic of topics.values()) if (consumed.has(topic.name)) await restoreTopic(server.engine, topic)
    for (const group of groups) await keptGroups.restore(server.broker.groups, gateway(), group)
    await keptQueues.restore(topics)
    this.topics.noteKept(restored)
  }

  /** The gate must be empty. */
  async #swap(change: Parameters<Server['swap']>[0]): Promise<void> {
    const { server } = this.#deps
    const { fetchSessions, tables } = server.broker
    const topics = server.engine.topics()
    await server.swap(async () => {
      // A shutdown does not wait for a table's commit, which must not arrive in the next broker's store.
      await Promise.all(topics.map(({ id }) => tables.whenStopped(id)))
      return change()
    })
    server.broker.fetchSessions.inherit(fetchSessions)
    server.engine.reuseTopicIds(name => this.topics.takeFormerId(name))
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
