import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import avsc from 'avsc'
import { avro } from './format.ts'

const read = (text: string, ...imports: unknown[]) =>
  avro.parse({ type: 'AVRO', text, imports: imports.map((each, n) => ({ name: `r${n}`, text: JSON.stringify(each) })) })
const parse = (schema: unknown, ...imports: unknown[]) => read(JSON.stringify(schema), ...imports)
const record = (name: string, ...fields: object[]) => ({ type: 'record', name, fields })
const order = (type: unknown, more = {}) => record('Order', { name: 'a', type, ...more })
const canonical = (schema: unknown, ...imports: unknown[]) => avro.canonical(parse(schema, ...imports))
const conflicts = (reader: unknown, writer: unknown) => avro.conflicts(parse(reader), parse(writer))
const decode = (schema: unknown, hex: string) => avro.decode(parse(schema), Buffer.from(hex, 'hex'))
const array = (items: unknown) => ({ type: 'array', items })

describe('an Avro schema', () => {
  it('is parsed despite a byte order mark, comments and CRLF line ends, and large numbers stay exact', () => {
    const clean =
      '{"type":"record","name":"A","doc":"http://a /* b */","fields":[{"name":"a","type":"long","default":9223372036854775807}]}'
    const saved = read(`\ufeff// "one\r\n${clean.replaceAll(',', ', /* two */\r\n')}\r\n`)
    avro.checkNew!(saved)
    assert.equal(avro.text(saved), clean)
    assert.equal(avro.canonical(saved), avro.canonical(read(clean)))
    assert.notEqual(avro.canonical(saved), avro.canonical(read(clean.replace('807', '806'))))
  })

  it('has the same canonical form in equivalent notations, but not with a different doc, default or attribute', () => {
    const short = { namespace: 'shop', ...order(['string', 'Order', record('B')]) }
    const long = record('shop.Order', {
      type: [{ type: 'string' }, { type: 'shop.Order' }, record('shop.B')],
      name: 'a',
      order: 'ascending',
      aliases: [],
    })
    assert.equal(canonical(short), canonical(long))
    const others = [
      {},
      { doc: 'a' },
      { default: 1 },
      { default: 2 },
      { owner: 'a' },
      { type: { type: 'int', logicalType: 'date' } },
    ]
    assert.equal(new Set(others.map(more => canonical(order('int', more)))).size, others.length)
  })

  it('can refer to other schemas, also to two that define the same type', () => {
    const [a, b] = ['x.A', 'x.B'].map(name =>
      record(name, { name: 'c', type: record('C', { name: 'n', type: 'int' }) }),
    )
    assert.equal(avro.decode(parse(['x.A', 'x.B'], a, b), Buffer.of(2, 6)), '{"c":{"n":3}}')
    assert.equal(canonical(['x.A', 'x.B'], a, b), '["x.A","x.B"]')
    assert.throws(() => parse(['x.A', 'x.B'], a), /undefined type name: x\.B/)
  })

  it("may use unusual names that Java's Avro library accepts", () => {
    for (const name of ['größe', '__proto__', 'constructor', 'class', 'Object', '_U45_']) {
      for (const namespace of ['', 'shop-db.2024']) {
        const schema = { ...record(name, { name, type: ['null', name] }), namespace }
        assert.equal(decode(schema, '0200'), `{"${name}":{"${name}":null}}`)
        assert.equal(parse(schema).root.name, namespace ? `${namespace}.${name}` : name)
      }
    }
  })

  it('that is invalid is refused with a message that names the cause', () => {
    const nested = (levels: number): unknown =>
      levels === 0 ? 'int' : record(`R${levels}`, { name: 'a', type: ['null', nested(levels - 1)] })
    parse(nested(100))
    const cases: [unknown, RegExp][] = [
      [nested(101), /deeper than 100/],
      [record('a(){}'), /invalid name/],
      [record('A', { name: 'a;b', type: 'int' }), /invalid name/],
      [record('A', { name: 'a' }), /A\.a has no type/],
      [record('A', { name: 'a', type: 'int' }, { name: 'a', type: 'int' }), /two fields named a/],
      [order(record('Order')), /duplicate type name/],
      [order('toString'), /undefined type name/],
      [['int', 'int'], /duplicate/],
      ['./package.json', /invalid name/],
      [{}, /a type must be/],
    ]
    for (const [schema, cause] of cases) assert.throws(() => parse(schema), cause)
    assert.throws(() => read('['.repeat(100_000)), /deeper than 100/)
    assert.throws(() => read(`"int" ${'/* '.repeat(170_000)}`), /not JSON/)
    assert.throws(() => read('{"type":'), /not JSON/)
  })

  it('with an invalid default is refused as a new schema, and compatibility checks ignore that default', () => {
    const schema = order('string', { default: null })
    assert.throws(() => avro.checkNew!(parse(schema)), /default of Order\.a/)
    assert.match(conflicts(schema, record('Order'))[0]!, /no valid default/)
    avro.checkNew!(parse(order(['string', 'null'], { default: null })))
  })
})

