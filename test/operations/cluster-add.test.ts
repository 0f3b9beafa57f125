/** `tidelog cluster add` beside a running `cluster start`. */
import assert from 'node:assert/strict'
import { readdirSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { Cli } from '../support/cli.ts'
import { LocalCluster } from '../support/cluster.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPorts, Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

interface Info {
  readonly nodes: readonly { id: number; rack: string; roles: string[]; load: { bytesInPerSecond: number } | null }[]
}

const waitMs = 60_000
const portDistances = [0, 100, 200, 300].flatMap(first => [0, 1, 2, 3].map(next => first + next))

it('`tidelog cluster start` runs added nodes and no removed ones, also when it is started again', async () => {
  const basePort = await steadyPorts(portDistances)
  const words = ['-n', '2', '--rack', 'a,b']
  await using cluster = await LocalCluster.start(words, basePort)
  const cli = new Cli(`localhost:${cluster.node(2).kafka}`)
  const run = (line: string) => cli.text(line.split(' '))
  const add = ['cluster', 'add', '-D', cluster.dataDir]
  const info = async (at = cli) => (await at.json(['cluster', 'info', '-o', 'json'])) as Info
  const members = async (at = cli) => (await info(at)).nodes.map(({ id, rack, roles }) => `${id} ${rack} ${roles}`)
  const logs = (text: string) => eventually(waitMs, text, () => cluster.log.includes(text))
  await run('topic create tides --partitions 2 --replication-factor 2')
  await run('produce tides -v high')

  const refused = await cli.run([...add, '--roles', 'cook'])
  assert.match(`${refused.code} ${refused.stderr}`, /^78 tidelog: node 3 did not start: --roles: 'cook'/)
  assert.deepEqual(
    readdirSync(cluster.dataDir)
      .filter(name => name.startsWith('node-'))
      .sort(),
    ['node-1', 'node-2'],
  )

  const third = (await cli.json([...add, '-o', 'json'])) as { node: number; kafka: string; process: number }
  assert.deepEqual([third.node, third.kafka], [3, `localhost:${basePort + 2}`])
  assert.match(await cli.text([...add, '--rack', 'c', '--roles', 'broker']), /^NODE .*\n +4 +localhost:/)
  assert.deepEqual(await members(), ['1 a broker,storage', '2 b broker,storage', '3 a broker,storage', '4 c broker'])
  await eventually(waitMs, 'the load of each node', async () => (await info()).nodes.every(({ load }) => load !== null))

  process.kill(third.process, 'SIGKILL')
  await logs('node 3 is back')
  await run('cluster drain 1 --wait')
  await run('cluster remove 1')
  await logs('node 1 ended (exit code 78) and is not started again: it was removed')
  rmSync(join(cluster.dataDir, 'node-1'), { recursive: true })

  assert.equal(await cluster.stop(), 0)
  const alone = await cli.run(add)
  assert.match(alone.stderr, /no cluster of this user runs in/)
  const miscounted = await cli.run(['cluster', 'start', '-D', cluster.dataDir, '-n', '5', '--base-port', '0'])
  assert.match(miscounted.stderr, /has a cluster of nodes 2, 3, 4; start it with -n 2/)

  // As in a cluster that release 0.9.0 has started.
  rmSync(join(cluster.dataDir, 'cluster-secret'))
  // On other ports, as with every start with --base-port 0.
  await using later = await cluster.again(words, 0)
  assert.deepEqual([...later.nodes.keys()], [2, 3, 4])
  const again = new Cli(`localhost:${later.node(3).kafka}`)
  await again.text(['cluster', 'health', '--wait', '1m'])
  assert.deepEqual(await members(again), ['2 b broker,storage', '3 a broker,storage', '4 c broker'])
  assert.match(await again.text(['consume', 'tides', '--from-beginning', '-n', '1']), /high/)
})

it('a node joins the cluster of `tidelog cluster start` only with the secret in its private file', async () => {
  await using cluster = await LocalCluster.start(['-n', '1'])
  await using dir = await tempDir()
  const joining = ['--join', `localhost:${cluster.node(1).kafka + 300}`, '--peer-port', String(await steadyPorts([0]))]
  await assert.rejects(async () => {
    await using _ = await Tidelog.start({ dataDir: dir.path, flags: joining })
  }, /secret/)
  const secret = join(cluster.dataDir, 'cluster-secret')
  assert.equal(statSync(secret).mode & 0o777, 0o600)
  await using joined = await Tidelog.start({ dataDir: dir.path, flags: [...joining, '--cluster-secret-file', secret] })
  await joined.logs(/joined as node 2/)
})
