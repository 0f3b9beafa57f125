/** A table has every value that a consumer reads from the JSON of real serializers. `TEST_SEED` chooses the records. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { inspect } from 'node:util'
import { Prng } from '../src/base/prng.ts'
import { infer } from '../src/cli/schema/inference.ts'
import { JsonSample } from '../src/cli/schema/json-sample.ts'
import {
  type ScalarKind,
  type Spelled,
  scalarKinds,
  serializers,
  spelled,
  zone,
} from '../src/formats/tables/testing/serializers.ts'
import { newestTable, rowsIn } from '../src/formats/tables/testing/table.ts'

type Model = ScalarKind | { readonly items: Model } | { readonly fields: Readonly<Record<string, Model>> }

/** The column of each field. Every object has the look-alikes, and the one whose name must change comes first. */
const columns = { 'user.id': 'user_id_2', user_id: 'user_id', total: 'total', 'e-mail': 'e_mail', größe: 'größe' }

const mapValues = <T, U>(object: Readonly<Record<string, T>>, change: (value: T) => U) =>
  Object.fromEntries(Object.entries(object).map(([name, value]) => [name, change(value)]))

const objectModel = (prng: Prng, depth: number): Model => ({
  fields: mapValues(columns, () => modelOf(prng, depth + 1)),
})

function modelOf(prng: Prng, depth: number): Model {
  if (depth > 2 || prng.chance(0.7)) return prng.pick(scalarKinds)
  return prng.chance(0.5) ? { items: modelOf(prng, depth + 1) } : objectModel(prng, depth)
}

/** A schema as pydantic or an OpenAPI document has it: with optional members, and with parts that only refine others. */
function schemaOf(model: Model, prng: Prng): object {
  if (typeof model === 'string') return model === 'time' ? { type: 'string', format: 'date-time' } : { type: model }
  const member = (inner: Model) =>
    prng.chance(0.3) ? { anyOf: [schemaOf(inner, prng), { type: 'null' }] } : schemaOf(inner, prng)
  const note = () => ({ description: 'a note' })
  const [base, refinement] =
    'items' in model
      ? [{ type: 'array', items: member(model.items) }, { items: note() }]
      : [{ type: 'object', properties: mapValues(model.fields, member) }, { properties: mapValues(model.fields, note) }]
  return prng.pick([base, { allOf: [base, refinement] }, { ...base, oneOf: [refinement, { minProperties: 9 }] }])
}

function inferredFrom(texts: readonly string[]): string {
  const sample = new JsonSample()
  for (const text of texts) sample.add(Buffer.from(text))
  return infer(sample).text
}

function jsonOf(model: Model, serializer: (typeof serializers)[string], prng: Prng): Spelled {
  if (typeof model === 'string') return spelled(model, serializer, prng)
  const [comma, colon] = serializer.separators
  const member = (inner: Model) => (prng.chance(0.05) ? { json: 'null', read: null } : jsonOf(inner, serializer, prng))
  if ('items' in model) {
    const items = Array.from({ length: prng.between(0, 4) }, () => member(model.items))
    return { json: `[${items.map(({ json }) => json).join(comma)}]`, read: items.map(({ read }) => read) }
  }
  const members = Object.entries(mapValues(model.fields, member))
  return {
    json: `{${members.map(([name, { json }]) => `"${name}"${colon}${json}`).join(comma)}}`,
    read: Object.fromEntries(members.map(([name, { read }]) => [columns[name as keyof typeof columns], read])),
  }
}

const first = Number(process.env['TEST_SEED'] ?? 1)
const seeds = Array.from({ length: Number(process.env['TABLE_SEEDS'] ?? 4) }, (_, at) => first + at)

for (const [name, serializer] of Object.entries(serializers)) {
  async function check(
    seed: number,
    writer: typeof serializer,
    schemaFor: (model: Model, prng: Prng, texts: string[]) => string,
  ) {
    const prng = new Prng(seed * 1000 + name.length)
    const model = objectModel(prng, 0)
    const values = Array.from({ length: 60 }, () => jsonOf(model, writer, prng))
    const texts = values.map(({ json }) => json)
    const table = newestTable(zone.name)
    table.register('JSON', schemaFor(model, prng, texts))
    table.plain = table.schemas.get(1)
    const rows = await rowsIn(await table.commit(...texts.map(text => Buffer.from(text))))
    assert.equal(rows.length, values.length)
    for (const [at, { _kafka, _timestamp, _type, ...row }] of rows.entries()) {
      const what = `TEST_SEED=${seed}: ${texts[at]} with ${table.schemas.get(1)!.text}`
      assert.equal(_kafka['error'], null, `${_kafka['error']}; ${what}`)
      assert.deepEqual(row, values[at]!.read, `${inspect(row, { depth: 9 })}; ${what}`)
    }
  }

  describe(`an Iceberg table of JSON from ${name}`, () => {
    it('has every value, and no error, under a generated schema', async () => {
      for (const seed of seeds) await check(seed, serializer, (model, prng) => JSON.stringify(schemaOf(model, prng)))
    })

    it('has every value, and no error, under the schema that is inferred from its records', async () => {
      // Inference leaves times without an offset as text, which `inference.test.ts` checks.
      const withOffsets = { ...serializer, localTimes: [] }
      for (const seed of seeds) await check(seed, withOffsets, (_model, _prng, texts) => inferredFrom(texts))
    })
  })
}
