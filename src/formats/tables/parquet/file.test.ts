import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parquetMetadata } from 'hyparquet'
import fc from '../../../base/testing/fast-check.ts'
import type { Column, DataFile } from '../../../io/table-format.ts'
import { rowsIn } from '../testing/table.ts'
import { ParquetFile } from './file.ts'
import { Bytes, boundBytes, type Scalar } from './values.ts'

const columnOf = (type: string, id = 7): Column[] => [{ id, name: 'a', required: false, type }]

function fileOf(type: string, values: readonly (Scalar | null)[], pageBytes = 40) {
  const file = new ParquetFile(columnOf(type))
  const chunk = file.places[0]!.chunks[0]!
  chunk.pageBytesMax = pageBytes
  for (const value of values) value === null ? chunk.addLevels(0, 0) : chunk.add(0, value)
  file.rows = values.length
  return file.finish()
}

function boundsOf(type: string, ...values: (Scalar | null)[]) {
  const { lower, upper } = fileOf(type, values).statistics[0]!
  return [lower, upper].map(bound => bound && Buffer.from(bound).toString('hex'))
}

describe('a Parquet file', () => {
  it('has field ids, and counts values, nulls and NaNs', () => {
    const { bytes, statistics } = fileOf('double', [1, null, Number.NaN])
    const { schema, row_groups } = parquetMetadata(new Uint8Array(bytes).buffer)
    assert.equal(schema[1]!.field_id, 7)
    assert.deepEqual(statistics, [{ id: 7, values: 3, nulls: 1, nans: 1 }])
    assert.equal(row_groups[0]!.columns[0]!.meta_data!.statistics, undefined)
  })

  it("has column bounds in Iceberg's encodings", () => {
    assert.deepEqual(boundsOf('long', 5, -1, 2n ** 62n), ['ffffffffffffffff', '0000000000000040'])
    assert.deepEqual(boundsOf('float', 0), ['00000080', '00000000'])
    assert.deepEqual(boundsOf('decimal(9, 2)', -128n, 128n), ['80', '0080'])
    assert.deepEqual(boundsOf('decimal(20, 0)', 0, 2n ** 64n - 1n), ['00', '00ffffffffffffffff'])
    assert.deepEqual(boundsOf('boolean', true, null, false), ['00', '01'])
    assert.deepEqual(boundsOf('int', null), [undefined, undefined])
  })

  it('has truncated lower and upper bounds for strings that are valid UTF-8 and enclose every value', () => {
    const unit = fc.constantFrom('a', '\x7f', 'é', '\ud7ff', '\uffff', '🌊', '\u{10ffff}')
    const texts = fc.array(fc.string({ unit, maxLength: 14, size: 'max' }), { minLength: 1 })
    fc.assert(
      fc.property(fc.string({ unit, maxLength: 14, size: 'max' }), texts, (prefix, ends) => {
        const values = ends.map(end => Buffer.from(prefix + end))
        const { lower, upper } = fileOf('string', values).statistics[0]!
        if (!lower || !upper) return assert.ok(values.some(value => String(value).startsWith('\u{10ffff}'.repeat(8))))
        for (const bound of [lower, upper]) assert.ok(bound.length <= 33 && !String(bound).includes('\ufffd'))
        for (const value of values) assert.ok(value.compare(lower) >= 0 && value.compare(upper) <= 0)
      }),
    )
  })

  const digits = (count: number) => fc.bigInt({ min: 1n - 10n ** BigInt(count), max: 10n ** BigInt(count) - 1n })
  const long = fc.oneof(fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }), fc.maxSafeInteger())
  // Other tests cover NaN, the two zeros and long texts.
  const floats = [fc.float, fc.double].map(of => of({ noNaN: true }).filter(value => value !== 0))
  const valuesByType: readonly (readonly [type: string, values: fc.Arbitrary<Scalar>, wider?: string])[] = [
    ['boolean', fc.boolean()],
    ['int', fc.integer(), 'long'],
    ['long', long],
    ['float', floats[0]!, 'double'],
    ['double', floats[1]!],
    ['date', fc.integer()],
    ['timestamp', long],
    ['timestamptz', long],
    ['decimal(9, 2)', digits(9), 'decimal(18, 2)'],
    ['decimal(18, 2)', digits(18), 'decimal(30, 2)'],
    ['decimal(30, 2)', digits(30), 'decimal(38, 2)'],
    ['string', fc.string({ unit: 'binary', maxLength: 8 }).map(text => Buffer.from(text))],
  ]
  for (const [type, value, wider = type] of valuesByType) {
    it(`records the minimum and maximum ${type} across all its pages, also after a merge`, () => {
      const order = (a: Scalar, b: Scalar) => (Buffer.isBuffer(a) ? a.compare(b as Buffer) : a < b ? -1 : Number(a > b))
      function check({ statistics }: DataFile, as: string, values: readonly (Scalar | null)[]) {
        const sorted = values.filter(each => each !== null).sort(order)
        const [lower, upper] = [sorted[0], sorted.at(-1)].map(each =>
          each === undefined ? each : boundBytes(as, each),
        )
        const { nans: _, ...found } = statistics[0]!
        const counts = { id: 7, values: values.length, nulls: values.length - sorted.length }
        assert.deepEqual(found, { ...counts, ...(lower && { lower, upper }) })
      }
      const parts = fc.array(fc.array(fc.option(value), { minLength: 1 }), { minLength: 1, maxLength: 3 })
      const property = fc.property(parts, fc.integer({ min: 1, max: 40 }), (all, pageBytes) => {
        const merged = new ParquetFile(columnOf(wider))
        merged.places[0]!.chunks[0]!.pageBytesMax = pageBytes
        for (const values of all) {
          const file = fileOf(type, values, pageBytes)
          check(file, type, values)
          merged.addFile(file.bytes)
        }
        check(merged.finish(), wider, all.flat())
      })
      fc.assert(property, { numRuns: 20 })
    })
  }

  it('releases the buffer of a large value when its page ends', t => {
    const chunk = new ParquetFile(columnOf('binary')).places[0]!.chunks[0]!
    chunk.add(0, Buffer.alloc(2 << 20))
    chunk.endPage()
    const { mock } = t.mock.method(Bytes.prototype, 'extend')
    chunk.add(0, Buffer.of(1))
    assert.ok((mock.calls.at(-1)!.this as Bytes).buffer.length < 1 << 20)
  })

  it('that is merged from files with many pages has all their values in order', async () => {
    const values = Array.from({ length: 300 }, (_, at) => (at % 7 === 0 ? null : at % 3 === 0))
    const merged = new ParquetFile(columnOf('boolean'))
    for (const pageBytes of [5, 1000]) merged.addFile(fileOf('boolean', values, pageBytes).bytes)
    assert.deepEqual(
      (await rowsIn(merged.finish())).map(row => row['a']),
      [...values, ...values],
    )
  })

  it('refuses to merge in a corrupt file, or a file with a column that the table lacks', () => {
    const { bytes } = fileOf('long', [1, 2])
    assert.throws(() => new ParquetFile(columnOf('long', 8)).addFile(bytes), /which the table lacks/)
    assert.throws(() => new ParquetFile(columnOf('int')).addFile(bytes), /which the table lacks/)
    bytes[35]! ^= 1
    assert.throws(() => new ParquetFile(columnOf('long')).addFile(bytes), /wrong checksum/)
  })
})
