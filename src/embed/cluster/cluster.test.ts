import assert from 'node:assert/strict'
import * as net from 'node:net'
import { after, before, describe, it } from 'node:test'
import { eventually } from '../../../test/support/waiting.ts'
import { startCluster, type TestCluster } from './cluster.ts'

async function valuesOf(cluster: TestCluster, id: number, topic: string): Promise<string[]> {
  const values: string[] = []
  for await (const { value } of cluster.broker(id).read(topic)) values.push(String(value))
  return values
}

/** ApiVersions 0, which every client begins with. */
const greeting = Buffer.from('0000000a0012000000000001ffff', 'hex')

/** What becomes of a client that connects now. */
function knock(address: string): Promise<'refused' | 'turned away' | 'answered'> {
  const [host = '', port] = address.split(':')
  return new Promise(resolve => {
    let isConnected = false
    const client = net.connect(Number(port), host, () => {
      isConnected = true
      client.write(greeting)
    })
    client.on('error', () => {})
    client.on('data', () => {
      resolve('answered')
      client.destroy()
    })
    client.on('close', () => resolve(isConnected ? 'turned away' : 'refused'))
  })
}

const others = (id: number) => [1, 2, 3].filter(other => other !== id)

describe('an embedded cluster', () => {
  let cluster: TestCluster
  before(async () => {
    cluster = await startCluster()
  })
  after(() => cluster.close())

  it('has three brokers on loopback, and each serves the records that any of them accepted', async () => {
    assert.equal(new Set(cluster.brokers).size, 3)
    for (const address of cluster.brokers) assert.match(address, /^127\.0\.0\.1:\d+$/)
    assert.equal(cluster.bootstrap, cluster.brokers.join())
    await cluster.createTopic('shared')
    for (const id of [1, 2, 3]) await cluster.broker(id).produce('shared', { value: `by ${id}` })
    for (const id of [1, 2, 3]) assert.deepEqual(await valuesOf(cluster, id, 'shared'), ['by 1', 'by 2', 'by 3'])
  })

  it('fails over when a leader is killed, and that broker serves all records after its restart', async () => {
    await cluster.createTopic('killed')
    const writer = await cluster.writerOf('killed', 0)
    const address = cluster.brokers[writer - 1]
    await cluster.broker(writer).produce('killed', { value: 'before' })
    await cluster.kill(writer)
    assert.throws(() => cluster.broker(writer), { code: 'CLOSED', message: /is not running; call restart\(\)/ })
    const next = await cluster.writerOf('killed', 0)
    assert.notEqual(next, writer)
    await cluster.broker(next).produce('killed', { value: 'after' })
    await cluster.restart(writer)
    assert.equal(cluster.brokers[writer - 1], address)
    assert.deepEqual(await valuesOf(cluster, writer, 'killed'), ['before', 'after'])
  })

  it("lists a stopped broker as an out-of-sync replica, so that Kafka's tools see an under-replicated partition", async () => {
    await cluster.createTopic('short')
    const stopped = await cluster.writerOf('short', 0)
    await cluster.kill(stopped)
    const leader = cluster.broker(await cluster.writerOf('short', 0))
    await leader.produce('short', { value: 'x' })
    const { replicas = [], inSyncReplicas = [] } = leader.engine.topicByName('short')?.partitions[0] ?? {}
    await cluster.restart(stopped)
    assert.deepEqual([replicas.length, replicas.at(-1), inSyncReplicas.length], [3, stopped, 2])
  })

  it('retries a produce() whose responses are lost for seconds, and stores its record once', async () => {
    await cluster.createTopic('slow')
    const writer = await cluster.writerOf('slow', 0)
    const other = cluster.broker(others(writer)[0] as number)
    await other.produce('slow', { value: 'first' })
    // The leader stores the first attempt, and no response arrives for longer than a gateway waits.
    const lost = cluster.broker(writer).faults.always('Produce', { loseResponse: true })

    const beganMs = performance.now()
    const writing = other.produce('slow', { value: 'second' })
    await eventually(20_000, 'many attempts', () => lost.met > 1 && performance.now() > beganMs + 2500)
    lost.remove()
    assert.deepEqual(await writing, [{ partition: 0, offset: 1 }])
    assert.deepEqual(await valuesOf(cluster, writer, 'slow'), ['first', 'second'])
  })

  it('fails a produce() at an isolated broker with an error that says the record may have been stored', async () => {
    await cluster.createTopic('unknown')
    const writer = await cluster.writerOf('unknown', 0)
    const alone = others(writer)[0] as number
    await cluster.broker(alone).produce('unknown', { value: 'first' })
    cluster.partition([alone])
    const writing = cluster.broker(alone).produce('unknown', { value: 'second' })
    await assert
      .rejects(writing, { code: 'TIMED_OUT', message: /may or may not be stored/ })
      .finally(() => cluster.heal())
  })

  it('refuses connections to a restarting broker until it can respond, as Kafka does', async () => {
    const address = cluster.brokers[1] as string
    await cluster.kill(2)
    const met = new Set([await knock(address)])
    let isBack = false
    const restarting = cluster.restart(2).finally(() => {
      isBack = true
    })
    while (!isBack) met.add(await knock(address))
    await restarting
    met.add(await knock(address))
    assert.deepEqual([...met], ['refused', 'answered'])
  })

  it('keeps acknowledged records when all brokers are killed and restarted out of order', async () => {
    await cluster.createTopic('all')
    await cluster.broker(1).produce('all', { value: 'kept' })
    await cluster.kill(1, 2, 3)
    await assert.rejects(cluster.createTopic('nowhere'), { code: 'OVERLOADED' })
    await cluster.restart(3)
    assert.throws(() => cluster.broker(3), { code: 'CLOSED', message: /waits for other brokers/ })
    await cluster.restart()
    assert.deepEqual(await valuesOf(cluster, 3, 'all'), ['kept'])
  })

  it('moves the leadership away when a running broker is restarted', async () => {
    await cluster.createTopic('rolling')
    const writer = await cluster.writerOf('rolling', 0)
    await cluster.broker(writer).produce('rolling', { value: 'x' })
    await cluster.restart(writer)
    assert.notEqual(await cluster.writerOf('rolling', 0), writer)
    assert.deepEqual(await valuesOf(cluster, writer, 'rolling'), ['x'])
  })

  it('acknowledges no write at an isolated broker, which catches up when the network heals', async () => {
    await cluster.createTopic('parted')
    const alone = await cluster.writerOf('parted', 0)
    await cluster.broker(alone).produce('parted', { value: 'before' })
    cluster.partition([alone], others(alone))
    const writer = await cluster.writerOf('parted', 0)
    assert.notEqual(writer, alone)
    let isAcknowledged = false
    const sent = cluster.broker(alone).produce('parted', { value: 'cut off' })
    const settled = sent.then(
      () => {
        isAcknowledged = true
      },
      () => {},
    )
    await cluster.broker(writer).produce('parted', { value: 'meanwhile' })
    assert.equal(isAcknowledged, false)
    cluster.heal()
    // A broker that has found its way back in time passes it on.
    await settled
    const expected = ['before', 'meanwhile', ...(isAcknowledged ? ['cut off'] : [])]
    for (const id of [alone, writer]) {
      assert.deepEqual((await valuesOf(cluster, id, 'parted')).slice(0, expected.length), expected)
    }
  })

  it('refuses invalid broker ids, topics, network partitions and options with a clear error', async () => {
    await assert.rejects(cluster.kill(4), { code: 'USAGE', message: 'There is no broker 4; this cluster has 1, 2, 3.' })
    await assert.rejects(cluster.restart('1' as never), { code: 'USAGE' })
    assert.throws(() => cluster.broker(0), { code: 'USAGE' })
    assert.throws(() => cluster.partition([1], [2, 7]), { code: 'USAGE' })
    assert.throws(() => cluster.partition([1, 2], [2, 3]), { message: 'partition() has broker 2 in two groups.' })
    await assert.rejects(cluster.writerOf('no such topic', 0), { code: 'NOT_FOUND' })
    await cluster.createTopic('one')
    await assert.rejects(cluster.writerOf('one', 1), { code: 'NOT_FOUND' })
    await assert.rejects(startCluster({ brokers: 0 }), { code: 'CONFIG', message: /^brokers must be .* from 1 to 9/ })
    await assert.rejects(startCluster({ nodes: 3 } as never), {
      code: 'CONFIG',
      message: /^A cluster has no option/,
    })
  })
})

