/** The requests of a listener that wait for jobs. Each wait ends when its client has gone, and all end when the node stops. */
export class Waits {
  readonly #open = new Set<AbortController>()
  #isStopped = false

  /** The caller aborts it when the client has gone, and passes it to `end` when the request is over. */
  begin(): AbortController {
    const wait = new AbortController()
    if (this.#isStopped) wait.abort()
    this.#open.add(wait)
    return wait
  }

  end(wait: AbortController): void {
    this.#open.delete(wait)
  }

  stop(): void {
    this.#isStopped = true
    for (const wait of this.#open) wait.abort()
  }
}
