/** Cutting bytes into lines. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from '../../base/testing/fast-check.ts'
import { LineSplitter } from './lines.ts'

describe('the line splitter', () => {
  it('returns the same lines however the input is chunked', () => {
    fc.assert(
      fc.property(
        fc.array(
          fc.string({ maxLength: 5 }).map(text => text.replaceAll(/[\r\n]/g, '')),
          { maxLength: 20 },
        ),
        fc.array(fc.nat(7)),
        (lines, cuts) => {
          const bytes = Buffer.from(lines.map(line => `${line}\n`).join(''))
          const splitter = new LineSplitter('test')
          const found: string[] = []
          let from = 0
          for (let i = 0; from < bytes.length; i++) {
            const to = from + (cuts[i] ?? 1000)
            found.push(...splitter.push(bytes.subarray(from, to)).map(line => line.bytes.toString()))
            from = to
          }
          assert.deepEqual(splitter.end(), [])
          assert.deepEqual(found, lines)
        },
      ),
      { numRuns: 100 },
    )
  })

  it('numbers the lines, and accepts a last line without a newline', () => {
    const splitter = new LineSplitter('a file')
    assert.deepEqual(
      splitter.push(Buffer.from('one\n\nthr')).map(({ number, bytes }) => [number, bytes.toString()]),
      [
        [1, 'one'],
        [2, ''],
      ],
    )
    assert.deepEqual(splitter.push(Buffer.from('ee')), [])
    const [last] = splitter.end()
    assert.deepEqual([last?.number, last?.source, last?.bytes.toString()], [3, 'a file', 'three'])
  })

  const linesIn = (bytes: Buffer, raw = false) => {
    const splitter = new LineSplitter('a file', raw)
    return [...splitter.push(bytes), ...splitter.end()].map(line => line.bytes.toString('latin1'))
  }

  it('handles CRLF, byte order marks and UTF-16, and keeps the bytes unchanged in raw mode', () => {
    const expected = ['id,name', '', '1,anna']
    const text = 'id,name\r\n\r\n1,anna'
    for (const end of ['', '\n', '\r\n', '\r']) assert.deepEqual(linesIn(Buffer.from(text + end)), expected)
    assert.deepEqual(linesIn(Buffer.from(`\ufeff${text}`)), expected)
    assert.deepEqual(linesIn(Buffer.from(`\ufeff${text}\r\n`, 'utf16le')), expected)
    assert.deepEqual(linesIn(Buffer.from(`\ufeff${text}\n`), true), ['\xef\xbb\xbfid,name\r', '\r', '1,anna'])
  })

  it('keeps carriage returns inside a line, and suggests --raw for a file that has no newlines', () => {
    assert.deepEqual(linesIn(Buffer.from('10%\r20%\r\nb')), ['10%\r20%', 'b'])
    assert.throws(
      () => linesIn(Buffer.from('a\rb\r')),
      /^CliError: a file has carriage returns and no newline; .*--raw$/,
    )
    assert.deepEqual(linesIn(Buffer.from('a\rb\r'), true), ['a\rb\r'])
  })

  it('refuses a line longer than 64 MiB', () => {
    const splitter = new LineSplitter('a file')
    const chunk = Buffer.alloc(40 << 20)
    splitter.push(chunk)
    assert.throws(() => splitter.push(chunk), /line 1 of a file is longer than 64 MiB/)
  })
})
