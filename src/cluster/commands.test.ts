import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { DiskId, NodeId, Offset, SegmentId, TopicId } from '../base/ids.ts'
import { Prng } from '../base/prng.ts'
import fc from '../base/testing/fast-check.ts'
import type { ChainCommand } from '../chain/events.ts'
import { fromChain } from '../node/proposals.ts'
import { bytes, int8, int16, int64, message, tagged, uuid } from '../wire/messages/schema.ts'
import { encodeRecord, onDisk } from '../wire/on-disk.ts'
import { ProtocolError } from '../wire/protocol-error.ts'
import { expectedBody } from '../wire/testing/arbitraries.ts'
import { type Command, decodeCommand, encodeCommand } from './commands.ts'
import { commandSchemas } from './state/command-schemas.ts'
import { anyCommand, anyId } from './testing/arbitraries.ts'

const envelope = message({
  name: 'Command',
  ...onDisk,
  versions: [0, 0],
  body: {
    type: int8,
    version: int16,
    requestId: uuid,
    body: bytes,
    level: tagged(0, 0, int16, 1),
    seen: tagged(1, 0, int64, -1),
  },
})
const requestId = '00000000000000000000000000000001' as TopicId

describe('a metadata command', () => {
  it('of any kind is encoded and decoded unchanged, with its request id', () => {
    fc.assert(
      fc.property(anyCommand, anyId, fc.integer({ min: -1, max: 1e9 }), (command, id, seen) => {
        const { schema } = commandSchemas[command.do]
        const read = { do: command.do, ...(expectedBody(schema, schema.versions[1], command) as object) }
        assert.deepEqual(decodeCommand(encodeCommand(command, id, seen)), { requestId: id, seen, command: read })
      }),
    )
  })

  it('has a unique type number, and the first 40 numbers have no gaps', () => {
    const types = Object.values(commandSchemas).map(({ type }) => type)
    assert.equal(new Set(types).size, types.length)
    assert.deepEqual(
      types.sort((a, b) => a - b).slice(0, 40),
      Array.from({ length: 40 }, (_, i) => i + 1),
    )
  })

  it('of an unknown type or version is decoded as unknown, with its feature level', () => {
    for (const [type, version, level] of [
      [99, 0, 1],
      [2, 3, 1],
      [2, -1, 1],
      [-1, 0, 7],
    ] as const) {
      const encoded = encodeRecord(envelope, { type, version, requestId, body: Buffer.from('whatever'), level })
      assert.deepEqual(decodeCommand(encoded), { requestId, seen: -1, unknownType: type, version, level })
    }
  })

  it('that is truncated or corrupt either decodes or throws a ProtocolError', () => {
    const prng = new Prng(3)
    fc.assert(
      fc.property(anyCommand, anyId, (command, id) => {
        const encoded = encodeCommand(command, id)
        const mutated = Buffer.from(encoded.subarray(0, prng.between(0, encoded.length + 1)))
        if (mutated.length > 0) mutated[prng.between(0, mutated.length)] = prng.between(0, 256)
        try {
          decodeCommand(mutated)
        } catch (error) {
          assert.ok(error instanceof ProtocolError, String(error))
        }
      }),
      { numRuns: 500 },
    )
  })
})

describe('a metadata command that the replication protocol proposes', () => {
  const partition = { topicId: requestId, index: 3 }
  const replica = { nodeId: 2 as NodeId, diskId: 'd'.repeat(32) as DiskId, incarnation: 4 }
  const next = { writer: replica.nodeId, writerIncarnation: 4, replicas: [replica], ackQuorum: 1 }
  const sealed = { end: 9 as Offset, bytes: 8, maxTimestamp: 7, checksum: 6, next }
  const about = { partition, segment: 5 as SegmentId }
  const commands: readonly ChainCommand[] = [
    { do: 'sealAndOpen', ...about, epoch: 1, ...sealed, complete: [replica.nodeId], reason: 'replica lost' },
    { do: 'beginRecovery', ...about, epoch: 1, recoverer: replica.nodeId },
    { do: 'completeRecovery', ...about, epoch: 1, ...sealed, complete: [replica], isCut: true },
    { do: 'addReplica', ...about, replica },
    { do: 'removeReplica', ...about, nodeId: replica.nodeId },
  ]
  for (const command of commands) {
    it(`is encoded and decoded unchanged: ${command.do}`, () => {
      const decoded = decodeCommand(encodeCommand(fromChain(command, 77), requestId))
      assert.ok('command' in decoded)
      const { partition: id, ...fields } = command
      const time = 'next' in command ? { nowMs: 77 } : {}
      const expected = { ...fields, topicId: id.topicId, partition: id.index, ...time }
      assert.deepEqual(decoded.command, expected as unknown as Command)
    })
  }
})
