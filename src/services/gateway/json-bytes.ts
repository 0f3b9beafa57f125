/** Writes a record's key, value or header as the HTTP API has it. */
import { isUtf8 } from 'node:buffer'
import type { JsonBytes } from '../../wire/json-bytes.ts'

export function bytesToJson(bytes: Buffer | null): JsonBytes {
  if (bytes === null) return null
  return isUtf8(bytes) ? bytes.toString() : { base64: bytes.toString('base64') }
}
