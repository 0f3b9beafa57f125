/** The numbers, the refined properties and the names of JSON records in a table. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { newestTable, type TestTable } from '../testing/table.ts'

const string = { type: 'string' }
const integer = { type: 'integer' }
const number = { type: 'number' }
const time = { type: 'string', format: 'date-time' }
const note = { description: 'only a note' }
const object = (properties: object) => ({ type: 'object', properties })
const arrayOf = (items: unknown) => ({ type: 'array', items })
const extended = (...parts: object[]) => ({ allOf: parts.map(object) })
const typesOf = (table: TestTable) => table.described.replace('_timestamp timestamptz, _type string, ', '')

/**
 * Writes a row into columns as release 0.8.0 left them. It took a refined property for one of any type, which is how
 * `properties` must have it, and did not store which columns have JSON text.
 */
async function writeAsEarlier(table: TestTable, properties: object, json: string, hasKey = false): Promise<void> {
  const value = table.register('JSON', object(properties))(json)
  await table.commit({ key: hasKey ? value : null, value })
  const stored = JSON.parse(table.columns!.sources)
  const sources = JSON.stringify(stored, (key, each) => (key === 'isJsonText' ? undefined : each))
  table.columns = { ...table.columns!, sources }
}

describe('a JSON number in an Iceberg table', () => {
  async function outcomes(...words: string[]) {
    const table = newestTable()
    const framed = table.register('JSON', object({ d: number }))
    await table.commit(...words.map(word => framed(`{"d":${word}}`)))
    return (await table.rows()).map(({ d, _kafka }) => [_kafka['error'] ?? d, _kafka['value_bytes'] !== null])
  }

  it('becomes the nearest double if it has more digits, and its row keeps the bytes', async () => {
    const words = ['33.3333333333333333', '0.1234567890123456789012345', '0.30000000000000005', '1.2345678901234569e30']
    assert.deepEqual(
      await outcomes(...words, '1e-400', '0.5000000000000000'),
      [...words, 0].map(word => [Number(word), true]).concat([[0.5, false]]),
    )
  })

  it('is never rounded if it is whole, however it is written', async () => {
    const words = ['9007199254740993', '9007199254740993.00', '9.007199254740993E+15', `1${'0'.repeat(30)}1`, '1e400']
    const error = 'schema 1: field d: a number has more digits than a double holds'
    assert.deepEqual(
      await outcomes(...words),
      words.map(() => [error, true]),
    )
  })

  it('may be NaN or infinite, bare as from Python or quoted as from Jackson and PostgreSQL', async () => {
    const words = ['NaN', 'Infinity', '-Infinity']
    assert.deepEqual(
      await outcomes(...words, ...words.map(word => `"${word}"`)),
      [...words, ...words].map(word => [Number(word), false]),
    )
  })

  it('leaves the other fields their values if it is NaN where no double is', async () => {
    const table = newestTable()
    await table.commit(table.register('JSON', object({ i: integer, s: string }))('{"i":NaN,"x":[NaN],"s":"a"}'))
    assert.deepEqual([await table.present(), table.errorRows], [[{ s: 'a' }], 1])
  })
})

