/** The schema registry's REST API, on embedded brokers. The formats have their own tests. */

import assert from 'node:assert/strict'
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { sizeNotes } from '../src/engine/health/metadata-size.ts'
import { startBroker } from '../src/index.ts'
import type { PageRecord } from '../src/services/gateway/browse/types.ts'
import { restOperations } from '../src/services/registry/operations.ts'
import { startCluster } from '../src/testing.ts'
import { addTenant, portOf } from './console/groups.ts'
import { apiAt, basic } from './support/openapi.ts'
import { avroOf, framed, longMax, referring, registryAt, served } from './support/registry.ts'
import { tempDir } from './support/temp-dir.ts'

async function started(options: Parameters<typeof startBroker>[0] = {}) {
  const broker = await startBroker({ http: true, ...options })
  const as = (user: string) => registryAt(broker.schemaRegistry, basic(user, 'secret'))
  return { broker, as, ...registryAt(broker.schemaRegistry), [Symbol.asyncDispose]: () => broker.close() }
}

const proto = { schemaType: 'PROTOBUF', schema: 'syntax = "proto3";\nmessage Order { uint64 id = 1; }\n' }
const padded = (bytes: number, mark = 0) => ({
  schema: JSON.stringify({ type: 'long', doc: String(mark).padEnd(bytes - 30, 'x') }),
})

