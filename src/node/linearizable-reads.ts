/**
 * Linearizable reads of the metadata (Raft's ReadIndex). The leader confirms its leadership with a quorum and reports
 * its commit index. This node then waits until it has applied that index.
 */
import type { LogIndex, NodeId } from '../base/ids.ts'
import type { RaftDriver } from './raft-driver.ts'
import { draw, type NodeView } from './view.ts'

interface Read {
  readonly token: number
  readonly deadlineMs: number
  readonly onEnd: (isCurrent: boolean) => void
  askAgainMs: number
  /** The leader's commit index for this read. Null until the leader has responded. */
  index: LogIndex | null
}

/** Retry interval, because the request or its response may be lost. */
const askAgainMs = 100
/** More pending reads than this would indicate a runaway loop. */
const readsMax = 10_000

export class LinearizableReads {
  readonly #node: NodeView
  readonly #raft: RaftDriver
  readonly #reads = new Map<number, Read>()
  /**
   * The id of the last read. It starts at a random value, so that a response to the previous incarnation is not
   * mistaken for a response to this one.
   */
  #token: number

  constructor(node: NodeView, raft: RaftDriver) {
    this.#node = node
    this.#raft = raft
    this.#token = draw(node, 2 ** 31)
  }

  get isEmpty(): boolean {
    return this.#reads.size === 0
  }

  /**
   * Calls `onEnd` with true once this node has applied everything that was committed before this call, or with false if
   * that is not confirmed in time.
   */
  ask(timeoutMs: number, onEnd: (isCurrent: boolean) => void): void {
    if (this.#reads.size >= readsMax) {
      onEnd(false)
      return
    }
    const nowMs = this.#node.ports.clock.monotonicMs()
    const read: Read = { token: ++this.#token, deadlineMs: nowMs + timeoutMs, onEnd, askAgainMs: nowMs, index: null }
    this.#reads.set(read.token, read)
    this.#ask(read, nowMs)
  }

  /** Responds with the commit index to another node that considers this node the Raft leader. */
  answer(to: NodeId, token: number): void {
    this.#raft.read(index => this.#node.tell(to, { type: 'commit', token, index }))
  }

  answered(token: number, index: LogIndex | null): void {
    const read = this.#reads.get(token)
    if (read === undefined || read.index !== null || index === null) return
    read.index = index
    this.#settle(read)
  }

  applied(): void {
    if (this.#reads.size > 0) for (const read of [...this.#reads.values()]) this.#settle(read)
  }

  tick(nowMs: number): void {
    for (const read of [...this.#reads.values()]) {
      if (nowMs >= read.deadlineMs) this.#end(read, false)
      else if (read.index === null && nowMs >= read.askAgainMs) this.#ask(read, nowMs)
    }
  }

  close(): void {
    for (const read of [...this.#reads.values()]) this.#end(read, false)
  }

  #ask(read: Read, nowMs: number): void {
    read.askAgainMs = nowMs + askAgainMs
    const { isLeader, leader } = this.#node
    const { token } = read
    if (isLeader) this.#raft.read(index => this.answered(token, index))
    else if (leader !== null) this.#node.tell(leader, { type: 'askCommit', token })
  }

  #settle(read: Read): void {
    if (read.index !== null && read.index <= this.#node.applied) this.#end(read, true)
  }

  #end(read: Read, isCurrent: boolean): void {
    if (this.#reads.delete(read.token)) read.onEnd(isCurrent)
  }
}
