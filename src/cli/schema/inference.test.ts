import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from '../../base/testing/fast-check.ts'
import { jsonSchema } from '../../formats/schemas/json/format.ts'
import { newestTable, TestTable } from '../../formats/tables/testing/table.ts'
import { type Inference, infer } from './inference.ts'
import { JsonSample } from './json-sample.ts'
import type { Reason } from './sample-schema.ts'

const times = <T>(length: number, make: (n: number) => T) => Array.from({ length }, (_, n) => make(n))
const fields = (count: number, prefix = 'f', value: unknown = 1) =>
  Object.fromEntries(times(count, n => [prefix + n, value]))
const bytesOf = (value: unknown) => Buffer.from(typeof value === 'string' ? value : JSON.stringify(value))
const parsed = (schema: unknown) => jsonSchema.parse({ type: 'JSON', text: JSON.stringify(schema), imports: [] })

/** A table with the schema that its own values give. A string is the text of a value. */
class Inferred extends TestTable {
  inference!: Inference

  static async of(values: readonly unknown[]): Promise<Inferred> {
    const sample = new JsonSample()
    for (const value of values) sample.add(bytesOf(value))
    const table = Object.assign(new Inferred(), newestTable(), { inference: infer(sample) })
    table.use(JSON.parse(table.inference.text))
    await table.write(...values)
    return table
  }

  use(schema: unknown): void {
    this.register('JSON', schema)
    this.plain = this.schemas.get(this.schemas.size)
  }

  write = (...values: unknown[]) => this.commit(...values.map(bytesOf))
  named = (reason: Reason) => this.inference.findings.flatMap(each => (each.reason === reason ? each.field : []))

  /** Registers a next version with these properties, if the registry's default level accepts it. */
  correct(properties: object): void {
    const first = JSON.parse(this.inference.text)
    const next = { ...first, properties: { ...first.properties, ...properties } }
    assert.deepEqual(jsonSchema.conflicts(parsed(next), parsed(first)), [])
    this.use(next)
  }

  get typed(): string {
    return this.described.replace(/^_timestamp timestamptz, _type string(, )?/, '')
  }
}

test('an inferred schema has a column for each field, and its guesses are named', async () => {
  const table = await Inferred.of([
    { id: 1, price: 10, at: '2027-01-01T00:00:00.000Z', note: null, tags: [], stock: { all: 1 } },
    { id: 2, price: 0.5, at: '2027-01-02T00:00:00+01:00', note: 'a', tags: [{ n: 1 }], stock: { 17: 2 }, any: 1 },
    { any: 'a' },
  ])
  assert.equal(
    table.typed,
    'id long, price double, at timestamptz, note string, tags [{n long}], stock <string: long>, ' +
      'any {integer long, string string}',
  )
  assert.equal(table.errorRows, 0)
  assert.deepEqual(table.named('whole'), ['id', 'tags[].n', 'stock.*', 'any'])
  assert.deepEqual([table.named('map'), table.named('mixed')], [['stock'], ['any']])
})

test('a sample takes only the values that a table reads as JSON', () => {
  const sample = new JsonSample()
  for (const text of ['\ufeff{"a":1}\r\n', 'text', '{"b":1', '{"b":1}{"b":2}', '', '['.repeat(100_000)])
    sample.add(Buffer.from(text))
  sample.add(Buffer.from('{"b":"\xe9"}', 'latin1'))
  sample.add(bytesOf({ b: 'x'.repeat(4 << 20) }))
  assert.deepEqual([sample.count, sample.notJson, sample.tooLarge], [1, 6, 1])
  assert.deepEqual(Object.keys(JSON.parse(infer(sample).text).properties), ['a'])
})

test('a number that is written with a fraction or an exponent is no integer', async () => {
  const table = await Inferred.of(['{"discount":0.0,"rate":1E3,"count":-0}'])
  await table.write('{"discount":0.15,"rate":1.5,"count":1}')
  assert.deepEqual((await table.present())[1], { discount: 0.15, rate: 1.5, count: 1n })
})

test("Python's NaN and PostgreSQL's averages are doubles", async () => {
  const table = await Inferred.of(['{"score":NaN,"mean":0.33333333333333333333}', '{"score":1,"mean":1}'])
  assert.deepEqual((await table.present())[0], { score: Number.NaN, mean: 1 / 3 })
})

