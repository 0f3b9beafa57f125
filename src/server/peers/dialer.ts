/** Dials a node by its id, at each address where it may be, and keeps the reason why a node is not connected. */
import type { NodeId } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import type { NodeFacts, PeerChannel } from '../../wire/peer-handshake.ts'
import type { Logger } from '../logging/log.ts'
import { factsOf, type HandshakeResult } from './handshake.ts'
import type { PeerRefusalLog } from './refusal-log.ts'
import { isOldRelease, refusalText } from './refusal-text.ts'
import type { HandshakeRejectionTracker } from './refusals.ts'
import type { PeerRoutes } from './routes.ts'

interface DialerDeps {
  readonly clock: Clock
  readonly log: Logger
  readonly routes: PeerRoutes
  readonly refusals: HandshakeRejectionTracker
  readonly complaints: PeerRefusalLog
  readonly absentMsMax: number
  self(): NodeFacts
  isClosed(): boolean
  greetAt(address: Address, channel: PeerChannel, wanted: NodeId, timeoutMs: number): Promise<HandshakeResult>
}

export class PeerDialer {
  /** Why each node is not connected. The network adds the reason when a session ends. */
  readonly troubles = new Map<NodeId, string>()
  readonly #absentSinceMs = new Map<NodeId, number>()
  readonly #deps: DialerDeps

  constructor(deps: DialerDeps) {
    this.#deps = deps
  }

  /** Called when a node's session is up. */
  forget(nodeId: NodeId): void {
    this.troubles.delete(nodeId)
    this.#absentSinceMs.delete(nodeId)
  }

  /** Never rejects. */
  async dial(nodeId: NodeId, channel: PeerChannel, timeoutMs?: number): Promise<HandshakeResult> {
    const route = this.#deps.routes.to(nodeId)
    if (route === undefined) return { is: 'failed', error: new Error('it has left the cluster') }
    const dialAt = async (at: Address) => {
      const beganMs = this.#deps.clock.monotonicMs()
      const waitMs = timeoutMs ?? route.waitMs
      const greeting = await this.#deps.greetAt(at, channel, nodeId, waitMs)
      const tookMs = this.#deps.clock.monotonicMs() - beganMs
      if (greeting.is === 'failed' && greeting.wasTooSlow) route.timedOut(waitMs)
      else if (greeting.is === 'agreed' && !this.isForeign(greeting.agreement.peer))
        route.answered(at, greeting.agreement.peer.address, tookMs)
      return greeting
    }
    // Read the alternative addresses before dialling, and ignore any that the node announces meanwhile. It may have
    // just come back at its known address.
    const { address, alternatives } = route
    const greeting = await dialAt(address)
    const found = factsOf(greeting)
    if (found?.nodeId === nodeId && !this.isForeign(found)) return greeting
    // A different node of this cluster responded, so remember this address for that node. Nodes that have swapped
    // addresses have no other way to find each other. The next handshake verifies the address. Also try where that node
    // was: once it is connected, nothing else dials there.
    const other = found !== null && this.hasMoved(greeting) ? this.#deps.routes.to(found.nodeId) : undefined
    other?.announce(address)
    for (const alternative of other === undefined ? alternatives : [...alternatives, other.firstAddress]) {
      if (this.#deps.isClosed()) break
      const second = await dialAt(alternative)
      // Skip an address that fails. A `lost disk` refusal is not skipped, because that is how this node learns that it
      // was removed from the cluster.
      if (second.is !== 'agreed' && (second.is !== 'refused' || second.why !== 'lost disk')) continue
      if (greeting.is === 'agreed') greeting.stream.destroy()
      if (route.address !== alternative) return second
      const fields = { component: 'peers', node: nodeId, from: addressText(address), to: addressText(alternative) }
      const advice = this.#deps.routes.areRecorded ? '' : '; correct --peers before this node is restarted'
      this.#deps.log.info(fields, `another node has a new address${advice}`)
      return second
    }
    return greeting
  }

  isForeign({ clusterId }: NodeFacts): boolean {
    const own = this.#deps.self().clusterId
    return clusterId !== null && own !== null && clusterId !== own
  }

  /**
   * Whether a different node of this cluster has moved to the dialled address. Only true once the metadata stores node
   * addresses; before that, it would be a mistake in `--peers`.
   */
  hasMoved(greeting: HandshakeResult): boolean {
    if (!this.#deps.routes.areRecorded || greeting.is !== 'refused' || greeting.why !== 'other node') return false
    return greeting.peer !== null && !this.isForeign(greeting.peer)
  }

  whereIs(nodeId: NodeId): string {
    const route = this.#deps.routes.to(nodeId)
    return route === undefined ? 'its former address' : addressText(route.address)
  }

  /** Records why a dial failed, and logs it unless the node is only starting or briefly absent. */
  note(nodeId: NodeId, greeting: Exclude<HandshakeResult, { readonly is: 'agreed' }>): void {
    const sentence = this.#troubleOf(nodeId, greeting)
    this.troubles.set(nodeId, sentence)
    const kind = greeting.is === 'refused' && !this.hasMoved(greeting) ? greeting.why : 'no answer'
    const isAbsentForLong = kind === 'no answer' && this.#isAbsentForLong(nodeId)
    if (kind === 'not ready' || (kind === 'no answer' && !isAbsentForLong)) return
    if (this.#deps.routes.forgetIfUnknown(nodeId) || this.#deps.routes.to(nodeId) === undefined) {
      this.#absentSinceMs.delete(nodeId)
      return
    }
    // A member outlasts nodes of an old release, or their return would prevent its restart.
    const isOutlasted = kind === 'version' && isOldRelease(factsOf(greeting)) && this.#deps.self().clusterId !== null
    if (kind !== 'no answer' && !isOutlasted) this.#deps.refusals.note(nodeId, kind, sentence)
    if (kind === 'wrong secret')
      this.#deps.complaints.noteOtherSecret(nodeId, `node ${this.#deps.self().nodeId}: ${sentence}`)
    if (!this.#deps.isClosed()) this.#deps.complaints.say(nodeId, kind, sentence)
  }

  #isAbsentForLong(nodeId: NodeId): boolean {
    const nowMs = this.#deps.clock.monotonicMs()
    const sinceMs = this.#absentSinceMs.get(nodeId) ?? nowMs
    this.#absentSinceMs.set(nodeId, sinceMs)
    return nowMs - sinceMs >= this.#deps.absentMsMax
  }

  #troubleOf(nodeId: NodeId, greeting: Exclude<HandshakeResult, { readonly is: 'agreed' }>): string {
    const where = this.whereIs(nodeId)
    if (greeting.is === 'failed') return `node ${nodeId} at ${where} does not respond: ${greeting.error.message}`
    if (this.hasMoved(greeting)) return `node ${nodeId} does not respond: another node has its address ${where}`
    return refusalText({ ...greeting, self: this.#deps.self(), where, dialer: 'self' })
  }
}
