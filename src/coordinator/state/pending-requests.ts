/**
 * The requests that a coordinator has not responded to yet. Each gets one response. After a broken invariant or a disk
 * failure, all pending and later requests are rejected, so that no client gets a normal response from a broken
 * coordinator.
 */
import { isClosed } from '../../base/errors.ts'

export class PendingRequests<Answer> {
  readonly #open = new Map<number, Pick<PromiseWithResolvers<Answer>, 'resolve' | 'reject'>>()
  readonly #onFatal: (error: unknown) => void
  #last = 0
  #broken: { readonly by: unknown } | null = null

  /** `onFatal` is called when the process must stop. */
  constructor(onFatal: (error: unknown) => void) {
    this.#onFatal = onFatal
  }

  get size(): number {
    return this.#open.size
  }

  /**
   * Registers a request and passes its number to `tell`, which starts handling it. The promise resolves when `answer`
   * is called with that number, now or later.
   */
  ask(tell: (request: number) => void): Promise<Answer> {
    const request = ++this.#last
    const { promise, resolve, reject } = Promise.withResolvers<Answer>()
    this.#open.set(request, { resolve, reject })
    try {
      tell(request)
    } catch (error) {
      this.fail(error)
    }
    return promise
  }

  answer(request: number, answer: Answer): void {
    const open = this.#open.get(request)
    this.#open.delete(request)
    open?.resolve(answer)
  }

  fail(error: unknown): void {
    if (this.#broken !== null) return
    this.#broken = { by: error }
    this.close()
    // The storage was closed before the coordinator. That only means the process is shutting down.
    if (isClosed(error)) return
    this.#onFatal(error)
  }

  assertSound(): void {
    if (this.#broken !== null) throw this.#broken.by
  }

  /** Rejects the pending requests. There are none unless the coordinator has failed. */
  close(): void {
    for (const { reject } of this.#open.values()) reject(this.#broken?.by)
    this.#open.clear()
  }
}
