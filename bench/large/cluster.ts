/**
 * Three nodes with topics of five idle partitions. One node stops gracefully and starts again, and another is killed.
 * Meanwhile a bystander, an idempotent librdkafka producer, sends 50 records a second to a topic of its own.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { apis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { eventually } from '../../test/support/waiting.ts'
import { PacedWatcher } from '../pauses.ts'
import { cpuMsOfAll, type Node, startNodes } from './nodes.ts'
import { attempt, type Measurement, type Probe, type Setup, stepMsMax } from './probe.ts'
import { ensureTopics, names, newTopics } from './requests.ts'

const topicPartitions = 5
/** Each busy partition gets a record this often. */
const busyEveryMs = 2_000
/** How long a step is observed after its end, so that a wait that begins late still counts for it. */
const afterStepMs = 3_000
const settings = ['enable.idempotence=true', 'linger.ms=0', 'message.timeout.ms=0', 'queue.buffering.max.messages=0']

export const cluster: Probe = { counts: 'partitions', size: 10_000, run }

async function* run(setup: Setup): AsyncIterable<Measurement> {
  await using stack = new AsyncDisposableStack()
  const nodes = await startNodes(setup, stack)
  const [first, second, third] = nodes as [Node, Node, Node]
  const producers = new Map<string, PacedWatcher>()
  const busyCount = setup.busy ? Math.ceil(setup.size / 10) : 0
  const configs = setup.diskless ? { 'tidelog.flush': 'store' } : {}
  let partitions: Partition[] = []
  /** The CPU ms per ms that the nodes use for the producers and the idle partitions alone. */
  let quietCpuShare = 0

  async function until(what: string, isDone: (partition: Partition) => boolean, brokersMin = 0): Promise<void> {
    const check = async () => {
      const seen = await metadataOf(first).catch(() => null)
      partitions = seen?.partitions ?? partitions
      return seen !== null && seen.brokers >= brokersMin && partitions.every(isDone)
    }
    // Larger clusters are polled less often, because a check costs the node CPU time in proportion to the size.
    await eventually(stepMsMax, what, check, Math.min(2_000, 100 + setup.size / 5))
  }
  const inSync = () =>
    until(
      'a full ISR',
      each => each.leaderId > 0 && each.isrNodes.length >= (setup.diskless ? each.replicaNodes.length : 3),
      3,
    )
  const ledWithout = ({ nodeId }: Node) => until('a failover', ({ leaderId }) => leaderId > 0 && leaderId !== nodeId)

  async function produceTo(topic: string, count: number, everyMs: number): Promise<void> {
    await ensureTopics(first.port, newTopics([topic], count, 3, topic === 'busy' ? configs : {}))
    await inSync()
    const ports = nodes.map(({ port }) => port)
    const client = setup.java && topic === 'busy' ? 'java' : 'librdkafka'
    const producer = await PacedWatcher[client](ports, topic, { everyMs, partitions: count, settings })
    if (producer === null) throw new Error('the producers need librdkafka')
    await stack.use(producer).firstAskedAfter(performance.now() + 2_000)
    producers.set(topic, producer)
  }

  async function createIdleTopics(): Promise<void> {
    const idle = names('topic', (setup.size - busyCount) / topicPartitions)
    await ensureTopics(first.port, newTopics(idle, topicPartitions, 3, configs))
    await inSync()
  }

  async function restartAll(): Promise<void> {
    await Promise.all(nodes.map(node => node.kill()))
    await Promise.all(nodes.map(node => node.start()))
    await inSync()
    // The metadata may still show the state before the kill.
    await eventually(stepMsMax, 'an offset of every partition', () => areServed(nodes).catch(() => false), 1_000)
  }

  async function step(name: string, work: () => Promise<unknown>): Promise<Measurement> {
    const leaders = new Map(partitions.map(({ name, leaderId }) => [name, leaderId]))
    const beganMs = performance.now()
    const cpuBeforeMs = cpuMsOfAll(nodes)
    const failure = await attempt(work)
    const tookMs = performance.now() - beganMs
    const cpuMs = cpuMsOfAll(nodes) - cpuBeforeMs
    partitions = (await metadataOf(first).catch(() => null))?.partitions ?? partitions
    const moved = partitions.filter(({ name, leaderId }) => (leaders.get(name) ?? leaderId) !== leaderId).length
    await sleep(afterStepMs)
    const perMove = (ms: number) => (ms / moved).toFixed(1)
    const moves = `${moved} leaders moved for ${perMove(cpuMs)} CPU ms each, ${perMove(Math.max(0, cpuMs - quietCpuShare * tookMs))} above the quiet rate`
    const notes = [
      ...[...producers].map(([topic, producer]) => `${topic} waited ${seconds(producer.longestWaitSince(beganMs))}`),
      ...(moved === 0 ? [] : [moves]),
    ]
    return { name, cpuMs, units: setup.size, tookMs, notes, failure }
  }

  await inSync()
  await produceTo('bystander', 3, 20)
  yield await step('create', createIdleTopics)
  if (setup.busy) await produceTo('busy', busyCount, busyEveryMs / busyCount)
  const quiet = await step('ten quiet seconds', () => sleep(10_000))
  quietCpuShare = quiet.cpuMs / 10_000
  yield quiet
  yield await step('graceful stop', () => second.stop().then(() => ledWithout(second)))
  yield await step('start again', () => second.start().then(inSync))
  yield await step('the next 30 s', () => sleep(30_000))
  yield await step('kill', () => third.kill().then(() => ledWithout(third)))
  if (!setup.allNodes) return
  yield await step('start after the kill', () => third.start().then(inSync))
  yield await step('kill and start all', restartAll)
}

type Partition = Awaited<ReturnType<typeof metadataOf>>['partitions'][number]

async function metadataOf({ port }: Node) {
  await using client = await KafkaClient.connect(port)
  const { brokers, topics } = await client.call(apis.metadata, 12, { topics: null, allowAutoTopicCreation: false })
  const partitions = topics.flatMap(({ name, partitions }) =>
    partitions.map(each => ({ ...each, topic: name ?? '', name: `${name}-${each.partitionIndex}` })),
  )
  return { brokers: brokers.length, partitions }
}

/** Whether every leader returns its partitions' latest offsets, which it does only after it has recovered them. */
async function areServed(nodes: readonly Node[]): Promise<boolean> {
  const { partitions } = await metadataOf(nodes[0] as Node)
  for (const [leaderId, led] of Map.groupBy(partitions, ({ leaderId }) => leaderId)) {
    const leader = nodes[leaderId - 1]
    if (leader === undefined) return false
    await using client = await KafkaClient.connect(leader.port)
    const asked = [...Map.groupBy(led, ({ topic }) => topic)].map(([name, all]) => ({
      name,
      partitions: all.map(({ partitionIndex }) => ({ partitionIndex, timestamp: -1 })),
    }))
    const { topics } = await client.call(apis.listOffsets, 7, { replicaId: -1, topics: asked })
    if (topics.some(topic => topic.partitions.some(({ errorCode }) => errorCode !== 0))) return false
  }
  return true
}

const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`
