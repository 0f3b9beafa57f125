/** Writes orders in Avro to a topic, and queries the topic's table with SQL. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AvroSerializer, SchemaRegistryClient, SerdeType } from '@confluentinc/schemaregistry'
import { DuckDBConnection, listValue } from '@duckdb/node-api'
import { startBroker } from 'tidelog'

const schema = JSON.stringify({
  type: 'record',
  name: 'shop.Order',
  fields: [
    { name: 'customer', type: 'string' },
    { name: 'cents', type: 'int' },
  ],
})

/** Reading the table's Parquet files needs no extension, which DuckDB would have to download. */
const revenueByCustomer = `
  SELECT customer, sum(cents)::INTEGER AS cents
  FROM read_parquet($files, union_by_name = true)
  GROUP BY customer
  ORDER BY cents DESC`

test('the revenue of each customer', async t => {
  const broker = await startBroker({ tables: true, http: true })
  t.after(() => broker.close())
  await broker.createTopic('orders', { partitions: 3, configs: { 'tidelog.table': true } })
  const registry = new SchemaRegistryClient({ baseURLs: [broker.schemaRegistry] })
  const useSchemaId = await registry.register('orders-value', { schema })
  const serializer = new AvroSerializer(registry, SerdeType.VALUE, { useSchemaId })
  for (const order of [
    { customer: 'ada', cents: 1200 },
    { customer: 'bob', cents: 500 },
    { customer: 'ada', cents: 300 },
  ])
    await broker.produce('orders', { key: order.customer, value: await serializer.serialize('orders', order) })

  const { files } = await broker.waitForTable('orders')
  const database = await DuckDBConnection.create()
  t.after(() => database.closeSync())
  const result = await database.runAndReadAll(revenueByCustomer, { files: listValue(files) })
  assert.deepEqual(result.getRowObjects(), [
    { customer: 'ada', cents: 1500 },
    { customer: 'bob', cents: 500 },
  ])
})
