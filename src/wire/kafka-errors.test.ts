import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type KafkaErrorName, kafkaErrorName, kafkaErrors } from './kafka-errors.ts'

test('every Kafka error name has a unique code, which maps back to the name', () => {
  const names = Object.keys(kafkaErrors) as KafkaErrorName[]
  for (const name of names) assert.equal(kafkaErrorName(kafkaErrors[name]), name)
  assert.equal(new Set(Object.values(kafkaErrors)).size, names.length)
})

test('error codes are contiguous from -1, and an unknown code maps to UNKNOWN_SERVER_ERROR', () => {
  const codes = Object.values(kafkaErrors).sort((a, b) => a - b)
  assert.deepEqual(
    codes,
    codes.map((_, i) => i - 1),
  )
  assert.equal(kafkaErrorName(9999), 'UNKNOWN_SERVER_ERROR')
})
