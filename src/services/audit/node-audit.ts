/** Assembles a node's audit trail with its destinations, and ends it at a shutdown. */

import { type AuditEntry, type ChangeEvent, internalOrigin } from '../../broker/audit/events.ts'
import { AuditTrail } from '../../broker/audit/trail.ts'
import { peerConnection } from '../../broker/request/context.ts'
import type { Subsystem } from '../../broker/request/handler.ts'
import { keepReplicas } from './replicas.ts'
import { type AuditTopicDeps, AuditTopicWriter } from './topic-writer.ts'

export class AuditSubsystem implements Subsystem {
  /** Null if there is neither a log nor a topic to write to. */
  readonly trail: AuditTrail | null
  readonly stop: () => void
  readonly #topic: AuditTopicWriter | null
  #isStarted = false

  constructor(deps: AuditTopicDeps, log?: (entry: AuditEntry) => void) {
    const topic = deps.configs.settings.hasAuditTopic ? new AuditTopicWriter(deps, event => this.#record(event)) : null
    const sinks = [log, topic?.add.bind(topic)].filter(sink => sink !== undefined)
    this.#topic = topic
    this.stop = keepReplicas(deps)
    this.trail = sinks.length === 0 ? null : new AuditTrail(() => deps.storage.nodeId, deps.clock, sinks)
  }

  /** Begins to write the topic. Call it once the node's metadata is current. */
  start(): void {
    if (this.#topic === null) return
    this.#isStarted = true
    this.#record({ event: 'audit started' })
    this.#topic.start()
  }

  /** Records `audit stopped` and closes the trail. A trail without that last event may have lost entries at its end. */
  async close(): Promise<void> {
    this.trail?.stop()
    if (this.#isStarted) this.#record({ event: 'audit stopped' })
    this.#isStarted = false
    await this.#topic?.close()
  }

  #record(event: ChangeEvent): void {
    this.trail?.record(event, { ...internalOrigin, principal: peerConnection.principal })
  }
}
