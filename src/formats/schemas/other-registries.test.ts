/** Kinds of schemas that users reported other registries to mishandle, and forms in which those registries export schemas. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { SchemaType } from '../../io/schemas.ts'
import { avro } from './avro/format.ts'
import type { Format } from './format.ts'
import { jsonSchema } from './json/format.ts'
import { encodeFile } from './protobuf/descriptor.ts'
import { protobuf } from './protobuf/format.ts'

function using<Parsed>(
  type: SchemaType,
  format: Format<Parsed>,
  textOf: (schema: unknown) => string,
  references: object,
) {
  const imports = Object.entries(references).map(([name, each]) => ({ name, text: textOf(each) }))
  const parse = (schema: unknown) => format.parse({ type, text: textOf(schema), imports })
  return {
    parse,
    assertSame: (a: unknown, b: unknown) => assert.equal(format.canonical(parse(a)), format.canonical(parse(b))),
    conflicts: (reader: unknown, writer: unknown) => format.conflicts(parse(reader), parse(writer)).join('\n'),
  }
}

describe("the schema registry's Avro support", () => {
  const size = { type: 'enum', name: 'x.Size', symbols: ['S'] }
  const record = (name: string, ...types: unknown[]) => ({
    type: 'record',
    name,
    fields: types.map((type, n) => ({ name: `f${n}`, type })),
  })
  const { assertSame, conflicts } = using('AVRO', avro, JSON.stringify, { size })

  it('treats short and long notations of primitive types and of names as the same schema', () => {
    assertSame('string', { type: 'string' })
    assertSame(record('x.A', record('B'), 'B'), record('x.A', { ...record('B'), namespace: 'x' }, 'x.B'))
  })

  it('matches a referenced enum with its inlined form, and finds a conflict inside a union', () => {
    assert.equal(conflicts(record('x.A', ['null', 'Size']), record('x.A', ['null', size])), '')
    assert.match(conflicts(record('A', [record('B', 'int')]), record('A', [record('B')])), /^A\.f0\.f0: /)
  })
})

describe("the schema registry's Protobuf support", () => {
  const file = (body: string) => `syntax = "proto3"; package x.y; ${body}`
  const message = (fields: string) => file(`import "e"; import "confluent/meta.proto"; message A { ${fields} }`)
  const { parse, assertSame } = using('PROTOBUF', protobuf, String, { e: file('enum E { Z = 0; }') })

  it('treats partially qualified names and reordered imports as the same schema', () => {
    assertSame(message('y.E e = 1;'), file('import "confluent/meta.proto"; import "e"; message A { .x.y.E e = 1; }'))
  })

  it('accepts a descriptor whose field has a relative type name and no type', () => {
    const schema = parse(message('E e = 1;'))
    Object.assign(schema.file.messages[0]!.field[0]!, { type: undefined, typeName: 'E' })
    assertSame(encodeFile(schema.file), message('E e = 1;'))
  })

  it('keeps custom options and optional fields when a schema is converted to a descriptor and back', () => {
    const text = message('optional E e = 1 [(confluent.field_meta) = { params: [{ key: "k", value: "v" }] }];')
    const descriptor = protobuf.serialized!(parse(text))
    assertSame(descriptor, text)
    assert.match(protobuf.text(parse(descriptor)), /optional \.x\.y\.E e = 1 .*key: "k"/)
  })

  it('accepts explicit synthetic oneofs and map entries, and prints them as `optional` and `map` fields', () => {
    const pairs = [
      ['oneof _a { optional int32 a = 1 [deprecated = true]; }', 'optional int32 a = 1 [deprecated = true];'],
      [
        'repeated MEntry m = 1; message MEntry { option map_entry = true; string key = 1; bool value = 2; }',
        'map<string, bool> m = 1;',
      ],
    ] as const
    for (const [exported, clean] of pairs) {
      assertSame(message(exported), message(clean))
      assert.ok(protobuf.text(parse(message(exported))).includes(`message A {\n  ${clean}\n}`))
    }
  })
})

describe("the schema registry's JSON Schema support", () => {
  const event = (...names: string[]) => ({
    type: 'object',
    properties: Object.fromEntries(names.map(name => [name, { type: 'string' }])),
    additionalProperties: false,
  })
  const { conflicts } = using('JSON', jsonSchema, JSON.stringify, {
    a: event('a'),
    a2: event('a', 'n'),
    b: event('b'),
    c: event('c'),
    ab: event('a', 'b'),
  })
  const oneOf = (...names: string[]) => ({ oneOf: names.map($ref => ({ $ref })) })

  it('lets the event types in a `oneOf` be reordered, extended and added', () => {
    for (const reader of [oneOf('b', 'a'), oneOf('a2', 'b'), oneOf('a', 'b', 'c')])
      assert.equal(conflicts(reader, oneOf('a', 'b')), '')
    assert.match(conflicts(oneOf('ab', 'b'), oneOf('a', 'b')), /several branches/)
  })

  it('checks compatibility between `anyOf`, `oneOf` and `allOf`', () => {
    const parts = [{ minimum: 1 }, { multipleOf: 5 }]
    for (const keyword of ['allOf', 'oneOf']) {
      assert.equal(conflicts({ anyOf: parts }, { [keyword]: parts }), '')
      assert.notEqual(conflicts({ [keyword]: parts }, { anyOf: parts }), '')
    }
    assert.equal(conflicts({ oneOf: [{ type: 'null' }, event('a')] }, { allOf: [event('a')] }), '')
  })
})
