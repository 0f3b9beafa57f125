/** Real processes join a running cluster with `--join`, replace a node, and return at other addresses. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { tempDir } from '../support/temp-dir.ts'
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

describe('--join', () => {
  it('makes three nodes of a standalone one, which are replaced and move while their command lines stay', async () => {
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

  it('works with TLS and host names, and refuses a certificate for another host', async () => {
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

  it('waits where no node responds, and is refused with the reason; no refusal uses up an id', async () => {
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
