/**
 * A small cache of recently decoded strings, because requests repeat the same client ids and topic names. Creating a
 * string from bytes is a call into Node, and every map lookup of a new string must hash and compare it. The cache is
 * indexed by a hash of the bytes, and a collision just replaces the entry.
 */
import { noTopicId, type TopicId } from '../base/ids.ts'

const places = 256
const lengthMax = 64

const strings = new Array<string>(places).fill('')

/** Returns the string for bytes that are known to be ASCII, from the cache if possible. */
export function latin1Of(bytes: Buffer, from: number, to: number): string {
  const length = to - from
  if (length > lengthMax) return bytes.toString('latin1', from, to)
  let hash = 0
  for (let at = from; at < to; at++) hash = (Math.imul(hash, 31) + (bytes[at] as number)) | 0
  const place = hash & (places - 1)
  const known = strings[place] as string
  let isSame = known.length === length
  for (let i = 0; i < length && isSame; i++) isSame = known.charCodeAt(i) === bytes[from + i]
  if (!isSame) strings[place] = bytes.toString('latin1', from, to)
  return strings[place] as string
}

const uuids = new Array<TopicId>(places).fill(noTopicId)
const uuidWords = new Int32Array(4 * places)
const scratch = Buffer.alloc(16)

/** Returns the hex string of a UUID from its four 32-bit words, most significant first. */
export function uuidOf(a: number, b: number, c: number, d: number): TopicId {
  const place = (a ^ b ^ c ^ d) & (places - 1)
  const at = 4 * place
  if (uuidWords[at] !== a || uuidWords[at + 1] !== b || uuidWords[at + 2] !== c || uuidWords[at + 3] !== d) {
    for (const [i, word] of [a, b, c, d].entries()) {
      uuidWords[at + i] = word
      scratch.writeInt32BE(word, 4 * i)
    }
    uuids[place] = scratch.toString('hex') as TopicId
  }
  return uuids[place] as TopicId
}
