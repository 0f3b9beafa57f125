/** How a node is told its cluster, and what is wrong with it in one line. */
import assert from 'node:assert/strict'
import { hostname } from 'node:os'
import { describe, it } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { clientAddressesOf } from '../../cluster/metadata.ts'
import { registeredAddresses, secretIn } from './cluster-settings.ts'
import { readSettings } from './settings.ts'
import type { Settings } from './types.ts'

type Texts = Readonly<Record<string, string>>

interface Given {
  readonly flags?: Texts
  readonly environment?: Texts
  /** The config file. */
  readonly file?: string
  readonly secret?: string
}

function read({ flags = {}, environment = {}, file, secret }: Given) {
  const all = file === undefined ? flags : { ...flags, config: 'node.conf' }
  return readSettings({
    flags: new Map(Object.entries(all).map(([name, text]) => [name, [text]])),
    environment,
    readFile: path => {
      const text = { 'node.conf': file, secret }[path]
      if (text === undefined) throw new Error(`ENOENT: no such file, open '${path}'`)
      return Buffer.from(text)
    },
  })
}

/** As flags. */
const settingsOf = (flags: Texts): Settings => read({ flags }).settings

function assertWrong(flags: Texts, message: RegExp): void {
  assert.throws(
    () => settingsOf(flags),
    (error: Error) => {
      assert.match(error.message, message)
      assert.ok(!error.message.includes('\n'), error.message)
      return true
    },
  )
}

const local = '1@localhost:9392,2@localhost:9393,3@localhost:9394'
const elsewhere = '1@a.example:9093,2@b.example:9093'

describe('a node of a cluster', () => {
  it('listens for other nodes on the port of its own --peers entry, unless --peer-port overrides it', () => {
    const { cluster, nodeId } = settingsOf({ 'node-id': '2', peers: local })
    assert.deepEqual(nodeId, { nodeId: 2, isRequired: true })
    assert.deepEqual(cluster?.listen, { host: 'localhost', port: 9393 })
    assert.deepEqual(
      cluster?.nodes.map(({ nodeId }) => nodeId),
      [1, 2, 3],
    )
    const flags = { 'node-id': '2', peers: local, 'peer-host': '127.0.0.1', 'peer-port': '7' }
    assert.deepEqual(settingsOf(flags).cluster?.listen, { host: '127.0.0.1', port: 7 })
  })

  it("gets the same cluster settings from flags, the environment, a config file or Kafka's config names", () => {
    const cluster = settingsOf({ 'node-id': '1', peers: local }).cluster
    const others: Given[] = [
      { environment: { TIDELOG_NODE_ID: '1', TIDELOG_PEERS: local } },
      { file: `node-id=1\npeers=${local}` },
      { file: `node.id=1\ncontroller.quorum.voters=${local}` },
      { file: `node.id=2\npeers=${local}`, flags: { 'node-id': '1' } },
    ]
    for (const given of others) {
      const { settings, warnings } = read(given)
      assert.deepEqual([settings.cluster, settings.nodeId?.isRequired, warnings], [cluster, true, []])
    }
  })

  it('gives clients its advertised host, or by default its host from --peers', () => {
    const { cluster } = settingsOf({ 'node-id': '2', peers: elsewhere, host: '0.0.0.0', 'insecure-listen': 'true' })
    assert.ok(cluster !== null)
    const kafka = { addresses: (host: string) => [{ name: 'kafka', host, port: 19092 }] }
    const listeners = { text: null, http: { port: 8080 } }
    assert.deepEqual(registeredAddresses(cluster, null, kafka, listeners), [
      { name: 'kafka', host: 'b.example', port: 19092 },
      { name: 'http', host: 'b.example', port: 8080 },
    ])
    const advertising = {
      addresses: registeredAddresses(cluster, { host: 'outside.example', port: 443 }, kafka, listeners, 'machine-1'),
    }
    const hostsBeside = (host: string, port: number) =>
      clientAddressesOf(advertising, [advertising, { addresses: [{ name: 'kafka', host, port }] }]).map(
        ({ host }) => host,
      )
    assert.deepEqual(hostsBeside('other.example', 19092), ['outside.example', 'outside.example'])
    assert.deepEqual(hostsBeside('outside.example', 19093), ['outside.example', 'outside.example'])
    assert.deepEqual(hostsBeside('outside.example', 19092), ['outside.example', 'b.example'], 'behind one address')
  })

  it('reads the cluster secret without its line ending, and refuses a short or missing one', () => {
    const flags = { 'node-id': '1', peers: local, 'cluster-secret-file': 'secret' }
    const secretOf = (secret: string) => read({ flags, secret }).settings.cluster?.secret?.toString()
    assert.equal(secretOf('0123456789abcdef\r\n'), '0123456789abcdef')
    assert.throws(() => secretOf('short\n'), /--cluster-secret-file: the file must hold at least 16 characters/)
    assert.throws(() => read({ flags }), /--cluster-secret-file: the file cannot be read/)
    assert.throws(() => secretOf('a\0'.repeat(16)), /UTF-16 without a byte-order mark/)
  })

  it('takes random bytes as the cluster secret, also if they begin with a zero', () => {
    const bytes = Buffer.alloc(16, '00c1', 'hex')
    assert.deepEqual(secretIn(bytes), bytes)
  })
})

