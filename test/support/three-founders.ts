/** A cluster of three real processes, for tests that lose or replace its disks. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Cli } from './cli.ts'
import { type Machine, Machines } from './machines.ts'
import { tempDir } from './temp-dir.ts'
import { steadyPort, Tidelog } from './tidelog.ts'

export const waitMs = 60_000
export const cliAt = ({ port }: { readonly port: number }) => new Cli(`127.0.0.1:${port}`)
export const healthy = (node: { readonly port: number }) => cliAt(node).text(['cluster', 'health', '--wait', '1m'])
export const numbers = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, i) => `${from + i}\n`).join('')
export const rejoin = (dataDir: string, ...more: string[]) =>
  new Cli('').run(['rejoin', '--data-dir', dataDir, ...more])

/** Three nodes that others can join. `safe` has three replicas. */
export async function site(journalDirs = false) {
  const stack = new AsyncDisposableStack()
  const { path } = stack.use(await tempDir())
  await writeFile(join(path, 'secret'), 'a secret of sixteen bytes and more\n')
  const flags = ['--cluster-secret-file', join(path, 'secret')]
  const set = { 'tidelog.journal.bytes': 16 << 20 }
  const cluster = stack.use(await Machines.layOut({ dir: path, canBeCut: false, flags, set }))
  const journalOf = ({ nodeId }: Machine) => join(path, `journal-${nodeId}`)
  for (const node of journalDirs ? cluster.nodes : []) addFlags(node, '--journal-dir', journalOf(node))
  const [first, second, third] = cluster.nodes as readonly [Machine, Machine, Machine]
  const peerAddress = (nodeId: number) => RegExp(`${nodeId}@([^,]+)`).exec(String(first.options.flags))?.[1] as string
  const joiner = async (name: string, via: number, more: readonly string[] = [], port?: number) => {
    const own = ['--join', peerAddress(via), '--peer-port', String(port ?? (await steadyPort())), ...flags, ...more]
    return stack.use(Tidelog.spawn({ dataDir: join(path, name), flags: own, set, httpPort: 0 }))
  }
  const parts = { path, cluster, first, second, third, journalOf, joiner }
  try {
    await cluster.startAll()
    await cliAt(first).text(['topic', 'create', 'safe', '--partitions', '1'])
    await cliAt(first).text(['produce', 'safe'], numbers(0, 50))
    await healthy(first)
  } catch (error) {
    await stack.disposeAsync()
    throw error
  }
  return { ...parts, [Symbol.asyncDispose]: () => stack.disposeAsync() }
}

export function addFlags(node: Machine, ...flags: string[]): void {
  node.options = { ...node.options, flags: [...(node.options.flags ?? []), ...flags] }
}

export async function refusalOf(process: Tidelog): Promise<string> {
  assert.equal((await process.ended(waitMs)).code, 78, process.stderr)
  return process.stderr
}
