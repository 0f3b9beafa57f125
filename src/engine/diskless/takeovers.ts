/**
 * Drives the takeover of closed journals (`objects/diskless/takeover.ts`). It needs no order from the controller,
 * because every node ranks the live nodes for a journal in the same way. The first node begins immediately, and each
 * other node begins after a delay proportional to its rank.
 */

import { isClosed, TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import type { PartitionId } from '../../chain/segment.ts'
import { placeNext } from '../../cluster/control/placement.ts'
import type { DisklessJournal } from '../../cluster/diskless-journals.ts'
import { pendingSegments } from '../../cluster/holdings.ts'
import { addPlacement } from '../../cluster/node-load.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import type { JournalStore } from '../../objects/diskless/sealing.ts'
import { lossLines, takeInCommands, takeOverJournal } from '../../objects/diskless/takeover.ts'
import { retryingStore } from '../../objects/retry.ts'
import { missingVolumeText } from '../../restore/from-store/diskless-journals.ts'
import { confirmMetadata, proposeOrNull } from '../tiering/deps.ts'
import { type DisklessDeps, whenStored } from './deps.ts'

interface Watched {
  /** When the journal was found closed, or when this node's latest attempt ended. */
  sinceMs: number
  isUnderWay: boolean
  /** Why the latest attempt failed. */
  problem: string | null
  toldMs: number
}

const turnMs = 5000
/** Concurrent takeovers are limited because each holds part of its journal in memory. */
const underWayMax = 2
/**
 * A store request is retried until the backoff would exceed this. The takeover then fails, and restarts after a delay
 * that depends on this node's rank among the candidates.
 */
const retryMsMax = 1600
const tellAgainMs = 60_000

export class DisklessTakeovers {
  completed = 0
  readonly #deps: DisklessDeps
  readonly #storeOf: (journal: DisklessJournal) => ObjectStore | null
  readonly #watched = new Map<number, Watched>()
  /**
   * Journals on volumes that were already closed when this node started. An operator may have started the node to take
   * them over.
   */
  #awaited: ReadonlySet<number> = new Set()

  /** `storeOf` returns null for a journal on a volume that this node does not see. */
  constructor(deps: DisklessDeps, storeOf: (journal: DisklessJournal) => ObjectStore | null) {
    this.#deps = deps
    this.#storeOf = storeOf
  }

  /** Call once the local metadata includes this node's registration. */
  start(): void {
    const journals = [...this.#deps.node().metadata.journals.records.values()]
    this.#awaited = new Set(
      journals.filter(({ state, store }) => state === 'closed' && store !== '').map(({ id }) => id),
    )
  }

  /** The number of closed journals whose segments wait for a takeover. */
  get count(): number {
    return this.#watched.size
  }

  get problem(): string | null {
    return [...this.#watched.values()].find(({ problem }) => problem !== null)?.problem ?? null
  }

  check(): void {
    const { node, clock } = this.#deps
    const { records } = node().metadata.journals
    const nowMs = clock.monotonicMs()
    for (const id of this.#watched.keys()) if (records.get(id)?.state !== 'closed') this.#watched.delete(id)
    let underWay = [...this.#watched.values()].filter(one => one.isUnderWay).length
    for (const journal of records.values()) {
      if (journal.state !== 'closed') continue
      const fresh = { sinceMs: nowMs, isUnderWay: false, problem: null, toldMs: Number.NEGATIVE_INFINITY }
      const watched = this.#watched.get(journal.id) ?? fresh
      this.#watched.set(journal.id, watched)
      if (watched.isUnderWay || underWay >= underWayMax) continue
      const store = this.#storeOf(journal)
      const waitedMs = nowMs - watched.sinceMs
      if (store === null && !this.#mayGiveUp(journal, waitedMs)) {
        if (waitedMs >= turnMs) this.#tell(journal, watched, missingVolumeText(journal))
        continue
      }
      const turns = (this.#awaited.has(journal.id) ? 0 : this.#rank(journal)) + (watched.problem === null ? 0 : 0.2)
      if (waitedMs < turns * turnMs) continue
      underWay++
      void this.#attempt(journal, store, watched)
    }
  }

  /**
   * Whether `--accept-data-loss` allows giving up a journal whose volume is missing. The journal must have been closed
   * before this node started, because the flag may have been left on the command line. Every node that might have the
   * volume must also have had time to take the journal over.
   */
  #mayGiveUp({ id }: DisklessJournal, waitedMs: number): boolean {
    const { logs, node } = this.#deps
    const up = [...node().metadata.nodes.values()].filter(({ isUp }) => isUp)
    return logs.settings.acceptDataLoss && this.#awaited.has(id) && waitedMs >= up.length * turnMs
  }

  #tell(journal: DisklessJournal, watched: Watched, why: string): void {
    const { clock, report } = this.#deps
    watched.problem = waitingText(journal, why)
    if (clock.monotonicMs() - watched.toldMs < tellAgainMs) return
    watched.toldMs = clock.monotonicMs()
    report({ event: 'archive problem', what: watched.problem })
  }

  /**
   * This node's rank for taking over a journal. The journal's own node is first if it is up and reaches the store. The
   * others follow in circular id order, so that the journals of different nodes go to different nodes.
   */
  #rank({ nodeId: owner }: DisklessJournal): number {
    const { node, nodeId } = this.#deps
    const place = (id: NodeId) => ((id - owner) >>> 0) + (node().lacksStore(id) ? 2 ** 32 : 0)
    const up = [...node().metadata.nodes].filter(([, { isUp }]) => isUp)
    return up.filter(([id]) => place(id) < place(nodeId)).length
  }

  async #attempt(journal: DisklessJournal, store: ObjectStore | null, watched: Watched): Promise<void> {
    const { clock, node, fail } = this.#deps
    watched.isUnderWay = true
    try {
      await this.#takeOver(journal, store)
      watched.problem = null
    } catch (error) {
      if (error instanceof InvariantViolation) fail(error)
      if (isClosed(error)) return
      // Another node may have finished, and deleted what this one was reading.
      const isCurrent = await confirmMetadata(this.#deps)
      if (node().metadata.journals.records.get(journal.id)?.state !== 'closed') return
      if (isCurrent) this.#tell(journal, watched, (error as Error).message)
      else watched.problem ??= waitingText(journal, 'the controller does not respond')
    } finally {
      watched.isUnderWay = false
      watched.sinceMs = clock.monotonicMs()
    }
  }

  async #takeOver(journal: DisklessJournal, journalStore: ObjectStore | null): Promise<void> {
    const { clusterId, urgentStore, nextName, node, clock, logs, report } = this.#deps
    await this.#deps.storeCheck.whenPassed(() => node().metadata.journals.records.get(journal.id)?.state === 'closed')
    const pending = pendingSegments(node().metadata, journal.id)
    if (pending.length === 0) return
    // Consumers and retrying producers will see the recovered records, so a restore must find these segments too.
    const stored = whenStored(this.#deps)
    stored.catch(() => {})
    const losses: string[] = []
    const onLoss = (what: string) => {
      losses.push(what)
      const advice = 'put the object back, or start a node with --accept-data-loss to continue without its records'
      if (!logs.settings.acceptDataLoss) throw new TidelogError('REFUSED', `${what}; ${advice}`)
    }
    const store = this.#retrying(urgentStore)
    // Write objects only after this node's metadata is in the store. A node started from an old backup would reuse the
    // names of objects written since that backup. Its metadata is never stored, so such a node never writes objects.
    const put: JournalStore['put'] = (...request) => stored.then(() => store.put(...request))
    const stores = {
      store: { ...store, put },
      journalStore: journalStore && this.#retrying(journalStore),
    }
    const taken = await takeOverJournal({ clusterId, ...stores, nextName, onLoss }, journal, pending)
    await stored
    let count = 0
    for (const command of takeInCommands(journal.id, taken, clock.nowMs(), this.#placer())) {
      const outcome = await proposeOrNull(this.#deps, command)
      if (outcome?.ok !== true) throw new TidelogError('REFUSED', outcome?.message ?? 'the controller does not respond')
      count += outcome.value
    }
    if (count === 0) return
    this.completed++
    const what = `took over the journal of node ${journal.nodeId}, with ${count} segments`
    if (losses.length === 0) report({ event: 'archive', what })
    else report({ event: 'archive problem', what: `${what}; records are lost: ${losses.slice(0, 10).join('; ')}` })
    for (const line of lossLines(node().metadata, taken)) report({ event: 'archive problem', what: line })
  }

  #placer() {
    const loads = new Map(this.#deps.node().metadata.loads)
    return (partition: PartitionId) => {
      const { metadata, isStaying: isLive, freeSpaceOf, lacksStore, isSick } = this.#deps.node()
      const next = placeNext({
        metadata,
        isLive,
        freeSpaceOf,
        lacksStore,
        isSick,
        loads,
        partition,
        avoid: [],
        reason: 'recovery',
      })
      if (next !== null) addPlacement(loads, next)
      return next
    }
  }

  #retrying(store: ObjectStore): JournalStore {
    return retryingStore(store, (waitMs, error) =>
      waitMs > retryMsMax ? Promise.reject(error) : this.#deps.lifetime.sleep(waitMs),
    )
  }
}

const waitingText = ({ nodeId }: DisklessJournal, why: string) =>
  `the stored partitions of node ${nodeId} wait for the takeover of its journal: ${why}`
