// A program of `tidelog/kafka`, which gets `connect` from its entry file. It never closes the client, and must end by itself.
'use strict'

// An ES module that esbuild has bundled has no `require`.
const assert = process.getBuiltinModule('node:assert/strict')
const { readFileSync } = process.getBuiltinModule('node:fs')

const codecs = ['gzip', 'snappy', 'lz4', 'zstd']

module.exports = async connect => {
  const { address, login, name, text } = JSON.parse(readFileSync(process.env.TOUR, 'utf8'))
  const kafka = connect(address, { ...login, onError: error => console.log('error:', error) })
  const topics = codecs.map(codec => kafka.topic(`${name}.${codec}`, { codec: 'string', compression: codec }))
  for (const topic of topics) {
    const values = []
    for await (const { value } of topic.read()) values.push(value)
    assert.deepEqual(values, [text])
    assert.deepEqual(await topic.produce({ value: `${name} ${text}` }), { partition: 0, offset: 1 })
  }
  let handled = 0
  const consumer = kafka.consume(
    topics,
    ({ value }) => {
      assert.ok(value.endsWith(text))
      if (++handled === 2 * topics.length) void consumer.stop()
    },
    { group: name },
  )
  await consumer.done
  console.log(`handled ${handled}`)
}
