import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import protobufjs from 'protobufjs'
import { type Decoded, decode } from './decoders/by-schema.ts'
import { tableFormat } from './format.ts'
import { newestTable, recordOf, rowsIn, TestTable } from './testing/table.ts'

const logical = (type: string, logicalType: string, more = {}) => ({ type, logicalType, ...more })
const decimal = (precision: number, scale: number) => logical('bytes', 'decimal', { precision, scale })
const arrayOf = (items: unknown) => ({ type: 'array', items })
const long = (value: bigint | number) => protobufjs.Writer.create().sint64(String(value)).finish()
const object = (properties: object, more = {}) => ({ type: 'object', properties, ...more })

describe('an Iceberg table of records without schemas', () => {
  it("has only tidelog's own columns, and no data file while it has no records", async () => {
    const { columns, files } = await tableFormat.encoder(null).finish()
    assert.deepEqual([columns.fields.map(({ name }) => name), files], [['_kafka', '_timestamp', '_type'], []])
  })

  it('stores keys and values as text or bytes, and keeps tombstones, headers and out-of-range timestamps', async () => {
    const table = new TestTable()
    const headers = [
      { key: 'a', value: Buffer.of(255) },
      { key: 'a', value: null },
    ]
    await table.commit(
      { key: Buffer.from('é'), value: Buffer.from('{}'), headers, partition: 3, generation: 2, offset: 2 ** 53 - 1 },
      { key: Buffer.of(255), value: Buffer.of(254), timestampMs: 2 ** 52 },
      { timestampMs: -1 },
      { value: Buffer.from('batch'), problem: 'the batch is cut' },
    )
    const set = (await table.rows()).map(({ _kafka }) =>
      Object.fromEntries(Object.entries(_kafka).filter(([, value]) => value && String(value) !== '')),
    )
    const stored = headers.map(({ key, value }) => ({ key, value: value && [...value] }))
    const timestamp = 1_000_000n
    assert.deepEqual(set, [
      { partition: 3, offset: 2n ** 53n - 1n, generation: 2, timestamp, key: 'é', headers: stored, value: '{}' },
      { offset: 1n, raw_timestamp: 2n ** 52n, key_bytes: [255], value_bytes: [254] },
      { offset: 2n, tombstone: true },
      { offset: 3n, timestamp, value_bytes: [...Buffer.from('batch')], error: 'the batch is cut' },
    ])
  })

  it('writes an error into the row of a record whose timestamp is too large to read exactly', async () => {
    const [row] = await rowsIn(await new TestTable().commit({ timestampMs: 2 ** 53 - 1, value: Buffer.from('a') }))
    const { raw_timestamp, value, error } = row!._kafka
    assert.deepEqual(
      [raw_timestamp, value, error],
      [null, 'a', 'a timestamp of the batch is too large to read exactly'],
    )
  })

  it('stores the raw bytes and an error for a malformed record, and adds no column for it', async () => {
    const table = new TestTable()
    const framed = table.register('AVRO', recordOf('A', { a: recordOf('B', { b: 'string' }) }))
    const values = [framed([4, 65]), framed([2, 255, 0]), framed([0, 0]), Buffer.of(0, 0, 0, 0, 9, 1)]
    await table.commit(...values)
    assert.deepEqual(await table.values(), [
      'schema 1: field a.b: the record ends before its last value',
      'schema 1: the record has bytes after its last value',
      'schema 1: the record has bytes after its last value',
      'schema 9: it is not known',
    ])
    const kept = (await table.rows()).map(row => Buffer.from(row._kafka['value_bytes'] as number[]))
    assert.deepEqual([kept, table.errorRows, table.described], [values, 4, ''])
  })

  it('decodes a key by its schema, and reports no error for a key that only looks like it has a schema id', async () => {
    const table = new TestTable()
    await table.commit({ key: table.avro({ id: 'int' })({ id: 7 }) }, { key: Buffer.of(0, 0, 0, 0, 1, 0, 0, 0) })
    assert.deepEqual(await table.values(), [{ _key: { id: 7 } }, { _key: null }])
  })
})

