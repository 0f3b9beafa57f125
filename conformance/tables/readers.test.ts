/**
 * PyIceberg, polars, ClickHouse and Spark read the tables of three real nodes after kills, and must agree with a Kafka
 * consumer. The schemas and records are random; `TEST_SEED` chooses them. The readers are installed on first use, in
 * conformance/.cache.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { promisify } from 'node:util'
import { smallInternalTopics } from '../../test/support/js-producers.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { Machines } from '../../test/support/machines.ts'
import { secretFlags } from '../../test/support/planned-moves.ts'
import { rowCountIn, snapshotsIn, tableFolder, tableProcessesOf } from '../../test/support/table-folder.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { eventually } from '../../test/support/waiting.ts'
import { prepare, reasonAgainst } from '../harness/prepare.ts'
import { classPath, QUICK_START } from '../java/maven.ts'
import { language as python } from '../python/language.ts'

interface Read {
  readonly reader: string
  readonly what: string
  readonly rows: number
  readonly problem: unknown
}

const { TEST_SEED: seed = '1' } = process.env
/** A topic's name begins with the format of its schemas. */
const topics = ['avro_1', 'avro_2', 'protobuf_1', 'protobuf_2', 'json_1', 'json_2']
const partitions = 3
/** A generous time limit, which only a hang should reach. */
const waitMsMax = 240_000
const source = (name: string) => join(import.meta.dirname, name)
const cache = (name: string) => join(import.meta.dirname, '../.cache/tables', name)
const opens = ['java.nio', 'sun.nio.ch', 'java.lang', 'java.util', 'sun.util.calendar']

it('PyIceberg, polars, ClickHouse and Spark read the same data as a Kafka consumer after nodes are killed', async t => {
  const [failure, spark] = await Promise.all([
    reasonAgainst(python) ?? prepare(python, { source: source('python'), cache: cache('python') }, waitMsMax),
    classPath(source('spark/pom.xml'), source('spark/src'), cache('spark')),
  ])
  assert.ifError(failure)

  await using dir = await tempDir()
  // The path has a space, to check that locations are not percent-encoded, which makes a reader fail.
  const store = join(dir.path, 'the store')
  await mkdir(store)
  await writeFile(join(dir.path, 'secret'), 'a secret of sixteen bytes and more\n')
  const flags = [...secretFlags(dir.path), '--store', store]
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false, set: smallInternalTopics, flags })
  await cluster.whole(waitMsMax)
  await using client = await KafkaClient.connect(cluster.node(1).port)
  const configs = { 'tidelog.table': 'true', 'tidelog.table.commit.ms': 1000 }
  for (const topic of topics) await client.createTopic(topic, partitions, configs)

  const registry = `http://127.0.0.1:${cluster.node(2).httpPort}`
  const catalog = `${registry}/iceberg`
  const java = ['java', ...QUICK_START, ...opens.map(name => `--add-opens=java.base/${name}=ALL-UNNAMED`)]
  const site = { seed, topics, partitions, registry, catalog, bootstrap: cluster.address }
  const siteFile = join(dir.path, 'site.json')
  const query = [...java, `-Djava.io.tmpdir=${dir.path}`, '-Duser.timezone=UTC', '-cp', spark, 'Query', catalog]
  await writeFile(siteFile, JSON.stringify({ ...site, spark: query }))
  const run = async (script: string, ...args: string[]) => {
    const command = ['-B', source(`python/${script}`), siteFile, ...args]
    const options = { timeout: waitMsMax, maxBuffer: 2 ** 26, signal: t.signal }
    return (await promisify(execFile)(cache('python/venv/bin/python'), command, options)).stdout
  }
  await run('topics.py', 'register')

  // While each version of the schemas arrives, a writer's process is killed, and then the node of another writer.
  for (const version of [0, 1, 2]) {
    const disturb = async () => {
      const first = topics[version * 2]!
      const second = topics[version * 2 + 1]!
      const [child] = tableProcessesOf((await nextWriter(cluster, store, first)).process.pid)
      process.kill(child!, 'SIGKILL')
      const node = await nextWriter(cluster, store, second)
      assert.equal((await node.process.kill()).signal, 'SIGKILL')
      await eventually(waitMsMax, 'another leader', () =>
        cluster.leaderOf(second, 0).then(
          leader => leader !== node,
          () => false,
        ),
      )
      await node.start()
      await cluster.whole(waitMsMax)
    }
    await Promise.all([run('topics.py', 'produce', String(version)), disturb()])
  }

  // How often a writer commits between kills depends on the machine.
  const hasMerged = (topic: string) =>
    snapshotsIn(tableFolder(store, topic)).some(({ summary }) => summary['operation'] === 'replace')
  for (let round = 0; !topics.every(hasMerged); round++) {
    assert.ok(round < 10, 'a table does not merge its files')
    await run('topics.py', 'produce', '2')
  }

  const reads = (await run('readers.py'))
    .trim()
    .split('\n')
    .map((line): Read => JSON.parse(line))
  const problems = reads.filter(read => read.problem !== null).map(read => JSON.stringify(read))
  assert.ok(problems.length === 0, `with TEST_SEED=${seed}:\n${problems.join('\n')}`)
  for (const reader of ['PyIceberg', 'polars', 'ClickHouse', 'Spark']) {
    const own = reads.filter(read => read.reader === reader && read.rows > 0)
    assert.ok(own.length >= topics.length * 4, `${reader} made only ${own.length} reads`)
    t.diagnostic(`${reader}: ${own.length} reads, ${own.reduce((sum, read) => sum + read.rows, 0)} rows`)
  }
})

/** The node that writes the table, just after a commit. */
async function nextWriter(cluster: Machines, store: string, topic: string) {
  const rows = () => rowCountIn(tableFolder(store, topic))
  const before = rows()
  await eventually(waitMsMax, `a commit of ${topic}`, () => rows() > before)
  return await cluster.leaderOf(topic, 0)
}
