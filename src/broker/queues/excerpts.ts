/** The first bytes of a job's key or value, as lists of jobs show them. */
import { isUtf8 } from 'node:buffer'

export interface Excerpt {
  readonly text: string
  readonly encoding: 'utf8' | 'hex'
  /** The size of the whole. */
  readonly bytes: number
  readonly truncated: boolean
}

const excerptBytesMax = 512

export function excerptOf(whole: Buffer | null): Excerpt | null {
  if (whole === null) return null
  const encoding = isUtf8(whole) ? 'utf8' : 'hex'
  let end = Math.min(whole.length, excerptBytesMax)
  // Do not cut in the middle of a UTF-8 character.
  while (encoding === 'utf8' && ((whole[end] ?? 0) & 0xc0) === 0x80) end--
  return { text: whole.toString(encoding, 0, end), encoding, bytes: whole.length, truncated: end < whole.length }
}
