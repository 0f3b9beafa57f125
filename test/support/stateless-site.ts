/** A temporary folder with real processes, their data directories and their stores. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Cli } from './cli.ts'
import { pathsIn, tempDir } from './temp-dir.ts'
import { steadyPort, Tidelog, type TidelogOptions } from './tidelog.ts'

const configExit = 78
export const waitMs = 60_000

export async function site(configs: TidelogOptions['set'] = {}) {
  const dir = await tempDir()
  const all: Tidelog[] = []
  const pathOf = (name: string) => join(dir.path, name)
  const spawn = (name: string, ...flags: readonly string[]) => {
    const set = { 'offsets.topic.num.partitions': 1, 'group.initial.rebalance.delay.ms': 0, ...configs }
    const node = Tidelog.spawn({ dataDir: pathOf(name), flags, set, httpPort: 0 })
    all.push(node)
    return node
  }
  const start = async (name: string, ...flags: readonly string[]) => (await ready(spawn(name, ...flags)))[0]
  const wipe = async (...nodes: readonly Tidelog[]) => {
    await Promise.all(nodes.map(node => node.kill()))
    for (const { dataDir } of nodes) await rm(dataDir, { recursive: true })
  }
  const stateless = (store = 'store') => ['--stateless', '--store', pathOf(store)]
  /** Resolves to a function that starts one of `count` founders. Its `peers` are the entries of their `--peers`. */
  const founders = async (name: string, count: number, ...common: readonly string[]) => {
    const peers: string[] = []
    for (let id = 1; id <= count; id++) peers.push(`${id}@127.0.0.1:${await steadyPort()}`)
    const founder = (id: number, ...flags: readonly string[]) =>
      spawn(`${name}-${id}`, ...common, '--node-id', `${id}`, '--peers', peers.join(','), ...flags)
    return Object.assign(founder, { peers })
  }
  /** The paths of the objects whose keys match, in the order of the keys. */
  const objects = async (pattern: RegExp, store = 'store') =>
    pathsIn(pathOf(store))
      .filter(key => pattern.test(key))
      .sort()
      .map(key => join(pathOf(store), key))
  const dispose = async () => {
    await Promise.all(all.map(node => node.kill()))
    await dir[Symbol.asyncDispose]()
  }
  return { pathOf, spawn, start, wipe, stateless, founders, objects, [Symbol.asyncDispose]: dispose }
}

export async function ready<Nodes extends readonly Tidelog[]>(...nodes: Nodes): Promise<Nodes> {
  await Promise.all(nodes.map(node => node.ready()))
  return nodes
}

export async function refusalOf(node: Tidelog): Promise<string> {
  assert.equal((await node.ended(waitMs)).code, configExit, node.stderr)
  return node.stderr.trimEnd().split('\n').at(-1) ?? ''
}

export const cliAt = (node: Tidelog) => new Cli(`localhost:${node.port}`)

/** All values of a topic, read from a healthy cluster. */
export async function whenHealthy(node: Tidelog, topic = 'orders'): Promise<string[]> {
  assert.match(await cliAt(node).text(['cluster', 'health', '--wait', '1m']), /healthy/)
  return (await cliAt(node).text(['consume', topic])).split('\n').slice(0, -1)
}

/** Each value is a batch of its own. */
export async function withOrders(
  node: Tidelog,
  values: readonly string[],
  ...options: readonly string[]
): Promise<Tidelog> {
  await cliAt(node).text(['topic', 'create', 'orders', '--partitions', '1', ...options])
  for (const value of values) await produce(node, value)
  return node
}

export const produce = (node: Tidelog, value: string) => cliAt(node).text(['produce', 'orders'], `${value}\n`)
