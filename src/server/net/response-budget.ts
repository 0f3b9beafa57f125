/**
 * One memory budget for the records in the responses of all connections. Bytes count from before they are read until
 * the kernel has accepted them.
 *
 * No request waits for this budget. A response may use only a fraction of the free memory, so some always remains for
 * the next response. A response may always include one batch. If many clients read nothing, responses get smaller, but
 * clients that do read keep making progress. The budget is exceeded by at most `responseBytesMin` or one batch per
 * connection.
 */
import type { ResponseMemory } from '../../broker/records/fetch-read.ts'

/**
 * The bytes that a response may always use, even if the budget is exhausted. A socket usually accepts this much at
 * once, so the memory is freed immediately.
 */
export const responseBytesMin = 64 * 1024
/** The fraction of the free budget that one response may use. */
const responseFraction = 1 / 4
/**
 * With less than this fraction free, memory counts as short, and clients that do not read their responses are
 * disconnected.
 */
const reserveFraction = 1 / 4

export class ResponseBudget implements ResponseMemory {
  readonly bytesMax: number
  #used = 0

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax
  }

  get usedBytes(): number {
    return this.#used
  }

  get roomBytes(): number {
    return Math.max(responseBytesMin, Math.floor((this.bytesMax - this.#used) * responseFraction))
  }

  get isShort(): boolean {
    return !this.fits(0)
  }

  /**
   * Whether `bytes` more can be charged, possibly for a long time, and still leave the fraction `reserveFraction` of the
   * budget free.
   */
  fits(bytes: number): boolean {
    return this.bytesMax - this.#used - bytes >= this.bytesMax * reserveFraction
  }

  charge(bytes: number): void {
    this.#used += bytes
  }

  release(bytes: number): void {
    this.#used -= bytes
  }
}
