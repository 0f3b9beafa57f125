import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { decodeText, splitLines, unreadable } from './text-file.ts'

const text = 'name=Zoë\nsecond=✓ 🌊\n'
const little = Buffer.from(text, 'utf16le')
const big = Buffer.from(little).swap16()

describe('a text file is decoded', () => {
  const files: Record<string, Buffer> = {
    'in UTF-8': Buffer.from(text),
    'in UTF-8 with a byte-order mark': Buffer.from(`\ufeff${text}`),
    'in UTF-16LE with a byte-order mark': Buffer.concat([Buffer.from([0xff, 0xfe]), little]),
    'in UTF-16BE with a byte-order mark': Buffer.concat([Buffer.from([0xfe, 0xff]), big]),
  }
  for (const [name, bytes] of Object.entries(files)) it(name, () => assert.equal(decodeText(bytes), text))

  it('when it is empty', () => assert.equal(decodeText(Buffer.alloc(0)), ''))
})

it('bytes in an unsupported encoding are decoded as a placeholder character', () => {
  assert.equal(decodeText(Buffer.from('Zoë', 'latin1')), `Zo${unreadable}`)
})

it('UTF-16 without a byte-order mark and UTF-32 are refused with the cause', () => {
  for (const bytes of [little, big, Buffer.from([0xff, 0xfe, 0, 0, 0x61, 0, 0, 0])])
    assert.throws(
      () => decodeText(bytes, 'a.txt'),
      /a\.txt has zero bytes.* without a byte-order mark; save it as UTF-8/,
    )
})

it('lines are split at LF, CRLF and CR', () => {
  assert.deepEqual(splitLines('a\nb\r\nc\rd\n\ne'), ['a', 'b', 'c', 'd', '', 'e'])
})
