import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runNodes } from '../run.ts'
import { queueScenarios } from './queues.ts'

test("a queue keeps its promises under faults and an operator's actions", async () => {
  const scenario = queueScenarios.find(({ name }) => name === 'queues-operator')!
  const { anomalies, counts } = await runNodes({ seed: 6, scenario })
  assert.deepEqual(anomalies, [])
  const wanted = ['later deliveries', 'delayed deliveries', 'dead jobs retried', 'acknowledged by share consumers']
  assert.deepEqual(
    wanted.filter(what => !counts.has(`queues: ${what}`)),
    [],
  )
})
