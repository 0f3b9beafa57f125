/**
 * Detects that this node cannot reach the object store while others can, and then hands its diskless partitions and
 * Raft leadership to other nodes:
 *
 *     work is stalled ──► own probe fails, another node's succeeds (twice) ──► notify all nodes ──► close the journal, transfer Raft leadership
 *
 * Work moves only if another node's probe succeeds. While no node reaches the store nothing moves, because a closed
 * journal could not be taken over and its partitions would become unreadable too. Safety does not depend on this class,
 * because the takeover fences this node like any other.
 */
import { crc32c } from '../../base/crc32c.ts'
import { isClosed } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { mayWrite } from '../../cluster/eligibility.ts'
import { isStoreError } from '../../io/object-store.ts'
import { within } from '../../io/waits.ts'
import { RelapseBackoff } from '../../node/conditions/relapse-backoff.ts'
import { checkFolder, removeSoonAfterPut } from '../../objects/diskless/only-new.ts'
import { proposeOrNull } from '../tiering/deps.ts'
import type { DisklessDeps } from './deps.ts'

const checkMs = 1000
/** The node probes the store after this many consecutive checks have found stalled work. */
const waitingChecksMin = 3
/** The timeout of a test write to the object store, long enough for three attempts. */
const probeMsMax = 4000
/**
 * How often in a row this node's probe must fail while another node's succeeds, before work moves. Once is not enough,
 * because the store may have recovered for all nodes between the two probes.
 */
const strikesMin = 2
/** How many possible writers, and how many voters, are asked to probe the store. */
const askedMax = 2

export class StoreReachability {
  readonly #deps: DisklessDeps
  readonly #isWaiting: () => boolean
  /**
   * A node that repeatedly fails to reach the store is excluded from diskless partitions for longer each time, with the
   * same backoff as a disk that keeps filling up.
   */
  readonly #lasting = new RelapseBackoff()
  #isOut = false
  #waitingChecks = 0
  #strikes = 0
  #storedThrough = 0
  #turn = 0
  #probing: Promise<boolean> | null = null

  /** `isWaiting` says whether a journal is stalled on this node. */
  constructor(deps: DisklessDeps, isWaiting: () => boolean) {
    this.#deps = deps
    this.#isWaiting = isWaiting
  }

  /**
   * Checks periodically that this node reaches the object store, as long as `isWanted` is true or the node is marked as
   * unable to. Rejects with `CLOSED` when the node stops.
   */
  async watch(isWanted: () => boolean): Promise<void> {
    while (isWanted() || this.#isOut) {
      await this.#deps.lifetime.sleep(checkMs)
      await this.#check()
    }
  }

  /** Whether this node could write a journal now. */
  probe(): Promise<boolean> {
    this.#probing ??= this.#put().finally(() => {
      this.#probing = null
    })
    return this.#probing
  }

  async #put(): Promise<boolean> {
    const { storeCheck, urgentStore, random, clock, lifetime } = this.#deps
    if (!storeCheck.isPassed) {
      await lifetime.sleep(probeMsMax).catch(() => {})
      return storeCheck.isPassed
    }
    const key = `${checkFolder(random)}probe`
    const bytes = Buffer.of(0)
    const putting = urgentStore.put(key, ropeOf(bytes), crc32c(bytes), false)
    putting.then(() => removeSoonAfterPut(urgentStore, [key], waitMs => lifetime.sleep(waitMs))).catch(() => {})
    try {
      return (await within(clock, probeMsMax, putting)) !== null
    } catch (error) {
      if (isStoreError(error) || isClosed(error)) return false
      throw error
    }
  }

  async #check(): Promise<void> {
    const { node, clock } = this.#deps
    this.#waitingChecks = this.#waits() ? this.#waitingChecks + 1 : 0
    const isSuspect = this.#waitingChecks >= waitingChecksMin
    const isAsked = this.#isOut || (isSuspect && !node().isAlone)
    if (!isAsked || (await this.probe())) {
      this.#strikes = 0
      if (this.#isOut && this.#lasting.check(false, clock.monotonicMs())) this.#setOut(false)
      return
    }
    if (this.#isOut) this.#lasting.failsOn(clock.monotonicMs())
    await this.#giveWay()
  }

  /**
   * Whether work on this node is waiting for the store. That includes the Raft leader's metadata uploads, which the
   * journals of all nodes wait for.
   */
  #waits(): boolean {
    const { isLeader, stored } = this.#deps.node()
    const isStill = stored.through === this.#storedThrough
    this.#storedThrough = stored.through
    return this.#isWaiting() || !this.#deps.storeCheck.isPassed || (isLeader && isStill && !stored.has(stored.wanted))
  }

  async #giveWay(): Promise<void> {
    const { node, nodeId, clock } = this.#deps
    const { metadata, peer, isLeader, raft } = node()
    const journal = metadata.journals.openOf(nodeId, peer.incarnation)
    const wasOut = this.#isOut
    if (wasOut && journal === undefined && !isLeader) return
    const isVoter = (id: NodeId) => raft.membership.some(one => one.nodeId === id && one.role === 'voter')
    this.#turn++
    const [writer, voter] = await Promise.all([
      this.#whoReaches(id => mayWrite(metadata.nodes.get(id)), journal?.store ?? ''),
      isLeader ? this.#whoReaches(isVoter, '') : null,
    ])
    this.#strikes = (writer ?? voter) === null ? 0 : this.#strikes + 1
    if (this.#strikes < strikesMin) return
    if (!wasOut) {
      this.#lasting.check(true, clock.monotonicMs())
      this.#setOut(true)
      // Give the node that takes over time to learn that this node cannot reach the store.
      await this.#deps.lifetime.sleep(checkMs / 2)
    }
    if (voter !== null) node().transferLead(voter)
    if (writer !== null && journal !== undefined)
      await proposeOrNull(this.#deps, { do: 'closeJournal', journal: journal.id })
  }

  /**
   * Asks a few nodes that satisfy `isFit` to probe the store. Returns one that succeeded and sees `volume`, or null.
   */
  async #whoReaches(isFit: (nodeId: NodeId) => boolean, volume: string): Promise<NodeId | null> {
    const { others, isStaying, lacksStore } = this.#deps.node()
    const fit = others.filter(id => isFit(id) && isStaying(id) && !lacksStore(id))
    const from = (this.#turn * askedMax) % Math.max(fit.length, 1)
    const asked = [...fit.slice(from), ...fit.slice(0, from)].slice(0, askedMax)
    const reach = async (id: NodeId) =>
      (await this.#deps.probeAt(id, volume, probeMsMax + checkMs)) ? id : Promise.reject()
    return this.#deps.lifetime.within(() => Promise.any(asked.map(reach)).catch(() => null))
  }

  #setOut(isOut: boolean): void {
    const { node, report } = this.#deps
    this.#isOut = isOut
    node().noteStoreReach(!isOut)
    report(
      isOut
        ? {
            event: 'archive problem',
            what: 'this node cannot write to the object store, and others can: its diskless partitions move to them',
          }
        : { event: 'archive', what: 'this node writes to the object store again' },
    )
  }
}
