/**
 * The previous release meets what only happens under load: appends that tell followers that they may wait for a commit, large batches that
 * bypass the journal, and batches that are in flight when a leader moves between nodes of different releases.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { describe, it } from 'node:test'
import { Prng } from '../../src/base/prng.ts'
import { LargeBatches, partitions, topic } from '../kills/large-batches.ts'
import { previousRelease } from '../released/releases.ts'
import { ask } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { spawnKcat, withoutKcat } from '../support/kcat.ts'
import { type Machine, Machines } from '../support/machines.ts'
import { isHistoryMissing, programOf } from '../support/released-program.ts'
import { tempDir } from '../support/temp-dir.ts'
import { program } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 60_000
/** As in the manual's rolling restart. */
const catchUpMsMax = 300_000
const keys = 100

async function createTopic(cluster: Machines, name: string, count: number): Promise<void> {
  await using client = await KafkaClient.connect(cluster.node(1).port)
  await client.createTopic(name, count)
  await cluster.whole()
}

async function journalBytesOf({ httpPort }: Machine): Promise<number> {
  const { text } = await ask(httpPort, '/metrics')
  return Number(/^tidelog_journal_written_bytes_total (.*)/m.exec(text)?.[1])
}

/** Takes the steps while a pipelining producer writes and a consumer checks each record. Returns a summary. */
async function underLoad(cluster: Machines, steps: readonly (() => Promise<void>)[]): Promise<string> {
  // Enough for each node to skip idle ones.
  await createTopic(cluster, 'orders', 30)

  const settings = ['enable.idempotence=true', 'linger.ms=0'].flatMap(one => ['-X', one])
  const producer = spawnKcat(cluster.address, ['-P', '-E', '-t', 'orders', '-K', ':', ...settings])
  const consumer = spawnKcat(cluster.address, ['-C', '-E', '-t', 'orders', '-o', 'beginning', '-u', '-q'])
  let errors = ''
  for (const { stderr } of [producer, consumer]) stderr.on('data', text => (errors += text))
  const next = Array.from({ length: keys }, (_, key) => key)
  const wrong: string[] = []
  let sent = 0
  let read = 0
  createInterface(consumer.stdout).on('line', line => {
    const number = Number(line)
    if (number !== next[number % keys]) wrong.push(`${number} in place of ${next[number % keys]}`)
    next[number % keys] = number + keys
    read++
  })
  const writing = setInterval(() => {
    const lines = Array.from({ length: 10 }, () => `${sent % keys}:${String(sent++).padEnd(100)}\n`)
    producer.stdin.write(lines.join(''))
  }, 2)
  const goesOn = () => {
    const due = sent + 5_000
    return eventually(waitMsMax, 'the next records', () => read >= due || wrong.length > 0)
  }
  try {
    await goesOn()
    for (const step of steps) {
      await step()
      await cluster.whole()
      await goesOn()
    }
    clearInterval(writing)
    producer.stdin.end()
    assert.deepEqual(await once(producer, 'close'), [0, null], errors)
    await eventually(waitMsMax, 'the last records', () => read >= sent || wrong.length > 0)
    assert.deepEqual(wrong.slice(0, 10), [])
    assert.equal(read, sent)
    for (const { said } of cluster.nodes) assert.doesNotMatch(said, /"level":"error"/)
    // A node that cannot read a message closes the connection, and retries would hide that. Kills end it with a failed read or write.
    for (const { said } of cluster.nodes) assert.doesNotMatch(said, /connection for data ended: (?!read|write)/)
    return `${sent} records`
  } finally {
    clearInterval(writing)
    for (const child of [producer, consumer]) child.kill('SIGKILL')
  }
}

describe('the previous release', { skip: isHistoryMissing(previousRelease) }, () => {
  const releaseIn = (folder: string) => ({ program: programOf(previousRelease, folder), under: [process.execPath] })

  it('in a cluster with current nodes loses, duplicates and reorders no record of a pipelining producer during kills', {
    skip: withoutKcat,
  }, async t => {
    await using source = await tempDir()
    await using dir = await tempDir()
    await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false })
    // A long interval, so that the journal waits on a slow machine too.
    const options = [releaseIn(source.path), ...Array(2).fill({ set: { 'tidelog.commit.interval.ms': 20 } })]
    for (const [i, node] of cluster.nodes.entries()) node.options = { ...node.options, ...options[i] }
    await cluster.startAll()
    const kills = cluster.nodes.slice(0, 2).map(node => () => node.kill().then(() => node.start()))
    t.diagnostic(await underLoad(cluster, kills))
  })

  it('is upgraded and downgraded node by node under a pipelining producer', { skip: withoutKcat }, async t => {
    await using source = await tempDir()
    await using dir = await tempDir()
    await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false })
    const release = releaseIn(source.path)
    for (const node of cluster.nodes) node.options = { ...node.options, ...release }
    await cluster.startAll()
    const restarts = [{ program, under: [] }, release].flatMap(next =>
      cluster.nodes.map(node => () => node.restart(next).then(() => cluster.whole(catchUpMsMax))),
    )
    t.diagnostic(await underLoad(cluster, restarts))
  })

  it('reads all large batches that current nodes acknowledged before they were killed', async t => {
    await using source = await tempDir()
    await using dir = await tempDir()
    await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false })
    // The previous release founds the cluster, because it cannot run one that today's code has founded.
    const release = releaseIn(source.path)
    for (const node of cluster.nodes) node.options = { ...node.options, ...release }
    await cluster.startAll()
    for (const node of cluster.nodes) await node.restart({ program, under: [] })
    await createTopic(cluster, topic, partitions.length)
    const prng = new Prng(1)
    const load = new LargeBatches((...place) => cluster.leaderOf(...place), prng.fork())
    const running = load.send(prng)
    try {
      await eventually(waitMsMax, 'the first acknowledgements', () => load.count > 100)
      const bytes = await Promise.all(cluster.nodes.map(journalBytesOf))
      t.diagnostic(`${load.count} batches of about 0.5 MB; MB in the journals: ${bytes.map(one => one >> 20)}`)
      const before = load.count
      await eventually(waitMsMax, 'the middle of a burst', () => load.count > before, 1)
      await Promise.all(cluster.nodes.map(node => node.kill()))
    } finally {
      load.stop()
    }
    await running
    for (const node of cluster.nodes) node.options = { ...node.options, ...release }
    await cluster.startAll()
    await cluster.whole()
    for (const partition of partitions) {
      const check = () => load.findWrong(partition).catch(() => null)
      assert.deepEqual(await eventually(waitMsMax, 'reading a partition', check, 50), [])
    }
    for (const { process } of cluster.nodes) assert.deepEqual(process.logged('error'), [])
  })
})