test('times without an offset, and times among other strings, stay text and are named', async () => {
  const at = '2027-01-01T00:00:00'
  const table = await Inferred.of([at, at, 'never'].map(until => ({ local: at, exact: `${at}+00`, until })))
  assert.equal(table.typed, 'local string, exact timestamptz, until string')
  assert.deepEqual([table.named('localTime'), table.named('notTime')], [['local'], ['until']])
})

test('dates without a time of day stay text, which no time zone can move', async () => {
  const table = await Inferred.of([{ born: '1990-05-17', limit: 'infinity' }])
  assert.deepEqual([table.typed, table.inference.findings], ['born string, limit string', []])
})

test('64-bit ids keep all their digits', async () => {
  const events = times(500, n => ({
    hash: BigInt.asUintN(64, BigInt(n + 1) * 0x9e3779b97f4a7c15n),
    deadline: n === 7 ? 2n ** 63n - 1n : 1_798_761_600_000_000_001n + BigInt(n),
  }))
  const table = await Inferred.of(events.map(({ hash, deadline }) => `{"hash":${hash},"deadline":${deadline}}`))
  assert.deepEqual(
    await table.present(),
    events.map(({ hash, deadline }) => ({ hash: String(hash), deadline })),
  )
  // As a `number`, the deadlines would be null.
  assert.deepEqual([table.named('digits'), table.named('whole')], [['hash'], []])
})

test('a field that was always null gets no column, and a later value is an error and no quoted text', async () => {
  const table = await Inferred.of([{ id: 'a', coupon: null }])
  await table.write({ id: 'b', coupon: 'SPRING' })
  assert.equal(table.typed, 'id string')
  assert.match(String((await table.values())[1]), /field coupon: the schema allows no string/)
  assert.deepEqual(table.named('null'), ['coupon'])
})

test('a stray value hides no column, and is named', async () => {
  for (const count of [3, 200]) {
    const table = await Inferred.of([...times(count, n => ({ id: n })), '"ping"'])
    assert.deepEqual([table.typed, table.errorRows, table.inference.errorRows], ['id long', 1, 1])
    assert.deepEqual(table.named('stray'), ['(the value)'])
  }
  const table = await Inferred.of([
    ...times(200, n => ({ price: n + 0.5, id: 2 ** 53 + 2, at: '2027-01-01T00:00:00Z' })),
    '{"price":"n/a","id":18446744073709551615,"at":""}',
  ])
  assert.deepEqual([table.typed, table.errorRows], ['price double, id long, at timestamptz', 1])
  assert.deepEqual(table.named('stray'), ['price', 'id', 'at'])
})

test('a type that is rare in its lists, but occurs in many records, is no stray', async () => {
  const table = await Inferred.of(times(100, () => ({ readings: [...times(200, () => 0.5), 'NaN'] })))
  assert.deepEqual([table.typed, table.errorRows], ['readings [{number double, string string}]', 0])
})

test('the few objects among empty lists, as PHP writes them, get columns', async () => {
  const table = await Inferred.of([...times(200, () => ({ meta: [] })), { meta: { a: 'x' } }])
  assert.deepEqual([table.typed, table.errorRows], ['meta {array [string], object {a string}}', 0])
})

test('beyond the columns of a table, the rarest fields are left out and named', async () => {
  const table = await Inferred.of([fields(1200), ...times(3, () => ({ common: { id: 1 }, f1199: 1 }))])
  assert.equal(table.errorRows, 0)
  const rows = await table.present()
  assert.deepEqual(rows[1], { common: { id: 1n }, f1199: 1n })
  assert.deepEqual([...Object.keys(rows[0]!), ...table.named('wide')].sort(), Object.keys(fields(1200)).sort())
  assert.equal(table.named('wide').length, 1201 - 934)
  assert.deepEqual((await Inferred.of([fields(984)])).named('wide'), [])
})

test('long names neither make the schema too large for a table, nor fail its rows', async () => {
  const table = await Inferred.of([{ id: 1, ['n'.repeat(256)]: 1, ...fields(980, 'g'.repeat(250)) }])
  assert.equal(table.errorRows, 0)
  assert.deepEqual(table.named('name'), ['n'.repeat(256)])
  assert.notDeepEqual(table.named('wide'), [])
})

