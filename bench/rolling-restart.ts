/**
 * What JavaScript producers lose or double in graceful restarts of three nodes that each have their own address.
 *
 *     node bench/rolling-restart.ts [--release DIR] [--restarts N] [--pause MS]
 *
 * Each producer sends 60 records to twelve partitions in one call, and waits `--pause` between calls. With `--release`
 * the tidelog in that directory is measured too.
 */
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import {
  type ClientName,
  createTopic,
  lineOf,
  Producers,
  smallInternalTopics,
  waitMsMax,
} from '../test/support/js-producers.ts'
import { Machines } from '../test/support/machines.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { program } from '../test/support/tidelog.ts'
import { printMachine } from './machine.ts'

const names: ClientName[] = ['kafkajs', 'kafkajs without keys', '@platformatic/kafka']

const { values } = parseArgs({
  options: {
    release: { type: 'string' },
    restarts: { type: 'string', default: '30' },
    pause: { type: 'string', default: '20' },
  },
})

printMachine()
await measure('this checkout', program)
if (values.release !== undefined) await measure('the release', join(values.release, 'bin', 'tidelog'))

async function measure(title: string, program: string): Promise<void> {
  await using dir = await tempDir()
  await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false, set: smallInternalTopics })
  for (const node of cluster.nodes) node.options = { ...node.options, program }
  await cluster.startAll()
  await createTopic(cluster)
  await using producers = await Producers.start(cluster.address, { names, pauseMs: Number(values.pause) })
  for (let restart = 0; restart < Number(values.restarts); restart++) {
    await cluster.node((restart % 3) + 1).restart()
    await cluster.whole(waitMsMax)
    await producers.progress()
  }
  console.log(`\n${title}, ${values.restarts} restarts`)
  for (const [name, outcome] of await producers.outcomes(cluster.node(1).port)) console.log(lineOf(name, outcome))
}
