/**
 * A private network for one test: a bridge in a network namespace, and a namespace for each host. It has no route to anywhere else, so
 * processes in it can use the ports and names that the deployment files give them. It needs no root, only user namespaces.
 *
 * Names come from a hosts file for each host, which stands in for DNS with a search list.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { mustRun } from '../../support/commands.ts'
import { type TempDir, tempDir } from '../../support/temp-dir.ts'
import { skipWithout } from '../../support/tools.ts'

/** Reserved for documentation (RFC 5737). */
const subnet = '192.0.2'
const newNetwork = ['--user', '--map-root-user', '--net']
const addBridge = 'ip link add name bridge0 type bridge'

/** For `skip` of a test. */
export function withoutPrivateNetworks(): string | false {
  const missing = skipWithout('unshare', 'nsenter', 'ip', 'bwrap')
  if (missing) return missing
  const sandbox = 'bwrap --unshare-user --unshare-pid --ro-bind / / --proc /proc true'
  const trial = `${addBridge} && ip link add type veth && ${sandbox}`
  return spawnSync('unshare', [...newNetwork, 'sh', '-c', trial]).status === 0 ? false : 'may not make namespaces'
}

export interface Host {
  readonly name: string
  readonly address: string
  /** Put before a command, it runs the command in this host's network namespace. */
  readonly enter: readonly string[]
  /** A folder with the file `hosts`, which is replaced whenever a name changes. */
  readonly namesDir: string
  /** Run when the network is closed. */
  readonly cleanups: (() => Promise<unknown>)[]
}

interface Attached {
  readonly holder: ChildProcess
  readonly search: readonly string[]
}

export class Network implements AsyncDisposable {
  /** The machine that has the bridge: the Docker host, or the Kubernetes node. */
  readonly gateway: Host
  readonly #dir: TempDir
  readonly #hosts = new Map<Host, Attached>()
  readonly #records = new Map<string, readonly string[]>()
  #lastAddress = 1

  private constructor(dir: TempDir, holder: ChildProcess) {
    this.#dir = dir
    this.gateway = this.#attach('gateway', `${subnet}.1`, { holder, search: [] })
  }

  static async create(): Promise<Network> {
    const network = new Network(await tempDir(), await holdNamespace(['unshare', ...newNetwork]))
    await configure(network.gateway, 'bridge0', `${addBridge} && `)
    return network
  }

  /** A new folder that is removed with the network. */
  folder(name: string): string {
    return mkdtempSync(join(this.#dir.path, `${name}-`))
  }

  /** No address is used twice. `search`: the domains in which the host looks up short names. */
  async addHost(name: string, search: readonly string[] = []): Promise<Host> {
    const number = ++this.#lastAddress
    const holder = await holdNamespace([...this.gateway.enter, 'unshare', '--net'])
    const host = this.#attach(name, `${subnet}.${number}`, { holder, search })
    const cable = `ip link add name veth${number} type veth peer name eth0 netns ${holder.pid}`
    await shell(this.gateway, `${cable} && ip link set dev veth${number} master bridge0 up`)
    await configure(host, 'eth0')
    return host
  }

  /** Kills its processes; its address stops responding. */
  async removeHost(host: Host): Promise<void> {
    const { holder } = this.#hosts.get(host) ?? assert.fail(`${host.name} is not in the network`)
    this.#hosts.delete(host)
    for (const cleanup of host.cleanups) await cleanup()
    const ended = once(holder, 'close')
    holder.stdin?.end()
    await ended
  }

  /** With no hosts, the name does not resolve. */
  setName(fullName: string, hosts: readonly Host[]): void {
    this.#records.set(
      fullName,
      hosts.map(({ address }) => address),
    )
    for (const [host, { search }] of this.#hosts) this.#writeNames(host, search)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const host of [...this.#hosts.keys()].reverse()) await this.removeHost(host)
    await this.#dir[Symbol.asyncDispose]()
  }

  #attach(name: string, address: string, attached: Attached): Host {
    const enter = ['nsenter', '--target', String(attached.holder.pid), '--user', '--net', '--preserve-credentials']
    const host = { name, address, enter, namesDir: this.folder('names'), cleanups: [] }
    this.#hosts.set(host, attached)
    this.#writeNames(host, attached.search)
    return host
  }

  #writeNames({ namesDir }: Host, search: readonly string[]): void {
    const lines = [...this.#records].flatMap(([name, addresses]) => {
      const short = search.flatMap(domain => (name.endsWith(`.${domain}`) ? [name.slice(0, -domain.length - 1)] : []))
      return addresses.map(address => [address, name, ...short].join(' '))
    })
    writeFileSync(join(namesDir, 'next'), ['127.0.0.1 localhost', '::1 localhost', ...lines, ''].join('\n'))
    renameSync(join(namesDir, 'next'), join(namesDir, 'hosts'))
  }
}

/** The namespace lives until the holder's input is closed, at the latest by the end of the test's process. */
async function holdNamespace([command = '', ...args]: readonly string[]): Promise<ChildProcess> {
  const holder = spawn(command, [...args, 'sh', '-c', 'echo && exec cat'], { stdio: ['pipe', 'pipe', 'inherit'] })
  await Promise.race([once(holder.stdout, 'data'), once(holder, 'close')])
  assert.equal(holder.exitCode, null, 'a network namespace could not be made')
  return holder
}

function configure(host: Host, device: string, first = ''): Promise<string> {
  const up = `ip link set dev lo up && ip link set dev ${device} up`
  return shell(host, `${first}ip address add ${host.address}/24 dev ${device} && ${up}`)
}

export function shell({ enter: [command = '', ...args] }: Host, script: string): Promise<string> {
  return mustRun({ cwd: '/' }, command, ...args, 'sh', '-c', script)
}
