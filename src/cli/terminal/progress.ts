/** A progress line on standard error that is overwritten in place. Shown only on a terminal. */

const everyMs = 200

export class ProgressLine implements Disposable {
  readonly #isShown: boolean
  #lastMs = 0
  #width = 0

  constructor(isWanted = true) {
    this.#isShown = isWanted && process.stderr.isTTY === true
  }

  /** Updates the line. `text` is called only if the line is actually printed. */
  tell(text: () => string): void {
    if (!this.#isShown) return
    const nowMs = performance.now()
    if (nowMs - this.#lastMs < everyMs) return
    this.#lastMs = nowMs
    const line = text()
    process.stderr.write(`\r${line.padEnd(this.#width)}`)
    this.#width = line.length
  }

  /** Erases the progress line, so that the next output starts on a clean line. */
  clear(): void {
    if (this.#width > 0) process.stderr.write(`\r${' '.repeat(this.#width)}\r`)
    this.#width = 0
  }

  [Symbol.dispose](): void {
    this.clear()
  }
}