describe('an Iceberg table of Avro records', () => {
  it('maps each Avro type to a column type', async () => {
    const table = new TestTable()
    const row = table.avro({
      flag: 'boolean',
      maybe: ['null', 'float'],
      either: ['null', 'int', 'string'],
      state: { type: 'enum', name: 'State', symbols: ['NEW', 'PAID'] },
      tags: { type: 'map', values: arrayOf('double') },
      day: logical('int', 'date'),
      clock: logical('int', 'time-millis'),
      at: logical('long', 'timestamp-millis'),
      local: { type: 'long', 'connect.name': 'io.debezium.time.MicroTimestamp' },
      exact: logical('long', 'timestamp-nanos'),
      times: arrayOf(logical('long', 'timestamp-nanos')),
      price: decimal(4, 2),
      huge: decimal(50, 1),
      empty: recordOf('Empty', {}),
      nothing: 'null',
      next: ['null', recordOf('Link', { to: ['null', 'Link'] })],
    })
    const same = { flag: true, maybe: 0.5, state: 'PAID', tags: { a: [-0, Infinity], b: [] }, day: -1, next: null }
    const price = Buffer.of(0xff, 0x9c)
    const huge = Buffer.of(15)
    const others = { either: 'x', clock: 1, at: -2, local: 3, exact: -1, times: [1001], empty: {}, nothing: null }
    await table.commit(row({ ...same, ...others, price, huge, next: { to: { to: null } } }))
    assert.equal(
      table.described,
      'flag boolean, maybe float, either {int int, string string}, state string, tags <string: [double]>, day date, ' +
        'clock string, at timestamptz, local timestamp, exact timestamptz, exact_nanos int, ' +
        'times [{time timestamptz, nanos int}], price decimal(4, 2), huge string, empty boolean, next {to string}',
    )
    const times = { clock: '00:00:00.001', at: -2000n, local: 3n, exact: -1n, exact_nanos: 999 }
    const nested = { either: { int: null, string: 'x' }, times: [{ time: 1n, nanos: 1 }], next: { to: '{"to":null}' } }
    assert.deepEqual(await table.values(), [{ ...same, ...times, ...nested, price: -1, huge: '1.5', empty: true }])
  })

  it('also stores the raw bytes of a record whose map has a duplicate key', async () => {
    const table = new TestTable()
    const value = table.register('AVRO', { type: 'map', values: 'int' })([4, 2, 97, 2, 2, 97, 4, 0])
    const [row] = await rowsIn(await table.commit(value))
    assert.deepEqual([row!['value'], row!._kafka['value_bytes']], [{ a: 2 }, [...value]])
  })

  it('keeps all 64 bits of a long, and refuses values that would overflow their column', async () => {
    const table = new TestTable()
    const of = (type: unknown) => table.register('AVRO', JSON.stringify(type))
    const longs = [-(2n ** 63n), 2n ** 63n - 1n, 2n ** 53n + 1n, 2n ** 48n, -(2n ** 48n), -(2n ** 32n) - 1n]
    const framed = of('long')
    await table.commit(...longs.map(value => framed(long(value))))
    await table.commit(of(decimal(2, 0))([100]), of(logical('long', 'timestamp-millis'))(long(2n ** 62n)))
    await table.commit(of('int')(long(2 ** 31)))
    assert.deepEqual(await table.values(), [
      ...longs.map(value => ({ value })),
      'schema 2: a decimal has more digits than its precision',
      'schema 3: a value is out of the range of its column',
      'schema 4: a number has more than 32 bits',
    ])
  })
})

