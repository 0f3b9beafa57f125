/**
 * Holds messages for other nodes, so that they share a socket write and a wake-up with later ones. Messages on a data
 * connection keep their order.
 *
 * - Commit offsets for which no consumer waits ride with the next message to the same node. If none comes, they are
 *   sent at the first tick after `ridingMsMax`.
 * - While the journal commits at intervals (`log/journal/group-commit-policy.ts`), appends and commit offsets are held
 *   until its next commit, and go with the acknowledgements of that commit. At most `bytesMax` of batches are held. If
 *   no commit comes, as on a full disk, they are sent at the first tick after `heldMsMax`.
 */
import type { NodeId } from '../base/ids.ts'
import type { ChainMessage } from '../chain/messages.ts'
import { payloadOf } from '../chain/payload.ts'
import type { Clock } from '../io/clock.ts'

const bytesMax = 512 << 10
/** A larger batch is sent at once, because it is worth a socket write of its own. */
const batchBytesMax = 64 << 10
const heldMsMax = 5
const ridingMsMax = 40

type Send = (to: NodeId, message: ChainMessage) => void

export class HeldPeerMessages {
  readonly #clock: Clock
  readonly #send: Send
  readonly #held: { readonly to: NodeId; readonly message: ChainMessage }[] = []
  /** Release functions for the held batches. Their memory is not reused until these are called. */
  readonly #releases: (() => void)[] = []
  readonly #riders = new Map<NodeId, { readonly sinceMs: number; readonly messages: ChainMessage[] }>()
  #bytes = 0
  #sinceMs = 0

  constructor(clock: Clock, send: Send) {
    this.#clock = clock
    this.#send = send
  }

  get areAny(): boolean {
    return this.#held.length > 0
  }

  get hasRiders(): boolean {
    return this.#riders.size > 0
  }

  /** Holds a message without batches until the next one to the same node. */
  ride(to: NodeId, message: ChainMessage): void {
    const riders = this.#riders.get(to)
    if (riders === undefined) this.#riders.set(to, { sinceMs: this.#clock.monotonicMs(), messages: [message] })
    else riders.messages.push(message)
  }

  /** Sends or holds a message for a data connection. `isPaced` is true while the journal commits at intervals. */
  send(to: NodeId, message: ChainMessage, isPaced: boolean): void {
    if (!isPaced || !mayWait(message)) {
      this.releaseBefore(to)
      this.#send(to, message)
      return
    }
    if (this.#held.length === 0) this.#sinceMs = this.#clock.monotonicMs()
    for (const rider of this.#takeRiders(to)) this.#held.push({ to, message: rider })
    this.#held.push({ to, message })
    if (message.type !== 'append') return
    for (const batch of message.batches) {
      const release = payloadOf(batch).hold?.()
      if (release !== undefined) this.#releases.push(release)
      this.#bytes += batch.bytes
    }
    if (this.#bytes >= bytesMax) this.release()
  }

  tick(nowMs: number): void {
    if (nowMs - this.#sinceMs >= heldMsMax) this.release()
    for (const [to, { sinceMs }] of this.#riders) if (nowMs - sinceMs >= ridingMsMax) this.releaseBefore(to)
  }

  /** Sends all that must precede a message to this node. */
  releaseBefore(to: NodeId): void {
    this.release()
    for (const rider of this.#takeRiders(to)) this.#send(to, rider)
  }

  release(): void {
    if (this.#held.length === 0) return
    for (const { to, message } of this.#held.splice(0)) this.#send(to, message)
    this.#releaseBatches()
  }

  /** Discards the held messages, as if the network had lost them. */
  drop(): void {
    this.#held.length = 0
    this.#riders.clear()
    this.#releaseBatches()
  }

  #takeRiders(to: NodeId): readonly ChainMessage[] {
    const messages = this.#riders.get(to)?.messages ?? []
    this.#riders.delete(to)
    return messages
  }

  #releaseBatches(): void {
    this.#bytes = 0
    for (const release of this.#releases.splice(0)) release()
  }
}

function mayWait(message: ChainMessage): boolean {
  if (message.type !== 'append') return message.type === 'commits'
  const { batches } = message
  return batches.length > 0 && batches.every(batch => batch.bytes <= batchBytesMax && payloadOf(batch).mayWait === true)
}
