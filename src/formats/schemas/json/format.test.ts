import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { jsonSchema } from './format.ts'

const read = (text: string, imports: object = {}) =>
  jsonSchema.parse({
    type: 'JSON',
    text,
    imports: Object.entries(imports).map(([name, each]) => ({ name, text: JSON.stringify(each) })),
  })
const parse = (schema: unknown, imports?: object) => read(JSON.stringify(schema), imports)
const conflicts = (reader: unknown, writer: unknown) => jsonSchema.conflicts(parse(reader), parse(writer)).join('\n')
const string = { type: 'string' }
const integer = { type: 'integer' }
const number = { type: 'number' }
const open = (properties: object, ...required: string[]) => ({ type: 'object', properties, required })
const closed = (properties: object, ...required: string[]) => ({
  ...open(properties, ...required),
  additionalProperties: false,
})
const draft4 = { $schema: 'http://json-schema.org/draft-04/schema#' }
const draft2020 = { $schema: 'https://json-schema.org/draft/2020-12/schema' }

describe('a JSON Schema', () => {
  it('is parsed despite a byte order mark, comments and CRLF line ends, and large numbers stay exact', () => {
    const saved = read('\ufeff{ // ids\r\n "type": "integer",\r\n "maximum": 9223372036854775807 }')
    assert.equal(jsonSchema.text(saved), '{"type":"integer","maximum":9223372036854775807}')
    assert.equal(jsonSchema.canonical(saved), '{"maximum":9223372036854775807,"type":"integer"}')
    assert.equal(jsonSchema.conflicts(read('{"maximum":9223372036854775806}'), saved).length, 1)
  })

  it('resolves `$ref` by JSON pointer, anchor or `$id`, also into referenced schemas', () => {
    const cases: [object, object?][] = [
      [{ $ref: '#/definitions/a~1b%20c', definitions: { 'a/b c': string, unused: { $ref: 'gone' } } }],
      [{ $ref: '#/components/a', components: { a: string } }],
      [{ ...draft2020, $id: 'urn:shop:order', $ref: '#a', $defs: { b: { $anchor: 'a', ...string } } }],
      [{ ...draft4, $ref: '#a', definitions: { b: { id: '#a', ...string } } }],
      [{ $id: 'https://shop.example/order', $ref: './a.json' }, { 'a.json': string }],
      [{ $ref: 'https://shop.example/a' }, { a: { $id: 'https://shop.example/a', ...string } }],
      [{ $ref: 'a#/$defs/b', $defs: { c: integer } }, { a: { $defs: { b: { $ref: '#/$defs/c' }, c: string } } }],
      [
        { $id: 'same', $ref: 'a', $defs: { c: integer } },
        { a: { $id: 'same', $ref: '#/$defs/c', $defs: { c: string } } },
      ],
    ]
    for (const [schema, imports] of cases) {
      const counts = [string, integer].map(reader => jsonSchema.conflicts(parse(reader), parse(schema, imports)).length)
      assert.deepEqual(counts, [0, 1], JSON.stringify(schema))
    }
  })

  it('that is invalid is refused with a message that names the cause', () => {
    const nested = (levels: number): object => (levels === 0 ? string : open({ a: nested(levels - 1) }))
    parse(nested(100))
    const cases: [unknown, RegExp][] = [
      [nested(101), /deeper than 100/],
      [open({ a: { type: 'text' } }), /#\/properties\/a\/type must be .* string/],
      [{ ...draft2020, items: [string] }, /draft 2020/],
      [{ $ref: 'package.json' }, /no reference named "package.json"/],
      [{ $ref: '#/__proto__' }, /points to no schema/],
      [{ anyOf: [{ $ref: '#' }] }, /back to itself/],
      [null, /must be object/],
    ]
    for (const [schema, cause] of cases) assert.throws(() => parse(schema), cause)
    assert.throws(() => read('{"maximum":1e999}'), /too large/)
  })

  it('decodes a record to one line of JSON, without rounding large numbers', () => {
    const decode = (text: string) => jsonSchema.decode(parse(true), Buffer.from(text))
    assert.equal(decode('{\n "a b": 9223372036854775807 }'), '{"a b":9223372036854775807}')
    assert.throws(() => decode('{'), /not JSON/)
  })
})

describe('JSON Schema compatibility', () => {
  const event = (name: string, more = {}) => closed({ kind: { const: name }, ...more }, 'kind')
  const tree = (value: object) => closed({ value, children: { type: 'array', items: { $ref: '#' } } })
  const nullable = (schema: object) => ({ oneOf: [{ type: 'null' }, schema] })
  const extensible = { patternProperties: { '^x-': {} } }

  /** A wider schema, a narrower one, and why the narrower cannot read the wider. */
  const pairs: [object, object, RegExp][] = [
    [closed({ a: string, b: string }), closed({ a: string }), /^\$\.b: the writer allows a value here/],
    [open({}), open({ a: string }), /^\$\.a: .* the writer allows additional properties.*false$/],
    [open({}), closed({}), /^\$: the writer allows additional properties/],
    [open({ a: string }), open({ a: string }, 'a'), /^\$\.a: the reader requires/],
    [tree(number), tree(integer), /^\$\.value: the writer allows the type number/],
    [{ enum: ['a', 'b'] }, { const: 'a' }, /enum lacks the writer's "b"/],
    [{ ...string, maxLength: 3 }, { enum: ['abc'] }, /the reader has an enum/],
    [{ minimum: 0 }, { ...draft4, minimum: 0, exclusiveMinimum: true }, /"minimum" of 0/],
    [{ ...draft2020, prefixItems: [number], items: false }, { items: [integer], additionalItems: false }, /^\$\[0\]: /],
    [{ type: ['null', 'string', 'array'] }, nullable(string), /no branch .* array/],
    [nullable(closed({ a: number })), nullable(closed({ a: integer })), /^\$\.a: /],
    [{ oneOf: [event('c'), event('b', { n: string }), event('a')] }, { oneOf: [event('a'), event('b')] }, /no branch/],
    [{ anyOf: [number, integer] }, { oneOf: [number, integer] }, /several branches/],
    [{ ...closed({ a: string }), ...extensible }, { ...closed({}), ...extensible }, /^\$\.a: /],
    [{ allOf: [open({ a: number })] }, { allOf: [open({ b: string }), open({ a: integer })] }, /\$\.a: /],
    [
      { ...string, format: 'email' },
      { ...string, format: 'email', pattern: '^a' },
      /"pattern" .* could not be checked/,
    ],
    [{ multipleOf: 2 }, { multipleOf: 4 }, /"multipleOf"/],
    [closed({ ['__proto__']: string, constructor: string }), closed({}), /__proto__.*\n.*constructor/],
  ]

  it('accepts a reader schema that allows more values than the writer schema', () => {
    for (const [wide, narrow] of pairs) assert.equal(conflicts(wide, narrow), '')
  })

  it('names the property and the broken rule in each conflict', () => {
    for (const [wide, narrow, rule] of pairs) assert.match(conflicts(narrow, wide), rule)
  })

  it('reports a changed definition that an uncheckable keyword such as `not` refers to', () => {
    const not = (a: object) => ({ not: { $ref: '#/$defs/a' }, $defs: { a } })
    assert.equal(conflicts(not({ ...string, title: 'A' }), not(string)), '')
    assert.match(conflicts(not(number), not(string)), /could not be checked/)
  })

  it('finds a conflict inside definitions that refer to each other', () => {
    const a = { $ref: '#/$defs/a' }
    const b = { $ref: '#/$defs/b' }
    const schema = (n: object) => ({
      ...open({ first: { anyOf: [open({ b }), open({})] }, second: a }),
      $defs: { a: open({ b }), b: open({ a, n }) },
    })
    assert.match(conflicts(schema(integer), schema(number)), /^\$\.second\.b\.n: /)
  })

  it('compares a definition only once, however many references lead to it', () => {
    const chain = (last: object) => {
      const link = (n: number) => nullable({ $ref: `#/$defs/${n}` })
      const levels = Array.from({ length: 40 }, (_, n) => open({ a: link(n + 1), b: link(n + 1) }))
      return { ...link(0), $defs: { ...[...levels, last] } }
    }
    assert.equal(conflicts(chain(number), chain(integer)), '')
    assert.match(conflicts(chain(integer), chain(number)), /^\$(\.a){40}: /)
  })
})

describe('a new version of a JSON Schema from a schema generator', () => {
  it('may add a required property that has a default, as zod generates it', () => {
    const old = closed({ a: string }, 'a')
    const note = { ...string, default: '' }
    const added = (b: object) => closed({ a: string, b }, 'a', 'b')
    assert.equal(conflicts(added(note), old), '')
    assert.equal(conflicts({ ...added({ $ref: '#/$defs/note' }), $defs: { note } }, old), '')
    for (const union of ['anyOf', 'oneOf'])
      assert.equal(conflicts({ [union]: [added(note), string] }, { [union]: [old, string] }), '')
    assert.match(conflicts(added(string), old), /requires this property/)
    assert.match(conflicts(added(note), closed({ a: string, b: integer }, 'a')), /^\$\.b: .*integer/)
  })

  it('may add a `oneOf` variant whose discriminator has a default, as pydantic generates it', () => {
    const pets = (...tags: string[]) => ({
      oneOf: tags.map(tag => open({ kind: { const: tag, default: tag }, [tag]: integer })),
    })
    assert.equal(conflicts(pets('cat', 'dog', 'eel'), pets('cat', 'dog')), '')
    assert.notEqual(conflicts(pets('cat', 'eel'), pets('cat', 'dog')), '')
  })

  it('may allow more types in a tuple, or more property names in an object', () => {
    const tuple = (...prefixItems: object[]) => ({ type: 'array', prefixItems, minItems: 2, maxItems: 2 })
    const keys = (...names: string[]) => ({ type: 'object', propertyNames: { enum: names } })
    for (const [wide, narrow] of [
      [tuple(number, string), tuple(integer, string)],
      [keys('a', 'b'), keys('a')],
    ]) {
      assert.equal(conflicts(wide, narrow), '')
      assert.match(conflicts(narrow, wide), /type number|enum lacks/)
    }
  })
})
