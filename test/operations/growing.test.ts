/** The operations of docs/cluster.md, with that page's commands as they stand there, on machines with its host names in a private network. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { builtPackage } from '../support/built-package.ts'
import { eventually } from '../support/waiting.ts'
import { type Host, Network, withoutPrivateNetworks } from './deploy/network.ts'
import { installed, mustRunOn, readOnly, runOn, Sandbox, waitMsMax, writable } from './deploy/sandbox.ts'
import { commandsOf, operationHeadings } from './page.ts'

type Heading = (typeof operationHeadings)[number]

const page = commandsOf('docs/cluster.md').filter(({ heading }) => operationHeadings.includes(heading as Heading))
const untyped = new Set(page.map(({ command }) => command))
const under = (heading: Heading) => page.filter(each => each.heading === heading)
const firstUnder = (heading: Heading) => under(heading)[0]?.command ?? assert.fail(`${heading} has no command`)
const disks = ['/var/lib/tidelog', '/mnt/disk1', '/mnt/disk2', '/mnt/fast']
const records = Array.from({ length: 50 }, (_, i) => `order-${i}`)

class SandboxedCluster {
  readonly #network: Network
  readonly #program: readonly string[]
  readonly #machines = new Map<string, { readonly host: Host; readonly mounts: readonly string[] }>()

  constructor(network: Network, packageDir: string) {
    const etc = network.folder('etc')
    writeFileSync(join(etc, 'secret'), 'the same on all of the nodes\n')
    this.#network = network
    this.#program = [...installed(packageDir, '/usr/local'), ...readOnly(etc, '/etc/tidelog')]
  }

  /** Runs the line on that machine, until its node is ready. A machine keeps its disks. */
  async start(name: string, line: string): Promise<Sandbox> {
    untyped.delete(line)
    const { host, mounts } = this.#machines.get(name) ?? (await this.#addMachine(name))
    const node = new Sandbox(host, { uid: 1000, env: {}, mounts }, ['/bin/sh', '-c', `exec ${line}`])
    await eventually(waitMsMax, `the start of ${line}`, () => {
      node.assertRunning()
      return node.output.includes('tidelog ready')
    })
    return node
  }

  type(line: string, input = ''): Promise<string> {
    untyped.delete(line)
    return mustRunOn(this.#network.gateway, this.#shell, line, input)
  }

  async succeeds(line: string): Promise<boolean> {
    untyped.delete(line)
    return (await runOn(this.#network.gateway, this.#shell, ['/bin/sh', '-c', line])).status === 0
  }

  async fill(): Promise<void> {
    await this.type('tidelog topic create orders --partitions 12')
    await this.type('tidelog produce orders', records.join('\n'))
  }

  /** Returns `cluster info` when the cluster is healthy and has all records. */
  async check(nodes: number): Promise<string> {
    assert.match(await this.type('tidelog cluster health --wait 1m'), new RegExp(`^healthy +${nodes} nodes`))
    const read = await this.type('tidelog consume orders 2>/dev/null')
    assert.deepEqual(read.trim().split('\n').sort(), records.toSorted())
    return this.type('tidelog cluster info')
  }

  get #shell() {
    return { uid: 1000, env: { TIDELOG_BROKERS: 'a.example:9092' }, mounts: this.#program }
  }

  async #addMachine(name: string) {
    const host = await this.#network.addHost(name)
    this.#network.setName(name, [host])
    const mounts = [...this.#program, ...disks.flatMap(path => writable(this.#network.folder('disk'), path))]
    this.#machines.set(name, { host, mounts })
    return { host, mounts }
  }
}

/** Without what differs from run to run: the cluster's id, which node is the controller, and the exact shares. */
const shapeOf = (info: string) =>
  info
    .replace(/[\w-]{22}$/m, 'ID')
    .replace('leader', 'voter')
    .replaceAll(/ +/g, ' ')
    .replaceAll(/ [1-9]\d* [1-9]\d* 0 /g, ' SHARE ')

describe('the commands of docs/cluster.md', { skip: withoutPrivateNetworks() }, () => {
  let built: Awaited<ReturnType<typeof builtPackage>>
  before(async () => {
    built = await builtPackage()
  })
  after(() => built[Symbol.asyncDispose]())

  it('create a cluster, add nodes of each kind, and replace, drain and remove nodes', async () => {
    await using network = await Network.create()
    const site = new SandboxedCluster(network, built.path)
    const founding = firstUnder('Run a cluster on several machines')
    const [, second, third] = await Promise.all(
      ['a', 'b', 'c'].map((name, i) => site.start(`${name}.example`, founding.replace('-id 1', `-id ${i + 1}`))),
    )
    await site.fill()

    const [add, info] = under('Add a node')
    await site.start('d.example', add?.command ?? '')
    let printed = ''
    const isAsShown = async () => {
      printed = shapeOf(await site.type(info?.command ?? ''))
      return printed === shapeOf(info?.output ?? '')
    }
    await eventually(waitMsMax, 'the output that the page shows', isAsShown, 250).catch(() => assert.fail(printed))

    await third?.kill()
    const replacement = await site.start('e.example', firstUnder('Replace a node'))
    assert.match(await site.check(4), /^ +3 +up .* e\.example:9092/m)

    const [drain = '', remove = '', undrain = ''] = under('Remove a node').map(({ command }) => command)
    await site.type(drain)
    assert.match(await site.type('tidelog cluster info'), /^ +2 +drained +learner +0 /m)
    assert.equal(await site.type(undrain), 'node 2 is active\n')
    await site.type(drain)
    await site.type(remove)
    assert.equal(await second?.ended, 78)

    await site.start('f.example', firstUnder('Racks'))
    await site.type('tidelog cluster health --wait 1m')
    await replacement.kill()
    // It is refused for as long as the node counts as up.
    await eventually(waitMsMax, 'the removal of a dead node', () => site.succeeds(firstUnder('Remove a dead node')))

    await Promise.all([
      site.start('g.example', firstUnder('Brokers and storage nodes')),
      site.start('h.example', firstUnder('Several data disks')),
    ])
    const last = await site.check(6)
    for (const row of [
      /f\.example:9092 .* east +[\d.]+$/m,
      / broker .* g\.example:9092/,
      /h\.example:9092/,
      /h\.example:9192/,
    ])
      assert.match(last, row)
  })

  it('turn a standalone broker into a cluster', async () => {
    await using network = await Network.create()
    const site = new SandboxedCluster(network, built.path)
    const [restart = '', ...more] = under('Turn a standalone broker into a cluster').map(({ command }) => command)
    const standalone = await site.start('a.example', restart.replace(/--(peer-port|cluster-secret-file) \S+/g, ''))
    await site.fill()
    await standalone.stop(waitMsMax)
    await site.start('a.example', restart)
    const joining = firstUnder('Add a node')
    await Promise.all(['b.example', 'c.example'].map(name => site.start(name, joining.replace('d.example', name))))
    for (const line of more) await site.type(line)
    assert.equal((await site.check(3)).match(/ 12 +0 /g)?.length, 3, 'each node has a replica of every partition')
  })

  it('for operating a cluster are all run by the tests in this file', () => assert.deepEqual([...untyped], []))
})