describe('an Iceberg table of Protobuf records', () => {
  const imports = ['timestamp', 'wrappers', 'struct'].map(name => `import "google/protobuf/${name}.proto";`).join(' ')

  it('maps each Protobuf type to a column type, with zero values for fields that the writer omits', async () => {
    const table = new TestTable()
    const row =
      table.proto(`${imports} message A { int32 a = 1; optional sint64 b = 2; uint32 c = 3; E e = 4; repeated sfixed32 r = 5;
       map<int32, string> m = 6; oneof o { string x = 7; A again = 8; } google.protobuf.Timestamp at = 9;
       google.protobuf.BoolValue w = 10; google.protobuf.Struct s = 11; uint64 u = 12; } enum E { ZERO = 0; }`)
    const s = { fields: { k: { numberValue: 1 } } }
    const full = { a: -1, b: '-9223372036854775808', c: 2 ** 32 - 1, r: [1, -2], m: { 0: '' }, x: '', w: {}, s }
    await table.commit(row({}), row({ ...full, at: { seconds: 1, nanos: 2003 } }, 32, 7))
    assert.equal(
      table.described,
      'a int, b long, c long, e string, r [int], m <int: string>, x string, again string, at timestamptz, at_nanos int, ' +
        'w boolean, s string, u decimal(20, 0)',
    )
    const absent = { b: null, x: null, again: null, at: null, at_nanos: null, w: null, s: null }
    const zeros = { ...absent, a: 0, c: 0n, e: 'ZERO', r: [], m: {}, u: 0 }
    const changed = { b: -(2n ** 63n), c: 2n ** 32n - 1n, e: '7', at: 1_000_002n, at_nanos: 3, w: false, s: '{"k":1}' }
    assert.deepEqual(await table.values(), [zeros, { ...zeros, ...full, ...changed }])
  })

  it('accepts empty messages, and nested messages and oneofs with the same names', async () => {
    const table = new TestTable()
    const row =
      table.proto(`message A { message Data { oneof is { Ping ping = 1; B b = 2; } } Data data = 1; } message Ping {}
       message B { message Data { oneof is { string text = 1; } } Data data = 1; }`)
    await table.commit(row({ data: { ping: {} } }), row({ data: { b: { data: { text: 'x' } } } }))
    assert.deepEqual(await table.values(), [
      { data: { ping: true, b: null } },
      { data: { ping: null, b: { data: { text: 'x' } } } },
    ])
  })

  it('follows the field presence rules of proto2 and of editions', async () => {
    const table = new TestTable()
    const edition = 'edition = "2023"; message A { int32 a = 1; int32 b = 2 [features.field_presence = IMPLICIT]; }'
    const files = ['syntax = "proto2"; message A { optional int32 a = 1; optional int32 b = 2; }', edition]
    await table.commit(...files.map(text => table.register('PROTOBUF', text)([0])))
    assert.deepEqual(await table.values(), [
      { a: null, b: null },
      { a: null, b: 0 },
    ])
  })

  it('also stores the raw bytes of a record with a field that its schema lacks', async () => {
    const table = new TestTable()
    const value = table.proto('message A { int32 a = 1; }')({ a: 1 }, 16, 5)
    const [row] = await rowsIn(await table.commit(value))
    assert.deepEqual([row!['a'], row!._kafka['value_bytes'], row!._kafka['error']], [1, [...value], null])
  })

  it('reports an int32 overflow in a recursive message instead of truncating the number', async () => {
    const table = new TestTable()
    const row = table.proto('message A { A a = 1; int32 n = 2; repeated int32 r = 3; }')
    const wide = protobufjs.Writer.create()
      .uint64(2 ** 32 + 5)
      .finish()
    await table.commit(row({}, 10, 6, 16, ...wide), row({}, 10, 7, 26, 5, ...wide), row({ a: { n: -1, r: [1, -2] } }))
    const error = 'schema 1: field a: a number has more than 32 bits'
    assert.deepEqual(await table.values(), [error, error, { a: '{"n":-1,"r":[1,-2]}', n: 0, r: [] }])
  })

  it('also stores the raw bytes of a record with an unknown field in a recursive message', async () => {
    const table = new TestTable()
    const value = table.proto('message A { A a = 1; }')({}, 10, 2, 16, 5)
    const [row] = await rowsIn(await table.commit(value))
    assert.deepEqual([row!._kafka['value_bytes'], row!._kafka['error']], [[...value], null])
  })
})

