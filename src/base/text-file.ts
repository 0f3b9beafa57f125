/**
 * Decodes a text file: UTF-8, or UTF-16 with a byte-order mark, which output redirection (`>`) writes on Windows.
 * Accepts Unix, Windows and classic Mac line endings.
 */
import { encodingOf } from './byte-order-mark.ts'
import { systemCode, TidelogError } from './errors.ts'

/** The replacement character for undecodable bytes. The caller refuses it, except where it is harmless, as in a comment. */
export const unreadable = '\ufffd'

export const hasZeros = 'has zero bytes, like UTF-32, or UTF-16 without a byte-order mark'

export function decodeText(bytes: Uint8Array, name = 'the file'): string {
  const text = new TextDecoder(encodingOf(bytes)).decode(bytes)
  // Zero bytes are valid UTF-8, so such a file would silently give a wrong password. Some tools end PEM with one.
  if (!text.slice(0, 2).includes('\0')) return text
  throw new TidelogError('CONFIG', `${name} ${hasZeros}; save it as UTF-8`)
}

/** Why a file cannot be read. Node's message is left out, because its path may be the secret itself by mistake. */
export const readFailureOf = (error: unknown): string =>
  error instanceof TidelogError ? error.message : (systemCode(error) ?? 'unknown error')

export function splitLines(text: string): string[] {
  return text.split(/\r\n|\n|\r/)
}
