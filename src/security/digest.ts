/** A short name for a text. Nobody can find a second text with the same name, by chance or on purpose. */
import { hash } from 'node:crypto'

/** Returns the first `chars` characters of the text's SHA-256 in that encoding. */
export const digestOf = (text: string, encoding: 'binary' | 'base64url', chars: number): string =>
  hash('sha256', text, encoding).slice(0, chars)

/** Only for names that another system defines so: texts with the same MD5 can be made in pairs. */
export const md5Of = (bytes: Buffer): string => hash('md5', bytes)
