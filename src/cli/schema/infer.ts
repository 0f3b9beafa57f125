/** `schema infer`: prints a JSON Schema that gives a table columns for a sample of a topic's values. */
import { exitCodes } from '../../base/errors.ts'
import { printable } from '../../base/printable.ts'
import { limits } from '../../formats/tables/decoders/shapes.ts'
import { withCluster } from '../client/connection.ts'
import { readPartitions } from '../consume/partition-reader.ts'
import { attempt, CliError, interruptedExitCode } from '../terminal/failure.ts'
import { interrupted } from '../terminal/interrupt.ts'
import type { BrokerFlags } from '../terminal/options.ts'
import { counted, note, write } from '../terminal/output.ts'
import { infer } from './inference.ts'
import { JsonSample } from './json-sample.ts'
import type { Reason } from './sample-schema.ts'

const explanations: Readonly<Record<Reason, string>> = {
  nothing: 'No values for any column. Do not register this schema; --count reads more',
  stray: 'A few values of another type, which are null with an error in their rows',
  wide: 'Left out as the rarest fields, because a table cannot have them all',
  ids: 'Left out, because the names seem to be ids or are too many',
  name: `Left out, because the name has more than ${limits.nameLength} characters`,
  null: 'Always null, so no column. A value is an error until you add its type, now or later, as in ["null", "string"]',
  empty: 'Left out, because always empty or null. Add each with its type, now or later',
  digits: 'Text, because neither a long nor a double holds all digits',
  deep: `JSON text, because a table has only ${limits.depth} levels`,
  long: `JSON text, because a row has at most ${limits.recordValues} typed values`,
  text: 'JSON text, because the values have no common type',
  mixed: 'Several types, so a struct with a field for each type',
  map: 'Taken for a map, because the names seem to be data',
  notTime: 'Text, because some values are no times',
  localTime:
    'Text, because the times have no offset. For timestamps, set tidelog.table.time.zone and add "format": "date-time"',
  whole: 'Taken for integers. Where a fraction may come, change "integer" to "number" before you register the schema',
}

export async function inferSchema(name: string, { brokers, count }: BrokerFlags & { count: number }): Promise<void> {
  const sample = new JsonSample()
  const signal = interrupted()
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
        isSample: true,
        signal,
        async print(records) {
          for (const { value } of records) if (value !== null) sample.add(value)
          return { count: records.length, goesOn: true }
        },
      })
    })
  })
  if (signal.aborted) throw new CliError(interruptedExitCode, 'interrupted before the end')
  const tooLarge = `${sample.tooLarge} of more than ${limits.recordBytes >> 20} MiB, which a table does not decode`
  if (sample.count === 0) {
    const why = sample.tooLarge === 0 ? '' : `, except perhaps ${tooLarge}`
    throw new CliError(
      exitCodes.runtime,
      `none of the newest values of ${name} is plain JSON${why}; --count reads more`,
    )
  }
  const { text, findings, errorRows, lastError } = infer(sample)
  await write(Buffer.from(`${printable(text)}\n`))
  const skipped = [sample.notJson > 0 && `${sample.notJson} that are not plain JSON`, sample.tooLarge > 0 && tooLarge]
  const without = skipped.filter(Boolean).join(' and ')
  note(`from ${counted(sample.count, 'value')}${without && `, without ${without}`}`)
  for (const [reason, explanation] of Object.entries(explanations)) {
    const found = findings.filter(each => each.reason === reason)
    const fields = found.map(({ field, share }) => (share ? `${field} (${share})` : field))
    if (fields.length > 0) note(printable(`- ${explanation}: ${fields.join(', ')}`))
  }
  const outcome =
    lastError === null ? '' : `, such as: ${printable(lastError.replace(/^schema 1: /, '').replace(/\p{Cc}/gu, '·'))}`
  note(`A table with this schema has an error in ${errorRows} of ${counted(sample.kept.length, 'row')}${outcome}`)
  note(
    'Change types before you register the schema. Once a field has a column, another type goes to a second column, ' +
      'such as price_2, and the first is null from then on',
  )
}
