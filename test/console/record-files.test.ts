/** The parts of the records screen that need no browser: files to produce, and JSON for the tree. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseJson } from '../../src/console/records/json.ts'
import { readRecordFile } from '../../src/console/records/record-file.ts'

const read = (content: string | Buffer) => readRecordFile(Buffer.from(content), null)
const exported = (fields: object) => JSON.stringify({ topic: 't', partition: 1, offset: 7, timestampMs: 5, ...fields })

test('an uploaded file gives the same records with any line endings, byte order mark or UTF-16 encoding', () => {
  const lines = ['Grüße', '007', '{"a":1}']
  const records = [
    exported({ key: 'é', value: null }),
    exported({ valueBase64: '/w==', headers: [{ key: 'h', value: '1' }] }),
  ]
  for (const all of [lines, records]) {
    const text = all.join('\n')
    const clean = read(all.join('\n'))
    const windows = `\ufeff${all.join('\r\n')}\r\n`
    const saved = [
      ...[
        `${text}\n`,
        `${text}\n\n  \n`,
        `\ufeff${text}`,
        all.join('\r'),
        all.join('\n\ufeff'),
        windows,
        `${windows}\x1a`,
      ],
      Buffer.from(windows, 'utf16le'),
      Buffer.from(windows, 'utf16le').swap16(),
    ]
    for (const content of saved) assert.deepEqual(read(content), clean)
  }
  assert.deepEqual(
    read(lines.join('\n')).records.map(({ value }) => value),
    lines,
  )
  assert.deepEqual(read(records.join('  \n')).records, [
    { line: 1, key: 'é', value: null, headers: [], partition: 1, timestampMs: 5 },
    { line: 2, key: null, value: { base64: '/w==' }, headers: [['h', '1']], partition: 1, timestampMs: 5 },
  ])
})

test('an uploaded JSON document of several lines becomes one record, whatever its encoding and line endings', () => {
  const order = '{\n  "id": 9007199254740993,\n\n  "note": "Grüße \\" } ]",\n  "items": [\n    {}\n  ]\n}'
  const documents = [[order], ['[\n\t{ "a": 1 },\n\t{ "a": 2 }\n]'], ['[1,\n2]'], ['{}', order, order]]
  for (const values of documents) {
    const text = values.join('\n')
    const windows = `\ufeff${text.replaceAll('\n', '\r\n')}\r\n`
    const utf16 = Buffer.from(windows, 'utf16le')
    for (const content of [text, `\n${text}\n\n`, text.replaceAll('\n', '\r'), windows, `${windows}\x1a`, utf16])
      assert.deepEqual([read(content).format, read(content).records.map(({ value }) => value)], ['json', values])
  }
  assert.equal(readRecordFile(Buffer.from(order), 'lines').records.length, 7)
  for (const lines of ['{"a":1}\n{"a":2}', '[INFO] started\n  at noon', '{"a":\n{"a":2}', '[1]\nplain'])
    assert.deepEqual([read(lines).format, read(lines).records.length], ['lines', 2])
})

test('an invalid uploaded file gives no records, and a message that names the cause', () => {
  const good = exported({ value: 'a' })
  const cases: [string | Buffer, RegExp][] = [
    ['', /no lines/],
    [Buffer.from('a\nGrüße', 'latin1'), /^Line 2 is not UTF-8/],
    [Buffer.from([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0]), /UTF-32/],
    [Buffer.from([0xff, 0xfe, 0x61, 0, 0x61]), /not valid UTF-16/],
    [Buffer.from('Grüße', 'utf16le'), /UTF-16 without a byte order mark/],
    [Buffer.from('Grüße', 'utf16le').swap16(), /UTF-16 without a byte order mark/],
    ['PK\x03\x04\x14\0', /^Line 1 has a zero byte/],
    ['\ufefftopic,partition,offset,timestamp\r\n', /CSV export/],
    [`${good}\n${good.slice(0, -5)}`, /^Line 2 is not JSON/],
    [`# my records\n${good}`, /^Line 1 is not JSON/],
    [JSON.stringify([JSON.parse(good)], null, 2), /^Line 1 is not JSON/],
    [good.slice(0, -2), /^Line 1 is not JSON/],
    [`${good}\n${exported({ value: { a: 1 } })}`, /^Line 2 has a value that is not a string/],
    [`${good}\n${exported({ vaule: 'a' })}`, /^Line 2 has the field "vaule"/],
    [exported({ valueBase64: '!' }), /not base64/],
    ['{\r\n  "a": 1,\r\n}', /^The JSON that begins in line 1 is not valid/],
    ['{\n  "a": 1\n}\n{ "b": [\n  1,', /^The JSON that begins in line 4 is not valid/],
    ['{ "a": [\n  1,', /^The JSON that begins in line 1 is not valid/],
    ['// settings\n{\n  "a": 1\n}', /^The JSON that begins in line 1 is not valid/],
  ]
  for (const [content, cause] of cases) {
    assert.match(read(content).problem ?? '', cause)
    assert.deepEqual(read(content).records, [])
  }
})

test('importing an export skips records of aborted and open transactions, and tells the user', () => {
  const states = ['committed', 'aborted', 'open']
  const { records, notes } = read(states.map(transaction => exported({ value: transaction, transaction })).join('\n'))
  assert.deepEqual(
    records.map(({ value }) => value),
    ['committed'],
  )
  assert.deepEqual(notes, ['2 records are left out: their transactions were not committed.'])
})

test("the console's JSON parser keeps exact numbers, field order and duplicate names, and refuses deep nesting", () => {
  assert.deepEqual(parseJson(' {"2":9007199254740993, "1":[1.10,"a\\"]"],"1":null}'), {
    type: 'object',
    members: [
      { name: '2', node: { type: 'number', text: '9007199254740993' } },
      {
        name: '1',
        node: {
          type: 'array',
          members: [
            { name: null, node: { type: 'number', text: '1.10' } },
            { name: null, node: { type: 'string', text: 'a"]' } },
          ],
        },
      },
      { name: '1', node: { type: 'literal', text: 'null' } },
    ],
  })
  for (const text of ['{"a":}', '17', `${'['.repeat(50_000)}${']'.repeat(50_000)}`]) assert.equal(parseJson(text), null)
})
