/** Serves one file through FUSE, as the disk of a loop device. The layouts of the messages are those of `linux/fuse.h`, version 7.31. */
import { execFileSync } from 'node:child_process'
import { openSync, read, writevSync } from 'node:fs'
import { constants } from 'node:os'

/** The kernel waits until `reply` is called, which may be later. */
export type FileRequest =
  | { readonly kind: 'open' | 'release' | 'fsync'; readonly reply: () => void }
  | { readonly kind: 'read'; readonly at: number; readonly bytes: number; readonly reply: (data: Buffer) => void }
  | { readonly kind: 'write'; readonly at: number; readonly data: Buffer; readonly reply: () => void }

export interface FuseFile {
  /** An existing file, which the mount covers. */
  readonly path: string
  readonly bytes: number
  /** Whether the kernel may send reads and writes while others wait for their replies. */
  readonly isConcurrent: boolean
}

const opcodes = { getattr: 3, setattr: 4, open: 14, read: 15, write: 16, release: 18, fsync: 20, init: 26 }
/** FORGET, INTERRUPT and BATCH_FORGET. */
const withoutReply = [2, 36, 42]
const initFlags = { asyncRead: 1, bigWrites: 1 << 5, asyncDirectIo: 1 << 15, maxPages: 1 << 22 }
const openFlags = { directIo: 1, parallelDirectWrites: 1 << 6 }
const writeBytesMax = 1 << 20
const concurrentMax = 256

/** Serves until the file is unmounted. Meanwhile a read is pending, for which an ordinary exit of the process would wait. */
export function serveFuseFile(file: FuseFile, serve: (request: FileRequest) => void): void {
  const fuse = openSync('/dev/fuse', 'r+')
  const options = 'fd=3,rootmode=100000,user_id=0,group_id=0'
  execFileSync('mount', ['-i', '-n', '-t', 'fuse', '-o', options, 'tidelog-test', file.path], {
    stdio: [0, 1, 2, fuse],
  })
  const buffer = Buffer.alloc(writeBytesMax + 4096)
  const receive = () =>
    read(fuse, buffer, 0, buffer.length, null, (error, count) => {
      if (error?.code === 'ENODEV') return
      if (error !== null) throw error
      const message = Buffer.from(buffer.subarray(0, count))
      receive()
      dispatch(fuse, file, message, serve)
    })
  receive()
}

function dispatch(fuse: number, file: FuseFile, message: Buffer, serve: (request: FileRequest) => void): void {
  const opcode = message.readUInt32LE(4)
  const body = message.subarray(40)
  const reply = (data: Buffer = Buffer.alloc(0), errno = 0) =>
    void writevSync(fuse, [struct(8, { 0: 16 + data.length, 4: -errno }), message.subarray(8, 16), data])
  if (opcode === opcodes.init) {
    const { asyncRead, bigWrites, asyncDirectIo, maxPages } = initFlags
    const flags = bigWrites | maxPages | (file.isConcurrent ? asyncRead | asyncDirectIo : 0)
    // Two fields of 16 bits: the most requests in the background, and how many count as congestion.
    const limits = file.isConcurrent ? concurrentMax | (concurrentMax << 16) : 0
    reply(struct(64, { 0: 7, 4: 31, 12: flags, 16: limits, 20: writeBytesMax, 28: writeBytesMax / 4096 }))
  } else if (opcode === opcodes.getattr || opcode === opcodes.setattr) {
    const inode = 16
    const size = 24
    const mode = 76
    const links = 80
    const attributes = struct(104, { [inode]: 1, [mode]: 0o100600, [links]: 1 })
    attributes.writeUIntLE(file.bytes, size, 6)
    reply(attributes)
  } else if (opcode === opcodes.open) {
    const flags = openFlags.directIo | (file.isConcurrent ? openFlags.parallelDirectWrites : 0)
    serve({ kind: 'open', reply: () => reply(struct(16, { 8: flags })) })
  } else if (opcode === opcodes.read) {
    serve({ kind: 'read', at: body.readUIntLE(8, 6), bytes: body.readUInt32LE(16), reply })
  } else if (opcode === opcodes.write) {
    const data = body.subarray(40)
    serve({ kind: 'write', at: body.readUIntLE(8, 6), data, reply: () => reply(struct(8, { 0: data.length })) })
  } else if (opcode === opcodes.release) serve({ kind: 'release', reply })
  else if (opcode === opcodes.fsync) serve({ kind: 'fsync', reply })
  else if (!withoutReply.includes(opcode)) reply(undefined, constants.errno.ENOSYS)
}

/** Zeros, with 32-bit fields at the given offsets. */
function struct(bytes: number, fields: Readonly<Record<number, number>>): Buffer {
  const buffer = Buffer.alloc(bytes)
  for (const [at, value] of Object.entries(fields)) buffer.writeInt32LE(value, Number(at))
  return buffer
}
