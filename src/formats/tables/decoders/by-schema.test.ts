/** Records as JSON and tables read the same bytes. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from '../../../base/testing/fast-check.ts'
import type { SchemaSource } from '../../../io/schemas.ts'
import { encodeAvro } from '../../schemas/avro/encode.ts'
import { avro } from '../../schemas/avro/format.ts'
import { protobufEncoder } from '../../schemas/protobuf/encode.ts'
import { protobuf } from '../../schemas/protobuf/format.ts'
import { attempt, decode } from './by-schema.ts'

const json = '{"id":7,"name":"Ada","city":"Cork","sizes":[1,-300],"paid":true,"total":0.5}'

function avroCase() {
  const types = {
    id: 'int',
    name: 'string',
    city: ['null', 'string'],
    sizes: { type: 'array', items: 'long' },
    paid: 'boolean',
    total: 'double',
  }
  const fields = Object.entries(types).map(([name, type]) => ({ name, type }))
  const source: SchemaSource = {
    type: 'AVRO',
    text: JSON.stringify({ type: 'record', name: 'A', fields }),
    imports: [],
  }
  const schema = avro.parse(source)
  return { source, bytes: encodeAvro(schema.root, json), toJson: (bytes: Buffer) => avro.decode(schema, bytes) }
}

function protobufCase() {
  const text = `syntax = "proto3";
    message A { int32 id = 1; string name = 2; string city = 3; repeated sint64 sizes = 4; bool paid = 5; double total = 6; }`
  const source: SchemaSource = { type: 'PROTOBUF', text, imports: [] }
  const schema = protobuf.parse(source)
  return {
    source,
    bytes: protobufEncoder(schema, undefined)(json),
    toJson: (bytes: Buffer) => protobuf.decode(schema, bytes),
  }
}

for (const { source, bytes, toJson } of [avroCase(), protobufCase()]) {
  describe(`a record of type ${source.type}`, () => {
    it('is shown as JSON exactly if a table takes all of it, however its bytes are changed', () => {
      // A byte with its high bit set makes a number longer.
      const inserted = fc.array(fc.constantFrom(0x00, 0x01, 0x10, 0x80, 0x80, 0x80, 0xff), {
        maxLength: 6,
        size: 'max',
      })
      const agrees = (at: number, dropped: number, more: number[]) => {
        const changed = Buffer.from([...bytes].toSpliced(at, dropped, ...more))
        const row = decode(source, changed)
        const shown = attempt(() => JSON.parse(toJson(changed)) as { id: number })
        const stored = typeof row === 'string' || row.problem !== null ? 'refused' : (row.value as number[])[0]
        assert.equal(typeof shown === 'string' ? 'refused' : shown.id, stored)
      }
      fc.assert(fc.property(fc.nat(bytes.length), fc.nat(2), inserted, agrees), {
        numRuns: 1000,
        examples: [
          [0, 0, [0x80, 0x80, 0x80, 0x80, 0x80]],
          [0, 1, [0x80, 0x80, 0x80, 0x80, 0x80, 0x00]],
          [2, 1, [0x80, 0x80, 0x80, 0x80, 0x10]],
        ],
      })
    })

    it('becomes JSON without a bigint for a small number, and with one conversion for all its plain strings', t => {
      toJson(bytes)
      const bigints = t.mock.method(globalThis, 'BigInt').mock
      const conversions = t.mock.method(Buffer.prototype, 'toString').mock
      const shown = toJson(bytes)
      const counts = { bigints: bigints.callCount(), conversions: conversions.callCount() }
      t.mock.restoreAll()
      assert.equal(shown, json)
      assert.deepEqual(counts, { bigints: 0, conversions: 1 })
    })
  })
}