it('closing a cluster leaves no open handle, even with a killed broker and a running read', async () => {
  const before = process.getActiveResourcesInfo()
  const cluster = await startCluster({ text: true, http: true })
  await cluster.createTopic('t')
  const reading = assert.rejects(cluster.broker(2).read('t', { until: 'never' }).next(), { code: 'CLOSED' })
  await cluster.kill(1)
  await cluster.close()
  await reading
  await assert.rejects(cluster.kill(1), { code: 'CLOSED' })
  // What is closed goes with the next turns of the event loop.
  await eventually(30_000, 'everything is closed', () => {
    const now = process.getActiveResourcesInfo().filter(name => name !== 'Immediate')
    return now.length <= before.length
  })
})

describe('add() of an embedded cluster', () => {
  it('grows a one-broker cluster by two brokers at once, and survives the loss of the first broker', async () => {
    await using cluster = await startCluster({ brokers: 1 })
    await assert.rejects(cluster.add({ rack: '' }), /rack must be a name/)
    await assert.rejects(cluster.add({ configs: { 'num.partitions': 'many' } }), /num\.partitions/)
    const added = await Promise.all([cluster.add({ rack: 'b' }), cluster.add()])
    assert.deepEqual([added.toSorted(), cluster.brokers.length], [[2, 3], 3])
    const { engine } = cluster.broker(1)
    assert.equal(engine.nodes().find(({ nodeId }) => nodeId === added[0])?.rack, 'b')
    await cluster.createTopic('tides')
    await cluster.broker(3).produce('tides', { value: 'high' })
    await cluster.kill(1)
    await cluster.writerOf('tides', 0)
    assert.deepEqual(await valuesOf(cluster, 2, 'tides'), ['high'])
  })
})
