import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import avsc from 'avsc'
import protobufjs from 'protobufjs'
import fc from '../../base/testing/fast-check.ts'
import { encodeAvro } from './avro/encode.ts'
import { avro } from './avro/format.ts'
import { jsonEncoder } from './json/encode.ts'
import { Misfit } from './json-input.ts'
import { protobufEncoder } from './protobuf/encode.ts'
import { protobuf } from './protobuf/format.ts'

describe('encoding JSON as Avro', () => {
  const parsed = (type: unknown) => avro.parse({ type: 'AVRO', text: JSON.stringify(type), imports: [] })
  const record = (type: unknown, more = {}) => ({ type: 'record', name: 'R', fields: [{ name: 'a', type, ...more }] })
  const again = (type: unknown, json: string, more = {}) => {
    const schema = parsed(record(type, more))
    return avro.decode(schema, encodeAvro(schema.root, json))
  }
  const logical = (type: string, logicalType: string, more = {}) => ({ type, logicalType, name: 'F', ...more })
  const decimal = logical('bytes', 'decimal', { precision: 30, scale: 2 })

  it('produces the same bytes as avsc', () => {
    const schema = record({ type: 'map', values: { type: 'array', items: ['null', 'string', 'int', 'boolean'] } })
    const item = fc.oneof(fc.constant(null), fc.string({ unit: 'grapheme' }), fc.integer(), fc.boolean())
    const library = avsc.Type.forSchema(schema as avsc.Schema)
    const { root } = parsed(schema)
    fc.assert(
      fc.property(fc.dictionary(fc.stringMatching(/^k\w*$/), fc.array(item)), a =>
        assert.deepEqual(encodeAvro(root, JSON.stringify({ a })), library.toBuffer({ a })),
      ),
    )
  })

  it('gives bytes that decode to the same JSON, without rounding any number', () => {
    for (const [type, json] of [
      ['long', '-9223372036854775808'],
      ['float', '0.1'],
      ['double', '"NaN"'],
      [['float', 'double'], '0.1234567890123'],
      [['bytes', 'string'], '"abcd"'],
      ['bytes', '"/w=="'],
      [decimal, '-1234567890123456789012345.67'],
      [decimal, '1.28'],
      [logical('fixed', 'decimal', { size: 4, precision: 9, scale: 1 }), '-0.1'],
      [logical('fixed', 'uuid', { size: 16 }), '"123e4567-e89b-12d3-a456-426614174000"'],
      [logical('fixed', 'duration', { size: 12 }), '{"months":1,"days":2,"milliseconds":3}'],
      [logical('int', 'date'), '"1969-12-31"'],
      [logical('long', 'time-micros'), '"23:59:59.000001"'],
      [logical('long', 'timestamp-nanos'), '"1969-12-31T23:59:59.999999999Z"'],
      [logical('long', 'local-timestamp-millis'), '"2027-01-01T00:00:00.001"'],
      [{ type: 'enum', name: 'E', symbols: ['x', 'y'] }, '"y"'],
    ] as const)
      assert.equal(again(type, `{"a":${json}}`), `{"a":${json}}`)
    assert.equal(again(['null', 'int'], '{"a":{"int":1}}'), '{"a":1}')
    assert.equal(again('bytes', '{}', { default: '\u00ff' }), '{"a":"/w=="}')
  })

  it("finds a union's branch without an exception for each branch before it", t => {
    let misfits = 0
    class Counted extends Error {
      readonly number = ++misfits
    }
    Object.setPrototypeOf(Misfit, Counted)
    t.after(() => Object.setPrototypeOf(Misfit, Error))
    const event = (name: string) => ({
      type: 'record',
      name,
      fields: [{ name: `is${name}`, type: ['null', 'string'] }],
    })
    const enumType = { type: 'enum', name: 'E', symbols: ['x'] }
    const union = ['null', 'boolean', 'int', 'long', 'double', enumType, 'string', event('Paid'), event('Sent')]
    const items = '[null,true,1,4294967296,0.5,"x","y",{"isPaid":"a"},{"isSent":null}]'
    assert.equal(again({ type: 'array', items: union }, `{"a":${items}}`), `{"a":${items}}`)
    assert.equal(again(union, '{"a":{"Sent":{"isSent":{"string":"b"}}}}'), '{"a":{"isSent":"b"}}')
    assert.equal(misfits, 0)
    assert.throws(() => again(union, '{"a":[]}'), /field a fits none of its types/)
    assert.equal(misfits, 1)
  })

  it('leaves nothing in the record of a branch that fits only in part', () => {
    const pair = (name: string, type: string) => ({
      ...record('string'),
      name,
      fields: [...record('string').fields, { name: 'b', type }],
    })
    const json = `{"a":{"a":"${'é'.repeat(70_000)}","b":true}}`
    assert.equal(again([pair('A', 'int'), pair('B', 'boolean')], json), json)
  })

  it('keeps every digit of a number, however it is written', () => {
    const digits = fc.stringMatching(/^-?[1-9]\d{0,17}(\.\d{1,18})?([eE][+-]?\d)?$/)
    const wide = logical('bytes', 'decimal', { precision: 60, scale: 30 })
    fc.assert(
      fc.property(digits, text => assert.equal(again(wide, `{"a": ${text}}`), again(wide, `{"a":"${text}"}`))),
      { numRuns: 200 },
    )
    assert.deepEqual(encodeAvro(parsed('double').root, '-0'), avsc.Type.forSchema('double').toBuffer(-0))
  })

  it('refuses a value that cannot be encoded exactly, and names its field', () => {
    for (const [type, json, message] of [
      ['int', '{"a":1.00000000000000000001}', /whole number/],
      ['int', '{"a":2147483648}', /field a must be a whole number of 32 bits/],
      ['long', '{"a":1.5}', /whole number/],
      [['null', 'string'], '{"a":1}', /field a must be a string/],
      ['string', '{"a":"\\ud83d"}', /whole characters/],
      [decimal, '{"a":0.001}', /2 of them after the point/],
      [logical('int', 'date'), '{"a":"2027-02-30"}', /must be a date/],
      [logical('long', 'timestamp-millis'), '{"a":"2027-01-01T00:00:00"}', /with a zone/],
      ['int', '{"a":1,"b":2}', /field b is not in the schema/],
      ['int', '{}', /field a is missing/],
      ['int', '{a}', /not JSON/],
    ] as const)
      assert.throws(() => again(type, json), message)
  })
})

