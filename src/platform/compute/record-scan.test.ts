import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { RecordPreview, ScanJob, Scanned, Search } from '../../io/record-scan.ts'
import { buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import { scanRecords } from './record-scan.ts'

function jobOf(drafts: readonly RecordDraft[], more: Partial<ScanJob> = {}): ScanJob {
  return {
    batches: buildBatch(drafts),
    from: 0,
    to: drafts.length,
    isBackward: false,
    transactions: new Map(),
    filter: { search: null, hidesAborted: false },
    output: { as: 'previews', fieldBytesMax: 1_024 },
    recordsMax: 100,
    bytesMax: 1 << 20,
    ...more,
  } as ScanJob
}

const searching = (text: string, more: Partial<Search> = {}) => ({
  filter: {
    search: { text, isPattern: false, matchesCase: false, fields: ['key', 'value', 'headers'], ...more },
    hidesAborted: false,
  } as const,
})

const scan = (drafts: readonly RecordDraft[], more: Partial<ScanJob> = {}) =>
  scanRecords(jobOf(drafts, more)) as Scanned
const previews = (...given: Parameters<typeof scan>) => scan(...given).entries as RecordPreview[]

test('a record search ignores case by default, and also finds text in binary values and JSON escapes', () => {
  const drafts = [
    { key: 'MÜLLER' },
    { value: '{"name":"M\\u00FCller"}' },
    { value: Buffer.concat([Buffer.from([0xff, 0]), Buffer.from('müller')]) },
    { value: null, headers: [['to', 'Frau Müller'] as const] },
    { key: 'mül', value: 'ler' },
    { value: 'a.*b' },
  ]
  const found = (text: string, more?: Partial<Search>) =>
    previews(drafts, searching(text, more)).map(({ offset }) => offset)
  assert.deepEqual(found('müller'), [0, 1, 2, 3])
  assert.deepEqual(found('Müller', { matchesCase: true }), [1, 3])
  assert.deepEqual(found('müller', { fields: ['key'] }), [0])
  assert.deepEqual(found('.*'), [5])
  assert.deepEqual(found('^mü.+r$', { isPattern: true }), [0])
  assert.deepEqual(found('mü.+r', { isPattern: true }), [0, 2, 3])
  const [{ match } = { match: null }] = previews([{ value: `${'é'.repeat(9_000)}needle!` }], searching('NEEDLE'))
  assert.deepEqual(match, { field: 'value', before: `…${'é'.repeat(40)}`, text: 'needle', after: '!' })
})

test('a record search survives a regex with catastrophic backtracking, and refuses an invalid or too costly regex', () => {
  const run = (text: string, value: string, msMax?: number) =>
    scanRecords(jobOf([{ value }], searching(text, { isPattern: true })), msMax)
  assert.deepEqual((run('^(a+)+$', `${'a'.repeat(200)}!`) as Scanned).entries, [])
  assert.deepEqual(run('(', ''), { refusal: 'the pattern is not valid: missing closing )' })
  assert.deepEqual(run('((a{100}){100}){100}', ''), { refusal: 'the pattern is too complex' })
  // No two windows of it are alike, so that RE2 needs a new state for each character.
  const value = Array.from({ length: 30_000 }, (_, i) => i.toString(2)).join('')
  assert.deepEqual(run('1[01]{900}[23]', value, 20), {
    refusal: 'the search took more than 0.02 s for one batch of records',
  })
})

test('a record preview truncates a long value between characters, and reports the full size', () => {
  const headers = Array.from({ length: 1_000 }, () => ['h', null] as const)
  const [text, binary] = previews([{ value: '€'.repeat(501), headers }, { value: Buffer.alloc(2_000, 0xff) }])
  assert.deepEqual(text?.value, { text: '€'.repeat(341), bytes: 1_503, cut: true })
  assert.deepEqual([text.headers.length, text.headersLeftOut], [16, 984])
  assert.deepEqual(binary?.value, { base64: Buffer.alloc(1_024, 0xff).toString('base64'), bytes: 2_000, cut: true })
})

test('CSV export escapes values that a spreadsheet would evaluate or convert', () => {
  const cellOf = (value: string | Buffer | null) => {
    const { bytes } = scan([{ value }], { output: { as: 'csv', topic: 't', partition: 0 } })
    return Buffer.from(bytes).toString().replace('"t",0,0,1970-01-01T00:00:00.000Z,,', '')
  }
  const converted = [
    '=1+1',
    '+49 30',
    '-5',
    '@SUM(A1)',
    '\t=1',
    ' =1',
    '＝1',
    '007',
    '12345678901234567890',
    '1E5',
    '.5',
  ]
  for (const text of [
    ...converted,
    '2026-03-01',
    '1/2',
    '(5)',
    '$5',
    '#N/A',
    "'a",
    'TRUE',
    'MARCH1',
    'Okt 5',
    'Sep 5, 2026',
  ]) {
    assert.equal(cellOf(text), `"'${text}",,,\r\n`)
  }
  for (const text of ['order-17', 'Grüße, 東京', 'a\nb']) assert.equal(cellOf(text), `"${text}",,,\r\n`)
  assert.equal(cellOf('{"a":1}'), '"{""a"":1}",,,\r\n')
  assert.equal(cellOf(null), ',,,"tombstone"\r\n')
  assert.equal(cellOf(Buffer.from([0xfb, 0xff])), `"'+/8=",,,"value in base64"\r\n`)
  assert.equal(cellOf('x'.repeat(40_000)), `"${'x'.repeat(32_000)}",,,"value cut"\r\n`)
})
