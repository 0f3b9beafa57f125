/** What a long test has done so far, and what it waits for. Node's test runner would show diagnostics only at the end. */
import { within } from '../support/waiting.ts'

const tellEveryMs = 20_000
/** Longer than the waits within a step, whose errors say more. */
const stepMsMax = 300_000

export class Story {
  readonly #lines: string[] = []

  readonly note = (what: string): void => {
    this.#lines.push(`${new Date().toISOString()} ${what}\n`)
  }

  /** Also prints it. */
  tell(what: string): void {
    this.note(what)
    console.log(what)
  }

  /** A slow step is printed while it lasts, so a run that is stopped from outside has said where it was. */
  async step<T>(what: string, work: Promise<T>, detail: () => string = () => ''): Promise<T> {
    this.note(`waiting for ${what}`)
    const seconds = stopwatch()
    const text = () => (detail() === '' ? what : `${what} (${detail()})`)
    const timer = setInterval(() => this.tell(`   waiting for ${text()}, ${seconds()} s so far`), tellEveryMs)
    return await within(stepMsMax, text, work).finally(() => clearInterval(timer))
  }

  get text(): string {
    return this.#lines.join('')
  }
}

/** Returns a function that gives the seconds since this call. */
export function stopwatch(): () => string {
  const startMs = performance.now()
  return () => ((performance.now() - startMs) / 1000).toFixed(1)
}