describe('an Iceberg table of JSON Schema records', () => {
  it('maps each JSON type to a column type, also behind `$ref`, `anyOf` and `oneOf`', async () => {
    const table = new TestTable()
    const properties = {
      id: { type: 'integer' },
      price: { anyOf: [{ type: 'number' }, { type: 'null' }] },
      state: { enum: ['new', 'paid'] },
      either: { type: ['string', 'boolean'] },
      pay: { oneOf: [object({ card: { type: 'string' } }), object({ iban: { type: 'string' } })] },
      counts: { type: 'object', additionalProperties: { type: 'integer' } },
      open: { type: 'object' },
      children: { type: 'array', items: { $ref: '#' } },
    }
    const framed = table.register('JSON', { properties })
    await table.commit(
      framed(
        `{ "id": 9007199254740993, "price": 0.10000000000000001, "state": "n\\u0065w", "either": true,
           "pay": {"iban": "x"}, "counts": {"a": 1.0e2}, "open": {"n": 1e999}, "children": [{"id": 1}, null] }`,
      ),
    )
    const nested = { either: { boolean: true, string: null }, pay: { card: null, iban: 'x' }, counts: { a: 100n } }
    const texts = { open: '{"n": 1e999}', children: ['{"id": 1}', null] }
    assert.deepEqual(await table.values(), [{ id: 2n ** 53n + 1n, price: 0.1, state: 'new', ...nested, ...texts }])
  })

  it('reports an error instead of rounding a number, and stores the raw bytes instead of dropping a property', async () => {
    const table = new TestTable()
    const framed = table.register('JSON', object({ i: { type: 'integer' }, d: { type: 'number' } }))
    const refused = {
      '{"i":9223372036854775808}': 'field i: a value is out of the range of its column',
      '{"i":1e400}': 'field i: a value is out of the range of its column',
      '{"i":1.5}': 'field i: an integer has a fraction',
      '{"d":9007199254740993}': 'field d: a number has more digits than a double holds',
      '{"d":1e400}': 'field d: a number has more digits than a double holds',
      '{"d":"1"}': 'field d: the schema allows no string here',
      '{"d":1,}': 'the record is not JSON',
      '{"d":1} 2': 'the record has text after its last value',
    }
    await table.commit(...Object.keys(refused).map(text => framed(text)))
    assert.deepEqual(
      await table.values(),
      Object.values(refused).map(error => `schema 1: ${error}`),
    )
    const rows = await rowsIn(await table.commit(framed('{"i":1}'), framed('{"i":1,"x":2}'), framed('{"i":0,"i":1}')))
    assert.deepEqual(
      rows.map(({ i, _kafka }) => [i, _kafka['value_bytes'] !== null]),
      [false, true, true].map(hasBytes => [1n, hasBytes]),
    )
  })

  it('gives each field a column name that is valid, and unique ignoring case', async () => {
    const table = new TestTable()
    const names = ['id', 'ID', 'a.b', 'a b', '', '_kafka', '_key', '_file', '__proto__']
    const framed = table.register('JSON', object(Object.fromEntries(names.map(name => [name, { type: 'string' }]))))
    await table.commit(framed('{}'))
    await table.commit(framed('{}'))
    assert.equal(
      table.described.replaceAll(' string', ''),
      'id, ID_2, a_b, a_b_2, _, _kafka_2, _key_2, _file_2, __proto__',
    )
  })
})

