/**
 * The requests of a listener that wait for queue jobs. A wait ends when its client disconnects, and all end when the
 * node stops.
 */
export class LongPolls {
  readonly #open = new Map<AbortController, () => boolean>()
  #isStopped = false

  /** The caller must abort the result when the client disconnects, and pass it to `end` when the request is over. */
  begin(isLoginValid = () => true): AbortController {
    const wait = new AbortController()
    if (this.#isStopped) wait.abort()
    this.#open.set(wait, isLoginValid)
    return wait
  }

  end(wait: AbortController): void {
    this.#open.delete(wait)
  }

  /** Ends the waits of users that have been deleted. */
  endLogins(): void {
    for (const [wait, isLoginValid] of this.#open) if (!isLoginValid()) wait.abort()
  }

  stop(): void {
    this.#isStopped = true
    for (const wait of this.#open.keys()) wait.abort()
  }
}
