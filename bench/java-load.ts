/** Load from Kafka's Java client (`java/`), and Kafka's tools. Needs Java 17 and Maven. */
import { type ChildProcessByStdio, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { classPath, QUICK_START } from '../conformance/java/maven.ts'
import { root } from '../test/support/source.ts'
import { within } from '../test/support/waiting.ts'

export const valueBytes = 1000

export interface LoadOptions {
  readonly brokers: string
  readonly topic: string
  /** As fast as possible by default. */
  readonly recordsPerSecond?: number
  readonly recordsMax?: number
  readonly consumes?: boolean
  /** Of the producer. */
  readonly configs?: Readonly<Record<string, number>>
}

/** The counts are since the start; the rate and the acknowledgement times are since the previous report. */
export interface LoadReport {
  readonly acknowledged: number
  readonly consumed: number
  readonly errors: number
  readonly megabytesPerSecond: number
  readonly medianMs: number
  readonly p99Ms: number
  readonly longestMs: number
}

const lineMsMax = 300_000

/** Arguments of `java`, up to the main class. The first call downloads and compiles. */
export async function javaArguments(): Promise<string[]> {
  const conformance = join(root, 'conformance')
  const pom = join(conformance, 'kafka-tools', 'pom.xml')
  const path = await classPath(pom, join(import.meta.dirname, 'java'), join(conformance, '.cache', 'bench'))
  return [...QUICK_START, '-Xms512m', '-Dorg.slf4j.simpleLogger.defaultLogLevel=error', '-cp', path]
}

/** A program of `java/`, which reads commands and prints lines. */
export class JavaProgram implements AsyncDisposable {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>
  readonly #lines: AsyncIterator<string>
  readonly #closed: Promise<unknown>

  private constructor(args: readonly string[]) {
    this.#child = spawn('java', args, { stdio: ['pipe', 'pipe', 'inherit'] })
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]()
    this.#closed = once(this.#child, 'close')
  }

  static async start(mainClass: string, args: readonly string[]): Promise<JavaProgram> {
    return new JavaProgram([...(await javaArguments()), mainClass, ...args])
  }

  send(command: string): void {
    this.#child.stdin.write(`${command}\n`)
  }

  async line(): Promise<string> {
    const { done, value } = await within(lineMsMax, 'a line from the Java client', this.#lines.next())
    if (done) throw new Error('the Java client has ended')
    return value
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#closed
  }
}

export class JavaLoad implements AsyncDisposable {
  readonly #program: JavaProgram

  private constructor(program: JavaProgram) {
    this.#program = program
  }

  /** Resolves at the first acknowledgement. */
  static async start(options: LoadOptions): Promise<JavaLoad> {
    const { brokers, topic, recordsPerSecond = Infinity, recordsMax = Number.MAX_SAFE_INTEGER } = options
    const configs = Object.entries(options.configs ?? {}).map(([name, value]) => `${name}=${value}`)
    const own = [brokers, topic, recordsPerSecond, recordsMax, options.consumes ? 'consume' : 'no', ...configs]
    const program = await JavaProgram.start('Load', own.map(String))
    await program.line()
    return new JavaLoad(program)
  }

  /** `finish` stops sending first, and `wait` sends all of `recordsMax`; both wait for the acknowledgements and the consumer. */
  async ask(command: 'report' | 'finish' | 'wait'): Promise<LoadReport> {
    this.#program.send(command)
    return JSON.parse(await this.#program.line())
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#program[Symbol.asyncDispose]()
  }
}