describe('schema evolution in an Iceberg table', () => {
  for (const isOneFile of [true, false]) {
    it(`adds, renames and widens columns, also inside lists, ${isOneFile ? 'within one file' : 'across merged files'}`, async () => {
      const table = new TestTable()
      const items = (fields: Record<string, unknown>) => ['null', arrayOf(['null', recordOf('Item', fields)])]
      const first = table.avro({ a: 'int', d: decimal(4, 0), items: items({ n: arrayOf('float') }), t: 'int' })
      const wider = { b: 'long', d: decimal(30, 0), items: items({ n: arrayOf('double'), more: arrayOf('boolean') }) }
      const second = table.avro({ ...wider, t: 'string' }, { b: ['a'] })
      const d = Buffer.of(0xff)
      const lists = [null, [], [null, { n: [] }, { n: [0.5, 2] }]]
      const old = lists.map(items => first({ a: -1, d, items, t: 1 }))
      const newer = { b: 2, d, items: [{ n: [0.1], more: [true, false] }] }
      const records = [...old, second({ ...newer, t: 'x' }), ...old]
      for (const part of isOneFile ? [records] : records.map(record => [record])) await table.commit(...part)
      assert.equal(table.described, 'b long, d decimal(30, 0), items [{n [double], more [boolean]}], t int, t_2 string')
      const filled = lists.map(list => list?.map(item => item && { ...item, more: null }) ?? null)
      const before = filled.map(items => ({ b: -1n, d: -1, items, t: 1, t_2: null }))
      assert.deepEqual(await table.values(), [...before, { ...newer, b: 2n, d: -1, t: null, t_2: 'x' }, ...before])
    })
  }

  it('gives the nanoseconds of a timestamp another column if a field is already named `<name>_nanos`', async () => {
    for (const units of [['micros', 'nanos'], ['nanos']]) {
      const table = new TestTable()
      for (const unit of units) {
        const row = table.avro({ sent: logical('long', `timestamp-${unit}`), sent_nanos: 'int' })
        await table.commit(row({ sent: 1002, sent_nanos: 7 }))
      }
      assert.deepEqual((await table.values()).at(-1), { sent: 1n, sent_nanos: 7, sent_nanos_2: 2 })
    }
  })

  it('adds the columns of a new schema version even if all their values are null', async () => {
    const table = new TestTable()
    await table.commit(table.avro({ a: ['null', recordOf('A', { x: 'int' })], b: 'null' })({ a: null, b: null }))
    const fields = { a: ['null', recordOf('A', { x: 'int', y: 'int' })], b: ['null', 'long'] }
    await table.commit(table.avro(fields)({ a: null, b: null }))
    assert.equal(table.described, 'a {x int, y int}, b long')
  })
})

