/** The command line through one address: three processes behind `cluster start --one-address`. The tests build on each other. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { TcpBalancer } from '../../src/platform/sockets/tcp-balancer.ts'
import { connect } from '../../src/queue.ts'
import { Cli } from '../support/cli.ts'
import { LocalCluster } from '../support/cluster.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually } from '../support/waiting.ts'

interface Info {
  readonly controller: number
  readonly nodes: readonly { id: number; leads: number; doors: { kafka: string; http: string } }[]
}

const waitMs = 60_000

describe('the CLI, with all brokers behind one address', () => {
  const cleanups = new AsyncDisposableStack()
  let cluster: LocalCluster
  let dir: string
  let cli: Cli
  const run = (line: string, input = '') => cli.text(line.split(' '), input)
  const json = async <T>(line: string) => JSON.parse(await run(`${line} --output json`)) as T
  const refusal = async (line: string) => {
    const { code, stderr } = await cli.run(line.split(' '))
    return `${code} ${stderr}`
  }

  before(async () => {
    dir = cleanups.use(await tempDir()).path
    const configs = ['--set', 'offsets.topic.num.partitions=3', '--set', 'group.initial.rebalance.delay.ms=0']
    const words = ['--one-address', '0', '--store', join(dir, 'store'), '--log-level', 'info', ...configs]
    cluster = cleanups.use(await LocalCluster.start(words, 0))
    cli = new Cli(cluster.oneAddress)
  })
  after(() => cleanups.disposeAsync())

  it('lists the individual nodes, and notes that they share the address', async () => {
    assert.match(
      await run('cluster health --wait 1m'),
      /^healthy +3 nodes.*\nnote: the Kafka listener is shared at localhost:/,
    )
    assert.deepEqual(
      (await json<Info>('cluster info')).nodes.map(({ id, doors }) => [id, doors.kafka, doors.http]),
      [...cluster.nodes].map(([id, { http }]) => [id, cluster.oneAddress, `localhost:${http}`]),
    )
    assert.equal(await run('health'), 'ready\n')
    await eventually(
      waitMs,
      'a line of each node',
      () => cluster.log.match(/share consumers are not served/g)?.length === 3,
    )
  })

  it('changes topics, produces and consumes, and shows the real leaders', async () => {
    await run('topic create tides --partitions 6 --replication-factor 2')
    const keys = Array.from({ length: 60 }, (_, index) => `key-${index}`).sort()
    await run('produce tides -K :', keys.map(key => `${key}:${key}\n`).join(''))
    assert.deepEqual((await run('consume tides')).trim().split('\n').sort(), keys)
    assert.match(await run('topic ls'), /^tides +6 +2 +60$/m)
    const { partitions } = await json<{ partitions: { leader: number; replicas: number[] }[] }>('topic info tides')
    assert.deepEqual([...new Set(partitions.map(({ leader }) => leader))].sort(), [1, 2, 3])
    assert.ok(partitions.every(({ leader, replicas }) => replicas.includes(leader)))
    assert.equal((await json<{ partitions: unknown[] }>('topic segments tides')).partitions.length, 6)
    assert.match(await refusal('topic config tides --replication-factor 4'), /there are 3 nodes/)
    await run('topic config tides --replication-factor 3 --set retention.ms=86400000')
    await run('topic create ebb --partitions 3')
    await run('produce ebb -K :', 'a:1\nb:2\nc:3\nd:4\n')
    await run('topic trim ebb --before end --yes')
    assert.match(await run('topic ls'), /^ebb +3 +3 +0$/m)
    await run('topic rm ebb --yes')
  })

  it('lists, describes, seeks and deletes the groups of all coordinators', async () => {
    const ids = ['a', 'b', 'c']
    for (const id of ids) await run(`consume tides --group ${id} -n 60`)
    assert.equal(await run('group ls -o name'), 'a\nb\nc\n')
    for (const id of ids) {
      await run(`group seek ${id} --to-earliest --yes`)
      assert.equal((await json<{ lag: number }>(`group info ${id}`)).lag, 60)
    }
    await run('group config a --add-config consumer.session.timeout.ms=50000')
    assert.match(await run('group config a'), /consumer.session.timeout.ms +50000/)
    await run('group rm a b c --yes')
    assert.equal(await run('group ls -o name'), '')
  })

  it('lists a queue, retries its dead jobs, resets it and deletes it', async () => {
    await using connection = connect(`http://localhost:${cluster.node(1).http}`)
    const mail = await connection.queue<string>('mail', { group: 'senders', partitions: 3, deadLetters: 'dlq.mail' })
    await mail.add({ value: 'bad' })
    await (await mail.take({ waitMs: 30_000 }))[0]?.reject()
    await mail.add(['first', 'second'].map(value => ({ value })))
    await mail.close()
    assert.match(await run('queue ls'), /^senders +mail +2 +0 +0 +0 +1 /m)
    await eventually(waitMs, 'a retried job', async () => (await run('queue retry senders')) === 'retried 1 record\n')
    assert.match(await run('queue info senders'), /^mail +all +- +3 /m)
    await run('queue reset senders --to-latest --yes')
    assert.equal((await json<{ lag: number }>('group info senders')).lag, 0)
    await run('queue rm senders --yes')
    assert.equal(await run('queue ls -o name'), '')
  })

  it('covers all nodes in `store cost`, and runs `store sweep` through a node that is not the controller', async () => {
    const { brokers, missing } = await json<{ brokers: number; missing: string[] }>('store cost')
    assert.deepEqual([brokers, missing], [3, []])
    await run('store sweep')
    const { controller } = await json<Info>('cluster info')
    await using tunnel = await TcpBalancer.open({ host: 'localhost', port: 0, portOption: 'port' })
    tunnel.targets = () => [{ host: 'localhost', port: cluster.node((controller % 3) + 1).kafka }]
    // The advertised address still leads there.
    await run(`store sweep -b localhost:${tunnel.port}`)
  })

  it('fails `cluster health` if the address also leads to another cluster', async () => {
    await using stranger = await startBroker()
    await using balancer = await TcpBalancer.open({ host: 'localhost', port: 0, portOption: 'port' })
    const ports = [
      ...Array.from(cluster.nodes.values(), ({ kafka }) => kafka),
      Number(stranger.bootstrap.split(':').at(-1)),
    ]
    balancer.targets = () => ports.map(port => ({ host: 'localhost', port }))
    assert.match(await refusal(`cluster health -b localhost:${balancer.port}`), /^[1-9].* leads to two clusters/)
  })

  it("refuses the backup of one node through the shared address, and takes one through a node's own address", async () => {
    const folder = join(dir, 'backup')
    for (const address of [cluster.oneAddress, cluster.oneAddress.replace('localhost', '127.0.0.1')])
      assert.match(
        await refusal(`backup ${folder} --one-node -b ${address}`),
        /^2 .* one address for a whole cluster.*own address/,
      )
    assert.equal(
      (await json<{ node: number }>(`backup ${folder} --one-node -b localhost:${cluster.node(2).kafka}`)).node,
      2,
    )
  })

  it('backs up all nodes through the shared address', async () => {
    const { parts } = await json<{ parts: { node: number }[] }>(`backup ${join(dir, 'sets')}`)
    assert.deepEqual(
      parts.map(({ node }) => node),
      [1, 2, 3],
    )
  })

  it('refuses `cluster recover` in a healthy cluster, and still works after a node is killed', async () => {
    await run('cluster give-up')
    assert.match(await refusal('cluster recover'), /^1 .*controller/)
    process.kill(cluster.node(3).pid, 'SIGKILL')
    await eventually(waitMs, 'the restart', () => cluster.recoveries === 1)
    assert.match(await run('cluster health --wait 1m'), /^healthy +3 nodes/)
  })

  it('adds a node behind the address, and drains and removes another', async () => {
    await run(`cluster add -D ${cluster.dataDir}`)
    assert.match(await run('cluster health --wait 1m'), /^healthy +4 nodes/)
    await run('cluster drain 1')
    assert.equal(await run('cluster undrain 1'), 'node 1 is active\n')
    await run('cluster drain 1 --wait')
    assert.equal(await run('cluster remove 1'), 'node 1 has left the cluster\n')
    await eventually(waitMs, 'the end of node 1', () => cluster.log.includes('node 1 ended'))
    assert.equal(await run('cluster info -o name'), '2\n3\n4\n')
    assert.equal((await run('consume tides')).trim().split('\n').length, 60)
    assert.equal(cluster.log.match(/^2 .*share consumers are not served/gm)?.length, 1)
  })

  it('manages users and ACLs, and shows the leaders to a user without an ACL on the cluster', async () => {
    const loginOf = (user: string) => {
      const file = join(dir, `${user}.properties`)
      writeFileSync(
        file,
        `security.protocol=SASL_PLAINTEXT\nsasl.username=${user}\nsasl.password=password-of-${user}\n`,
      )
      return new Cli(cluster.oneAddress, { TIDELOG_CLIENT_CONFIG: file })
    }
    await run('user add admin', 'password-of-admin\n')
    cli = loginOf('admin')
    await run('user add ada', 'password-of-ada\n')
    await run('acl add ada all --topic tides')
    assert.equal(await run('user ls -o name'), 'ada\nadmin\n')
    assert.match(await run('acl ls'), /ada/)
    assert.match(await run('cluster health --wait 1m'), /^healthy +3 nodes/)
    cli = loginOf('ada')
    const { partitions } = await json<{ partitions: { leader: number }[] }>('topic info tides')
    assert.ok(partitions.every(({ leader }) => [2, 3, 4].includes(leader)))
    assert.match(await refusal('topic config tides --replication-factor 2'), /ALTER on the cluster/)
  })
})
