/**
 * Tracks a listener's long polls for queue jobs. A poll ends when its client disconnects, and all polls end when the
 * node stops.
 */
export class LongPolls {
  readonly #open = new Map<AbortController, () => boolean>()
  #isStopped = false

  /**
   * Registers a long poll. The caller must abort the returned controller when the client disconnects, and pass it to
   * `end` when the request is over.
   */
  begin(isLoginValid = () => true): AbortController {
    const wait = new AbortController()
    if (this.#isStopped) wait.abort()
    this.#open.set(wait, isLoginValid)
    return wait
  }

  end(wait: AbortController): void {
    this.#open.delete(wait)
  }

  /** Ends the long polls whose credentials are no longer valid, such as those of a deleted user. */
  endLogins(): void {
    for (const [wait, isLoginValid] of this.#open) if (!isLoginValid()) wait.abort()
  }

  stop(): void {
    this.#isStopped = true
    for (const wait of this.#open.keys()) wait.abort()
  }
}
