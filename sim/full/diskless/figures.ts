/**
 * Prints latency, throughput and cost figures for topics with `tidelog.flush=store`, from simulated time and request
 * counts: `node sim/full/diskless/figures.ts [NAME]`.
 */
import type { NodeId, TopicId } from '../../../src/base/ids.ts'
import { DisklessFixture } from './fixture.ts'

const indexes = (count: number) => [...Array(count).keys()]
const rounded = (ms: number) => `${Math.round(ms)} ms`

/** The cost of the requests so far, at S3's prices. */
const dollarsOf = (ground: DisklessFixture) =>
  (ground.count('put') + ground.count('list')) * 5e-6 + ground.count('get') * 4e-7

async function acknowledgement(): Promise<string> {
  using ground = await DisklessFixture.start()
  await ground.createStored('a', 1)
  const appends: Promise<number>[] = []
  for (let i = 0; i < 2000; i++) {
    appends.push(ground.append('a', 0, 'record'))
    await ground.run.pass(60 * ground.run.prng.float())
  }
  const times = (await ground.finish(Promise.all(appends))).sort((a, b) => a - b)
  return `median ${rounded(times[1000] as number)}, p99 ${rounded(times[1980] as number)}`
}

async function oneProducer(): Promise<string> {
  using ground = await DisklessFixture.start({}, 64 << 20)
  await ground.createStored('a', 1)
  const value = Buffer.alloc(1_000_000)
  const sinceMs = ground.nowMs
  const send = async () => {
    for (let i = 0; i < 16; i++) await ground.append('a', 0, value)
  }
  await ground.finish(Promise.all(indexes(5).map(send)))
  return `${(80_000 / (ground.nowMs - sinceMs)).toFixed(1)} MB/s with five requests of 1 MB in flight`
}

async function move(): Promise<string> {
  using ground = await DisklessFixture.start()
  await ground.createStored('a', 1)
  const pauses: number[] = []
  for (let i = 0; i < 20; i++) {
    const appends = [ground.append('a', 0, 'in flight')]
    const { topicId, leader } = ground.partition('a') ?? {}
    ground.run
      .machine(leader as NodeId)
      .incarnation?.engine?.node.partitions.roll({ topicId: topicId as TopicId, index: 0 }, 'rotation')
    appends.push(ground.append('a', 0, 'during the move'))
    pauses.push(Math.max(...(await ground.finish(Promise.all(appends)))))
    await ground.run.pass(300)
  }
  pauses.sort((a, b) => a - b)
  return `a record sent as it begins takes ${rounded(pauses[10] as number)} at the median, ${rounded(pauses[19] as number)} at most`
}

/** Measures the takeover after two of five nodes hang without closing their connections. */
async function takeover(): Promise<string> {
  using ground = await DisklessFixture.start({ sharedMs: 2000 })
  const { run } = ground
  for (let i = 0; i < 2; i++) await run.add()
  await run.until(() => run.engines.every(engine => engine.quorum().voters.length === 5), 30_000)
  await ground.createStored('a', 2500)
  const hung = run.engines
    .filter(({ node }) => !node.isLeader)
    .slice(0, 2)
    .map(({ nodeId }) => nodeId)
  const theirs = indexes(2500).filter(index => hung.includes(ground.partition('a', index)?.leader as NodeId))
  const appendAll = () => ground.finish(Promise.all(theirs.map(index => ground.append('a', index, 'record'))))
  await appendAll()
  await run.pass(4000)
  await appendAll()
  const sinceMs = ground.nowMs
  for (const nodeId of hung)
    run.hang(
      nodeId,
      run.nodeIds.filter(other => other !== nodeId),
      60_000,
    )
  for (const nodeId of hung) run.kill(nodeId)
  await appendAll()
  return `${theirs.length} partitions of two nodes acknowledge again after ${rounded(ground.nowMs - sinceMs)}`
}

/** All sizes are a 256th of production's, so 8 MiB stand for 2 GiB. */
async function requestsPerGb(): Promise<string> {
  const sizes = { journalObjectBytes: 32 << 10, sharedBytes: 512 << 10, objectBytes: 256 << 10, cacheBytes: 32 << 20 }
  using ground = await DisklessFixture.start(sizes)
  await ground.createStored('a', 1, { 'tidelog.segment.records': '256' })
  ground.requests.length = 0
  const value = Buffer.alloc(4096 - 72)
  const send = async () => {
    for (let i = 0; i < 64; i++) await ground.append('a', 0, value)
  }
  await ground.finish(Promise.all(indexes(32).map(send)), 120_000)
  await ground.run.pass(5000)
  const log = ground.count('put', '/l/') + ground.count('put', '/m/') + ground.count('list')
  const dollars = (dollarsOf(ground) - log * 5e-6) / (2 ** 31 / 1e9)
  return `${dollars.toFixed(5)} dollars a GB without the metadata log; puts: ${['j', 'b', 'p'].map(kind => `${ground.count('put', `/${kind}/`)} ${kind}`).join(', ')}`
}

async function thinPartitions(): Promise<string> {
  const told: string[] = []
  for (const partitions of [3, 1500]) {
    using ground = await DisklessFixture.start({ sharedMs: 5000 })
    await ground.createStored('a', partitions)
    ground.requests.length = 0
    for (let i = 0; i < 3000; i++) {
      void ground.append('a', i % partitions, 'record')
      if (i % 10 === 9) await ground.run.pass(40)
    }
    told.push(
      `${partitions} partitions: ${ground.count('put', '/j/')} numbered, ${ground.count('put', '/b/')} shared and ${ground.count('put', '/p/')} other puts`,
    )
  }
  return `3,000 records in 12 s to ${told.join('; ')}`
}

const figures = { acknowledgement, oneProducer, move, requestsPerGb, thinPartitions, takeover }
for (const [name, figure] of Object.entries(figures)) {
  if (name.includes(process.argv[2] ?? '')) console.log(`${name}: ${await figure()}`)
}