describe('an Iceberg table', () => {
  const errorOf = async (schema: unknown, ...bytes: (Uint8Array | number[])[]) => {
    const table = new TestTable()
    await table.commit(table.register('AVRO', schema)(...bytes))
    return (await table.rows())[0]!._kafka['error']
  }
  const ints = (count: number, prefix: string) =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => [prefix + at, 'int']))

  it('refuses a schema that would exceed 1000 columns, and continues with the other schemas', async () => {
    const table = new TestTable()
    const [full, more] = [ints(986, 'a'), ints(1, 'b')].map(fields => table.register('AVRO', recordOf('A', fields)))
    await table.commit(full!(Buffer.alloc(986)), more!([0]), full!(Buffer.alloc(986)))
    const errors = (await table.rows()).map(row => row._kafka['error'])
    assert.deepEqual(errors, [null, 'schema 2: the table would have more than 1000 columns', null])
  })

  it('refuses a schema that is nested too deeply, or that expands to exponentially many columns', async () => {
    const nested = (levels: number): unknown => (levels === 0 ? 'int' : arrayOf(nested(levels - 1)))
    assert.equal(await errorOf(nested(20), [0]), null)
    assert.equal(await errorOf(nested(21), [0]), 'schema 1: the schema is nested deeper than 20 levels')
    const doubled = (level: number): unknown =>
      recordOf(`L${level}`, level === 0 ? {} : { a: doubled(level - 1), b: `L${level - 1}` })
    assert.equal(await errorOf(doubled(19)), 'schema 1: the table would have more than 1000 columns')
  })

  it('refuses a schema of more than 256 KiB', async () => {
    const error = 'schema 1: the schema and its references have more than 256 KiB'
    assert.equal(await errorOf(recordOf('A', ints(10_000, 'a'))), error)
  })

  it('caches the parsed schemas in use, up to a total size', () => {
    const staysParsed = (...sizesKib: number[]) => {
      const texts = sizesKib.map((kib, at) => JSON.stringify(recordOf(`A${at}`, {})).padEnd(kib << 10))
      const round = () => texts.map(text => decode({ type: 'AVRO', text, imports: [] }, Buffer.of()) as Decoded)
      round()
      const [before] = round()
      return before!.decoder === round()[0]!.decoder
    }
    const sizes = [[200, 200], Array(100).fill(3), [1, ...Array(6).fill(300)], Array(6).fill(200)]
    assert.deepEqual(
      sizes.map(each => staysParsed(...each)),
      [true, true, true, false],
    )
  })

  it('refuses a record with too many values or bytes', async () => {
    const tooMany = 'schema 1: the record has more than 100000 values'
    assert.equal(await errorOf(arrayOf('null'), long(100_000), [0]), null)
    assert.equal(await errorOf(arrayOf('null'), long(2n ** 60n), [0]), tooMany)
    const tree = recordOf('Tree', { next: ['null', 'Tree'], leaves: arrayOf('null') })
    assert.match(String(await errorOf(tree, [2, 0], long(2n ** 60n))), /more than 100000 values/)
    assert.equal(await errorOf('"bytes"', Buffer.alloc((4 << 20) + 1)), 'schema 1: the record has more than 4 MiB')
  })
})

