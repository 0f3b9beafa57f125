/**
 * Executes an operator's drain, undrain or removal, on any node. The metadata validates the change
 * (`cluster/departures.ts`), and the controller does the work of a drain. An interrupted request can be repeated.
 */

import { isUndecided } from '../../base/faults.ts'
import type { NodeId } from '../../base/ids.ts'
import { type CommandOf, transactionTopicName } from '../../cluster/commands.ts'
import { hasLeft, lowerFactorAdvice, someOf, whyNotState } from '../../cluster/departures.ts'
import { mayStore } from '../../cluster/eligibility.ts'
import { type Refused, refused } from '../../cluster/outcome.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Node } from '../../node/node.ts'
import {
  type DepartureRequest,
  type DepartureService,
  type Drain,
  drainText,
  type NodeRemovalResult,
} from '../api/departures.ts'
import type { Topic } from '../api/storage.ts'
import { drainOf } from './drain-progress.ts'

/**
 * How long a removal waits for rolls and for the quorum change, which are quick. It does not wait for replicas to be
 * copied.
 */
const settleMsMax = 10_000
const pollMs = 100
/** How long drain progress is cached. Metrics request it often, and computing it scans all segments. */
const keptMs = 1000

const unchanged: NodeRemovalResult = { error: 'NONE', message: null, isChanged: false }
const failed = (error: NodeRemovalResult['error'], message: string) => ({ error, message, isChanged: false })

export class NodeDepartures implements DepartureService {
  readonly #clock: Clock
  readonly #node: () => Node
  readonly #topics: () => readonly Topic[]
  #kept: { readonly applied: number; readonly untilMs: number; readonly drains: readonly Drain[] } | null = null

  constructor(clock: Clock, node: () => Node, topics: () => readonly Topic[]) {
    this.#topics = topics
    this.#clock = clock
    this.#node = node
  }

  drains(): readonly Drain[] {
    const node = this.#node()
    const nowMs = this.#clock.monotonicMs()
    if (this.#kept?.applied === node.applied && nowMs < this.#kept.untilMs) return this.#kept.drains
    const drains = [...node.metadata.nodes].flatMap(([id, { state }]) =>
      state === 'active' ? [] : [drainOf(node, id, state)],
    )
    this.#kept = { applied: node.applied, untilMs: nowMs + keptMs, drains }
    return drains
  }

  stateOf(nodeId: NodeId): ReturnType<DepartureService['stateOf']> {
    const { metadata } = this.#node()
    return metadata.nodes.get(nodeId)?.state ?? (hasLeft(metadata, nodeId) ? 'removed' : 'unknown')
  }

  async change(request: DepartureRequest): Promise<NodeRemovalResult> {
    const node = this.#node()
    if (!node.isAlone && !(await node.catchUp())) {
      return failed('REQUEST_TIMED_OUT', 'this node cannot reach a majority of the cluster')
    }
    try {
      return await this.#change(request)
    } catch (error) {
      if (isUndecided(error)) return failed('REQUEST_TIMED_OUT', `${error.message}; try again`)
      throw error
    }
  }

  async #change({ nodeId, action, acceptsDataLoss = false }: DepartureRequest): Promise<NodeRemovalResult> {
    const state = this.stateOf(nodeId)
    if (state === 'unknown') return failed('BROKER_ID_NOT_REGISTERED', `there is no node ${nodeId}`)
    if (action === 'drain') return this.#become({ nodeId, state: 'draining' })
    if (action === 'undrain') return this.#become({ nodeId, state: 'active' })
    // A repeated removal succeeds: if the removed node itself handled the request, the response is lost and the client
    // retries.
    if (action === 'describe' || state === 'removed') return unchanged
    if (state === 'active' && action === 'remove') {
      const { openSegments, segmentsToCopy } = drainOf(this.#node(), nodeId, 'draining')
      const todo = `run tidelog cluster drain ${nodeId} --wait first, or add --dead if its disk is lost for good`
      if (openSegments + segmentsToCopy > 0) return failed('INVALID_REQUEST', `node ${nodeId} is still in use: ${todo}`)
    }
    const isDead = action === 'remove dead' || state === 'lost'
    const first = await this.#become({ nodeId, state: isDead ? 'lost' : 'draining', acceptsDataLoss })
    if (first.error !== 'NONE') return first
    const removed = await this.#remove(nodeId)
    return { ...removed, isChanged: removed.isChanged || first.isChanged }
  }

  async #remove(nodeId: NodeId): Promise<NodeRemovalResult> {
    const untilMs = this.#clock.monotonicMs() + settleMsMax
    for (;;) {
      const drain = this.drains().find(one => one.nodeId === nodeId)
      if (drain === undefined || drain.isRemovable) return this.#become({ nodeId, state: 'removed' })
      if (drain.segmentsToCopy > 0 || this.#clock.monotonicMs() >= untilMs) {
        return failed('INVALID_REQUEST', `it cannot be removed yet; ${drainText(drain)}`)
      }
      await sleep(this.#clock, pollMs)
    }
  }

  async #become(change: Omit<CommandOf<'setNodeState'>, 'do'>): Promise<NodeRemovalResult> {
    const node = this.#node()
    const command = { do: 'setNodeState', ...change, nowMs: this.#clock.nowMs() } as const
    const isSo = () => this.stateOf(change.nodeId) === change.state
    if (isSo()) return unchanged
    const outcome = this.#whyNot(command) ?? (await node.propose(command))
    if (outcome.ok) return { ...unchanged, isChanged: true }
    if (isSo()) return unchanged
    return failed(outcome.error === 'UNKNOWN' ? 'BROKER_ID_NOT_REGISTERED' : 'INVALID_REQUEST', outcome.message)
  }

  /**
   * Returns why the metadata would refuse the node's state change, with the CLI command that removes the cause. If
   * `min.insync.replicas` is also an obstacle, it is reported first, because a lower replication factor would then fail
   * every write with acks=all.
   */
  #whyNot(command: CommandOf<'setNodeState'>): Refused | null {
    const { metadata } = this.#node()
    const refusal = whyNotState(metadata, command)
    const isAboutFactors = refusal?.message.endsWith(lowerFactorAdvice) ?? command.state === 'draining'
    if (!isAboutFactors) return refusal
    const left = [...metadata.nodes].filter(([nodeId, one]) => nodeId !== command.nodeId && mayStore(one)).length
    const strict = this.#topics().filter(topic => needsMoreInSync(topic, left))
    if (strict.length === 0) {
      return (
        refusal && { ...refusal, message: `${refusal.message}: tidelog topic config NAME --replication-factor ${left}` }
      )
    }
    const names = someOf(strict.map(({ name }) => name).sort())
    const todo = `add a node, or lower it: tidelog topic config NAME --add-config min.insync.replicas=${left}`
    return refused(
      'INVALID',
      `without node ${command.nodeId} too few nodes are left for the min.insync.replicas of ${names}; ${todo}`,
    )
  }
}

/**
 * Whether `nodes` nodes are too few for the topic's `min.insync.replicas`. `__transaction_state` is exempt: its value
 * follows the number of nodes, like its replication factor.
 */
function needsMoreInSync({ name, settings, replicationFactor }: Topic, nodes: number): boolean {
  if (name === transactionTopicName || settings.flush === 'store' || !settings.isMinInsyncSet) return false
  return nodes < settings.minInsyncReplicas && settings.minInsyncReplicas <= replicationFactor
}
