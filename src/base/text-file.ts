/**
 * Decodes a text file in any encoding that an editor or shell commonly saves: UTF-8 with or without a byte-order mark,
 * or UTF-16, which output redirection (`>`) writes on Windows. Accepts Unix, Windows and classic Mac line endings.
 */
import { textEncodingOf } from './text-encoding.ts'

/** The replacement character for undecodable bytes. A text that contains it was saved in another encoding. */
export const unreadable = '\ufffd'

export function decodeText(bytes: Uint8Array): string {
  // The decoder strips the byte-order mark.
  return new TextDecoder(textEncodingOf(bytes).encoding).decode(bytes)
}

export function splitLines(text: string): string[] {
  return text.split(/\r\n|\n|\r/)
}