describe('a field whose value does not fit its Iceberg column', () => {
  /** Each row's values and error. A row with an error must keep its bytes. */
  async function outcomes(table: TestTable, ...values: Buffer[]) {
    await table.commit(...values)
    const rows = await table.rows()
    const present = await table.present()
    return rows.map(({ _kafka: { error, value_bytes } }, at) => {
      if (error !== null) assert.deepEqual(value_bytes, [...values[at]!])
      return [present[at], String(error).replace('schema 1: ', '')]
    })
  }

  it('becomes null, and the other fields of the JSON record are kept', async () => {
    const table = new TestTable()
    const n = { type: 'integer' }
    const s = { type: 'string' }
    const more = { list: { type: 'array', items: object({ n }) }, map: { type: 'object', additionalProperties: n } }
    const framed = table.register('JSON', object({ n, s, ...more }))
    const members = [
      '"s":"\\ud83d"',
      '"s":[{}]',
      '"list":[{"n":0.5},{"n":2}]',
      '"map":{"\\ud83d":1}',
      '"\\ud83d":"\\ud83d"',
    ]
    const values = [...members, '"s":[{]'].map(member => framed(`{${member},"n":1}`))
    assert.deepEqual(await outcomes(table, ...values, framed('[]')), [
      [{ n: 1n }, 'field s: a string has half of a surrogate pair'],
      [{ n: 1n }, 'field s: the schema allows no array here'],
      [{ n: 1n, list: [{ n: null }, { n: 2n }] }, 'field list.n: an integer has a fraction'],
      [{ n: 1n }, 'field map: a string has half of a surrogate pair'],
      [{ n: 1n }, 'null'],
      [{}, 'field s: the record is not JSON'],
      [{}, 'the schema allows no array here'],
    ])
  })

  it('becomes null, and the other fields of the Avro record are kept', async () => {
    const table = new TestTable()
    const fields = { s: 'string', d: decimal(2, 0), m: { type: 'map', values: 'int' }, n: 'int' }
    const framed = table.register('AVRO', recordOf('A', fields))
    const values = [framed([2, 240, 2, 1, 0, 2]), framed([0, 2, 100, 0, 2]), framed([0, 2, 1, 2, 2, 240, 2, 0, 2])]
    assert.deepEqual(await outcomes(table, ...values), [
      [{ d: 1, m: {}, n: 1 }, 'field s: a string is not UTF-8'],
      [{ s: '', m: {}, n: 1 }, 'field d: a decimal has more digits than its precision'],
      [{ s: '', d: 1, n: 1 }, 'field m: a string is not UTF-8'],
    ])
  })

  it('becomes null instead of zero, and the other fields of the Protobuf record are kept', async () => {
    const table = new TestTable()
    const row = table.proto(`import "google/protobuf/timestamp.proto"; message A { int32 n = 1; string s = 2;
      uint32 u = 3; repeated int32 r = 4; map<string, bool> m = 5; google.protobuf.Timestamp t = 6; }`)
    const wide = [133, 128, 128, 128, 16]
    const tails = [
      [18, 1, 240],
      [24, ...wide],
      [34, 6, ...wide, 7],
      [42, 3, 10, 1, 240],
      [50, 6, 16, ...wide],
      [16, 1],
    ]
    assert.deepEqual(await outcomes(table, ...tails.map(tail => row({ n: 1 }, ...tail))), [
      [{ n: 1, u: 0n, r: [], m: {} }, 'field s: a string is not UTF-8'],
      [{ n: 1, s: '', r: [], m: {} }, 'field u: a number has more than 32 bits'],
      [{ n: 1, s: '', u: 0n, r: [null, 7], m: {} }, 'field r: a number has more than 32 bits'],
      [{ n: 1, s: '', u: 0n, r: [] }, 'field m.key: a string is not UTF-8'],
      [{ n: 1, s: '', u: 0n, r: [], m: {} }, 'field t.nanos: a number has more than 32 bits'],
      [{}, 'field s: the record has wire type 0, which no string has'],
    ])
  })
})

