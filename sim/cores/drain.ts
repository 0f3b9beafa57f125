/**
 * The final read of a run. After faults have healed and writes have stopped, it reads every partition at every node,
 * from the log start offset to that node's high watermark. Offsets that a node still does not serve after retries are
 * skipped and recorded as unreadable.
 */
import type { SimReadResponse } from './client-gateway.ts'
import type { Workload } from './workload.ts'

const recordsMax = 200
const timeoutMs = 1000
const againMs = 100
/** The number of attempts at one offset before it counts as unreadable at this node. */
const failuresAtFirstMax = 20
const failuresLaterMax = 3

/** Reads all partitions at all nodes, with one request at a time per node, and then calls `onDone`. */
export function drain(workload: Workload, onDone: () => void): void {
  let open = workload.gateway.nodes.length
  for (const node of workload.gateway.nodes) {
    drainNode(workload, node, 0, () => {
      open -= 1
      if (open === 0) onDone()
    })
  }
}

function drainNode(workload: Workload, node: number, partition: number, onDone: () => void): void {
  if (partition === workload.gateway.partitions) onDone()
  else new Drain(workload, node, partition, () => drainNode(workload, node, partition + 1, onDone)).ask()
}

class Drain {
  readonly #workload: Workload
  readonly #node: number
  readonly #partition: number
  readonly #onDone: () => void
  /**
   * The offset to read next. Until the log start offset is known, a guess that is likely to get a response that reveals
   * it.
   */
  #position: number
  #logStart: number | null = null
  /** -1 until the node has sent a successful response. */
  #highWatermark = -1
  #leaderEpoch = -1
  #failures = 0
  #question = 0
  readonly #unreadable: [number, number][] = []

  constructor(workload: Workload, node: number, partition: number, onDone: () => void) {
    this.#workload = workload
    this.#node = node
    this.#partition = partition
    this.#onDone = onDone
    this.#position = workload.seenOf(partition).logStart
  }

  ask(): void {
    const question = ++this.#question
    this.#workload.read(this.#node, this.#partition, this.#position, recordsMax, true, answer => {
      if (question === this.#question) this.#answered(answer)
    })
    this.#workload.gateway.after(timeoutMs, () => {
      if (question === this.#question) this.#failed(false)
    })
  }

  #answered(answer: SimReadResponse): void {
    if (!answer.ok || !this.#take(answer)) this.#failed(true)
    else {
      this.#failures = 0
      this.#goOn()
    }
  }

  /** Processes a response. Returns false if it made no progress. */
  #take(answer: Extract<SimReadResponse, { ok: true }>): boolean {
    this.#highWatermark = answer.highWatermark
    this.#leaderEpoch = answer.leaderEpoch
    if (this.#logStart === null) {
      this.#logStart = answer.logStart
      this.#position = answer.logStart
      return true
    }
    const last = answer.records.at(-1)
    if (last !== undefined) this.#position = last.offset + 1
    return last !== undefined
  }

  /**
   * The offset to read up to. This node must serve everything that any client has seen, or the rest is recorded as
   * unreadable.
   */
  get #target(): number {
    return Math.max(this.#highWatermark, this.#workload.seenOf(this.#partition).highWatermark)
  }

  #goOn(): void {
    if (this.#position < this.#target) {
      this.ask()
      return
    }
    const { gateway, history } = this.#workload
    const { highWatermark } = this.#workload.seenOf(this.#partition)
    this.#question += 1
    history.note({
      type: 'drained',
      atMs: gateway.nowMs,
      node: this.#node,
      partition: this.#partition,
      logStart: this.#logStart ?? highWatermark,
      highWatermark: this.#highWatermark,
      leaderEpoch: this.#leaderEpoch,
      unreadable: this.#unreadable,
    })
    this.#onDone()
  }

  #failed(isRefused: boolean): void {
    this.#question += 1
    this.#failures += 1
    if (this.#failures < this.#failuresMax(isRefused)) {
      if (this.#logStart === null) this.#checkOtherNodes()
      this.#workload.gateway.after(againMs, () => this.ask())
      return
    }
    this.#failures = 0
    this.#logStart ??= this.#workload.seenOf(this.#partition).logStart
    this.#skip()
    this.#goOn()
  }

  /**
   * Retry less once a range has proved unreadable. The node has had time to recover by then, so a further refusal means
   * that it lacks the records.
   */
  #failuresMax(isRefused: boolean): number {
    if (this.#unreadable.length === 0) return failuresAtFirstMax
    return isRefused ? 1 : failuresLaterMax
  }

  #checkOtherNodes(): void {
    const { logStart, highWatermark } = this.#workload.seenOf(this.#partition)
    this.#position = this.#failures % 2 === 1 ? highWatermark : logStart
  }

  #skip(): void {
    const to = Math.min(this.#position + skipRecords, Math.max(this.#target, this.#position + 1))
    const last = this.#unreadable.at(-1)
    if (last?.[1] === this.#position) last[1] = to
    else this.#unreadable.push([this.#position, to])
    this.#position = to
  }
}

/** How many offsets to skip after an unreadable one. */
const skipRecords = 8