test('a wide row is a struct, and an object with ever new names is a map', async () => {
  const table = await Inferred.of(times(30, n => ({ after: { ...fields(250), a: 'x' }, by: fields(10, `u${n}@`) })))
  assert.match(table.typed, /^after \{f0 long, .*, a string\}, by <string: long>$/)
  const stats = await Inferred.of([{ latency: { min: 1, max: 9, unit: 'ms', 99: 8 } }])
  assert.equal(stats.typed, 'latency {99 long, min long, max long, unit string}')
})

test('ids among the names of a value use up no more than a few columns', async () => {
  const table = await Inferred.of(times(100, n => ({ type: 'a', user: 'b', [n]: 1 })))
  assert.deepEqual([table.typed.split(', ').length, table.errorRows, table.named('ids')], [22, 0, ['*']])
})

test('what is too deep or too long for typed columns is JSON text', async () => {
  const deep = times(30, n => n).reduce<unknown>(inner => ({ a: inner }), 1)
  const table = await Inferred.of([{ id: 1, deep, tags: ['a'], points: times(60_000, n => ({ x: n, y: n })) }])
  assert.equal(table.errorRows, 0)
  assert.match(table.typed, /^id long, deep (\{a ){19}string\}+, tags \[string\], points string$/)
  assert.deepEqual([table.named('deep'), table.named('long')], [[`deep${'.a'.repeat(19)}`], ['points']])
})

test('the advice for null and empty fields is accepted later, and fills a column of the same name', async () => {
  const table = await Inferred.of([{ id: 1, paid: null, tags: [], meta: {}, geo: { lat: null }, codes: [null] }])
  assert.deepEqual([table.named('null'), table.named('empty')], [['paid'], ['tags', 'meta', 'geo.lat', 'codes[]']])
  const list = { type: 'array', items: { type: ['null', 'integer'] } }
  table.correct({
    paid: { type: ['null', 'string'], format: 'date-time' },
    tags: list,
    meta: { type: 'object', additionalProperties: { type: 'string' } },
    geo: { type: 'object', properties: { lat: { type: ['null', 'number'] } } },
    codes: list,
  })
  await table.write({ id: 2, paid: '1970-01-01T00:00:01Z', tags: [1], meta: { a: 'b' }, geo: { lat: 0.5 }, codes: [2] })
  const { _kafka, _timestamp, _type, ...row } = (await table.rows())[1]!
  assert.deepEqual(row, { id: 2n, paid: 1_000_000n, tags: [1n], meta: { a: 'b' }, geo: { lat: 0.5 }, codes: [2n] })
  assert.equal(table.errorRows, 0)
})

test('a wide schema has columns to spare for the types of its null fields', async () => {
  const table = await Inferred.of([{ ...fields(980), ...fields(4, 'none', null) }])
  table.correct(fields(4, 'none', { type: ['null', 'string'] }))
  await table.write(fields(4, 'none', 'a'))
  assert.deepEqual([table.named('null').length, table.errorRows], [4, 0])
  const wider = await Inferred.of([{ ...fields(980), ...fields(5, 'none', null) }])
  assert.deepEqual(wider.named('null'), [])
})

test('a sample without any value for a column says so', async () => {
  for (const values of [['null'], [{}], [{ a: null }], [[]]]) {
    const table = await Inferred.of(values)
    assert.deepEqual([table.named('nothing'), table.errorRows], [['(the value)'], 0])
  }
})

/** JSON whose numbers are the text that a serializer wrote. */
type Written = null | boolean | string | { readonly rawJSON: string } | Written[] | Map<string, Written>

const raw = (value: unknown): Written => ({ rawJSON: String(value) })
const date = fc.date({ min: new Date(0), max: new Date(4e12), noInvalidDate: true }).map(each => each.toISOString())
const scalars: fc.Arbitrary<Written>[] = [
  fc.constant(null),
  fc.boolean(),
  fc.string({ unit: 'grapheme', maxLength: 3 }).map(text => `x${text}`),
  date,
  date.map(text => text.replace('T', ' ').replace('Z', '+00')),
  date.map(text => text.slice(0, -1)),
  fc.integer().map(raw),
  fc.integer().map(value => raw(`${value}.0`)),
  fc.double({ noNaN: true, noDefaultInfinity: true }).map(raw),
  fc.nat().map(value => raw(`0.${value}3333333333333333333`)),
  fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map(raw),
  fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }).map(raw),
]
const names = fc.constantFrom('a', 'b', 'c', 'd', 'e', 'type', 'properties', 'constructor', '7')

