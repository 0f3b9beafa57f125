import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Ajv } from 'ajv'
import { Ajv2020 } from 'ajv/dist/2020.js'
import fc from '../../../base/testing/fast-check.ts'
import { jsonSchema } from './format.ts'

const scalars = [null, true, false, -1, 0, 0.5, 1, 1.5, 2, 3, 4, '', 'a', 'b', 'ab', 'abc']
const inner = [...scalars, [], [1], ['a'], {}, { a: 1 }, { a: 'a' }, { b: null }]
const values = [
  ...scalars,
  [],
  {},
  ...inner.flatMap(a => [
    [a],
    [a, a, a],
    { a },
    { b: a },
    { ab: a },
    { c: a },
    ...inner.flatMap(b => [[a, b], { a, b }]),
  ]),
]

/** Builds a schema from a list of choices, so that a small change to the list gives a related schema. */
function schemaOf(choices: readonly number[], is2020: boolean): object {
  function build(start: number, depth: number, isInside: boolean): object {
    let at = start
    const pick = <T>(...options: T[]) => options[choices[at++ % choices.length]! % options.length]!
    const part = (inside = isInside) =>
      pick<unknown>(true, false, inside && { $ref: '#' }, ...Array(6).fill(undefined)) ??
      build(at * 7, depth + 1, inside)
    const type = () => pick('null', 'boolean', 'integer', 'number', 'string', 'array', 'object')
    const plain = [
      () => ({}),
      () => ({ type: type() }),
      () => ({ type: [...new Set([type(), type()])] }),
      () => pick<object>({ enum: [pick(...inner), pick(...inner)] }, { const: pick(...inner) }),
      () => ({ [pick('minimum', 'maximum', 'exclusiveMinimum', 'exclusiveMaximum')]: pick(0, 0.5, 1, 2) }),
      () => ({ [pick('min', 'max') + pick('Length', 'Items', 'Properties')]: pick(0, 1, 2) }),
      () => ({ required: [pick('a', 'b')] }),
      () =>
        pick<object>({ multipleOf: pick(1, 2, 4) }, { pattern: pick('^a', 'b') }, { uniqueItems: pick(true, false) }),
    ]
    const nested = [
      () => ({ properties: { [pick('a', 'b')]: part(true), a: part(true) } }),
      () => ({ type: 'object', properties: { [pick('a', 'b')]: part(true) }, additionalProperties: part(true) }),
      () => ({ patternProperties: { [pick('^a', 'b', '^(?!a)')]: part(true) }, additionalProperties: part(true) }),
      () => ({ [pick('items', 'propertyNames')]: part(true) }),
      () => ({ [is2020 ? 'prefixItems' : 'items']: [part(true)], [is2020 ? 'items' : 'additionalItems']: part(true) }),
      () => ({ [pick('anyOf', 'allOf')]: [part(), part()] }),
      () => ({ oneOf: [part(), part()] }),
      () => pick<object>({ not: part() }, { if: part(), else: part() }, { dependencies: { a: part() } }),
    ]
    const keyword = (offset: number) => {
      at = start + offset
      return pick(...plain, ...(depth < 2 ? nested : []))()
    }
    return { ...keyword(0), ...keyword(8) }
  }
  return { ...(is2020 && { $schema: 'https://json-schema.org/draft/2020-12/schema' }), ...build(0, 0, false) }
}

for (const [draft, Validator] of [
  ['7', Ajv],
  ['2020', Ajv2020],
] as const) {
  it(`a JSON Schema (draft ${draft}) that is judged compatible accepts every sample value that the writer's schema accepts`, () => {
    const parse = (schema: object) => jsonSchema.parse({ type: 'JSON', text: JSON.stringify(schema), imports: [] })
    const compile = (schema: object) =>
      new Validator({ strict: false, meta: false, validateSchema: false, allErrors: true }).compile(schema)
    const choices = fc.noBias(fc.array(fc.nat(), { minLength: 101, maxLength: 101 }))
    let compatible = 0
    const property = fc.property(choices, choices, (first, other) => {
      const writer = schemaOf(first, draft === '2020')
      const reader = schemaOf(
        first.map((each, n) => (other[n]! % 7 === 0 ? other[n]! / 7 : each)),
        draft === '2020',
      )
      assert.deepEqual(jsonSchema.conflicts(parse(writer), parse(writer)), [])
      if (
        JSON.stringify(reader) === JSON.stringify(writer) ||
        jsonSchema.conflicts(parse(reader), parse(writer)).length > 0
      )
        return
      compatible++
      const reads = compile(reader)
      const writes = compile(writer)
      const lost = values.find(value => writes(value) && !reads(value))
      assert.equal(lost, undefined, JSON.stringify({ reader, writer, lost }))
    })
    fc.assert(property, { numRuns: 1500, endOnFailure: true })
    assert.ok(compatible > 100, `only ${compatible} pairs were compatible`)
  })
}
