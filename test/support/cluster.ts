/** `tidelog cluster start` as a person runs it: three processes, and where each is reached. */
import { join } from 'node:path'
import { Cli, type Command } from './cli.ts'
import { type TempDir, tempDir } from './temp-dir.ts'
import { steadyPorts } from './tidelog.ts'
import { eventually } from './waiting.ts'

export interface ClusterNode {
  readonly kafka: number
  readonly text: number
  readonly http: number
  /** Of its first process. */
  readonly pid: number
}

const startMsMax = 60_000
/** Of three nodes, from the first one's port for Kafka. */
const portDistances = [0, 100, 200, 300].flatMap(door => [door, door + 1, door + 2])
const row =
  /^ +(?<id>\d+) +localhost:(?<kafka>\d+) +localhost:(?<text>\d+) +localhost:(?<http>\d+) +\S+ +(?<pid>\d+) /gm

export class LocalCluster implements AsyncDisposable {
  readonly nodes: ReadonlyMap<number, ClusterNode>
  readonly #command: Command
  readonly #dir: TempDir

  private constructor(nodes: ReadonlyMap<number, ClusterNode>, command: Command, dir: TempDir) {
    this.nodes = nodes
    this.#command = command
    this.#dir = dir
  }

  /** Resolves when it is whole. Base port 0 leaves the ports to the command, which does not know of other tests. */
  static async start(words: readonly string[] = [], basePort: number | null = null): Promise<LocalCluster> {
    const port = basePort ?? (await steadyPorts(portDistances))
    return LocalCluster.#startIn(await tempDir(), words, port)
  }

  /** Stops it, and runs the command again on the same directory. The result is to be disposed of first. */
  async again(words: readonly string[], basePort: number): Promise<LocalCluster> {
    await this.stop()
    return LocalCluster.#startIn(this.#dir, words, basePort)
  }

  static async #startIn(dir: TempDir, words: readonly string[], basePort: number): Promise<LocalCluster> {
    const place = ['-D', join(dir.path, 'data'), '--base-port', String(basePort)]
    const command = new Cli('').start(['cluster', 'start', ...place, ...words])
    await eventually(startMsMax, 'a cluster', () => {
      if (command.child.exitCode !== null) throw new Error(`it ended: ${command.stderr}`)
      return command.stdout.includes('tidelog cluster ready')
    })
    const rows = [...command.stdout.matchAll(row)].map(({ groups = {} }) => {
      const { id, kafka, text, http, pid } = groups
      return [Number(id), { kafka: Number(kafka), text: Number(text), http: Number(http), pid: Number(pid) }] as const
    })
    return new LocalCluster(new Map(rows), command, dir)
  }

  get dataDir(): string {
    return join(this.#dir.path, 'data')
  }

  /** With `--one-address`. */
  get oneAddress(): string {
    return /one-address=(\S+)/.exec(this.#command.stdout)?.[1] ?? ''
  }

  node(id: number): ClusterNode {
    const node = this.nodes.get(id)
    if (node === undefined) throw new Error(`there is no node ${id}`)
    return node
  }

  /** Ends a node's first process; it is started again after a second. */
  kill(id: number): void {
    process.kill(this.node(id).pid, 'SIGKILL')
  }

  /** What the command and its nodes have logged. */
  get log(): string {
    return this.#command.stderr
  }

  /** How often it was whole again after a node had ended. */
  get recoveries(): number {
    return this.#command.stderr.split('all nodes are ready again').length - 1
  }

  /** Returns the exit code. */
  async stop(): Promise<number | null> {
    this.#command.child.kill('SIGINT')
    return (await this.#command.ended()).code
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
    await this.#dir[Symbol.asyncDispose]()
  }
}
