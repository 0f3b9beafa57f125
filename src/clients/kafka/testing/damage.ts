/** Ways in which a response can be wrong. */
import type { Prng } from '../../../base/prng.ts'
import { ropeOf } from '../../../base/rope.ts'
import type { Api } from '../../../wire/api-keys.ts'
import type { Exchange, Reply } from './network.ts'

const numbers = [-(2 ** 53) + 1, -(2 ** 31), -2, -1, 0, 1, 2, 7, 32_767, 2 ** 31 - 1, 2 ** 53 - 1]

/** Lets the broker serve the request, and damages the response's fields or its bytes. */
export async function damaged(exchange: Exchange, random: Prng): Promise<Reply<Api>> {
  const response = await exchange.forward()
  if (random.chance(0.3)) return damagedFrame(exchange.encode(response), random)
  const fields = fieldsOf(response)
  for (let count = random.between(1, 3); count > 0; count--) {
    const [owner, name] = random.pick(fields)
    const former = owner[name]
    owner[name] = damagedValue(name, former, random)
    try {
      exchange.encode(response)
    } catch {
      // The field's type cannot hold the value.
      owner[name] = former
    }
  }
  return response
}

type Fields = Record<string, unknown>

function fieldsOf(value: unknown): (readonly [owner: Fields, name: string])[] {
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value) || 'chunks' in value) return []
  // The decoder shares frozen defaults between responses.
  if (Object.isFrozen(value)) return []
  return Object.entries(value).flatMap(([name, inner]) => [[value as Fields, name] as const, ...fieldsOf(inner)])
}

function damagedValue(name: string, value: unknown, random: Prng): unknown {
  if (name === 'errorCode') return random.between(-1, 130)
  if (typeof value === 'number') return random.chance(0.3) ? value + random.pick([-1, 1]) : random.pick(numbers)
  if (typeof value === 'boolean') return !value
  if (random.chance(0.15)) return null
  if (typeof value === 'string' || value === null) return random.pick(['', 'other', '__proto__', 't'])
  if (Buffer.isBuffer(value)) return damagedBytes(value, random)
  if (Array.isArray(value)) return random.pick([[], value.slice(1), value.toReversed(), [...value, ...value]])
  const { chunks } = value as { chunks?: Buffer[] }
  return chunks === undefined ? value : ropeOf(damagedBytes(Buffer.concat(chunks), random))
}

function damagedBytes(bytes: Buffer, random: Prng): Buffer {
  const at = random.between(0, bytes.length)
  if (random.chance(0.3)) return bytes.subarray(0, at)
  if (random.chance(0.2)) return Buffer.concat([bytes, random.chance(0.5) ? bytes : random.bytes(9)])
  const copy = Buffer.from(bytes)
  if (at + 4 <= copy.length && random.chance(0.3)) copy.writeInt32BE(random.pick([-1, 0, 2 ** 31 - 1]), at)
  else copy[at]! ^= 1 << random.between(0, 8)
  return copy
}

function damagedFrame(frame: Buffer, random: Prng): Buffer {
  const kind = random.pick(['bytes', 'body', 'length', 'correlation id'])
  if (kind === 'bytes') return damagedBytes(frame, random)
  const copy = kind === 'body' ? Buffer.concat([frame.subarray(0, 8), damagedBytes(frame.subarray(8), random)]) : frame
  const length = copy.length - 4
  copy.writeInt32BE(kind === 'length' ? random.pick([-1, 0, 3, length - 1, length + 1, 1 << 27, 2 ** 31 - 1]) : length)
  if (kind === 'correlation id') copy.writeInt32BE(copy.readInt32BE(4) + random.pick([-1, 1]), 4)
  return copy
}
