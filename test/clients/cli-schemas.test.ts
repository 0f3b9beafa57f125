/** `tidelog schema`, and `tidelog consume` with schemas. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { it } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { Cli } from '../support/cli.ts'
import { basic } from '../support/openapi.ts'
import { avroOf, framed, longMax, referring, registryAt, served } from '../support/registry.ts'
import { tempDir } from '../support/temp-dir.ts'

it('`schema add` reads UTF-8 and UTF-16 files, and the `schema` commands need no HTTP port', async () => {
  await using dir = await tempDir()
  await using broker = await startBroker()
  const cli = new Cli(broker.bootstrap)
  const saved = async (name: string, content: string | Buffer) => {
    await writeFile(join(dir.path, name), content)
    return join(dir.path, name)
  }
  const { schema } = avroOf('a')
  const edited = `\ufeff/* Größe */\r\n${schema.replaceAll(',', ',\r\n')}\r\n`
  for (const path of [
    await saved('a.avsc', schema),
    await saved('a.json', edited),
    await saved('A.AVSC', Buffer.from(edited, 'utf16le')),
  ])
    assert.equal(await cli.text(['schema', 'add', 's', path]), 's has the schema as version 1, with id 1\n')
  assert.match(
    (await cli.run(['schema', 'add', 's', await saved('b.avsc', Buffer.from(edited.slice(1), 'latin1'))])).stderr,
    /not UTF-8/,
  )
  const fromInput = ['-', '--type', 'avro']
  await cli.text(['schema', 'add', 'whole', ...fromInput, '--reference', 'Order=s:1'], referring('s').schema)
  assert.match(await cli.text(['schema', 'check', 's', ...fromInput], avroOf('b?').schema), /is compatible with s/)
  const refused = await cli.run(['schema', 'check', 's', ...fromInput], avroOf('fresh').schema)
  assert.match(`${refused.code} ${refused.stdout}`, /^1 .*fresh.*default/)
  assert.match(await cli.text(['schema', 'ls']), /\ns +AVRO +1 +1 +BACKWARD\nwhole +AVRO +1 +2 /)
  for (const words of [['s'], ['--id', '1']]) assert.equal(await cli.text(['schema', 'get', ...words]), `${schema}\n`)
})

it('consume decodes records with a schema as JSON, and keeps the raw bytes available to scripts', async () => {
  await using broker = await startBroker({ http: true })
  await registryAt(broker.schemaRegistry).add('t-value', avroOf('a'))
  await broker.createTopic('t')
  await broker.produce('t', [
    { key: Buffer.from('8000000000000001', 'hex'), value: framed(1, longMax) },
    { value: framed(7, '41') },
  ])
  const cli = new Cli(broker.bootstrap)
  const json = '{"a":9223372036854775807}'
  const { stdout, stderr } = await cli.run(['consume', 't'])
  assert.equal(stdout, `${json}\n\0\0\0\0\x07A\n`)
  assert.match(stderr, /^not decoded with schema 7: .*no schema with this id/)
  const first = (...words: string[]) => cli.text(['consume', 't', '-n', '1', ...words])
  assert.equal(await first('-f', '%k %s', '--decode', '--integer-keys'), `-9223372036854775807 ${json}`)
  for (const words of [['-f', '%s\\n'], ['--no-decode']]) assert.equal(await first(...words), `${framed(1, longMax)}\n`)
  const { valueBase64, valueDecoded } = JSON.parse(await first('--output', 'json'))
  assert.deepEqual([valueBase64, valueDecoded], [framed(1, longMax).toString('base64'), { id: 1, type: 'AVRO', json }])
})

it("`schema import` keeps the source's schema ids, reports conflicts, and can be repeated", async () => {
  await using source = await startBroker({ http: true, users: { admin: 'p@ss' } })
  await using target = await startBroker({ http: true })
  const old = registryAt(source.schemaRegistry, basic('admin', 'p@ss'))
  const own = registryAt(target.schemaRegistry)
  await old.add('z/part', avroOf('a'))
  await old.add('a-whole', referring('z/part'))
  await old.add('gone', avroOf('gone'))
  await old.ok('DELETE /subjects/gone')
  await old.ok('PUT /config/a-whole', { compatibility: 'FULL' })
  const cli = new Cli(target.bootstrap)
  const from = ['schema', 'import', '--from', source.schemaRegistry]
  assert.match((await cli.run(from)).stderr, /401.*--from-credentials/)
  const run = (...more: string[]) => cli.run([...from, '--from-credentials', '-', ...more], 'admin:p@ss\r\n')

  await own.add('z/part', avroOf('early'))
  const { code, stderr } = await run()
  assert.match(`${code} ${stderr}`, /^1 .*Id 1 belongs to another schema.*\n.*a-whole.*refers to version 1 of z\/part/)
  await own.refuses(40403, 'GET /schemas/ids/2')
  for (const path of ['', '?permanent=true']) await own.ok(`DELETE /subjects/z%2Fpart${path}`)
  assert.match((await run()).stderr, /--reuse-deleted-ids/)
  assert.equal(
    (await run('--reuse-deleted-ids')).stdout,
    '2 schemas in 2 subjects imported with their ids; 1 version imported earlier\n',
  )
  for (const path of ['/schemas', '/schemas?deleted=true', '/config/a-whole'])
    assert.deepEqual(await own.ok(`GET ${path}`), await old.ok(`GET ${path}`))

  await own.add('here', avroOf('here'))
  const late = await old.add('late', avroOf('late'))
  assert.deepEqual(
    (await Promise.all([run(), run()])).map(one => one.code),
    [0, 0],
  )
  assert.deepEqual(await own.ok(`GET /schemas/ids/${late}`), served(avroOf('late')))
})

it('`schema import` handles throttling and pagination, and fails at a 404 that comes from a proxy', async () => {
  const subjects = Array.from({ length: 120 }, (_, n) => `s${n + 1}`)
  const sloppy = JSON.stringify({ type: 'record', name: 'Old', fields: [{ name: 'a', type: 'int', default: null }] })
  let count = 0
  let isProxyConfused = true
  await using server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://localhost')
    const [, , area, subject, , version] = pathname.split('/')
    const send = (status: number, body: unknown) => void response.writeHead(status).end(JSON.stringify(body))
    if (++count % 100 === 0) send(429, {})
    else if (area === 'config' && subject === undefined) send(200, { compatibilityLevel: 'BACKWARD' })
    else if (area === 'config') send(404, { error_code: 40408 })
    else if (subject === undefined) send(200, subjects.slice(Number(searchParams.get('offset'))).slice(0, 100))
    else if (version !== undefined)
      send(200, { id: Number(subject.slice(1)), schema: subject === 's1' ? sloppy : '"int"' })
    else if (isProxyConfused && !searchParams.has('deleted')) send(404, 'no route')
    else send(200, [1])
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  await using target = await startBroker({ http: true })
  const run = () =>
    new Cli(target.bootstrap).run([
      'schema',
      'import',
      '--from',
      `http://127.0.0.1:${(server.address() as AddressInfo).port}/prefix/`,
    ])
  assert.match((await run()).stderr, /status 404.*nothing was imported/)
  isProxyConfused = false
  const { stdout, stderr } = await run()
  assert.match(stderr + stdout, /^version 1 of s1 was imported, but is not valid.*\n120 schemas in 120 subjects/)
  const own = registryAt(target.schemaRegistry)
  assert.deepEqual([await own.add('s1', { schema: ` ${sloppy}` }), await own.add('s9', { schema: '"int"' })], [1, 9])
})

