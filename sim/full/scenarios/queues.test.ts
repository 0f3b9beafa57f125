import { test } from 'node:test'
import { runUntil } from '../testing/seeds.ts'
import { queueScenarios } from './queues.ts'

test("a queue keeps its guarantees under faults and an operator's actions", async () => {
  const scenario = queueScenarios.find(({ name }) => name === 'queues-operator')!
  const wanted = ['later deliveries', 'delayed deliveries', 'dead jobs retried', 'acknowledged by share consumers']
  await runUntil(
    scenario,
    wanted.map(what => `queues: ${what}`),
    6,
  )
})

test("a queue's job ids, job replacements and job results keep their guarantees under faults", async () => {
  const scenario = queueScenarios.find(({ name }) => name === 'queues-handles')!
  await runUntil(
    scenario,
    [
      'skip, did not run',
      'debounce, ran',
      'found completed',
      'found dead',
      'aborted a locked job',
      'calls repeated',
    ].map(what => `handles: ${what}`),
    4,
  )
})
