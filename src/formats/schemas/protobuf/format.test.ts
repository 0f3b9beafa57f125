import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from '../../../base/testing/fast-check.ts'
import { encodeFile } from './descriptor.ts'
import { protobuf } from './format.ts'
import { protoSamples } from './testing/samples.ts'

const read = (text: string, imports = protoSamples) =>
  protobuf.parse({ type: 'PROTOBUF', text, imports: Object.entries(imports).map(([name, text]) => ({ name, text })) })
const proto3 = (body: string) => `syntax = "proto3"; ${body}`
const message = (fields: string) => proto3(`message A { ${fields} }`)
const canonical = (text: string) => protobuf.canonical(read(text))
const decode = (text: string, hex: string) => protobuf.decode(read(text), Buffer.from(hex.replaceAll(' ', ''), 'hex'))

describe('a Protobuf schema', () => {
  for (const [name, text] of Object.entries(protoSamples)) {
    it(`is unchanged by conversion to a descriptor and back to text: ${name}`, () => {
      const descriptor = protobuf.serialized!(read(text))
      assert.equal(canonical(descriptor), canonical(text))
      assert.equal(canonical(protobuf.text(read(descriptor))), canonical(text))
      assert.equal(protobuf.text(read(`\ufeff${text.replaceAll('\n', '\r\n')}`)), text)
    })
  }

  it('keeps map entry types in declaration order among the nested messages', () => {
    const names = read(protoSamples['order.proto']!).file.messages[0]!.messages.map(each => each.name)
    assert.deepEqual(names, ['Before', 'LinesBySkuEntry', 'Line', 'X2yEntry', 'After'])
  })

  it('counts as different if its message order or options change, but not if its field order changes', () => {
    assert.equal(
      canonical(message('A a = 1; int32 b = 2;')),
      canonical(message('int32 b = 2 [json_name="b"]; .A a = 1;')),
    )
    const bodies = [
      'message B {} message C {}',
      'message C {} message B {}',
      'int32 a = 1;',
      'optional int32 a = 1;',
      'oneof o { int32 a = 1; }',
      'int32 a = 1 [deprecated = true];',
      'int32 a = 1 [(unknown) = 1];',
    ]
    assert.equal(new Set(bodies.map(body => canonical(message(body)))).size, bodies.length)
  })

  it('that is invalid is refused with a message that names the cause', () => {
    const nested = (levels: number) => proto3(`${'message A { int32 a = 1; '.repeat(levels)}${'}'.repeat(levels)}`)
    read(protobuf.serialized!(read(nested(100))))
    const { file } = read(message(''))
    file.messages[0]!.name = 'A {} message B'
    const cases: [string, RegExp][] = [
      [nested(101), /deeper than 100/],
      [nested(10_000), /deeper than 100/],
      [encodeFile(file), /invalid name/],
      ['', /empty/],
      ['nonsense', /neither \.proto text nor/],
      ['syntax = "proto4";', /unknown syntax/],
      [proto3('message A {'), /closing \}/],
      [proto3('/* a\n*/ option a =\n1;\nmessage A { int32 = 1; }'), /line 4/],
      [proto3('option a = 1 message A { int32 a = 1; } option b = 2;'), /name = value/],
      [proto3('import "package.json";'), /no reference of that name/],
      [proto3('import "google/protobuf/../../package.proto";'), /no reference of that name/],
      [message('B b = 1;'), /A\.b has the type B/],
      [message('int32 a = 0;'), /A\.a has the number 0/],
      [message('int32 a = 1; int32 b = 1;'), /duplicate id 1/],
      [message('int32 a = 1; reserved 1;'), /reserved/],
      [message('int32 a = 1 [deprecated = 7];'), /invalid option/],
      [message('option (a).__proto__.b = 1;'), /invalid name/],
    ]
    for (const [text, cause] of cases) assert.throws(() => read(text), cause)
    assert.throws(() => protobuf.checkNew!(read(proto3('enum E { A = 1; }'))), /begin with the value 0/)
  })
})