it('two registries that import from each other issue distinct ids, and each serves all of them', async () => {
  await using east = await startBroker({ http: true })
  await using west = await startBroker({ http: true })
  const both = [east, west].map(one => registryAt(one.schemaRegistry))
  const copy = (from: typeof east, to: typeof east) =>
    new Cli(to.bootstrap).text(['schema', 'import', '--from', from.schemaRegistry])
  await copy(east, west)
  const parts = new Map<number, string>()
  for (const round of [1, 2]) {
    for (const [n, registry] of both.entries()) {
      const part = avroOf(`f${round}${n}?`)
      await registry.add('part', part)
      parts.set(await registry.add('whole', referring('part', -1)), part.schema)
    }
    await copy(east, west)
    await copy(west, east)
  }
  assert.equal(parts.size, 4)
  for (const { ok } of both) {
    for (const [id, schema] of parts) {
      const [{ version }] = (await ok(`GET /schemas/ids/${id}`)).references
      assert.equal((await ok(`GET /subjects/part/versions/${version}`)).schema, schema)
    }
  }
  assert.match(await copy(east, west), /^0 schemas/)
})

it('`schema import` imports nothing if `tidelog.schemas.bytes` is too low, and names a sufficient value', async () => {
  await using source = await startBroker({ http: true })
  await using dir = await tempDir()
  const large = (n: number) => ({ schema: JSON.stringify({ type: 'long', note: String(n).repeat(400_000) }) })
  for (const n of [0, 1, 2, 3, 4, 5]) await registryAt(source.schemaRegistry).add(`s${n}`, large(n % 3))
  const importWith = async (bytes: unknown) => {
    await using target = await startBroker({
      storage: { dir: dir.path },
      configs: { 'tidelog.schemas.bytes': Number(bytes) },
    })
    const ran = await new Cli(target.bootstrap).run(['schema', 'import', '--from', source.schemaRegistry])
    return { ...ran, registry: target.engine.node.metadata.registry }
  }
  const { code, stderr, registry } = await importWith(1 << 20)
  assert.deepEqual([code, registry.revision], [1, 0])
  const advised = /tidelog\.schemas\.bytes to at least (\d+)/.exec(stderr)?.[1]
  assert.match((await importWith(advised)).stdout, /^3 schemas in 6 subjects/)
  assert.match((await importWith(1 << 20)).stdout, /6 versions imported earlier/)
})

it('imported schema GUIDs survive a restart, and `consume` decodes records that refer to them', async () => {
  const guid = '0123abcd-0000-1111-2222-333344445555'
  await using source = await startBroker({ http: true })
  await registryAt(source.schemaRegistry).ok('PUT /mode', { mode: 'IMPORT' })
  await registryAt(source.schemaRegistry).add('t-value', { ...avroOf('a'), id: 7, guid })
  await using dir = await tempDir()
  {
    await using target = await startBroker({ storage: { dir: dir.path } })
    await new Cli(target.bootstrap).text(['schema', 'import', '--from', source.schemaRegistry])
  }
  await using target = await startBroker({ storage: { dir: dir.path } })
  await target.createTopic('t')
  const headers = { __value_schema_id: Buffer.from(`01${guid.replaceAll('-', '')}`, 'hex') }
  await target.produce('t', [{ value: Buffer.of(2), headers }, { value: framed(7, '04') }])
  assert.equal(await new Cli(target.bootstrap).text(['consume', 't']), '{"a":1}\n{"a":2}\n')
})
