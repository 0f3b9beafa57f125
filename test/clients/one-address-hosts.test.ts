/** Three nodes on hosts of their own, behind an address that forwards only the Kafka port. The tests build on each other. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { listNodesApi } from '../../src/broker/internal/messages.ts'
import { withBroker } from '../../src/cli/client/broker-connection.ts'
import { addressText } from '../../src/platform/sockets/address.ts'
import { TcpBalancer } from '../../src/platform/sockets/tcp-balancer.ts'
import { Cli, Command } from '../support/cli.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPort, Tidelog } from '../support/tidelog.ts'
import { skipWithout } from '../support/tools.ts'
import { eventually } from '../support/waiting.ts'

const ids = [1, 2, 3]
const hostOf = (id: number) => `127.0.0.${id + 1}`

describe('nodes on several hosts behind one address', {
  skip: process.platform !== 'linux' && 'needs 127.0.0.2',
}, () => {
  const cleanups = new AsyncDisposableStack()
  const nodes = new Map<number, Tidelog>()
  let dir = ''
  let address = ''
  let port = 0
  let httpPort = 0
  let peerPort = 0
  let balancer: TcpBalancer
  let cli: Cli
  const leadTo = (...some: number[]) => {
    balancer.targets = () => some.map(id => ({ host: hostOf(id), port }))
  }
  async function start(id: number, advertise = address): Promise<void> {
    await nodes.get(id)?.stop()
    const peers = ids.map(each => `${each}@${hostOf(each)}:${peerPort}`).join(',')
    const flags = ['--node-id', `${id}`, '--peers', peers, '--host', hostOf(id), '--advertise', advertise]
    const node = cleanups.use(Tidelog.spawn({ dataDir: join(dir, `node-${id}`), port, httpPort, flags }))
    await nodes.set(id, node).get(id)?.ready()
  }

  before(async () => {
    dir = cleanups.use(await tempDir()).path
    ;[port, httpPort, peerPort] = [await steadyPort(), await steadyPort(), await steadyPort()]
    balancer = cleanups.use(await TcpBalancer.open({ host: '127.0.0.1', port: 0, portOption: 'port' }))
    address = `127.0.0.1:${balancer.port}`
    cli = new Cli(address)
    leadTo(...ids)
    await Promise.all(ids.map(id => start(id)))
  })
  after(() => cleanups.disposeAsync())

  it('are listed by the HTTP API with their own hosts', async () => {
    const get = async (path: string) => (await fetch(`http://${hostOf(1)}:${httpPort}/api/v1/${path}`)).json()
    await cli.text(['cluster', 'health', '--wait', '1m'])
    assert.deepEqual(
      ((await get('cluster')) as { nodes: { doors: unknown }[] }).nodes.map(({ doors }) => doors),
      ids.map(id => ({ kafka: address, http: `${hostOf(id)}:${httpPort}` })),
    )
    assert.deepEqual(
      ((await get('listeners')) as { otherNodes: unknown }).otherNodes,
      [2, 3].map(id => ({ id, http: `${hostOf(id)}:${httpPort}` })),
    )
  })

  it("stay healthy when an unrelated broker uses their HTTP port number on the shared address's host", async () => {
    await using _ = await Tidelog.start({ dataDir: join(dir, 'other'), httpPort, flags: ['--host', '127.0.0.1'] })
    assert.match(await cli.text(['cluster', 'health', '--wait', '1m']), /^healthy +3 nodes/)
  })

  it('refuse `cluster remove` if the address leads only to the node that is to be removed', async () => {
    leadTo(2)
    const { code, stderr } = await cli.run(['cluster', 'remove', '2'])
    assert.match(`${code} ${stderr}`, /^1 .* leads only to node 2 itself; give another node’s own address/)
    leadTo(...ids)
  })

  it('report an error while only some of them advertise the shared address', async () => {
    await start(3, `${hostOf(3)}:${port}`)
    const problem = `nodes 1 and 2 advertise the Kafka listener at ${address}, and node 3 at another address`
    const { code, stdout } = await cli.run(['cluster', 'health'])
    assert.deepEqual([code, stdout.includes(problem)], [6, true], stdout)
    const isLogged = ({ stderr }: Tidelog) =>
      stderr.split('\n').some(line => line.includes('"level":"error"') && line.includes(problem))
    await eventually(60_000, 'an error in each log', () => [...nodes.values()].every(isLogged))
    await start(3)
    await cli.text(['cluster', 'health', '--wait', '1m'])
  })

  it('are all reached through the haproxy configuration of the manual', { skip: skipWithout('haproxy') }, async () => {
    const [, example = ''] = /```haproxy\n([^`]+)```/.exec(readFileSync(join(root, 'docs/cluster.md'), 'utf8')) ?? []
    const front = { host: '127.0.0.1', port: await steadyPort() }
    const config = example
      .replace('bind :9092', `bind ${addressText(front)}`)
      .replace('port 8080', `port ${httpPort}`)
      .replaceAll(/([abc])\.example:9092/g, (_, name) => `${hostOf('abc'.indexOf(name) + 1)}:${port}`)
    writeFileSync(join(dir, 'haproxy.cfg'), `global\n  maxconn 200\n${config}`)
    const haproxy = cleanups.adopt(
      new Command(spawn('haproxy', ['-db', '-f', join(dir, 'haproxy.cfg')])),
      ({ child }) => void child.kill(),
    )
    await nodes.get(3)?.stop()
    await eventually(60_000, 'a failed check', () => /kafka\/c is DOWN/.test(haproxy.stderr))
    await start(3)
    await eventually(60_000, 'a passed check', () => /kafka\/c is UP, reason: Layer7/.test(haproxy.stderr))
    const met = new Set<number>()
    await eventually(60_000, 'all nodes', async () => {
      return met.add((await withBroker(front, broker => broker.ask(listNodesApi, 0, {}))).nodeId).size === 3
    })
  })

  it('report a lost majority in `cluster health`, and list the surviving node in `cluster recover`', async () => {
    await cli.text(['cluster', 'health', '--wait', '1m'])
    await Promise.all([1, 2].map(id => nodes.get(id)?.kill()))
    const says = (words: string, text: RegExp) =>
      eventually(120_000, `${text}`, async () => text.test((await cli.run(words.split(' '))).stdout))
    await says('cluster health', /^failing +3 nodes.*\n- no majority/)
    await says('cluster recover', /^Surviving: node 3\./)
  })
})
