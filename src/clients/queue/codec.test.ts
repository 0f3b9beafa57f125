import assert from 'node:assert/strict'
import { it } from 'node:test'
import { codecOf } from './codec.ts'
import { progressText, resultText } from './job-reports.ts'

it("a job's value, progress and result keep a 64-bit id", () => {
  const value = { id: 1790012345678901235n }
  const text = '{"id":1790012345678901235}'
  assert.deepEqual(codecOf().decode(text), value)
  assert.deepEqual([codecOf().encode(value), progressText(value), resultText(value).text], [text, text, text])
})
