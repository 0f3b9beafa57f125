/** What lies on disk is written from the same kind of tables as what goes over the wire, compact from its first version. */
import { flattenRope, ropeOf } from '../base/rope.ts'
import { readBody, writeBody } from './compile.ts'
import type { Body, Draft, Message } from './messages/schema.ts'
import { WireReader } from './reader.ts'
import { WireWriter } from './writer.ts'

/** What every table of something on disk has in common. */
export const onDisk = { apiKey: -1, flexibleSince: 0 } as const

/** Writes at the newest version that this program knows, unless told another. */
export function encodeRecord<M extends Message>(table: M, value: Draft<M>, version = table.versions[1]): Buffer {
  const writer = new WireWriter()
  writeBody(table, version, writer, value)
  return flattenRope(writer.finish())
}

/** The same in pieces. A very long field of bytes is not copied, and must stay as it is while they are used. */
export function encodeRecordPieces<M extends Message>(table: M, value: Draft<M>): readonly Buffer[] {
  const writer = new SharingWriter()
  writeBody(table, table.versions[1], writer, value)
  return writer.finish().chunks
}

const copiedBytesMax = 4 << 20

class SharingWriter extends WireWriter {
  override bytes(bytes: Uint8Array): void {
    if (bytes.length <= copiedBytesMax) super.bytes(bytes)
    else this.rope(ropeOf(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)))
  }
}

/** Reads what `encodeRecord` wrote; throws `ProtocolError` for anything else. */
export function decodeRecord<M extends Message>(table: M, bytes: Buffer, version = table.versions[1]): Body<M> {
  const reader = new WireReader(ropeOf(bytes), Number.POSITIVE_INFINITY)
  const value = readBody(table, version, reader)
  reader.finish()
  return value
}
