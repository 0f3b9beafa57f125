/** A short name for a text. Nobody can find a second text with the same name, by chance or on purpose. */
import { hash } from 'node:crypto'

/** Returns the first `chars` characters of the text's SHA-256 in that encoding. */
export const digestOf = (text: string, encoding: 'binary' | 'base64url', chars: number): string =>
  hash('sha256', text, encoding).slice(0, chars)