describe('an invalid cluster configuration is refused in one line that says what to do', () => {
  const reachable = { host: '0.0.0.0', 'insecure-listen': 'true' }
  const cases: readonly (readonly [string, Texts, RegExp])[] = [
    ['--peers without --node-id', { peers: local }, /--peers names the nodes 1, 2, 3; set --node-id to the id/],
    [
      'a node id that is not in --peers',
      { peers: local, 'node-id': '4' },
      /--node-id 4 is not among the nodes of --peers/,
    ],
    ['an id twice', { peers: '1@a:1,1@b:1', 'node-id': '1' }, /--peers has node 1 twice; give each node an id/],
    ['an address twice', { peers: '1@a:1,2@a:1', 'node-id': '1' }, /nodes 1 and 2 both at a:1; give each/],
    ['an address without a port', { peers: '1@a:1,2@b', 'node-id': '1' }, /--peers has '2@b', .* ID@HOST:PORT, as in/],
    ['an address without an id', { peers: 'a:1,b:1', 'node-id': '1' }, /--peers has 'a:1', .* ID@HOST:PORT/],
    [
      'a wildcard address',
      { peers: '1@0.0.0.0:1', 'node-id': '1' },
      /which other nodes cannot connect to; use the address/,
    ],
    ['a node id that is not a number', { peers: local, 'node-id': 'one' }, /--node-id: 'one' must be a number from 0/],
    [
      'remote peers, and a loopback --host',
      { peers: elsewhere, 'node-id': '1' },
      /--host localhost is reachable only from this machine, .*--host 0\.0\.0\.0 --insecure-listen/,
    ],
    [
      'remote peers, and a loopback --peer-host',
      { peers: elsewhere, 'node-id': '1', ...reachable, 'peer-host': '127.0.0.1' },
      /--peer-host 127\.0\.0\.1 is reachable only from this machine/,
    ],
    [
      'remote peers, and localhost as the address of this node',
      { peers: '1@localhost:9093,2@b.example:9093', 'node-id': '1', ...reachable },
      /cannot reach this one at localhost:9093; use a host name/,
    ],
    [
      'remote peers without --insecure-listen',
      { peers: elsewhere, 'node-id': '1', host: '0.0.0.0' },
      /host 0\.0\.0\.0 can be reached from other machines, and .* add --insecure-listen/,
    ],
    [
      'the client port as the port of a peer',
      { peers: '1@localhost:9092,2@localhost:9093', 'node-id': '1' },
      /port 9092 is the Kafka client port, .* such as 9093/,
    ],
  ]
  for (const [what, flags, message] of cases) it(what, () => assertWrong(flags, message))
})

describe('a standalone broker', () => {
  it('stays standalone, with a warning, if controller.quorum.voters does not list its id', () => {
    const { settings, warnings } = read({ file: `node.id=5\ncontroller.quorum.voters=${elsewhere}` })
    assert.deepEqual([settings.cluster, settings.nodeId], [null, { nodeId: 5 as NodeId, isRequired: false }])
    assert.match(
      warnings.join(),
      /^controller\.quorum\.voters in .*, line 2 is not used, and this node is standalone: .*5/,
    )
  })

  it('warns that --peer-port has no effect without --cluster-secret-file', () => {
    assert.deepEqual(read({ flags: { 'peer-port': '9093' } }).warnings, [
      'peer-port has no effect: this node is standalone, and other nodes can join it only with both peer-port and cluster-secret-file',
    ])
  })
})

describe('a node without --peers', () => {
  const secret = 'sixteen bytes or more'
  const everywhere = { host: '0.0.0.0', 'insecure-listen': 'true' }
  const clusterOf = (given: Given) => read(given).settings.cluster

  it('takes --join from a flag, a variable or a file', () => {
    const list = 'localhost:1, [::1]:2'
    for (const given of [
      { flags: { join: list } },
      { environment: { TIDELOG_JOIN: list } },
      { file: `join=${list}\r\n` },
    ]) {
      assert.deepEqual(clusterOf(given)?.join, [
        { host: 'localhost', port: 1 },
        { host: '::1', port: 2 },
      ])
    }
  })

  it('derives its address for other nodes from --peer-advertise, --peer-host, --advertise or its host name', () => {
    const addressOf = (more: Texts) =>
      clusterOf({ flags: { join: 'a:9093', ...everywhere, ...more } })?.nodes[0]?.address
    assert.deepEqual(addressOf({}), { host: hostname(), port: 9093 })
    assert.deepEqual(addressOf({ advertise: 'd:1', 'peer-port': '7' }), { host: 'd', port: 7 })
    assert.deepEqual(addressOf({ advertise: 'd:1', 'peer-host': '10.0.0.4' }), { host: '10.0.0.4', port: 9093 })
    assert.deepEqual(addressOf({ 'peer-port': '7', 'peer-advertise': 'nat:8' }), { host: 'nat', port: 8 })
  })

  it('opens an inter-node port only with both --peer-port and a secret', () => {
    const port = { 'peer-port': '7' }
    const file = { 'cluster-secret-file': 'secret' }
    const ports = [port, file, { ...port, ...file }].map(flags => clusterOf({ flags, secret })?.listen.port)
    assert.deepEqual(ports, [undefined, undefined, 7])
  })

  it('refuses to start if its --join settings are invalid or contradict each other', () => {
    const cases: readonly (readonly [Texts, RegExp])[] = [
      [{ join: '1@a:9093' }, /must have the form HOST:PORT/],
      [{ join: 'localhost' }, /must have the form HOST:PORT/],
      [{ join: '0.0.0.0:9093' }, /cannot be connected to/],
      [{ join: 'a:9093' }, /reachable only from this machine/],
      [{ join: 'localhost:1', port: '9093' }, /choose another --peer-port/],
      [{ join: 'localhost:1', peers: '1@localhost:2' }, /--peers founds a cluster, and --join joins/],
      [{ join: 'localhost:1', 'peer-advertise': '0.0.0.0:1' }, /no address that other nodes can connect to/],
    ]
    for (const [flags, why] of cases) assertWrong(flags, why)
  })
})
