/** A table never shows a value under the name of another field. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../../base/prng.ts'
import { TestTable } from './testing/table.ts'

/** Writes each field's name as its value. Fields are numbered by their position, as converters do. */
function message(table: TestTable, names: string, type = 'A'): Buffer {
  const fields = names.split(' ').map((name, at) => `string ${name} = ${at + 1};`)
  return table.proto(`message ${type} { ${fields.join(' ')} }`)(rowOf(names))
}

/** Like `message`. A field `b<a` has the alias `a`. */
function record(table: TestTable, names: string, type = 'A'): Buffer {
  const fields = names.split(' ').map(field => field.split('<') as [string, ...string[]])
  const aliases = Object.fromEntries(fields.map(([name, ...former]) => [name, former]))
  const types = Object.fromEntries(fields.map(([name]) => [name, 'string']))
  return table.avro(types, aliases, type)(rowOf(fields.map(([name]) => name).join(' ')))
}

/** `b=a` is the value of the field `a` in the column `b`. */
const rowOf = (names: string) =>
  Object.fromEntries(names.split(' ').map(name => [name.split('=')[0], name.split('=').at(-1)]))

async function expect(table: TestTable, values: readonly Buffer[], ...rows: string[]): Promise<void> {
  for (const value of values) await table.commit(value)
  assert.deepEqual(await table.present(), rows.map(rowOf))
}

/** Leaves of the columns' sources what release 0.7.0 stores. */
function forgetOwners(table: TestTable): void {
  const sources = JSON.stringify(JSON.parse(table.columns!.sources), (key, value) =>
    key === 'owner' || key === 'isRenumbered' ? undefined : value,
  )
  table.columns = { ...table.columns!, sources }
}

describe('the Iceberg column of a schema field', () => {
  it('stays the same when a Protobuf field keeps its name but gets another number', async () => {
    const table = new TestTable()
    const first = message(table, 'id email city')
    const second = message(table, 'id name email city')
    await expect(table, [first, second, first], 'id email city', 'id name email city', 'id email city')
  })

  it('is not renamed when a Protobuf field number is reused for a different field', async () => {
    for (const versions of [
      ['a b', 'x y b'],
      ['a b', 'x a b', 'x a c'],
      ['a b', 'a', 'a c'],
    ]) {
      const table = new TestTable()
      await expect(
        table,
        versions.map(names => message(table, names)),
        ...versions,
      )
    }
  })

  for (const [format, of, renamed] of [
    ['Protobuf', message, 'id total'],
    ['Avro', record, 'id total<amount'],
  ] as const) {
    it(`is renamed with the field if only one ${format} type uses it, in any order of schema versions`, async () => {
      for (const order of [
        [0, 1, 2, 0],
        [2, 1, 0, 0],
      ]) {
        const table = new TestTable()
        const values = [of(table, 'id amount'), of(table, 'id', 'B'), of(table, renamed)]
        const rows = order.map(at => ['id total=amount', 'id', 'id total'][at]!)
        await expect(
          table,
          order.map(at => values[at]!),
          ...rows,
        )
      }
    })

    it(`is not renamed with the field if another ${format} type uses the same column`, async () => {
      for (const isBefore of [true, false]) {
        const table = new TestTable()
        const first = of(table, 'id amount')
        const other = of(table, 'id amount', 'B')
        const second = of(table, renamed)
        if (isBefore) await expect(table, [first, other, second], 'id amount', 'id amount', 'id total')
        else await expect(table, [first, second, other], 'id total=amount', 'id total', 'id amount')
      }
    })
  }

  it('is a new column if a later Avro version reuses the old name of a renamed field', async () => {
    const table = new TestTable()
    await expect(
      table,
      ['a', 'b<a', 'a'].map(names => record(table, names)),
      'b=a',
      'b',
      'a',
    )
  })

  it('keeps a rename made by release 0.7.0, but is not renamed again while its record type is unknown', async () => {
    const table = new TestTable()
    const first = record(table, 'a')
    const second = record(table, 'b<a')
    await table.commit(first, second)
    forgetOwners(table)
    await expect(table, [first, record(table, 'a', 'B'), record(table, 'c<b')], 'b=a', 'b', 'b=a', 'a', 'c')
  })
})

