/**
 * Encodes the structures that tidelog stores on disk, which the code calls records although they are not Kafka
 * messages. They use the same kind of schemas as wire messages, and are flexible (compact) from their first version.
 */
import { flattenRope, ropeOf } from '../base/rope.ts'
import { readBody, writeBody } from './compile.ts'
import type { Body, Draft, Message } from './messages/schema.ts'
import { WireReader } from './reader.ts'
import { WireWriter } from './writer.ts'

/** The properties shared by all on-disk schemas. */
export const onDisk = { apiKey: -1, flexibleSince: 0 } as const

/** Encodes an on-disk structure, by default in the newest schema version that this build knows. */
export function encodeRecord<M extends Message>(schema: M, value: Draft<M>, version = schema.versions[1]): Buffer {
  const writer = new WireWriter()
  writeBody(schema, version, writer, value)
  return flattenRope(writer.finish())
}

/**
 * Like `encodeRecord`, but returns several buffers. A very large bytes field is not copied, and must not change while
 * the buffers are in use.
 */
export function encodeRecordPieces<M extends Message>(schema: M, value: Draft<M>): readonly Buffer[] {
  const writer = new ZeroCopyWriter()
  writeBody(schema, schema.versions[1], writer, value)
  return writer.finish().chunks
}

const copiedBytesMax = 4 << 20

class ZeroCopyWriter extends WireWriter {
  override bytes(bytes: Uint8Array): void {
    if (bytes.length <= copiedBytesMax) super.bytes(bytes)
    else this.rope(ropeOf(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)))
  }
}

/** Reads what `encodeRecord` wrote; throws `ProtocolError` for anything else. */
export function decodeRecord<M extends Message>(schema: M, bytes: Buffer, version = schema.versions[1]): Body<M> {
  const reader = new WireReader(ropeOf(bytes), Number.POSITIVE_INFINITY)
  const value = readBody(schema, version, reader)
  reader.finish()
  return value
}
