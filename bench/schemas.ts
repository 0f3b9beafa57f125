/**
 * What the schema registry costs a node: modules while it is unused, memory for 10,000 schemas of 1 KB, and metadata commands for
 * known schemas.
 *
 *     node bench/schemas.ts [--schemas 10000]
 *
 * Memory is the growth of the heap and of buffers after a full collection, in a broker with a data directory.
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { registerHooks } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { forEachConcurrently } from '../src/base/concurrently.ts'

const count = Number(parseArgs({ options: { schemas: { type: 'string', default: '10000' } } }).values.schemas)
const loaded = new Set<string>()
registerHooks({
  load(url, context, next) {
    if (
      /avsc|protobufjs|ajv|formats\/schemas|services\/registry\/(?!handler|messages|summary)|compute\/schema-/.test(url)
    )
      loaded.add(url)
    return next(url, context)
  },
})
setFlagsFromString('--expose-gc')
function usedMb(): { heap: number; buffers: number } {
  runInNewContext('gc(); gc()')
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return { heap: heapUsed / 1e6, buffers: arrayBuffers / 1e6 }
}

const { startBroker } = await import('../src/index.ts')
const dir = await mkdtemp(join(tmpdir(), 'tidelog-bench-'))
const broker = await startBroker({ http: true, storage: { dir } })
try {
  await broker.createTopic('orders')
  await broker.produce('orders', [{ value: 'plain' }])
  console.log(`modules of the registry's service and parsers while it is unused: ${loaded.size}`)
  const register = async (n: number) => {
    const fields = Array.from({ length: 28 }, (_, field) => ({ name: `field${field}`, type: 'string' }))
    const body = JSON.stringify({ schema: JSON.stringify({ type: 'record', name: `Order${n}`, fields }) })
    const headers = { 'content-type': 'application/json' }
    const response = await fetch(`${broker.schemaRegistry}/subjects/s${n}-value/versions`, {
      method: 'POST',
      headers,
      body,
    })
    const text = await response.text()
    if (!response.ok) throw new Error(text)
  }
  await register(count)
  const before = usedMb()
  for (const kind of ['new', 'known']) {
    const { applied } = broker.engine.node.metadata
    const beganMs = performance.now()
    await forEachConcurrently(8, [...Array(count).keys()], register)
    const perSecond = Math.round((1000 * count) / (performance.now() - beganMs))
    console.log(
      `${count} ${kind} schemas: ${broker.engine.node.metadata.applied - applied} metadata commands, ${perSecond} a second`,
    )
  }
  const { heap, buffers } = usedMb()
  console.log(
    `memory: ${(heap - before.heap).toFixed(1)} MB of heap, ${(buffers - before.buffers).toFixed(1)} MB of buffers`,
  )
} finally {
  await broker.close()
  await rm(dir, { recursive: true })
}
