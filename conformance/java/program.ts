/** A Java program that runs beside a check until that is over: its last words are kept for whoever has to say what went wrong. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'

const OUTPUT_CHARACTERS_MAX = 4_000

export class JavaProgram implements AsyncDisposable {
  /** What it last said. */
  output = ''
  readonly #child: ChildProcess

  constructor(args: readonly string[]) {
    const child = spawn('java', args, { stdio: ['pipe', 'pipe', 'pipe'] })
    this.#child = child
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.output = (this.output + text).slice(-OUTPUT_CHARACTERS_MAX)
      })
    }
    child.stdin.on('error', () => undefined)
    process.once('exit', () => child.kill('SIGKILL'))
  }

  get hasEnded(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null
  }

  /** Writes a line to its standard input. */
  tell(line: string): void {
    this.#child.stdin?.write(`${line}\n`)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill()
  }

  async kill(): Promise<void> {
    if (this.hasEnded) return
    const exited = once(this.#child, 'exit')
    this.#child.kill('SIGKILL')
    await exited
  }
}
