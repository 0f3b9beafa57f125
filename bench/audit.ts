/**
 * A flood of denials at a broker with the audit topic: the lines that it logs, the sum of their counts, and its memory.
 *
 *     node bench/audit.ts [--names 100000] [--rounds 5]
 *
 * Each round asks for that many new topic names. The cost of the audit topic under an ordinary load is measured by
 * `load.ts java --set tidelog.audit.topic.enable=true --against DIR`.
 */
import { parseArgs } from 'node:util'
import { apis } from '../src/wire/api-keys.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { printMachine } from './machine.ts'

const { values } = parseArgs({
  options: { names: { type: 'string', default: '100000' }, rounds: { type: 'string', default: '5' } },
})
const namesPerRequest = 100
const set = {
  'tidelog.audit.topic.enable': 'true',
  'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
}
// The heap is small, so that resident memory shows live data and not uncollected garbage.
const env = { NODE_OPTIONS: '--max-old-space-size=48 --max-semi-space-size=4' }

printMachine()
await using dir = await tempDir()
await using tidelog = await Tidelog.start({ dataDir: dir.path, set, env })
await using client = await KafkaClient.connect(tidelog.port)
const denials = () => tidelog.logged('info').filter(line => line.includes('"access denied"'))
const report = (what: string) => console.log(`${what}: ${denials().length} lines, ${tidelog.residentBytes >> 20} MiB`)
report('at the start')
let asked = 0
for (let round = 1; round <= Number(values.rounds); round++) {
  while (asked < round * Number(values.names)) {
    const topics = Array.from({ length: namesPerRequest }, () => ({ name: `topic-${asked++}` }))
    await client.call(apis.metadata, 9, { topics })
  }
  report(`after ${asked} names`)
}
await tidelog.stop()
const counted = denials().reduce((sum, line) => sum + JSON.parse(line).count, 0)
console.log(`after the stop: ${denials().length} lines, which count ${counted} denials`)
