/**
 * The least that a Node server can do for a durable Produce request: check the batch's CRC, give it an offset, sync it together with the batches
 * that arrived during the previous sync, and respond. It has one partition, and no cache, index or segment files. It understands only version 9
 * with one batch, and trusts its client. Linux. Its argument is a file to write in, and it prints its port.
 */
import { constants, openSync, statSync, write, writeSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { offset } from '../../src/base/ids.ts'
import { invariant } from '../../src/base/invariant.ts'
import { flattenRope, ropeOf } from '../../src/base/rope.ts'
import { alignedMemory } from '../../src/platform/disk/aligned-memory.ts'
import { withSharedReads } from '../../src/platform/sockets/shared-reads.ts'
import { descriptorOf } from '../../src/platform/sockets/thread-writes.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { encodeResponse } from '../../src/wire/exchange.ts'
import { batchCrcMatches, readBatchHeader, writeInt64 } from '../../src/wire/record-batch.ts'

const sectorBytes = 512
const groupBytesMax = 4 << 20

interface Reply {
  readonly socket: number
  readonly correlationId: number
  readonly baseOffset: number
}

const [path = '', topic = ''] = process.argv.slice(2)
const fileBytes = statSync(path).size
const file = openSync(path, constants.O_WRONLY | constants.O_DIRECT | constants.O_DSYNC)
const partitionResponses = [{ index: 0, errorCode: 0, baseOffset: offset(0) }]
const response = flattenRope(encodeResponse(apis.produce, 9, 0, { responses: [{ name: topic, partitionResponses }] }))
/** The topic's name is followed by the number of partitions, the index and the error code. */
const baseOffsetAt = response.indexOf(topic) + topic.length + 7

let open = alignedMemory(groupBytesMax) as Buffer
let spare = alignedMemory(groupBytesMax) as Buffer
let openBytes = 0
let replies: Reply[] = []
let isSyncing = false
let position = 0
let endOffset = 0

/** Takes the whole requests in `bytes`, and returns where the rest begins. */
function take(socket: number, bytes: Buffer): number {
  let at = 0
  while (bytes.length - at >= 4) {
    const end = at + 4 + bytes.readInt32BE(at)
    if (end > bytes.length) break
    // After the topic's name: the number of partitions, the index, the batch's length as a varint, the batch, and three empty lists of tags.
    let from = at + 14 + bytes.readInt16BE(at + 12) + 10 + topic.length + 5
    while (bytes[from++]! >= 0x80);
    const batch = bytes.subarray(from, end - 3)
    const header = readBatchHeader(batch)
    invariant(batchCrcMatches(ropeOf(batch), header), 'the batch has its checksum')
    invariant(openBytes + batch.length <= groupBytesMax, 'the disk keeps up')
    writeInt64(batch, endOffset, 0)
    openBytes += batch.copy(open, openBytes)
    replies.push({ socket, correlationId: bytes.readInt32BE(at + 8), baseOffset: endOffset })
    endOffset += header.recordCount
    at = end
  }
  return at
}

function sync(): void {
  if (isSyncing || replies.length === 0) return
  const group = open
  const covered = replies
  const length = Math.ceil(openBytes / sectorBytes) * sectorBytes
  open = spare
  spare = group
  openBytes = 0
  replies = []
  isSyncing = true
  if (position + length > fileBytes) position = 0
  write(file, group, 0, length, position, (error, count) => {
    invariant(error === null && count === length, 'the disk takes the whole group')
    position += length
    isSyncing = false
    sync()
    for (const { socket, correlationId, baseOffset } of covered) {
      response.writeInt32BE(correlationId, 4)
      writeInt64(response, baseOffset, baseOffsetAt)
      writeSync(socket, response)
    }
  })
}

const server = createServer({ pauseOnConnect: true, noDelay: true }, accepted => {
  const socket = withSharedReads(accepted, { allowHalfOpen: false, room: () => null })
  const descriptor = descriptorOf(socket) as number
  let rest: Buffer | null = null
  socket.on('data', (chunk: Buffer) => {
    const bytes = rest === null ? chunk : Buffer.concat([rest, chunk])
    const taken = take(descriptor, bytes)
    rest = taken < bytes.length ? Buffer.from(bytes.subarray(taken)) : null
    sync()
  })
})
server.listen(0, '127.0.0.1', () => console.log((server.address() as AddressInfo).port))
