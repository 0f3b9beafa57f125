/** Every time that a producer writes reaches its column, as one that all readers can hold. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import protobufjs from 'protobufjs'
import { newestTable, recordOf, type TestTable } from '../testing/table.ts'

const first = '0001-01-01T00:00:00.000Z'
const last = '9999-12-31T23:59:59.999Z'
const long = (value: bigint | number) => protobufjs.Writer.create().sint64(String(value)).finish()

/** Each row's time or error, and whether the row has its value's bytes. */
async function timesOf(table: TestTable, values: readonly Buffer[], microsPerUnit = 1n) {
  await table.commit(...values)
  return (await table.rows()).map(({ at, _kafka }) => [
    _kafka['error'] ?? new Date(Number((BigInt(at as bigint) * microsPerUnit) / 1000n)).toISOString(),
    _kafka['value_bytes'] !== null,
  ])
}

async function expect(
  zone: string | undefined,
  cases: readonly (readonly [text: string, time: string, keepsBytes: boolean])[],
) {
  const table = newestTable(zone)
  const framed = table.register('JSON', { properties: { at: { type: 'string', format: 'date-time' } } })
  const values = cases.map(([at]) => framed(JSON.stringify({ at })))
  assert.deepEqual(
    (await timesOf(table, values)).map((found, at) => [cases[at]![0], ...found]),
    cases,
  )
}

describe('a JSON date-time in an Iceberg table', () => {
  it("is read with the offsets of PostgreSQL, Ruby and Java, whatever the table's time zone", () =>
    expect('Asia/Tokyo', [
      ['2027-01-02 10:30:00.25+00', '2027-01-02T10:30:00.250Z', false],
      ['2027-01-02T10:30:00-03', '2027-01-02T13:30:00.000Z', false],
      ['1890-01-02 10:30:00+00:53:28', '1890-01-02T09:36:32.000Z', false],
      ['2027-01-02 10:30:00 +0530', '2027-01-02T05:00:00.000Z', false],
      ['2027-01-02 10:30:00 UTC', '2027-01-02T10:30:00.000Z', false],
      ['2027-01-02T10:30+01:00[Europe/Paris]', '2027-01-02T09:30:00.000Z', true],
      ['2016-12-31T23:59:60Z', '2017-01-01T00:00:00.000Z', true],
    ]))

  it('is not guessed if it has no offset and the table has no zone, and its row keeps the bytes', () =>
    expect(undefined, [
      ['2027-01-02T10:30:00', 'schema 1: field at: a time has no offset, and tidelog.table.time.zone is not set', true],
      ['2027-01-02T10:30:00Z', '2027-01-02T10:30:00.000Z', false],
    ]))

  it('is in UTC if it has no offset and that is the zone, and its row keeps the bytes', () =>
    expect('UTC', [
      ['2027-01-02T10:30:00.250000', '2027-01-02T10:30:00.250Z', true],
      ['2027-01-02 10:30:00', '2027-01-02T10:30:00.000Z', true],
      ['0001-01-01T00:00:00', first, true],
      ['2027-01-02', '2027-01-02T00:00:00.000Z', true],
    ]))

  it("is in the table's time zone if it has no offset, and has the earlier offset where clocks change", async () => {
    await expect('America/New_York', [
      ['2027-01-02T10:30:00', '2027-01-02T15:30:00.000Z', true],
      ['2027-07-02T10:30:00', '2027-07-02T14:30:00.000Z', true],
      ['2027-03-14T01:59:59', '2027-03-14T06:59:59.000Z', true],
      ['2027-03-14T02:30:00', '2027-03-14T07:30:00.000Z', true],
      ['2027-03-14T03:00:00', '2027-03-14T07:00:00.000Z', true],
      ['2027-11-07T01:30:00', '2027-11-07T05:30:00.000Z', true],
      ['2027-11-07T02:00:00', '2027-11-07T07:00:00.000Z', true],
      ['1800-01-01T00:00:00', '1800-01-01T04:56:02.000Z', true],
    ])
    await expect('+05:30', [['2027-01-02T10:30:00', '2027-01-02T05:00:00.000Z', true]])
  })

  it('is clamped to the years 1 to 9999', () =>
    expect('Europe/Berlin', [
      ['0001-01-01T00:00:00Z', first, false],
      ['0001-01-01T00:00:00+01:00', first, true],
      ['9999-12-31T23:59:59-05:00', last, true],
      ['+275760-09-13T00:00:00.000Z', last, true],
      ['+999999999-12-31T23:59:59.999999999', last, true],
      ['-999999999-01-01T00:00:00', first, true],
      ['10000-01-01T00:00:00+00:00', last, true],
      ['0044-03-15T12:00:00+00:00 BC', first, true],
      ['-infinity', first, true],
    ]))

  it('gives an error if no such time exists, or its zone is only a name', () => {
    const texts = ['2027-02-30T00:00:00', '0000-00-00 00:00:00', '2027-01-02T25:00:00', '2027-01-02 10:30:00 CST', '']
    return expect(
      'UTC',
      texts.map(text => [text, 'schema 1: field at: a string is no date and time', true]),
    )
  })
})

describe('a binary time beyond the years 1 to 9999 in an Iceberg table', () => {
  const debezium = (table: TestTable, type: string, name: string) =>
    table.register('AVRO', recordOf('Row', { at: { type, 'connect.name': `io.debezium.time.${name}` } }))
  const clamped = [
    [last, true],
    [first, true],
  ]

  for (const name of ['MicroTimestamp', 'Timestamp'])
    it(`is clamped if it is the infinity of Debezium's ${name}`, async () => {
      const table = newestTable()
      const framed = debezium(table, 'long', name)
      const values = [9223372036825200000n, -9223372036832400000n, 0].map(value => framed(long(value)))
      assert.deepEqual(await timesOf(table, values), [...clamped, ['1970-01-01T00:00:00.000Z', false]])
    })

  it("is clamped if it is the infinity of Debezium's Date, which overflows to a negative number", async () => {
    const table = newestTable()
    const framed = debezium(table, 'int', 'Date')
    const values = [-2147472692, -2147472691, -622191234, -625821272, 2146033979].map(value => framed(long(value)))
    const end = ['9999-12-31T00:00:00.000Z', true]
    const start = clamped[1]
    assert.deepEqual(await timesOf(table, values, 86_400_000_000n), [end, start, end, start, end])
  })

  it('is clamped if it is a Protobuf Timestamp', async () => {
    const table = newestTable()
    const row = table.proto('import "google/protobuf/timestamp.proto"; message A { google.protobuf.Timestamp at = 1; }')
    assert.deepEqual(await timesOf(table, [row({ at: { seconds: 2e12 } }), row({ at: { seconds: -2e12 } })]), clamped)
  })
})