describe('a JSON property that another part of its schema only refines', () => {
  const payment = extended({ status: string, cents: integer }, { status: note, cents: { minimum: 1 } })
  const paid = '{"status":"paid","cents":250}'
  const asText = { status: '"paid"', cents: '250' }
  const asValues = { status: 'paid', cents: 250n }

  it('keeps its type', async () => {
    const table = newestTable()
    await table.commit(table.register('JSON', payment)(paid))
    assert.deepEqual(await table.present(), [asValues])
  })

  it('keeps its type behind oneOf, and within structs, lists and maps', async () => {
    const mapOf = (additionalProperties: object) => ({ type: 'object', additionalProperties })
    const cases = [
      [{ ...object({ a: number }), oneOf: [object({ a: { const: 1 } }), object({ a: note }), {}] }, 'a double'],
      [{ ...object({ a: note }), anyOf: [object({ a: string }), object({ a: { const: 'x' } })] }, 'a string'],
      [{ oneOf: [extended({ a: integer }, { a: note }), object({ b: integer })] }, 'b long, a long'],
      [{ ...object({ a: note }), anyOf: [object({ a: integer }), { type: 'null' }] }, 'a long'],
      [extended({ a: object({ b: integer }) }, { a: { required: ['b'] } }), 'a {b long}'],
      [extended({ a: object({ b: integer }) }, { a: { properties: { b: note } } }), 'a {b long}'],
      [extended({ a: arrayOf(integer) }, { a: { items: note } }), 'a [long]'],
      [extended({ a: arrayOf(arrayOf(integer)) }, { a: arrayOf(arrayOf(note)) }), 'a [[long]]'],
      [extended({ a: mapOf(integer) }, { a: mapOf(note) }), 'a <string: long>'],
      [extended({ a: time, b: time, c: string }, { a: note, b: string, c: { format: 'date-time' } }), 'a T, b T, c T'],
    ] as const
    for (const [schema, types] of cases) {
      const table = newestTable()
      await table.commit(table.register('JSON', schema)('{}'))
      assert.equal(typesOf(table), types.replaceAll('T', 'timestamptz'), JSON.stringify(schema))
    }
  })

  it('is JSON text if one branch allows any value, or if its type is beyond the limits', async () => {
    const nested = (levels: number): object => (levels === 0 ? integer : arrayOf(nested(levels - 1)))
    for (const schema of [
      { oneOf: [object({ a: string }), object({ a: note })] },
      { ...object({ a: note }), oneOf: [object({ a: string }), {}] },
      extended({ a: nested(25) }, { a: note }),
    ]) {
      const table = newestTable()
      await table.commit(table.register('JSON', schema)('{"a":"x"}'))
      assert.deepEqual(await table.present(), [{ a: '"x"' }], JSON.stringify(schema))
    }
  })

  it('stays JSON text in an existing column, also in later versions and for values of another type', async () => {
    const table = newestTable()
    await writeAsEarlier(table, { status: {}, cents: {} }, paid)
    const first = table.register('JSON', payment)
    const later = table.register('JSON', { allOf: [payment, extended({ fee: integer }, { fee: note })] })
    await table.commit(first(paid), later('{"status":"paid","cents":250,"fee":1}'), later('{"cents":"none"}'))
    assert.deepEqual(await table.present(), [asText, asText, { ...asText, fee: 1n }, { cents: '"none"' }])
    assert.equal(table.errorRows, 0)
  })

  it('stays as it was in existing lists, maps, keys and columns of date-times', async () => {
    const table = newestTable()
    const json = '{"list":["a"],"map":{"k":"a"},"at":"soon"}'
    await writeAsEarlier(table, { list: arrayOf({}), map: {}, at: string }, json, true)
    const more = (type: object) => ({ list: arrayOf(type), map: { type: 'object', additionalProperties: type } })
    const framed = table.register('JSON', extended({ ...more(string), at: time }, { ...more(note), at: string }))
    const value = framed(json)
    await table.commit({ key: value, value })
    const row = { list: ['"a"'], map: '{"k":"a"}', at: 'soon' }
    const expected = { _timestamp: 1_000_000n, _type: null, ...row, _key: row }
    assert.deepEqual(await table.values(), [expected, expected])
  })

  it('leaves another field its type while it is a list that stays JSON text', async () => {
    const table = newestTable()
    await writeAsEarlier(table, { list: {} }, '{}')
    const schema = extended({ list: arrayOf(integer), n: integer }, { list: note })
    await table.commit(table.register('JSON', schema)('{"list":[1],"n":2}'))
    assert.deepEqual(await table.present(), [{}, { list: '[1]', n: 2n }])
  })

  it('goes on in the columns of an earlier version that did not refine it', async () => {
    const table = newestTable()
    await table.commit(table.register('JSON', object({ status: string, cents: integer }))(paid))
    await table.commit(table.register('JSON', payment)(paid))
    assert.deepEqual(await table.present(), [asValues, asValues])
  })

  it('stays in the column with a suffix that release 0.8.0 gave it', async () => {
    const table = newestTable()
    await writeAsEarlier(table, { status: string, cents: integer }, paid)
    await writeAsEarlier(table, { status: {}, cents: {} }, paid)
    await table.commit(table.register('JSON', payment)(paid))
    const split = { status: '"paid"', cents_2: '250' }
    assert.deepEqual(await table.present(), [asValues, split, split])
  })
})

describe('a JSON property whose name needs no change', () => {
  const names = ['user.id', 'user_id', 'id', 'ID', 'ID_2']
  const register = (table: TestTable) =>
    table.register('JSON', object(Object.fromEntries(names.map(name => [name, string]))))
  const value = JSON.stringify(Object.fromEntries(names.map(name => [name, name])))

  it('gets the column of that name, although a look-alike comes first', async () => {
    const table = newestTable()
    await table.commit(register(table)(value))
    const row = { user_id_2: 'user.id', user_id: 'user_id', id: 'id', ID_3: 'ID', ID_2: 'ID_2' }
    assert.deepEqual(await table.present(), [row])
  })

  it('does not take an existing column from its look-alike', async () => {
    const table = newestTable()
    await table.commit(table.register('JSON', object({ 'user.id': string }))('{"user.id":"first"}'))
    await table.commit(register(table)('{"user.id":"dotted","user_id":"exact"}'))
    assert.deepEqual(await table.present(), [{ user_id: 'first' }, { user_id: 'dotted', user_id_2: 'exact' }])
  })

  it('gets its name back in a table of release 0.8.0, also in earlier rows and within a list', async () => {
    const table = newestTable()
    // One field after the other gets the names that release 0.8.0 gave them all at once.
    const all = [...names, '_type', 'e-mail']
    const framings = all.map((_, at) => {
      const fields = Object.fromEntries(all.slice(0, at + 1).map(name => [name, string]))
      return table.register('JSON', object({ ...fields, list: arrayOf(object(fields)) }))
    })
    const values = Object.fromEntries(all.map(name => [name, name]))
    const record = framings.at(-1)!(JSON.stringify({ ...values, list: [values] }))
    await table.commit(...framings.map(framed => framed('{}')), record)
    assert.equal((await table.present()).at(-1)?.['user_id'], 'user.id')

    table.options = { ...table.options, correctsNames: true }
    await table.commit(record)
    await table.commit(record)
    const named = { user_id_2: 'user.id', user_id: 'user_id', id: 'id', ID_3: 'ID', ID_2: 'ID_2', e_mail: 'e-mail' }
    const row = { ...named, list: [{ ...named, _type: '_type' }] }
    assert.deepEqual((await table.present()).slice(-3), [row, row, row])
    assert.match(table.described, /_type string, .*_type_2 string, e_mail string$/)
  })
})