describe('Protobuf compatibility', () => {
  const conflicts = (reader: string, writer: string) => protobuf.conflicts(read(reader), read(writer)).join('\n')

  it('allows changes that keep the wire encoding', () => {
    const pairs = [
      ['int64 b = 1; string c = 3;', 'int32 a = 1; map<string, A> m = 2;'],
      ['enum E { X = 0; } E a = 1; bytes b = 2;', 'int32 a = 1; repeated string b = 2;'],
      ['optional int32 a = 1; optional int32 b = 2;', 'int32 a = 1; int32 b = 2; optional int32 c = 3;'],
      ['oneof o { int32 a = 1; int32 b = 2; }', 'int32 a = 1;'],
      ['oneof p { int32 a = 1; int32 b = 2; }', 'oneof o { int32 a = 1; int32 b = 2; }'],
      ['', 'oneof o { int32 a = 1; int32 b = 2; }'],
      ['map<string, int64> renamed = 1;', 'map<string, int32> m = 1;'],
    ] as const
    for (const [reader, writer] of pairs) assert.equal(conflicts(message(reader), message(writer)), '')
  })

  it('refuses a type that cannot hold all values of the version before or after it', () => {
    const field = (type: string) => read(message(`enum E { X = 0; } ${type} a = 1;`))
    const between = (reader: string, writer: string) => protobuf.conflicts(field(reader), field(writer), 'reader')
    const widenings = [
      ['bool', 'int32', 'int64'],
      ['bool', 'E', 'int64'],
      ['bool', 'uint32', 'uint64'],
      ['uint32', 'int64'],
      ['sint32', 'sint64'],
      ['string', 'bytes'],
      ['string', 'repeated string'],
      ['A', 'repeated A'],
    ]
    for (const types of widenings) {
      for (const [i, wide] of types.slice(1).entries()) {
        assert.deepEqual(between(wide, types[i]!), [])
        assert.match(between(types[i]!, wide).join(), /^A\.a: .*(misread|only one value)/)
        assert.deepEqual(protobuf.conflicts(field(types[i]!), field(wide)), [])
      }
    }
    for (const pair of ['int32 uint32', 'int64 uint64', 'int32 uint64', 'fixed32 sfixed32', 'fixed64 sfixed64']) {
      const [one = '', other = ''] = pair.split(' ')
      assert.deepEqual([between(one, other).length, between(other, one).length], [1, 1])
    }
    assert.deepEqual([between('E', 'int32'), between('int32', 'E')], [[], []])
    assert.match(between('map<string, int32>', 'map<string, int64>').join(), /^A\.a\.value: /)
  })

  it('names the field and the broken rule in each conflict', () => {
    const cases = [
      ['sint32 a = 1;', 'int32 a = 1;', /^A\.a: in field 1, the reader's sint32 cannot read the writer's int32$/],
      ['', 'message B {}', /^A\.B: the writer has this message/],
      ['message B {} B a = 1;', 'A a = 1;', /message A\.B cannot read the writer's message A$/],
      ['int32 a = 1;', 'repeated int32 a = 1;', /^A\.a: the writer repeats/],
      ['map<string, string> m = 1;', 'map<string, int32> m = 1;', /^A\.m\.value: /],
      ['oneof o { int32 a = 1; int32 b = 2; }', 'int32 a = 1; int32 b = 2;', /^A\.o: .* several of a, b/],
      ['oneof o { int32 a = 1; }', 'oneof o { int32 a = 1; int32 b = 2; }', /^A\.b: the reader's oneof o lacks/],
      ['oneof p { int32 a = 1; }', 'oneof o { int32 a = 1; int32 b = 2; }', /^A\.b: the reader's oneof p lacks/],
      ['int32 a = 1;', 'oneof o { int32 a = 1; int32 b = 2; }', /^A\.b: the reader keeps a part of the oneof o/],
    ] as const
    for (const [reader, writer, rule] of cases) assert.match(conflicts(message(reader), message(writer)), rule)
    assert.match(conflicts('package a;', 'package b;'), /^package: /)
    assert.match(conflicts('message A { required int32 a = 1; }', 'message A {}'), /reader requires field 1/)
    assert.match(conflicts('message A {}', 'message A { required int32 a = 1; }'), /writer requires field 1/)
    const edition = protoSamples['edition.proto']!
    assert.match(conflicts(edition, edition.replace(/\[.*\]/g, '')), /requires field 1.*\n.*reader's group/)
  })

  it('finds a conflict in an imported schema', () => {
    const using = (type: string) => read(proto3('import "a"; message B { A a = 1; }'), { a: message(`${type} n = 1;`) })
    assert.match(protobuf.conflicts(using('string'), using('int32'))[0]!, /^A\.n: /)
  })
})

describe('a Protobuf record', () => {
  it('is decoded as the message type that its message indexes name, or by default as the first type', () => {
    const text = proto3('message A { int32 a = 1; } message B { map<int32, A> m = 1; message C { int32 c = 1; } }')
    for (const indexes of ['00', '0200', '']) assert.equal(decode(text, `${indexes} 0807`), '{"a":7}')
    for (const indexes of ['040202', '040200']) assert.equal(decode(text, `${indexes} 0807`), '{"c":7}')
    assert.equal(decode(text, '0202 0a020805'), '{"m":{"5":{"a":0}}}')
    assert.throws(() => decode(text, '0204'), /name no message/)
  })

  it('is decoded with a message of the imported file, if its schema has only a public import', () => {
    const schema = read(proto3('import public "a";'), { a: message('int32 a = 1;') })
    assert.equal(protobuf.decode(schema, Buffer.from('000807', 'hex')), '{"a":7}')
  })

  it('decodes with exact numbers, lists, groups, extensions and unknown fields', () => {
    const text = message('uint64 a = 1; sint64 b = 2; repeated int32 c = 3; oneof o { bool d = 4; float e = 5; }')
    assert.equal(
      decode(text, '00 08ffffffffffffffffff01 10ffffffffffffffffff01 1a020102 1803 2001 2dcdcccc3d 3809'),
      '{"a":18446744073709551615,"b":-9223372036854775808,"c":[1,2,3],"e":0.1,"7":[9]}',
    )
    assert.equal(
      decode(protoSamples['legacy.proto']!, '00 4802 5b0a01615c a00601'),
      '{"kind":"TWO","searchresult":[{"url":"a"}],"flags":{},"[late.extra]":[1]}',
    )
  })

  it('is decoded with well-known types, such as Timestamp, in readable form', () => {
    const cases = [
      ['google/protobuf/timestamp', 'google.protobuf.Timestamp', '02 083c', '"1970-01-01T00:01:00Z"'],
      ['google/protobuf/duration', 'google.protobuf.Duration', '05 0801 10e807', '"1.000001s"'],
      ['google/protobuf/wrappers', 'google.protobuf.StringValue', '00', '""'],
      ['google/protobuf/struct', 'google.protobuf.Struct', '09 0a07 0a016b 12020800', '{"k":null}'],
      ['confluent/types/decimal', 'confluent.type.Decimal', '05 0a017b 1802', '1.23'],
      ['google/type/money', 'google.type.Money', '02 1005', '{"currency_code":"","units":5,"nanos":0}'],
    ]
    for (const [path, type, hex, json] of cases) {
      assert.equal(
        decode(proto3(`import "${path}.proto"; message A { ${type} a = 1; }`), `00 0a ${hex}`),
        `{"a":${json}}`,
      )
    }
  })

  it('of random bytes decodes to valid JSON, or fails with a reason', () => {
    assert.throws(() => decode(message('string a = 1;'), '00 0affffffff07'), /ends before/)
    const schema = read(protoSamples['order.proto']!)
    const decodes = (bytes: Uint8Array) => {
      try {
        JSON.parse(protobuf.decode(schema, Buffer.from(bytes)))
      } catch (error) {
        assert.equal((error as Error).name, 'Error')
      }
    }
    fc.assert(fc.property(fc.uint8Array({ max: 140 }), decodes), { numRuns: 2000 })
  })
})