describe('the Iceberg columns that were introduced after release 0.7.0', () => {
  const zoned = { type: 'string', 'connect.name': 'io.debezium.time.ZonedTimestamp' }
  const numeric = recordOf('io.debezium.data.VariableScaleDecimal', { scale: 'int', value: 'bytes' })

  it("hold each record's type name in `_type` and its timestamp in `_timestamp`", async () => {
    const table = newestTable()
    const file = 'package bank; message Deposited { int32 a = 1; } message Withdrawn { int32 a = 1; }'
    const union = table.register('AVRO', [recordOf('bank.Opened', {}), recordOf('bank.Closed', {})])
    const titled = table.register('JSON', object({ _type: { type: 'string' } }, { title: 'Note' }))
    await table.commit(table.proto(file)({}), table.proto(file, 1)({}), table.avro({ a: 'int' })({ a: 1 }), union([2]))
    await table.commit(titled('{"_type":"own"}'), { value: Buffer.from('text'), timestampMs: -1 })
    const rows = await table.rows()
    assert.deepEqual(
      rows.map(row => row['_type']),
      ['bank.Deposited', 'bank.Withdrawn', 'Row', 'bank.Closed', 'Note', null],
    )
    assert.deepEqual([rows[4]!['_type_2'], rows[4]!['_timestamp'], rows[5]!['_timestamp']], ['own', 1_000_000n, null])
  })

  it('are not added to a table that was created without them', async () => {
    const table = new TestTable()
    const row = table.avro({ _type: 'string' })
    await table.commit(row({ _type: 'a' }))
    await table.commit(row({ _type: 'b' }))
    assert.deepEqual(await table.values(), [{ _type: 'a' }, { _type: 'b' }])
  })

  it("hold Debezium's ZonedTimestamp as a timestamp and its VariableScaleDecimal as text", async () => {
    const table = newestTable()
    const row = table.avro({ at: zoned, n: numeric })
    const cases = [
      ['1970-01-01T00:00:01.5Z', 2, 1_500_000n, '-2.56', false],
      ['1970-01-01T01:00:00.000001-00:30', 0, 5_400_000_001n, '-256', false],
      ['1969-12-31T23:59:59.9999999Z', -3, -1n, '-256E3', true],
      ['infinity', 5, 253_402_300_799_999_999n, '-0.00256', true],
      ['2027-02-30T00:00:00Z', 0, null, '-256', true],
    ] as const
    await table.commit(...cases.map(([at, scale]) => row({ at, n: { scale, value: Buffer.of(255, 0) } })))
    const rows = await table.rows()
    assert.deepEqual(
      rows.map(({ at, n, _kafka }) => [at, n, _kafka['value_bytes'] !== null]),
      cases.map(each => each.slice(2)),
    )
    assert.equal(table.errorRows, 1)
    assert.equal(rows[4]!._kafka['error'], 'schema 1: field at: a string is no date and time')
  })

  it('do not change the types of existing columns after an upgrade', async () => {
    const table = new TestTable()
    const at = '1970-01-01T00:00:01Z'
    const n = { scale: 1, value: Buffer.of(5) }
    const first = { at: zoned, n: numeric, all: arrayOf(zoned) }
    const later = { at2: zoned, n2: numeric.name }
    // Release 0.7.0 gave these fields the columns of their plain types.
    const plain = { at: 'string', n: { ...numeric, name: 'Plain' }, all: arrayOf('string') }
    await table.commit(table.avro(plain)({ at, n, all: [at] }))
    await table.commit(table.avro({ ...first, ...later })({ at, n, all: [at], at2: at, n2: n }))
    const former = { at, n: { scale: 1, value: [5] }, all: [at] }
    assert.deepEqual(await table.present(), [former, { ...former, at2: 1_000_000n, n2: '0.5' }])
  })

  it('store a JSON string as a timestamp only if its schema allows nothing but date-time strings', async () => {
    const table = newestTable()
    const time = { type: 'string', format: 'date-time' }
    const properties = { a: time, b: { anyOf: [time, { type: 'null' }] }, c: { anyOf: [time, { type: 'string' }] } }
    await table.commit(table.register('JSON', object(properties))('{}'))
    assert.match(table.described, /a timestamptz, b timestamptz, c string$/)
  })
})

describe('record values without a schema id in an Iceberg table', () => {
  it("are decoded with the schema of the topic's subject, and their original text is stored too", async () => {
    const table = new TestTable()
    table.register('JSON', object({ n: { type: 'integer' }, s: { type: 'string' } }))
    table.plain = table.schemas.get(1)
    const texts = ['{"n":1,"more":2}', '{"n":"1","s":"a"}', 'no JSON']
    await table.commit(...texts.map(text => Buffer.from(text)), {}, table.avro({ s: 'string' })({ s: 'b' }))
    table.plain = 'the subject is missing'
    await table.commit(Buffer.from('{}'))
    assert.deepEqual(await table.present(), [{ n: 1n }, { s: 'a' }, {}, {}, { s: 'b' }, {}])
    assert.deepEqual(
      (await table.rows()).map(({ _kafka }) =>
        ['value', 'value_bytes', 'schema_id', 'error'].map(name => _kafka[name]),
      ),
      [
        [texts[0], null, 1, null],
        [texts[1], null, 1, 'schema 1: field n: the schema allows no string here'],
        [texts[2], null, 1, 'schema 1: the record is not JSON'],
        [null, null, null, null],
        [null, null, 2, null],
        ['{}', null, null, 'the subject is missing'],
      ],
    )
  })
})
