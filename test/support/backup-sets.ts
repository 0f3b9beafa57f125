/** What the tests of backup sets share: the commands, and a cluster of real processes. */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Cli } from './cli.ts'
import { Machines } from './machines.ts'
import { programOf } from './released-program.ts'
import { tempDir } from './temp-dir.ts'
import { eventually } from './waiting.ts'

interface Made {
  readonly path: string
  readonly complete: boolean
  readonly parts: readonly { readonly node: number; readonly takenAtMs: number }[]
  readonly missingNodes: readonly number[]
  readonly removed: readonly string[]
  readonly spared: readonly string[]
}

export const waitMs = 60_000
export const small = { 'tidelog.journal.bytes': 16 << 20, 'offsets.topic.num.partitions': 2 }
export const offline = new Cli('')
export const words = (line: string) => line.split(' ')
export const setsIn = (folder: string) => readdirSync(folder).filter(name => name.startsWith('set-'))
export const filesIn = (folder: string, ending: string) =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(path => path.endsWith(ending))

export async function backUp(cli: Cli, line: string, code = 0): Promise<Made & { readonly stderr: string }> {
  const { stdout, stderr, ...ended } = await cli.run(words(`backup ${line} --all-nodes -o json`))
  assert.equal(ended.code, code, stderr)
  return { ...JSON.parse(stdout), stderr }
}

export async function assertFails(line: string, code: number, why: RegExp, cli = offline): Promise<void> {
  const ended = await cli.run(words(line))
  assert.equal(ended.code, code, ended.stderr)
  assert.match(ended.stderr, why)
}

export const assertComplete = async (path: string) =>
  assert.match(await offline.text(['inspect', '--check', path]), /backup set +\d+ +complete$/m)

export function flipByte(path: string): void {
  const bytes = readFileSync(path)
  bytes.writeUInt8(bytes.readUInt8(bytes.length - 2) ^ 1, bytes.length - 2)
  writeFileSync(path, bytes)
}

/** Node 4 is a learner without the broker role. */
export class FourNodes {
  dir = ''
  cluster!: Machines
  cli = offline
  readonly acknowledged: string[] = []
  readonly #cleanups = new AsyncDisposableStack()

  async start(release?: string): Promise<void> {
    this.dir = this.#cleanups.use(await tempDir()).path
    const source = this.#cleanups.use(await tempDir()).path
    const earlier = release === undefined ? {} : { program: programOf(release, source), under: [process.execPath] }
    this.cluster = this.#cleanups.use(await Machines.layOut({ dir: this.dir, nodes: 4, canBeCut: false, set: small }))
    for (const node of this.cluster.nodes) {
      const roles = node.nodeId === 4 ? ['--roles', 'storage'] : []
      node.options = { ...node.options, ...earlier, flags: [...(node.options.flags ?? []), ...roles] }
    }
    await this.cluster.startAll()
    this.cli = new Cli(`127.0.0.1:${this.cluster.node(1).port}`)
    await this.healthy()
    await this.run('topic create orders --partitions 8 --replication-factor 2 --config tidelog.segment.records=5')
    for (let round = 0; round < 3; round++) await this.write()
  }

  stop = () => this.#cleanups.disposeAsync()
  at = (name: string) => join(this.dir, name)
  run = (line: string, input = '') => this.cli.text(words(line), input)
  healthy = () => this.run('cluster health --wait 100s')

  async write(): Promise<void> {
    const values = Array.from({ length: 80 }, (_, index) => `${this.acknowledged.length + index}`)
    await this.run('produce orders -K :', values.map(value => `${value}:${value}\n`).join(''))
    this.acknowledged.push(...values)
  }

  /** Loses all disks, restores the nodes `restored`, and starts all nodes. */
  async restore(from: string, restored = [1, 2, 3, 4]): Promise<void> {
    for (const node of this.cluster.nodes) await node.kill()
    for (const { nodeId, options } of this.cluster.nodes) {
      rmSync(options.dataDir, { recursive: true })
      if (restored.includes(nodeId))
        await offline.text(words(`restore ${from} --node-id ${nodeId} --data-dir ${options.dataDir} --all-nodes`))
    }
    await this.cluster.startAll()
    await this.healthy()
  }

  async assertHas(values: readonly string[]): Promise<void> {
    const read = new Set((await this.run('consume orders')).split('\n'))
    assert.deepEqual(
      values.filter(value => !read.has(value)),
      [],
    )
  }

  /** Backs up while a client writes, and restores everything that was acknowledged before. */
  async assertRoundTrip(folder: string): Promise<void> {
    const due = [...this.acknowledged]
    let isDone = false
    const made = backUp(this.cli, folder).finally(() => {
      isDone = true
    })
    await Promise.all([made, eventually(waitMs, 'the set', () => this.write().then(() => isDone), 1)])
    await assertComplete((await made).path)
    await this.restore(folder)
    await this.assertHas(due)
    this.acknowledged.length = due.length
  }
}