describe('encoding JSON as Protobuf', () => {
  const plain =
    'message Plain { sint64 big_id = 1; repeated int32 list = 2; map<int32, string> names = 3; float ratio = 4; }'
  const known = ['timestamp', 'duration', 'struct', 'wrappers'].map(name => `import "google/protobuf/${name}.proto";`)
  const text = `syntax = "proto3"; package p; ${known.join('')} import "confluent/type/decimal.proto";
    message Rich {
      enum Kind { A = 0; B = 1; }
      oneof choice { Kind kind = 1; uint64 count = 2; bytes blob = 3; Plain plain = 4; google.protobuf.Timestamp at = 5;
        google.protobuf.Duration took = 6; google.protobuf.Struct any = 7; google.protobuf.BoolValue flag = 8;
        confluent.type.Decimal price = 9; }
    } ${plain}`
  const schema = protobuf.parse({ type: 'PROTOBUF', text, imports: [] })

  it('writes the message index, followed by bytes that protobufjs can read', () => {
    const bytes = protobufEncoder(
      schema,
      'p.Plain',
    )('{"bigId":"-9007199254740993","list":[-1,2],"names":{"7":"x"},"ratio":0.5}')
    const type = protobufjs.parse(`syntax = "proto3"; ${plain}`).root.lookupType('Plain')
    assert.deepEqual([...bytes.subarray(0, 2)], [2, 2])
    const expected = { bigId: '-9007199254740993', list: [-1, 2], names: { 7: 'x' }, ratio: 0.5 }
    assert.deepEqual(
      JSON.parse(JSON.stringify(type.toObject(type.decode(bytes.subarray(2)), { longs: String }))),
      expected,
    )
  })

  it('gives bytes that decode to the same JSON', () => {
    for (const member of [
      '"kind":"B"',
      '"count":18446744073709551615',
      '"blob":"/w=="',
      '"plain":{"big_id":0,"list":[],"names":{},"ratio":0.1}',
      '"at":"1969-12-31T23:59:59.500Z"',
      '"took":"-1.500s"',
      '"any":{"a":[1,null,"x",true,{"b":2}]}',
      '"flag":false',
      '"price":-12.30',
    ])
      assert.equal(protobuf.decode(schema, protobufEncoder(schema, undefined)(`{${member}}`)), `{${member}}`)
  })

  it('refuses a value that cannot be encoded exactly, and names its field', () => {
    for (const [json, message] of [
      ['{"kind":"C"}', /field kind must be one of A, B/],
      ['{"count":-1}', /without a sign/],
      ['{"kind":"A","count":1}', /count cannot be set together with kind/],
      ['{"plain":{"other":1}}', /field plain.other is not in the schema/],
    ] as const)
      assert.throws(() => protobufEncoder(schema, undefined)(json), message)
    assert.throws(() => protobufEncoder(schema, 'Missing'), /only these top-level messages: Rich, Plain/)
  })
})

it('a value is validated against its JSON Schema and referenced schemas, and large numbers stay exact', () => {
  const text = JSON.stringify({ properties: { id: { $ref: 'id.json' } }, additionalProperties: false })
  const encode = jsonEncoder({ type: 'JSON', text, imports: [{ name: 'id.json', text: '{"type":"integer"}' }] })
  assert.equal(String(encode('{ "id": 9007199254740993 }')), '{"id":9007199254740993}')
  assert.throws(() => encode('{"id":"1"}'), /field id must be integer/)
  assert.throws(() => encode('{"other":1}'), /field other is not in the schema/)
})
