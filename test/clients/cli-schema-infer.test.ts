/** What `schema infer` tells its user, and what a table has after the user has followed that advice. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { rowsIn } from '../../src/formats/tables/testing/table.ts'
import { startBroker } from '../../src/index.ts'
import { Cli } from '../support/cli.ts'

test('the registry accepts the corrections that `schema infer` advises, and each field fills one column', async () => {
  await using broker = await startBroker({ tables: true })
  const cli = new Cli(broker.bootstrap)
  const first = '{"price":10,"rate":0.0,"hash":18446744073709551615,"coupon":null,"tags":[],"\\u001b[2J":{}}'
  await broker.createTopic('orders')
  for (const value of [first, first, '"ping"', 'no JSON']) await broker.produce('orders', { value })

  const { code, stdout, stderr } = await cli.run(['schema', 'infer', 'orders'])
  assert.equal(code, 0)
  const said = [
    /^from 3 values, without 1 that are not plain JSON$/,
    /^- A few values of another type.*: \(the value\) \(1 of 3\)$/,
    /^- Always null.* add its type, now or later, as in \["null", "string"\]: coupon$/,
    /^- Left out.* Add each with its type, now or later: tags, "\\u001b\[2J"$/,
    /^- Text, because .* digits: hash$/,
    /^- Taken for integers.* change "integer" to "number" before you register the schema: price$/,
    /^A table with this schema has an error in 1 of 3 rows, such as: the schema allows no string here$/,
    /^Change types before you register the schema/,
  ]
  const lines = stderr.trimEnd().split('\n')
  assert.equal(lines.length, said.length, stderr)
  for (const [at, line] of lines.entries()) assert.match(line, said[at]!)

  const schema = JSON.parse(stdout)
  const register = (properties: object) => {
    Object.assign(schema.properties, properties)
    return cli.text(['schema', 'add', 'orders-value', '-', '--type', 'json'], JSON.stringify(schema))
  }
  await register({ price: { type: 'number' } })
  const configs = ['tidelog.table.value.subject=orders-value', 'tidelog.table=true']
  await cli.text(['topic', 'config', 'orders', ...configs.flatMap(config => ['--add-config', config])])
  await broker.waitForTable('orders')
  await register({ coupon: { type: ['null', 'string'] }, tags: { type: 'array', items: { type: 'integer' } } })
  await broker.produce('orders', { value: '{"price":9.99,"rate":0.15,"hash":7,"coupon":"SPRING","tags":[1]}' })

  const { files } = await broker.waitForTable('orders')
  const rows = (await Promise.all(files.map(path => rowsIn({ bytes: readFileSync(path) })))).flat()
  const { _kafka, _timestamp, _type, ...last } = rows.find(row => row._kafka['offset'] === 4n) ?? assert.fail()
  assert.deepEqual(last, { price: 9.99, rate: 0.15, hash: '7', coupon: 'SPRING', tags: [1n] })
  assert.partialDeepStrictEqual(
    rows.find(row => row._kafka['offset'] === 0n),
    { price: 10, rate: 0, hash: '18446744073709551615' },
  )
})
