/**
 * Detects that a node has had no controller for longer than an election takes, and reports which voters are missing.
 */

import type { NodeId } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { Node } from '../../node/node.ts'
import { isVoter, majorityOf, membershipEntryOf, votersOf } from '../../raft/membership.ts'

/**
 * How long a node may be without a controller before that is reported. Longer than an election, and long enough for the
 * running nodes to connect to each other.
 */
export const settleMs = 5000
const checkMs = 1000
const repeatMs = 60_000

type Watched = Pick<Node, 'leader' | 'raft' | 'peer' | 'connectedPeers'>

export class QuorumLossDetector {
  /**
   * Called every second with advice for the operator while the quorum has been missing for too long, and once with null
   * when the wait is over.
   */
  onWait: (advice: string | null) => void = () => {}
  readonly #lifetime: ServiceLifetime
  readonly #clock: Clock
  readonly #node: () => Watched
  readonly #isStateless: boolean
  readonly #warn: (message: string) => void
  #sinceMs: number | null = null
  #warned: { readonly advice: string; readonly atMs: number } | null = null

  constructor(clock: Clock, node: () => Watched, warn: (message: string) => void, isStateless: boolean) {
    this.#isStateless = isStateless
    this.#clock = clock
    this.#lifetime = new ServiceLifetime(clock)
    this.#node = node
    this.#warn = warn
  }

  /** How long this node has been without a controller; 0 while it has one. */
  get waitedMs(): number {
    return this.#sinceMs === null ? 0 : this.#clock.monotonicMs() - this.#sinceMs
  }

  /**
   * What the node is waiting for and what the operator can do. Null unless a majority has been missing for too long.
   */
  get advice(): string | null {
    return this.waitedMs < settleMs ? null : adviceOf(this.#node(), this.#isStateless)
  }

  /** Call at startup and whenever the controller changes. */
  leaderChanged(): void {
    if (this.#node().leader !== null) this.#reset()
    else if (this.#sinceMs === null && !this.#lifetime.isOver) {
      this.#sinceMs = this.#clock.monotonicMs()
      this.#lifetime.schedule(settleMs, () => this.#check())
    }
  }

  close(): void {
    this.#lifetime.end()
    this.#reset()
  }

  #reset(): void {
    this.#lifetime.unschedule()
    this.#sinceMs = null
    if (this.#warned !== null) this.onWait(null)
    this.#warned = null
  }

  #check(): void {
    this.#lifetime.schedule(checkMs, () => this.#check())
    const advice = adviceOf(this.#node(), this.#isStateless)
    if (advice === null) return
    const atMs = this.#clock.monotonicMs()
    if (advice !== this.#warned?.advice || atMs - this.#warned.atMs >= repeatMs) {
      this.#warned = { advice, atMs }
      this.#warn(`the cluster has no controller: ${advice}`)
    }
    this.onWait(advice)
  }
}

const statelessAdvice =
  'If no controller is elected, the cluster restarts from the object store when a majority of --peers runs'

function adviceOf({ raft, peer, connectedPeers }: Watched, isStateless: boolean): string | null {
  const { membership } = raft
  if (membershipEntryOf(membership, peer) === null) {
    if (isStateless) return `this node has a new data directory and waits to be admitted. ${statelessAdvice}`
    return 'this node has a new data directory and can join only while there is a controller. If a majority of the disks is lost for good, run `tidelog cluster recover` against a node that still has its data'
  }
  const voters = votersOf(membership).map(({ nodeId }) => nodeId)
  const running = [peer, ...connectedPeers].filter(({ nodeId }) => voters.includes(nodeId))
  const replaced = running.filter(one => !isVoter(membership, one)).map(({ nodeId }) => nodeId)
  const needed = majorityOf(membership)
  const damaged = running.filter(one => isVoter(membership, one) && raft.damaged.includes(one.nodeId))
  if (running.length - replaced.length - damaged.length >= needed) return null
  const absent = voters.filter(nodeId => !running.some(one => one.nodeId === nodeId))
  const facts = [
    ...(absent.length > 0 ? [`${nodesText(absent)} cannot be reached`] : []),
    ...(replaced.length > 0 ? [`${nodesText(replaced)} cannot vote with a new data directory`] : []),
    ...(damaged.length > 0 ? [damagedText(damaged.map(({ nodeId }) => nodeId))] : []),
  ]
  const lack = `it needs ${needed} of ${nodesText(voters)}, but ${facts.join(', and ')}`
  if (isStateless) return `${lack}. ${statelessAdvice}`
  if (absent.length + replaced.length === 0) return `${lack}. ${allPresentAdvice}`
  if (damaged.length > 0)
    return `${lack}. Start ${nodesText([...absent, ...replaced])} with the data from before. If that is lost for good, \`tidelog cluster recover\` shows what the cluster loses without it, and accepts that with --accept-data-loss`
  return `${lack}. Start the missing nodes with the data directories that they had. If those are lost for good, \`tidelog cluster recover\` shows how the cluster can continue without them`
}

const damagedText = (nodeIds: readonly NodeId[]) =>
  `${nodesText(nodeIds)} may have lost the newest metadata to a corrupt journal, and can vote only together with all other voters`

const allPresentAdvice = 'All voters run, so the node with the most complete metadata should be elected soon'

export function nodesText(nodeIds: readonly NodeId[]): string {
  const sorted = nodeIds.toSorted((a, b) => a - b)
  return sorted.length === 1 ? `node ${sorted[0]}` : `nodes ${sorted.slice(0, -1).join(', ')} and ${sorted.at(-1)}`
}
