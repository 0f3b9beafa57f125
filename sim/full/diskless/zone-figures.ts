/**
 * Prints the bytes that cross zones, in simulated time: `node sim/full/diskless/zone-figures.ts [SECONDS]`. Six nodes in three zones have production's
 * thresholds and a store as slow as S3. Every zone produces to all partitions and consumes all of them. Exits with 1 at 2 % or more.
 */

import { disklessTopic } from '../relay/traffic.ts'
import { withRelayTraffic } from '../scenarios/zones.ts'
import { DisklessFixture } from './fixture.ts'

const seconds = Number(process.argv[2] ?? 10)
const load = { topics: { [disklessTopic]: 12 }, batchBytes: [192 << 10], pauseMs: 220, rackZone: null }

using ground = await DisklessFixture.start({}, 32 << 20, { hasZones: true, roles: () => Array(6).fill('both') })
const { run } = ground
run.network.onBytes = (from, to, bytes) => {
  if (run.machine(from).rack !== run.machine(to).rack) run.count('zones: bytes across', bytes)
}
await withRelayTraffic(run, load, () => run.pass(seconds * 1000))
const [produced = 0, consumed = 0, across = 0] = ['produced', 'consumed', 'across'].map(what =>
  run.counts.get(`zones: bytes ${what}`),
)
const mb = (bytes: number) => `${(bytes / 1e6).toFixed(1)} MB`
console.log(`produced ${mb(produced)} (${mb(produced / seconds)}/s), consumed ${mb(consumed)}`)
console.log(`between zones ${mb(across)}: ${((100 * across) / produced).toFixed(2)} % of the bytes produced`)
console.log(`relay objects: ${ground.count('put', '/z/')} puts, ${ground.count('get', '/z/')} gets`)
for (const { kind, text } of run.anomalies) console.log(`${kind}: ${text}`)
process.exitCode = run.isBroken || !(across < 0.02 * produced) ? 1 : 0
