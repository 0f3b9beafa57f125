/** `schema infer`: prints a JSON Schema that a sample of a topic's values fits. */
import { exitCodes } from '../../base/errors.ts'
import { withCluster } from '../client/connection.ts'
import { readPartitions } from '../consume/partition-reader.ts'
import { attempt, CliError, interruptedExitCode } from '../terminal/failure.ts'
import { interrupted } from '../terminal/interrupt.ts'
import type { BrokerFlags } from '../terminal/options.ts'
import { counted, note, write } from '../terminal/output.ts'
import { JsonSample } from './json-sample.ts'

export async function inferSchema(name: string, { brokers, count }: BrokerFlags & { count: number }): Promise<void> {
  const sample = new JsonSample()
  const signal = interrupted()
  let others = 0
  await withCluster(brokers, async cluster => {
    const topic = await cluster.topic(name)
    await attempt(`read ${name}`, async () => {
      const filled = [...(await cluster.ranges(topic, true)).values()].filter(({ start, end }) => end > start)
      // At least the last record of a transaction, whose marker has an offset too.
      const from = { at: 'last', count: Math.ceil(count / Math.max(filled.length, 1)) + 1 } as const
      await readPartitions(cluster, topic, {
        from,
        follow: false,
        isCommitted: true,
        signal,
        async print(records) {
          for (const { value } of records) if (value !== null && !sample.add(value.toString())) others++
          return { count: records.length, goesOn: true }
        },
      })
    })
  })
  if (signal.aborted) throw new CliError(interruptedExitCode, 'interrupted before the end')
  if (sample.count === 0)
    throw new CliError(exitCodes.runtime, `none of the newest values of ${name} is plain JSON; --count reads more`)
  await write(Buffer.from(`${JSON.stringify(sample.schema(), null, 2)}\n`))
  const skipped = others === 0 ? '' : `, without ${others} that are not plain JSON`
  note(`from ${counted(sample.count, 'value')}${skipped}. Change 'integer' to 'number' wherever a fraction may come`)
}
