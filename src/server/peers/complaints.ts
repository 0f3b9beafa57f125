/** What keeps another node away, told once: those who are refused come again every second. */
import type { NodeId } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import { type Logger, RateLimitedLog } from '../logging/log.ts'

export class Complaints {
  readonly #log: RateLimitedLog
  /** Of nodes that this one was told of: what strangers say about themselves takes no memory. */
  readonly #said = new Map<NodeId, Set<string>>()
  readonly #isKnown: (nodeId: NodeId) => boolean

  constructor(log: Logger, clock: Clock, isKnown: (nodeId: NodeId) => boolean) {
    this.#log = new RateLimitedLog(log, clock)
    this.#isKnown = isKnown
  }

  /** `kind`: one of a few words. */
  say(nodeId: NodeId | null, kind: string, sentence: string): void {
    if (nodeId !== null && this.#isKnown(nodeId) && !this.#said.has(nodeId)) this.#said.set(nodeId, new Set())
    const said = nodeId === null ? undefined : this.#said.get(nodeId)
    if (said?.has(kind)) return
    said?.add(kind)
    this.#log.warn(said === undefined ? kind : `${kind} ${nodeId}`, { component: 'peers' }, sentence)
  }

  /** All is well with that node: the next complaint is news. */
  forget(nodeId: NodeId): void {
    this.#said.delete(nodeId)
  }
}
