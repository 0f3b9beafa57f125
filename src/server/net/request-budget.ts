/**
 * One memory budget for the requests of all connections. Bytes count from their arrival until their request has its
 * response. The memory that is reserved for the rest of a request counts too.
 *
 * At the limit, connections stop reading, and resume as requests complete. Those with a partly received request resume
 * first, then the others, each in the order in which they stopped.
 *
 * Partly received requests could fill the whole budget and deadlock. So one such connection at a time may exceed the
 * budget until one of its requests completes. This permission is the *overdraft*. It also admits a request that
 * is larger than the whole budget. A connection that holds the overdraft too long is notified and loses it.
 */
import type { Clock, Timer } from '../../io/clock.ts'

/** The size of one socket read. One connection is resumed for each such chunk of free budget. */
const chunkBytes = 64 * 1024
const overdraftMsMax = 2_000
/**
 * Paused connections are also woken at this interval, because the connections that were resumed first may have nothing
 * to send and so never release memory.
 */
const retryMs = 50

export interface BudgetMember {
  /** Whether the connection has a partly received request that needs only its remaining bytes to proceed. */
  readonly isFrameArriving: boolean
  /**
   * Called when memory is available. Returns whether the connection resumed reading. If it stays paused for another
   * reason, the budget resumes the next connection instead.
   */
  onRoom(): boolean
  /** Called when the connection has been allowed to exceed the budget for too long, and loses that permission. */
  onOverdraftExpired(): void
}

export class RequestBudget {
  readonly bytesMax: number
  readonly #clock: Clock
  #used = 0
  readonly #waitingMidRequest = new Set<BudgetMember>()
  readonly #waitingBetweenRequests = new Set<BudgetMember>()
  #retry: Timer | null = null
  #overdraft: { readonly member: BudgetMember; readonly timer: Timer } | null = null

  constructor(bytesMax: number, clock: Clock) {
    this.bytesMax = bytesMax
    this.#clock = clock
  }

  get usedBytes(): number {
    return this.#used
  }

  get waitingMembers(): number {
    return this.#waitingMidRequest.size + this.#waitingBetweenRequests.size
  }

  /** Counts bytes that have already arrived, so it never refuses. `admits` says whether to read more. */
  charge(bytes: number): void {
    this.#used += bytes
  }

  release(bytes: number): void {
    this.#used -= bytes
    this.#wake()
  }

  /**
   * Whether the connection may read more now. If not, the budget calls `member.onRoom` once when reading may resume.
   */
  admits(member: BudgetMember): boolean {
    if (this.#used < this.bytesMax || this.#overdraft?.member === member) return true
    if (this.#overdraft === null && member.isFrameArriving) {
      this.#beginOverdraft(member)
      return true
    }
    const waiting = member.isFrameArriving ? this.#waitingMidRequest : this.#waitingBetweenRequests
    waiting.add(member)
    this.#retryLater()
    return false
  }

  /**
   * Ends the connection's permission to exceed the budget, if it has one. Called when one of its requests has
   * completed.
   */
  endOverdraft(member: BudgetMember): void {
    if (this.#overdraft?.member !== member) return
    this.#clearOverdraft()
    this.#wake()
  }

  /** Removes a connection that has closed. */
  forget(member: BudgetMember): void {
    this.#waitingMidRequest.delete(member)
    this.#waitingBetweenRequests.delete(member)
    this.endOverdraft(member)
  }

  #beginOverdraft(member: BudgetMember): void {
    const timer = this.#clock.setTimer(overdraftMsMax, () => {
      member.onOverdraftExpired()
      this.endOverdraft(member)
    })
    this.#overdraft = { member, timer }
  }

  #clearOverdraft(): void {
    this.#overdraft?.timer.cancel()
    this.#overdraft = null
  }

  /**
   * Resumes as many paused connections as the free memory allows. If no memory is free, lets one connection with a
   * partly received request exceed the budget, unless another already does.
   */
  #wake(): void {
    if (this.waitingMembers === 0) return
    let resumable = Math.ceil((this.bytesMax - this.#used) / chunkBytes)
    for (const member of this.#waitingMidRequest) {
      if (resumable <= 0 && this.#overdraft !== null) break
      this.#waitingMidRequest.delete(member)
      if (resumable <= 0) this.#beginOverdraft(member)
      const reads = member.onRoom()
      if (reads) resumable--
      else if (this.#overdraft?.member === member) this.#clearOverdraft()
    }
    for (const member of this.#waitingBetweenRequests) {
      if (resumable <= 0) break
      this.#waitingBetweenRequests.delete(member)
      if (member.onRoom()) resumable--
    }
    this.#retryLater()
  }

  #retryLater(): void {
    if (this.#retry !== null || this.waitingMembers === 0) return
    this.#retry = this.#clock.setTimer(retryMs, () => {
      this.#retry = null
      this.#wake()
    })
  }
}
