/** The same text, however an editor saved it and however its bytes come. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { InvalidUtf16Error, Utf8Decoder } from './text-encoding.ts'

function decoded(bytes: Buffer, size = bytes.length): string {
  const decoder = new Utf8Decoder()
  const parts: Buffer[] = []
  for (let at = 0; at < bytes.length; at += size) parts.push(decoder.push(bytes.subarray(at, at + size)))
  return Buffer.concat([...parts, decoder.end()]).toString()
}

describe('the streaming text decoder', () => {
  const text = 'id,name\r\n1,Zoë 🌊\r\n'
  const swapped = (bytes: Buffer) => Buffer.from(bytes).swap16()
  const saved: Readonly<Record<string, Buffer>> = {
    'UTF-8': Buffer.from(text),
    'UTF-8 with a byte-order mark': Buffer.from(`\ufeff${text}`),
    'UTF-16LE with a byte-order mark': Buffer.from(`\ufeff${text}`, 'utf16le'),
    'UTF-16BE with a byte-order mark': swapped(Buffer.from(`\ufeff${text}`, 'utf16le')),
  }
  for (const [name, bytes] of Object.entries(saved)) {
    it(`decodes ${name}, however the input is split into chunks`, () => {
      for (const size of [1, 2, 3, 5, bytes.length]) assert.equal(decoded(bytes, size), text)
    })
  }

  it('decodes empty and very short input', () => {
    for (const short of ['', 'a', '\n', 'ab', 'a\n']) assert.equal(decoded(Buffer.from(short), 1), short)
    assert.equal(decoded(Buffer.from([0xef, 0xbb, 0xbf])), '')
  })

  it('returns a short line at once, without waiting for more input', () => {
    assert.equal(new Utf8Decoder().push(Buffer.from('a\n')).toString(), 'a\n')
  })

  it('passes bytes without a mark through unchanged, also if they look like UTF-16', () => {
    const little = Buffer.from(text, 'utf16le')
    for (const bytes of [Buffer.from('Zo\xeb\n', 'latin1'), little, swapped(little)]) {
      const decoder = new Utf8Decoder()
      assert.deepEqual(Buffer.concat([decoder.push(bytes), decoder.end()]), bytes)
    }
  })

  it('throws for invalid UTF-16 after a UTF-16 byte-order mark', () => {
    assert.throws(() => decoded(Buffer.from([0xff, 0xfe, 0x41, 0x00, 0x00, 0xdc, 0x41, 0x00])), InvalidUtf16Error)
    assert.throws(() => decoded(Buffer.from([0xff, 0xfe, 0x41, 0x00, 0x41])), InvalidUtf16Error, 'half a character')
  })
})
