/** Cryptographically secure randomness, suitable for ids that must be unguessable. */
import { randomBytes } from 'node:crypto'
import type { Random } from '../io/random.ts'

export const nodeRandom: Random = { bytes: length => randomBytes(length) }