describe('the schema registry', () => {
  it('gives equal schemas one id, and writes no metadata when a known schema is registered again', async () => {
    await using r = await started({ console: 'off' })
    const { metadata } = r.broker.engine.node
    assert.deepEqual(await r.ok('GET /subjects'), [])
    assert.equal(await r.add('shop/orders %', avroOf('a')), 1)
    const { applied } = metadata
    const saved = {
      schema: `\ufeff// An order\r\n${avroOf('a').schema.replaceAll(',', ',\r\n  ')}`,
      ruleSet: {},
      metadata: null,
    }
    assert.deepEqual([await r.add('shop/orders %', saved), metadata.applied], [1, applied])
    assert.deepEqual([await r.add('b', saved), await r.add('b', avroOf('a', 'b?'))], [1, 2])
    assert.deepEqual(await r.ok('GET /schemas/ids/1?subject=b'), served(avroOf('a')))
    assert.deepEqual(await r.ok('GET /schemas/ids/1/subjects'), ['b', 'shop/orders %'])
    assert.deepEqual(await r.ok('GET /schemas/ids/2/versions'), [{ subject: 'b', version: 2 }])
    assert.deepEqual(await r.ok('GET /subjects/shop%2Forders%20%25/versions/'), [1])
    assert.deepEqual(await r.ok('GET //subjects?offset=1&limit=1'), ['shop/orders %'])
    const latest = { subject: 'b', version: 2, id: 2, ...served(avroOf('a', 'b?')) }
    for (const version of ['latest', -1, 2]) assert.deepEqual(await r.ok(`GET /subjects/b/versions/${version}`), latest)
    assert.deepEqual(await r.ok('POST /subjects/b', avroOf('a', 'b?')), latest)
    assert.deepEqual(await r.ok('GET /schemas?latestOnly=True&subjectPrefix=b'), [latest])
    assert.deepEqual(await r.ok('GET /subjects/b/versions/2/schema'), JSON.parse(latest.schema))
    await r.refuses(40403, 'POST /subjects/b', avroOf('c'))
    await r.refuses(40403, 'GET /schemas/ids/3')
    await r.refuses(40401, 'GET /subjects/c/versions/latest')
    await r.refuses(40402, 'GET /subjects/b/versions/3/referencedby')
    await r.refuses(42202, 'GET /subjects/b/versions/0')
    await r.refuses(404, 'GET /associations/resources/-/b')
  })

  it('checks compatibility at each of the seven levels, and names the incompatible field', async () => {
    await using r = await started()
    await r.refuses(40408, 'GET /config/s')
    assert.deepEqual(await r.ok('GET /config/s?defaultToGlobal=true'), { compatibilityLevel: 'BACKWARD' })
    await r.add('s', avroOf('old', 'kept'))
    await r.add('s', avroOf('old?', 'kept', 'late?'))
    assert.match(
      await r.refuses(409, 'POST /subjects/s/versions', avroOf('fresh')),
      /BACKWARD.*version 2.*fresh.*default/,
    )
    assert.match(await r.refuses(409, 'POST /subjects/s/versions', proto), /type AVRO/)
    const candidates = [avroOf('old', 'kept', 'fresh'), avroOf('old', 'kept', 'late'), avroOf('old'), avroOf('kept')]
    const expected = {
      BACKWARD: '0111',
      BACKWARD_TRANSITIVE: '0011',
      FORWARD: '1101',
      FORWARD_TRANSITIVE: '1100',
      FULL: '0101',
      FULL_TRANSITIVE: '0000',
      NONE: '1111',
    }
    for (const [compatibility, verdicts] of Object.entries(expected)) {
      assert.deepEqual(await r.ok('PUT /config/', { compatibility }), { compatibility })
      const found = await Promise.all(candidates.map(one => r.ok('POST /compatibility/subjects/s/versions', one)))
      assert.equal(found.map(one => Number(one.is_compatible)).join(''), verdicts, compatibility)
    }
    await r.ok('PUT /config/s', { compatibility: 'backward' })
    assert.match(
      (await r.ok('POST /compatibility/subjects/s/versions/1?verbose=true', candidates[1])).messages[0],
      /late/,
    )
    assert.deepEqual(await r.ok('POST /compatibility/subjects/new/versions/latest', proto), { is_compatible: true })
    assert.deepEqual(await r.ok('DELETE /config/s'), { compatibilityLevel: 'BACKWARD' })
    await r.add('s', proto)
  })

  it('refuses an Avro schema that gives stored numbers another scale or unit, at every level but NONE', async () => {
    await using r = await started()
    const decimal = (precision: number, scale?: number) => ({ type: 'bytes', logicalType: 'decimal', precision, scale })
    const time = (logicalType: string, type = 'long') => ({ type, logicalType })
    const debezium = (name: string) => ({ type: 'long', 'connect.name': `io.debezium.time.${name}` })
    const order = (type: unknown) => ({
      schema: JSON.stringify({ type: 'record', name: 'Order', fields: [{ name: 'value', type }] }),
    })
    const refused = [
      [decimal(9, 2), decimal(9, 4), /Order.value: the reader's decimal has scale \d, and the writer's \d/],
      [decimal(9), decimal(9, 2), /scale/],
      [['null', decimal(9, 2)], ['null', decimal(9, 4)], /scale/],
      [time('timestamp-millis'), time('timestamp-micros'), /Order.value: .*timestamp-m.* has another unit than/],
      [[time('timestamp-millis'), 'double'], [time('timestamp-nanos'), 'double'], /unit/],
      [debezium('Timestamp'), debezium('MicroTimestamp'), /unit/],
    ] as const
    const accepted = [
      [decimal(9, 2), decimal(12, 2)],
      [decimal(9), decimal(12, 0)],
      ['long', time('timestamp-millis')],
      [debezium('Timestamp'), time('timestamp-millis')],
    ]
    for (const compatibility of ['BACKWARD', 'FORWARD', 'FULL_TRANSITIVE']) {
      await r.ok('PUT /config', { compatibility })
      for (const [at, [before, after, reason]] of refused.entries()) {
        await r.add(`refused${at}`, order(before))
        assert.match(await r.refuses(409, `POST /subjects/refused${at}/versions`, order(after)), reason)
      }
      for (const [at, types] of accepted.entries())
        for (const type of types) await r.add(`${compatibility}${at}`, order(type))
    }
    await r.ok('PUT /config', { compatibility: 'BACKWARD_TRANSITIVE' })
    await r.add('days', order(time('date', 'int')))
    assert.match(await r.refuses(409, 'POST /subjects/days/versions', order(time('timestamp-millis'))), /unit/)
    assert.match(await r.refuses(409, 'POST /subjects/refused0/versions', order(decimal(4, 2))), /4 digits/)

    await r.ok('PUT /config/refused0', { compatibility: 'NONE' })
    await r.add('refused0', order(decimal(9, 4)))
    await r.ok('DELETE /config/refused0')
    // Neither a stored version nor a successor of the latest one is refused for an earlier change.
    for (const type of [decimal(9, 2), decimal(12, 4)]) await r.add('refused0', order(type))
    assert.deepEqual(await r.ok('GET /subjects/refused0/versions'), [1, 2, 3])
  })

  it('serves a Protobuf schema as text or as a serialized descriptor, whichever form was registered', async () => {
    await using r = await started()
    const serialized = await r.ok(`GET /schemas/ids/${await r.add('text', proto)}?format=serialized`)
    assert.match(serialized.schema, /^[\w+/=]+$/)
    assert.equal(await r.add('text', serialized), 1)
    await r.broker.reset()
    assert.equal(await r.add('binary', serialized), 2, 'clients remember id 1 across the reset')
    assert.match((await r.ok('GET /schemas/ids/2')).schema, /uint64 id = 1;/)
  })

  it('deletes softly and then permanently, keeps referenced schemas, and reuses no id', async () => {
    await using r = await started()
    await r.add('part', avroOf('a'))
    await r.add('whole', referring('part', -1))
    assert.deepEqual(await r.ok('GET /subjects/part/versions/1/referencedby'), [2])
    await r.refuses(42206, 'DELETE /subjects/part/versions/latest')
    await r.refuses(40405, 'DELETE /subjects/whole?permanent=true')
    await r.refuses(40407, 'DELETE /subjects/whole/versions/1?permanent=true')
    assert.deepEqual([await r.ok('DELETE /subjects/whole'), await r.ok('DELETE /subjects/part/versions/1')], [[1], 1])
    await r.refuses(40404, 'DELETE /subjects/whole')
    await r.refuses(40406, 'DELETE /subjects/part/versions/1')
    assert.deepEqual([await r.ok('GET /subjects'), await r.ok('GET /subjects?deleted=true')], [[], ['part', 'whole']])
    assert.equal(await r.add('part', avroOf('a')), 1)
    assert.deepEqual(await r.ok('GET /subjects/part/versions?deleted=true'), [1, 2])
    assert.deepEqual(await r.ok('GET /schemas/ids/2'), {
      ...referring('part'),
      guid: '88d5997f-0cfc-a4d3-8f6f-c6b0d8ac3ec3',
    })
    await r.refuses(42206, 'DELETE /subjects/part/versions/1?permanent=true')
    await r.ok('DELETE /subjects/whole?permanent=true')
    await r.ok('DELETE /subjects/part/versions/1?permanent=true')
    await r.refuses(40403, 'GET /schemas/ids/2')
    assert.deepEqual([await r.ok('GET /schemas/ids/1'), await r.add('whole', avroOf('b'))], [served(avroOf('a')), 3])
  })

  it('accepts an explicit schema id only in IMPORT mode, and never gives one id to two schemas', async () => {
    await using r = await started()
    const given = (id: number, version: number, name: string) => ({ ...avroOf(name), id, version })
    await r.add('own', avroOf('own'))
    await r.refuses(42205, 'POST /subjects/s/versions', given(70, 3, 'a'))
    await r.refuses(42205, 'PUT /mode', { mode: 'IMPORT' })
    await r.ok('PUT /mode/s', { mode: 'IMPORT' })
    for (const one of [given(70, 3, 'a'), given(70, 3, 'a'), given(60, 1, 'b')])
      assert.equal(await r.add('s', one), one.id)
    for (const path of ['', '?permanent=true']) await r.ok(`DELETE /subjects/own${path}`)
    for (const one of [given(70, 3, 'c'), given(70, 4, 'c'), given(71, 3, 'a'), given(1, 4, 'c'), avroOf('c')])
      await r.refuses(42205, 'POST /subjects/s/versions', one)
    assert.deepEqual(await r.ok('GET /subjects/s/versions'), [1, 3])
    const next = await r.add('next', avroOf('c'))
    assert.ok(next > 1_000_070, 'the registry that issued id 70 has issued id 71 too')
    await r.add('s', given(2 ** 31 - 1, 9, 'last'))
    assert.ok((await r.add('wrapped', avroOf('d'))) < 2 ** 26)
    await r.ok('PUT /mode', { mode: 'READONLY' })
    assert.equal(await r.add('next', avroOf('c')), next)
    await r.refuses(42205, 'POST /subjects/next/versions', avroOf('c?'))
    await r.refuses(42205, 'DELETE /subjects/next')
    await r.refuses(42205, 'PUT /config/next', { compatibility: 'NONE' })
  })

  it('refuses invalid or oversized input with the reason, and warns before its storage is full', async () => {
    await using r = await started({ configs: { 'tidelog.schemas.bytes': 16 << 20 } })
    const refusal = (code: number, body: unknown, subject = 's') =>
      r.refuses(code, `POST /subjects/${subject}/versions`, body)
    assert.match(await refusal(42201, { schema: '{"type":"lung"}' }), /lung/)
    assert.match(await refusal(42201, { schema: { type: 'long' } }), /JSON string/)
    assert.match(await refusal(42201, { ...avroOf(), schemaType: 'XML' }), /AVRO, JSON, PROTOBUF/)
    assert.match(await refusal(42201, referring('none')), /version 1 of none/)
    assert.match(
      await refusal(42201, { schema: `${'{"type":"array","items":'.repeat(5000)}"int"${'}'.repeat(5000)}` }),
      /100/,
    )
    assert.match(await refusal(422, { ...avroOf(), ruleSet: { domainRules: [{ name: 'encrypt' }] } }), /ruleSet/)
    assert.match(await refusal(42209, padded(513 * 1024)), /512 KiB/)
    assert.match(await refusal(42208, avroOf(), 'x'.repeat(256)), /255/)
    assert.match(await refusal(42208, avroOf(), ':.staging:s'), /Contexts/)
    await refusal(422, null)
    await r.refuses(42203, 'PUT /config', { compatibility: 'SIDEWAYS' })
    await r.refuses(42204, 'PUT /mode', {})
    const link = (n: number) => ({
      schema: JSON.stringify({ type: 'fixed', name: `F${n}`, size: 1 }),
      references: n === 0 ? [] : [{ name: `F${n - 1}`, subject: `f${n - 1}`, version: 1 }],
    })
    for (let n = 0; n <= 100; n++) await r.add(`f${n}`, link(n))
    assert.match(await refusal(42201, link(101)), /100 references/)
    for (let n = 1; n < 32; n++) {
      await r.add(`large-${n}`, padded(512 * 1024, n))
      assert.deepEqual(
        sizeNotes(r.broker.engine.node.metadata, 16 << 20).map(({ code }) => code),
        n > 25 ? ['REGISTRY_FILLING'] : [],
      )
    }
    assert.match(await refusal(42209, padded(512 * 1024)), /16 MiB/)
    await r.add('again', padded(512 * 1024, 1))
    assert.equal((await r.ok('GET /schemas')).length, 133)
    assert.match(JSON.stringify(await r.ok('GET /api/v1/cluster')), /REGISTRY_FILLING/)
    for (const path of ['', '?permanent=true']) await r.ok(`DELETE /subjects/large-2${path}`)
    await r.add('s', padded(512 * 1024))
  })

  it('refuses a remote registration without --http-writes, but allows a remote lookup', async () => {
    await using r = await started({ console: 'read-only' })
    await r.add('s', avroOf())
    const from = (headers: Record<string, string>) => registryAt(r.broker.schemaRegistry, headers)
    const remote = from({ 'x-forwarded-for': '192.0.2.7' })
    assert.match(await remote.refuses(403, 'POST /subjects/s/versions', avroOf()), /--http-writes any/)
    await remote.ok('POST /subjects/s', avroOf())
    await from({ origin: 'http://127.0.0.1:1' }).refuses(403, 'POST /subjects/s/versions', avroOf())
    await from({ 'content-type': 'text/plain' }).refuses(415, 'POST /subjects/s/versions', avroOf())
    await r.refuses(403, 'DELETE /subjects/s')
  })

  it('authorizes a subject by the ACLs of its topic, and hides other subjects from a tenant', async () => {
    await using r = await started({ users: { admin: 'secret', ada: 'secret' } })
    await addTenant(r.broker, 'acme')
    await r.broker.addRule({ user: 'ada', operations: 'write', topic: 'orders' })
    const admin = r.as('admin')
    const ada = r.as('ada')
    const acme = r.as('acme/admin')
    await r.refuses(401, 'GET /subjects')
    const hidden = await admin.add('wages-value', avroOf('wage'))
    for (const [user, subject] of [
      [ada, 'orders-value'],
      [acme, 'acme.orders-key'],
    ] as const) {
      const id = await user.add(subject, avroOf('a'))
      for (const path of ['/subjects', `/schemas/ids/${id}/subjects`])
        assert.deepEqual(await user.ok(`GET ${path}`), [subject])
      assert.equal((await user.ok('GET /schemas')).length, 1)
      await user.ok(`PUT /config/${subject}`, { compatibility: 'BACKWARD' })
      assert.doesNotMatch(await user.refuses(40301, `GET /schemas/ids/${hidden}`), /wage/)
      await user.refuses(40301, `POST /subjects/${subject}/versions`, referring('wages-value'))
      await user.refuses(40301, 'PUT /config', { compatibility: 'BACKWARD' })
      await user.refuses(40301, `PUT /mode/${subject}`, { mode: 'READONLY' })
      for (const key of Object.keys(restOperations).filter(one => one.includes(':subject'))) {
        const body = /^P/.test(key) ? { ...avroOf('wage'), compatibility: 'BACKWARD', mode: 'READWRITE' } : undefined
        await user.refuses(40301, key.replace(':subject', 'wages-value').replace(':version', '1'), body)
      }
    }
    const { guid } = await admin.ok(`GET /schemas/ids/${hidden}`)
    await acme.refuses(40301, `GET /schemas/guids/${guid}`)
    assert.deepEqual(await acme.ok(`GET /schemas/guids/${guid}/ids`), [])
    for (const body of [{ compatibility: 'NONE' }, { normalize: true }])
      await ada.refuses(40301, 'PUT /config/orders-value', body)
    await ada.refuses(40301, 'DELETE /subjects/orders-value')
    await acme.ok('DELETE /subjects/acme.orders-key')

    await r.broker.createTopic('acme.guess')
    await r.broker.produce('acme.guess', [{ value: framed(hidden, '02') }])
    const page = (user: string) =>
      apiAt(portOf(r.broker.http), basic(user, 'secret'))('GET', '/api/v1/topics/acme.guess/records')
    assert.match((await page('admin')).text, /wage/)
    assert.doesNotMatch((await page('acme/admin')).text, /wage/)
  })

  it('decodes records for browsing, searching and exporting over HTTP, or says why it cannot', async () => {
    await using r = await started()
    await r.add('part', avroOf('amount'))
    for (const [n, one] of [referring('part'), proto, { schemaType: 'JSON', schema: '{}' }].entries())
      await r.add(`s${n}`, one)
    const exact = '{"n":9007199254740993}'
    const values = [
      framed(2, longMax),
      framed(3, '0008ffffffffffffffffff01'),
      framed(4, Buffer.from(exact).toString('hex')),
      framed(1, 'ff'),
      framed(9, '00'),
      'plain',
    ]
    await r.broker.createTopic('t')
    await r.broker.produce(
      't',
      values.map(value => ({ key: framed(1, '0e'), value })),
    )
    const get = async (path: string) => (await apiAt(portOf(r.broker.http))('GET', `/api/v1/topics/t/${path}`)).text
    const page = async (query: string): Promise<PageRecord[]> =>
      JSON.parse(await get(`records?order=oldest&${query}`)).records
    const shown = (await page('')).map(
      ({ value }) => value?.decoded && ('json' in value.decoded ? value.decoded.json : value.decoded.problem),
    )
    assert.deepEqual(shown.slice(0, 3), [
      '{"first":{"amount":9223372036854775807}}',
      '{"id":18446744073709551615}',
      exact,
    ])
    assert.match(shown.slice(3).join('|'), /^the bytes do not fit.*\|.*no schema with this id.*\|$/)
    const found = async (query: string) => (await page(query)).map(({ offset }) => offset).join('')
    assert.deepEqual(
      await Promise.all(
        ['search=54775807', 'search=%22id%22:1%5Cd%2B&match=pattern', 'search=plain', 'search=:7&in=key'].map(found),
      ),
      ['0', '1', '5', '012345'],
    )
    const line = JSON.parse(await get('export?search=first'))
    assert.deepEqual(
      [line.valueBase64, line.valueDecoded],
      [values[0]?.toString('base64'), { id: 2, type: 'AVRO', json: shown[0] }],
    )
    assert.match(await get('export?format=csv'), /"\{""id"":18446744073709551615\}".*value decoded with schema 3/)
  })

  it('gives consistent ids when three nodes register at once, and serves only known ids without a controller', async () => {
    await using cluster = await startCluster({ http: true })
    const at = (n: number) => registryAt(cluster.broker((n % 3) + 1).schemaRegistry)
    const ids = await Promise.all(Array.from({ length: 60 }, (_, n) => at(n).add('s', avroOf(`f${n % 20}?`))))
    assert.deepEqual([new Set(ids).size, (await at(0).ok('GET /subjects/s/versions')).length], [20, 20])
    for (const [n, id] of ids.entries())
      assert.deepEqual(await at(n + 1).ok(`GET /schemas/ids/${id}`), served(avroOf(`f${n % 20}?`)))
    await cluster.kill(1, 2)
    const left = registryAt(cluster.schemaRegistry)
    const unsure = [
      '/schemas/ids/21',
      '/subjects',
      '/subjects/s/versions/latest',
      '/subjects/s/versions/21',
      '/config/s',
    ]
    await Promise.all(unsure.map(path => left.refuses(503, `GET ${path}`)))
    await Promise.all([left.ok('GET /schemas/ids/20'), left.ok('GET /subjects/s/versions/20')])
  })

  it('issues no schema id twice, even after the data directory is replaced by an older copy', async () => {
    await using folder = await tempDir()
    const dir = join(folder.path, 'data')
    const copy = join(folder.path, 'copy')
    await (await startBroker({ storage: { dir } })).close()
    await cp(dir, copy, { recursive: true })
    const ids = []
    for (const [n, one] of [dir, copy].entries()) {
      await using r = await started({ storage: { dir: one } })
      ids.push(await r.add('s', avroOf(`f${n}`)))
    }
    assert.notEqual(ids[0], ids[1])
  })

  it('finds a subject with slashes in its name, even if a proxy has decoded %2F in the URL', async () => {
    await using r = await started()
    await r.ok('POST /subjects/a/versions/b.proto/versions?normalize=false', proto)
    await r.ok('PUT /config/a/versions/b.proto', { compatibility: 'FULL' })
    assert.equal((await r.ok('GET /subjects/a/versions/b.proto/versions/1')).subject, 'a/versions/b.proto')
    assert.deepEqual(await r.ok('GET /config/a%2Fversions%2Fb.proto'), { compatibilityLevel: 'FULL' })
  })

  it('keeps its schemas when a stateless broker loses its disk, and then issues ids from a new range', async () => {
    await using r = await started({ stateless: true })
    const id = await r.add('s', avroOf('a'))
    await r.broker.wipe()
    assert.equal(await r.add('s', avroOf('a')), id)
    assert.ok((await r.add('s', avroOf('a', 'b?'))) > id + 1_000_000)
  })
})
