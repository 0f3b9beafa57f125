/** The process of an object store's server on loopback, for as long as a test needs it. */
import { type ChildProcess, spawn } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { eventually } from './waiting.ts'

export interface ServerCommand {
  readonly words: readonly [string, ...string[]]
  readonly env?: Readonly<Record<string, string>>
}

const { PATH = '' } = process.env
const startMsMax = 60_000

const running = new Set<ChildProcess>()
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL')
})

export abstract class StoreServer implements AsyncDisposable {
  readonly endpoint: string
  /** The environment variables that a broker needs. */
  abstract readonly credentials: Readonly<Record<string, string>>
  protected readonly folder: string
  protected readonly port: number
  #child: ChildProcess | null = null

  constructor(folder: string, port: number) {
    this.folder = folder
    this.port = port
    this.endpoint = `http://127.0.0.1:${port}`
  }

  abstract storeUrl(prefix?: string): string
  protected abstract command(): Promise<ServerCommand>
  /** Creates the bucket. Resolves to false while the server is not ready. */
  protected abstract prepare(): Promise<boolean>

  async restart(): Promise<void> {
    await mkdir(this.folder, { recursive: true })
    const {
      words: [program, ...words],
      env: own,
    } = await this.command()
    const log = join(this.folder, 'server.log')
    const output = openSync(log, 'a')
    // The server inherits only PATH, so that it uses no proxy, credentials or configuration of this machine.
    const env = { PATH: PATH, HOME: this.folder, TMPDIR: this.folder, ...own }
    const child = spawn(program, words, { stdio: ['ignore', output, output], cwd: this.folder, env })
    closeSync(output)
    running.add(child)
    child.on('close', () => running.delete(child))
    this.#child = child
    try {
      await eventually(startMsMax, "the start of the store's server", () => {
        if (child.exitCode !== null) throw new Error("the store's server ended")
        return this.prepare()
      })
    } catch (error) {
      throw new Error(`${(error as Error).message}; its log ends with\n${(await readFile(log, 'utf8')).slice(-2000)}`)
    }
  }

  get pid(): number {
    return this.#child?.pid as number
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal)
  }

  async kill(): Promise<void> {
    const child = this.#child
    if (child === null || child.exitCode !== null || child.signalCode !== null) return
    const closed = new Promise(resolve => child.once('close', resolve))
    child.kill('SIGKILL')
    await closed
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill()
  }
}