describe('Avro compatibility', () => {
  const suit = (...symbols: string[]) => ({ type: 'enum', name: 'Suit', symbols })

  it('allows added fields with defaults, type promotions, aliases and wider unions', () => {
    const pairs = [
      [order('int', { default: 0 }), record('Order')],
      [order('double'), order(['int', 'long'])],
      [order(['null', 'int', 'Order']), order(['null', 'Order'])],
      [{ ...record('Sale', { name: 'b', aliases: ['a'], type: 'int' }), aliases: ['Order'] }, order('int')],
      [{ ...suit('A'), default: 'A' }, suit('A', 'B')],
    ]
    for (const [reader, writer] of pairs) assert.deepEqual(conflicts(reader, writer), [])
  })

  it("refuses a field whose name and alias match two different fields of the writer's schema", () => {
    const writer = record('Order', { name: 'a', type: 'int' }, { name: 'b', type: 'int' })
    assert.match(conflicts(order('int', { aliases: ['b'] }), writer)[0]!, /both a and b/)
    assert.deepEqual(conflicts(order('int', { aliases: ['a'] }), writer), [])
  })

  it('names the field and the broken rule in each conflict', () => {
    const lines = (...fields: object[]) => order(['null', array(record('Line', ...fields))])
    const reader = lines({ name: 'n', type: 'int' }, { name: 's', type: suit('A') }, { name: 'x', type: 'int' })
    assert.deepEqual(conflicts(reader, lines({ name: 'n', type: 'long' }, { name: 's', type: suit('A', 'B') })), [
      "Order.a[].n: the reader's int cannot read the writer's long",
      "Order.a[].s: the reader's enum Suit has no default, and lacks the writer's B",
      'Order.a[].x: the writer lacks this field, and the reader has no default for it',
    ])
  })
})

describe('an Avro record', () => {
  it('decodes to the values that avsc encoded', () => {
    const types = ['boolean', 'float', 'double', ['null', 'string'], array('int'), { type: 'map', values: 'long' }]
    const schema = record('A', ...types.map((type, n) => ({ name: `f${n}`, type })))
    const value = { f0: true, f1: 0.1, f2: -1e300, f3: 'é\n"', f4: [-(2 ** 31), 2 ** 31 - 1], f5: { k: -5 } }
    assert.equal(
      decode(
        schema,
        avsc.Type.forSchema(schema as avsc.Schema)
          .toBuffer(value)
          .toString('hex'),
      ),
      JSON.stringify(value),
    )
    assert.equal(decode(array('int'), '03040204020600'), '[1,2,3]')
  })

  it('is decoded with all 64 bits of a long, and with dates, times and decimals in readable form', () => {
    assert.equal(decode('long', 'ffffffffffffffffff01'), '-9223372036854775808')
    assert.equal(
      decode({ type: 'long', logicalType: 'timestamp-millis' }, 'feffffffffffffffff01'),
      '9223372036854775807',
    )
    assert.equal(decode({ type: 'long', logicalType: 'timestamp-micros' }, '01'), '"1969-12-31T23:59:59.999999Z"')
    assert.equal(decode({ type: 'int', logicalType: 'date' }, '02'), '"1970-01-02"')
    assert.equal(decode({ type: 'int', logicalType: 'time-millis' }, '02'), '"00:00:00.001"')
    assert.equal(
      decode(order({ type: 'bytes', logicalType: 'decimal', precision: 4, scale: 2 }), '02fb'),
      '{"a":-0.05}',
    )
    assert.equal(decode('double', '000000000000f87f'), '"NaN"')
  })

  it('that is malformed fails to decode, with the reason', () => {
    assert.throws(() => decode(array('null'), 'feffffffffffff0f'), /more than 100064 values/)
    assert.throws(() => decode(array('null'), 'feff07'.repeat(1000)), /more than 124000 values/)
    assert.throws(() => decode(order('Order'), ''), /nested deeper/)
    assert.throws(() => decode('string', 'feffffff0f'), /ends before/)
    assert.throws(() => decode('int', '0000'), /after its last value/)
    assert.throws(() => decode(['null', 'int'], '08'), /beyond the 2 choices/)
  })
})
