/** Schemas and records that are small, but expensive to parse or to decode, at a real process. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { builtPackage } from '../support/built-package.ts'
import { MemoryGroup } from '../support/memory-group.ts'
import { apiAt } from '../support/openapi.ts'
import { avroOf, framed, registryAt } from '../support/registry.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const long = 'n'.repeat(100_000)
const times = <T>(length: number, of: (n: number) => T) => Array.from({ length }, (_, n) => of(n))
const avro = (schema: unknown) => ({ schema: JSON.stringify(schema) })
const proto = (body: string) => ({ schemaType: 'PROTOBUF', schema: `syntax = "proto3"; ${body}` })

/** Each repeats a long name thousands of times. */
const schemas = [
  avro({ type: 'record', name: 'R', namespace: long, fields: times(4000, n => ({ name: `f${n}`, type: 'R' })) }),
  proto(`package ${long.repeat(3)}; message M { ${times(4000, n => `M f${n} = ${n + 1};`).join(' ')} }`),
  {
    schemaType: 'JSON',
    ...avro({ $id: `urn:x:${long.repeat(3)}`, anyOf: times(4000, n => ({ $id: `#a${n}`, not: { $ref: '#' } })) }),
  },
  { schema: '/* '.repeat(170_000) },
]
const records = [
  [avro({ type: 'array', items: { type: 'enum', name: 'E', symbols: [long] } }), `c03e${'00'.repeat(4001)}`],
  [proto(`message M { repeated E e = 1; } enum E { ${long} = 0; }`), `000aa01f${'00'.repeat(4000)}`],
] as const

for (const limitMib of [0, 256]) {
  it(`a schema or record that is too costly to process fails without affecting other requests${limitMib > 0 ? `, in ${limitMib} MiB` : ''}`, async t => {
    await using group = limitMib > 0 ? MemoryGroup.make(limitMib << 20) : null
    if (limitMib > 0 && group === null) return t.skip('this user may not make a memory cgroup')
    await using dir = await tempDir()
    await using broker = await Tidelog.start({ dataDir: dir.path, httpPort: 0, ...(group && { under: group.under }) })
    const registry = registryAt(`http://127.0.0.1:${broker.httpPort}`)
    const api = apiAt(broker.httpPort)
    await api('POST', '/api/v1/topics', { name: 't' })
    const produce = async (value: Buffer) =>
      assert.equal(
        (await api('POST', '/api/v1/topics/t/records', { records: [{ value: { base64: value.toString('base64') } }] }))
          .status,
        200,
      )
    for (const [offset, [schema, hex]] of records.entries()) {
      await produce(framed(await registry.add(`records-${offset}`, schema), hex))
      const { status, text } = await api('GET', `/api/v1/topics/t/partitions/0/records/${offset}`)
      assert.match(`${status} ${text}`, /^200 .*"problem":"[^"]*(?:more|longer) than/)
    }
    for (const [n, schema] of schemas.entries()) {
      const [{ status, json }] = await Promise.all([
        registry.send(`POST /subjects/costly-${n}/versions`, schema),
        registry.add(`plain-${n}`, avroOf(`f${n}`)).then(id => produce(framed(id, '02'))),
      ])
      t.diagnostic(`${status} ${json.message?.slice(0, 200)}`)
      assert.equal(status, 422)
    }
    // Ordinary work is within the limits: a wide schema, and a search through more records than fit into the memory.
    await registry.add('wide', avroOf(...times(2000, n => `field${n}`)))
    const id = await registry.add('text', avro('string'))
    const value = { base64: framed(id, `d00f${'61'.repeat(1000)}`).toString('base64') }
    for (const name of ['lz4', 'snappy', 'zstd', 'gzip']) {
      await api('POST', '/api/v1/topics', { name, configs: { 'compression.type': name } })
      await api('POST', `/api/v1/topics/${name}/records`, { records: [{ value }] })
      assert.match(
        (await api('GET', `/api/v1/topics/${name}/export?search=%22a`)).text,
        /"valueDecoded":.*"AVRO"/,
        name,
      )
    }
    await api('POST', '/api/v1/topics', { name: 'many', configs: { 'compression.type': 'lz4' } })
    for (let left = 200; left > 0; left--)
      await api('POST', '/api/v1/topics/many/records', { records: times(500, () => ({ value })) })
    await api('POST', '/api/v1/topics/many/records', {
      records: [{ value: { base64: framed(id, '0262').toString('base64') } }],
    })
    for (let left = 4; left > 0; left--)
      assert.equal(JSON.parse((await api('GET', '/api/v1/topics/many/export?search=%22b%22')).text).offset, 100_000)
    assert.deepEqual([(await broker.stop()).code, group?.kills ?? 0], [0, 0])
  })
}

it('a broker stays within 256 MiB while large schemas are added and deleted, and in the restart after a kill', async t => {
  await using group = MemoryGroup.make(256 << 20)
  if (group === null) return t.skip('this user may not make a memory cgroup')
  await using dir = await tempDir()
  await using built = await builtPackage()
  const program = join(built.path, 'bin', 'tidelog.cjs')
  const options = { program, dataDir: dir.path, httpPort: 0, under: [...group.under, process.execPath] }
  await using first = await Tidelog.start(options)
  const { add, ok } = registryAt(`http://127.0.0.1:${first.httpPort}`)
  for (let n = 0; n < 400; n++) {
    await add(`s${n}`, avro({ type: 'int', doc: `${n}${long.repeat(5)}` }))
    if (n >= 30) for (const query of ['', '?permanent=true']) await ok(`DELETE /subjects/s${n - 30}${query}`)
  }
  await first.kill()
  await using second = await Tidelog.start(options)
  assert.deepEqual(
    [(await registryAt(`http://127.0.0.1:${second.httpPort}`).ok('GET /subjects')).length, group.kills],
    [30, 0],
  )
})