/** Each is the generator of one producer's values, so that a sample has regular fields. */
const { object: producers } = fc.letrec<Record<'any' | 'object', fc.Arbitrary<Written>>>(tie => ({
  any: fc.oneof(
    { maxDepth: 3 },
    { arbitrary: fc.constantFrom(...scalars), weight: 5 },
    tie('object'),
    tie('any').map(item => fc.array(item, { maxLength: 3 })),
    fc
      .tuple(tie('any'), tie('any'), fc.constantFrom(1, 150))
      .map(([usual, other, weight]) => fc.oneof({ arbitrary: usual, weight }, other)),
  ),
  object: fc
    .uniqueArray(fc.tuple(names, tie('any')), { selector: ([name]) => name, maxLength: 5 })
    .map(members => fc.record(Object.fromEntries(members)).map(value => new Map(Object.entries(value)))),
}))

function textOf(value: Written): string {
  if (Array.isArray(value)) return `[${value.map(textOf)}]`
  if (value instanceof Map) return `{${[...value].map(([name, member]) => `"${name}":${textOf(member)}`)}}`
  return typeof value === 'object' && value !== null ? value.rawJSON : JSON.stringify(value)
}

/** The fields whose value a cell lacks. `named` tells what the command has said about a field. */
function lacking(
  value: Written,
  cell: unknown,
  path: string,
  named: (path: string, ...why: Reason[]) => boolean,
): string[] {
  if (value === null) return cell == null ? [] : [path]
  const within = (member: Written, inner: unknown, step: string) => lacking(member, inner, path + step, named)
  if (named(path, 'digits', 'text') && cell === textOf(value)) return []
  if (named(path, 'mixed')) cell = Object.values(cell ?? {}).find(branch => branch !== null)
  if (named(path, 'mixed') && cell === textOf(value) && typeof value === 'object' && !('rawJSON' in value)) return []
  if (Array.isArray(value)) return value.flatMap((item, at) => within(item, (cell as unknown[] | null)?.[at], '[]'))
  if (value instanceof Map) {
    const members = new Map(Object.entries(cell ?? {}))
    const isMap = named(path, 'map')
    return [...value].flatMap(([name, member]) => within(member, members.get(name), isMap ? '.*' : `.${name}`))
  }
  if (typeof value === 'object')
    return cell === (typeof cell === 'bigint' ? exactly(value.rawJSON) : Number(value.rawJSON)) ? [] : [path]
  const micros = () => BigInt(Date.parse(`${String(value).slice(0, 23).replace(' ', 'T')}Z`)) * 1000n
  return cell === (typeof cell === 'bigint' ? micros() : value) ? [] : [path]
}

const exactly = (text: string) => (/^-?\d+(\.0)?$/.test(text) ? BigInt(text.replace('.0', '')) : null)

test('every value of a sample reaches its column, or is a named stray with an error in its row', async () => {
  const samples = fc.tuple(fc.integer(), fc.constantFrom(1, 5, 150))
  await fc.assert(
    fc.asyncProperty(samples, async ([seed, numRuns]) => {
      const producer = fc.sample(producers, { numRuns: 1, seed })[0]!
      const values = fc.sample(producer, { numRuns, seed }).map(value => new Map([['v', value]]).set('id', 'x'))
      const table = await Inferred.of(values.map(textOf))
      const named = (path: string, ...reasons: Reason[]) =>
        reasons.some(why => table.named(why).includes(path.slice(1)))
      for (const [at, row] of (await table.rows()).entries()) {
        const lost = lacking(values[at]!, row, '', named)
        const story = `${textOf(values[at]!)} lacks [${lost}], with the error ${row._kafka['error']}`
        assert.ok(lost.length === 0 || row._kafka['error'] !== null, story)
        for (const path of lost) {
          assert.ok(
            table.named('stray').some(field => path.startsWith(`.${field}`)),
            story,
          )
        }
      }
      assert.equal(table.inference.errorRows, table.errorRows)
      assert.ok(
        table.errorRows <= table.named('stray').length * Math.floor(numRuns / 100),
        table.inference.lastError ?? '',
      )
    }),
    { numRuns: 80, endOnFailure: true },
  )
})
