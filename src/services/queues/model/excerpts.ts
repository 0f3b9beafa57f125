/** The first bytes of a job's key or value, as lists of jobs show them. */
import { isUtf8 } from 'node:buffer'
import { idHeader, nameBytesMax, nameHeader } from '../../../wire/queue-frames.ts'
import type { KafkaRecord } from '../../../wire/records.ts'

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

/** A job's name and id, which are in its headers. Both have the same limit, which a Kafka producer can exceed. */
export function namesIn(headers: KafkaRecord['headers']): Record<'name' | 'id', string | null> {
  const textOf = (name: string) =>
    headers.findLast(({ key }) => key === name)?.value?.toString('utf8', 0, nameBytesMax) ?? null
  return { name: textOf(nameHeader), id: textOf(idHeader) }
}
