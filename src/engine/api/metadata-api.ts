/** Reads and changes the cluster metadata, for the features that keep their state in it. */

import { isUndecided } from '../../base/faults.ts'
import type { TopicId } from '../../base/ids.ts'
import type { Command } from '../../cluster/commands.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import type { Node } from '../../node/node.ts'
import { proposeAtLevel } from './propose-at-level.ts'

interface Host {
  readonly node: Node
  catchUp(): Promise<boolean>
}

export class MetadataApi {
  readonly #host: Host
  readonly #current: () => Metadata | null

  constructor(host: Host, current: () => Metadata | null) {
    this.#host = host
    this.#current = current
  }

  /** This node's copy, which may lag; null during crash recovery. A snapshot replaces it, so read it after each wait. */
  get current(): Metadata | null {
    return this.#current()
  }

  /** See `Storage.catchUp`. */
  catchUp(): Promise<boolean> {
    return this.#host.catchUp()
  }

  /** Raises the feature level if the command needs that. Resolves when it is durable and applied on this node. */
  propose(command: Command, requestId?: TopicId): Promise<Outcome> {
    return proposeAtLevel(this.#host.node, command, requestId)
  }

  /** Like `propose`, but returns null if the outcome is unknown. */
  decide(command: Command): Promise<Outcome | null> {
    return this.propose(command).catch(error => (isUndecided(error) ? null : Promise.reject(error)))
  }

  /** Waits until the object store has this many commands, if the cluster's durability rests on it. */
  whenUploaded(applied: number): Promise<void> {
    return this.#host.node.stored.waitIfPromised(applied)
  }
}
