/** Real processes join a running cluster with `--join`, replace a node, and return at other addresses. */
import assert from 'node:assert/strict'
import { cp, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { loadIdentity } from '../../src/cluster/identity.ts'
import { nodeDisk } from '../../src/platform/disk/disk.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { pathsIn, tempDir } from '../support/temp-dir.ts'
import { steadyPort, Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const configExit = 78
const waitMs = 60_000

/** Processes whose data directories and secrets lie in one folder. */
async function site() {
  const dir = await tempDir()
  for (const name of ['secret', 'other']) await writeFile(join(dir.path, name), `${name} of sixteen bytes and more\n`)
  const all: Tidelog[] = []
  const spawn = (name: string, peerPort: number, flags: readonly string[] = [], env = {}) => {
    const own = ['--peer-port', String(peerPort), '--cluster-secret-file', join(dir.path, 'secret')]
    const node = Tidelog.spawn({ dataDir: join(dir.path, name), flags: [...own, ...flags], httpPort: 0, env })
    all.push(node)
    return node
  }
  const start = async (...how: Parameters<typeof spawn>) => {
    const node = spawn(...how)
    await node.ready()
    return node
  }
  const dispose = async () => {
    await Promise.all(all.map(node => node.kill()))
    await dir[Symbol.asyncDispose]()
  }
  return { path: dir.path, spawn, start, [Symbol.asyncDispose]: dispose }
}

const via = (...ports: number[]) => ['--join', ports.map(port => `localhost:${port}`).join(',')]
const healthy = (node: Tidelog, ...more: string[]) =>
  new Cli(`localhost:${node.port}`).text(['cluster', 'health', '--wait', '1m', ...more])
const ports = async () =>
  [await steadyPort(), await steadyPort(), await steadyPort(), await steadyPort(), await steadyPort()] as const

async function refusalOf(node: Tidelog): Promise<string> {
  assert.equal((await node.ended(waitMs)).code, configExit, node.stderr)
  return node.stderr.trimEnd().split('\n').at(-1) ?? ''
}

async function metadataAt(node: Tidelog) {
  await using client = await KafkaClient.connect(node.port)
  return await client.call(apis.metadata, 12, { topics: null, allowAutoTopicCreation: false })
}

describe('a node started with --join', () => {
  it('extends a standalone broker to a cluster, whose nodes can later be replaced or change addresses', async () => {
    await using at = await site()
    const [a, b, c, d, e] = await ports()
    const first = await at.start('first', a)
    const cli = new Cli(first.address)
    await cli.text(['produce', 'tides', '-v', 'high', '--create'])
    await cli.text(['consume', 'tides', '--group', 'harbour', '--from-beginning', '-n', '1'])

    const second = await at.start('second', b, via(a))
    const third = await at.start('third', c, [], { TIDELOG_JOIN: `localhost:${e},localhost:${b}` })
    await Promise.all([second.logs(/joined as node 2/), third.logs(/joined as node 3/)])
    await cli.text(['topic', 'config', 'tides', '--replication-factor', '3'])
    await eventually(waitMs, 'three replicas of each topic', async () => {
      const { topics } = await metadataAt(third)
      const partitions = topics.flatMap(topic => topic.partitions)
      return topics.length === 2 && partitions.every(({ isrNodes }) => isrNodes.length === 3)
    })
    await healthy(third)

    await first.kill()
    const replacement = await at.start('replacement', d, [...via(c), '--node-id', '1'])
    await replacement.logs(/joined as node 1/)
    await healthy(replacement)

    // Node 2 is told to join at an address that no node has any more; nodes 1 and 3 exchange theirs.
    await Promise.all([replacement, second, third].map(node => node.kill()))
    const [one] = await Promise.all([
      at.start('replacement', c, [...via(c), '--node-id', '1']),
      at.start('second', e, via(a)),
      at.start('third', d, via(b)),
    ])
    await healthy(one)
    assert.match(await new Cli(one.address).text(['consume', 'tides', '--from-beginning', '-n', '1']), /high/)
    assert.deepEqual(
      (await metadataAt(one)).brokers.map(({ nodeId }) => nodeId),
      [1, 2, 3],
    )
  })

  it("is refused before it becomes a member if it lacks the cluster's object store", async () => {
    await using at = await site()
    const [a, b] = await ports()
    const store = join(at.path, 'store')
    const first = await at.start('first', a, ['--store', store])
    await eventually(waitMs, 'a snapshot in the store', async () =>
      pathsIn(store).some(path => /^[0-9a-f]{32}\/m\/./.test(path)),
    )
    assert.match(await refusalOf(at.spawn('second', b, via(a))), /cannot join the cluster: .* add --store '.*store'/)
    const mistyped = at.spawn('second', b, [...via(a), '--store', join(at.path, 'stor')])
    assert.match(await refusalOf(mistyped), /stor has none of its data; correct --store/)
    assert.match(await healthy(first), /^healthy +1 node,/)

    await symlink(store, join(at.path, 'mounted'))
    const second = await at.start('second', b, [...via(a), '--store', join(at.path, 'mounted')])
    await second.logs(/joined as node 2/)
  })

  it('refuses to restart without its cluster flags, and so does the node that it joined', async () => {
    await using at = await site()
    const [a, b] = await ports()
    const bare = (name: string) => Tidelog.spawn({ dataDir: join(at.path, name) })
    // Its stop saves a snapshot, from which later starts know the relaxed topic before they have a controller.
    await using alone = bare('first')
    await alone.ready()
    await new Cli(alone.address).text(['topic', 'create', 'tides', '--config', 'tidelog.flush=relaxed'])
    await alone.stop()
    const nodes = [await at.start('first', a), await at.start('second', b, via(a))]
    await Promise.all(nodes.map(node => node.kill()))
    {
      await using founder = bare('first')
      await using joined = bare('second')
      assert.match(
        await refusalOf(founder),
        /node 1 of a cluster with node 2, .* --peer-port with --cluster-secret-file/,
      )
      assert.match(
        await refusalOf(joined),
        new RegExp(`node 2 of a cluster with node 1, .* --join \\S+:${a} or --peers`),
      )
      assert.doesNotMatch(founder.stderr + joined.stderr, /cluster recover/)
      const identity = await loadIdentity(nodeDisk(founder.dataDir))
      assert.equal(identity?.wasStopped, false, 'a refused start does not make a crash a graceful stop')
    }

    const [first, second] = await Promise.all([at.start('first', a), at.start('second', b, via(a))])
    await new Cli(first.address).text(['cluster', 'drain', '2', '--wait'])
    await new Cli(first.address).text(['cluster', 'remove', '2'])
    await second.ended(waitMs)
    await first.stop()
    await using last = bare('first')
    await last.ready()
  })

  it('is refused if its data directory was copied from a member, and joins with an empty one', async () => {
    await using at = await site()
    const [a, b] = await ports()
    const first = await at.start('first', a)
    await new Cli(first.address).text(['produce', 'tides', '-v', 'high', '--create'])
    await first.stop()
    await cp(first.dataDir, join(at.path, 'clone'), { recursive: true })
    const alone = at.spawn('clone', b, via(b))
    await alone.logs(/waiting to join: .* is this node itself/)
    await alone.stop()

    await at.start('first', a)
    // The clone of a whole machine also has the original's settings.
    for (const flags of [via(a), [...via(b, a), '--peer-advertise', `localhost:${a}`]])
      assert.match(await refusalOf(at.spawn('clone', b, flags)), /one is a copy of the other; .* a new --data-dir/)
    const second = await at.start('new', b, via(a))
    await second.logs(/joined as node 2/)
    assert.match(await new Cli(second.address).text(['consume', 'tides', '--from-beginning', '-n', '1']), /high/)
  })

  it('logs the change if it is restarted without its earlier `--roles` and `--rack`', async () => {
    await using at = await site()
    const [a, b] = await ports()
    await at.start('first', a)
    const second = await at.start('second', b, [...via(a), '--roles', 'broker', '--rack', 'r2'])
    assert.doesNotMatch(second.stderr, /of this node change/)
    await second.stop()
    const again = await at.start('second', b, via(a))
    await again.logs(/the roles of this node change from broker to broker,storage/)
    await again.logs(/the rack of this node changes from 'r2' to none/)
  })

  it('joins over TLS by host name, and is refused with a certificate for another host', async () => {
    await using at = await site()
    const [a, b, c] = await ports()
    const authority = await TestAuthority.make(at.path)
    const tls = async (name: string, host: string) =>
      tlsFlags(await authority.files(name, { hosts: [host] }), authority)
    await at.start('first', a, await tls('first', 'localhost'))
    const misnamed = at.spawn('misnamed', c, [...via(a), ...(await tls('misnamed', 'elsewhere.example'))])
    const second = await at.start('second', b, [...via(a), ...(await tls('second', 'localhost'))])
    await second.logs(/joined as node 2/)
    const properties = join(at.path, 'client.properties')
    await writeFile(properties, `security.protocol=SSL\nssl.ca.location=${authority.caFile}\n`)
    await healthy(second, '--client-config', properties)
    assert.match(await refusalOf(misnamed), /its certificate does not name localhost/)
  })

  it('waits while no member responds, and reports the reason whenever it is refused', async () => {
    await using at = await site()
    const [a, b, c, d, e] = await ports()
    const early = at.spawn('early', b, via(a))
    await early.logs(new RegExp(`waiting to join: localhost:${a} \\(--join\\) does not respond`))
    assert.equal((await early.stop()).code, 0)

    const first = await at.start('first', a)
    await (await at.start('foreign', c)).stop()
    const unreachable = at.spawn('unreachable', d, [...via(a), '--peer-advertise', `localhost:${e}`])
    const wrongSecret = ['--cluster-secret-file', join(at.path, 'other')]
    assert.match(await refusalOf(at.spawn('early', b, [...via(a), ...wrongSecret])), /has another cluster secret/)
    await first.logs(/a joining node at \S+ has another cluster secret/)
    assert.match(await refusalOf(at.spawn('foreign', c, via(a))), /this data directory belongs to another cluster/)
    assert.match(await refusalOf(at.spawn('early', b, [...via(a), '--node-id', '1'])), /node 1 is running/)
    assert.match(
      await refusalOf(unreachable),
      new RegExp(`node 1 cannot reach it at localhost:${e}: .*--peer-advertise`),
    )

    const second = await at.start('early', b, via(a))
    await second.logs(/joined as node 2/)
    assert.match(await refusalOf(at.spawn('twin', d, [...via(a), '--node-id', '2'])), /node 2 is running/)

    await new Cli(first.address).text(['cluster', 'remove', '2'])
    assert.match(await refusalOf(second), /this node was removed/)
    assert.match(await refusalOf(at.spawn('early', b, via(a))), /this node was removed/)
  })
})
