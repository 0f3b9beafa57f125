/**
 * Whether memory, descriptors, threads and disk use of three real nodes level off in an hour of churn.
 *
 *     node bench/soak.ts [--minutes N]
 *
 * The simulated year cannot see native memory, descriptors or timers. The nodes use TLS and an S3 server (versitygw). Their caches
 * are small and everything expires within minutes, so the large buffers reach their bounds in the first third. Exits with 1 if
 * something grows from the second third to the last, a client's call fails, an acknowledged record or job is missing, the table or
 * the audit topic is incomplete, or a node misses its erasure deadline. Linux.
 *
 * Run it on a quiet machine: a node that takes over another's work, such as the table, loads more code. Even then the heaps rise by
 * a few MiB; docs/internals/memory.md names the causes and their bounds.
 */
import assert from 'node:assert/strict'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { TestAuthority, tlsFlags } from '../test/support/certificates.ts'
import { Machines } from '../test/support/machines.ts'
import { S3Server, s3Environment } from '../test/support/s3-server.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { printMachine } from './machine.ts'
import { eraseWithinMs, openChurn, retentionMs } from './soak/churn.ts'
import { levelsOf, type Sample, sample, sampleHeaps } from './soak/levels.ts'
import { insideEnv, Looks } from './table/look-inside.ts'

const { values } = parseArgs({ options: { minutes: { type: 'string', default: '60' } } })
const durationMs = Number(values.minutes) * 60_000
assert.ok(durationMs >= retentionMs, `--minutes is at least ${retentionMs / 60_000}`)
process.env['KAFKAJS_NO_PARTITIONER_WARNING'] = '1'
printMachine()

await using dir = await tempDir()
const storeDir = join(dir.path, 's3')
await using s3 = await S3Server.start(storeDir)
const authority = await TestAuthority.make(dir.path)
await using cluster = await Machines.start({
  dir: dir.path,
  canBeCut: false,
  flags: [...tlsFlags(await authority.files('node'), authority), '--store', s3.storeUrl()],
  env: { ...s3Environment, ...insideEnv },
  set: {
    'log.retention.ms': retentionMs,
    'log.roll.ms': 20_000,
    'log.retention.check.interval.ms': 5000,
    'log.segment.delete.delay.ms': 5000,
    'offsets.retention.minutes': 1,
    'offsets.retention.check.interval.ms': 10_000,
    'offsets.topic.num.partitions': 3,
    'transaction.state.log.num.partitions': 3,
    'transactional.id.expiration.ms': 60_000,
    'producer.id.expiration.ms': 60_000,
    'remote.log.manager.task.interval.ms': 5000,
    'tidelog.audit.topic.enable': 'true',
    'tidelog.erase.within.ms': eraseWithinMs,
    'tidelog.journal.bytes': 32 << 20,
    'tidelog.log.cache.bytes': 16 << 20,
    'tidelog.block.cache.bytes': 16 << 20,
  },
})

const samples: Sample[] = []
const heaps: Sample[] = []
const looks = cluster.nodes.map(node => new Looks(node.process))
const failures: string[] = []
/** Ends the pauses too, because unread records would expire during a long one. */
const ending = new AbortController()
const { signal } = ending

async function repeat(name: string, everyMs: number, step: (round: number) => Promise<unknown>): Promise<void> {
  let round = 0
  while (!signal.aborted) {
    const done = step(round++).catch(error => {
      failures.push(`${name}, round ${round}: ${error}`)
      console.error(new Date().toISOString(), failures.at(-1))
      if (failures.length >= 100) ending.abort()
    })
    await Promise.all([done, sleep(everyMs, null, { signal }).catch(() => {})])
  }
  console.log(`${name}: ${round} rounds`)
}

await using churn = await openChurn(cluster, authority.certificate)
setTimeout(() => ending.abort(), durationMs).unref()
await Promise.all([
  ...Object.entries(churn.steps).map(([name, [everyMs, step]]) => repeat(name, everyMs, step)),
  repeat('samples', 5000, async () => samples.push(await sample(cluster, join(storeDir, 'data')))),
  repeat('heaps', durationMs / 9 + 10, async () => {
    heaps.push(await sampleHeaps(looks))
    console.log(JSON.stringify({ ...samples.at(-1), ...heaps.at(-1) }))
  }),
])
const levels = { ...levelsOf(samples), ...levelsOf(heaps) }
console.table(levels)
for (const [name, { grows }] of Object.entries(levels)) if (grows) failures.push(`${name} grows`)
await churn.finish().then(console.log, error => failures.push(String(error)))
for (const { nodeId, said } of cluster.nodes)
  for (const line of said.match(/^.*"level":"(?:warn|error|fatal)".*$/gm)?.slice(-20) ?? []) console.log(nodeId, line)
if (failures.length > 0) {
  const folder = join(tmpdir(), `tidelog-soak-${Date.now()}`)
  await cluster.saveFacts(folder)
  console.log(`the nodes' logs: ${folder}`)
}
assert.deepEqual(failures, [])