describe('every row of an Iceberg table', () => {
  /** A field's name is its identity, with an `x` for each rename. */
  interface Field {
    readonly name: string
    readonly number: number
  }
  const identityOf = (name: string) => name.replace(/x+$/, '')

  /** The versions of one type. All types draw their names from one small set, so they share columns. */
  function versionsOf(prng: Prng, isPositional: boolean): Field[][] {
    const unused = [...'abcdefgh'].map(name => ({ name, order: prng.float() })).sort((a, b) => a.order - b.order)
    const fresh = (): Field => ({ number: unused.length, name: unused.pop()!.name })
    const versions = [[fresh(), fresh(), fresh()]]
    while (versions.length < 5) {
      const fields = versions.at(-1)!
      const at = prng.between(0, fields.length)
      // Without numbers of its own, a replaced field cannot be told from a renamed one.
      const change = isPositional ? 'add' : prng.pick(['add', 'rename', 'rename', fields.length > 1 ? 'drop' : 'add'])
      const changed = {
        add: () => [fresh(), fields[at]!],
        rename: () => [{ ...fields[at]!, name: `${fields[at]!.name}x` }],
        drop: () => [],
      }
      versions.push(fields.toSpliced(at, 1, ...changed[change as keyof typeof changed]()))
    }
    return versions
  }

  const formerNames = (name: string): string[] =>
    name.endsWith('x') ? [name.slice(0, -1), ...formerNames(name.slice(0, -1))] : []

  async function check(seed: number): Promise<number> {
    const prng = new Prng(seed)
    const table = new TestTable()
    const types = ['A', 'B', 'C'].slice(0, prng.between(1, 4)).map(type => {
      const format = prng.pick(['avro', 'protobuf', 'positional', 'json'])
      return { type, format, versions: versionsOf(prng, format === 'positional') }
    })
    const schemas = [0, 1, 2, 3, 4].flatMap(version =>
      types.map(({ type, format, versions }) => {
        const fields = versions[version]!
        const of = <T>(value: (name: string) => T) => Object.fromEntries(fields.map(({ name }) => [name, value(name)]))
        const lines = fields.map(
          ({ name, number }, at) => `string ${name} = ${format === 'positional' ? at + 1 : number};`,
        )
        const framed = format === 'json' && table.register('JSON', { properties: of(() => ({ type: 'string' })) })
        const serialize = framed
          ? (value: object) => framed(JSON.stringify(value))
          : format === 'avro'
            ? table.avro(
                of(() => 'string'),
                of(formerNames),
                type,
              )
            : table.proto(`message ${type} { ${lines.join(' ')} }`)
        // JSON has no renames.
        const names = (format === 'json' ? fields : versions.flat()).map(({ name }) => name)
        return { value: of(name => name), serialize, names }
      }),
    )
    const sent: typeof schemas = []
    for (let commit = 0; commit < 4; commit++) {
      const some = Array.from({ length: 3 }, () => prng.pick(schemas))
      await table.commit(...some.map(({ value, serialize }) => serialize(value)))
      if (prng.chance(0.1)) forgetOwners(table)
      sent.push(...some)
    }
    let renames = 0
    for (const [at, row] of (await table.present()).entries()) {
      const { value, names } = sent[at]!
      const what = `seed ${seed}: ${JSON.stringify(value)} is the row ${JSON.stringify(row)}`
      assert.deepEqual(Object.values(row).sort(), Object.keys(value).sort(), what)
      for (const [column, field] of Object.entries(row)) {
        assert.ok(identityOf(column) === identityOf(String(field)) && names.includes(column), what)
        if (column !== field) renames++
      }
    }
    return renames
  }

  it('shows each value in the column of its own field, while schemas of mixed formats evolve', async () => {
    const first = Number(process.env['TEST_SEED'] ?? 1)
    let renames = 0
    for (let seed = first; seed < first + Number(process.env['TABLE_SEEDS'] ?? 40); seed++) renames += await check(seed)
    assert.ok(renames > 0)
  })
})
