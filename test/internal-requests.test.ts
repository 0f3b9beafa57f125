/**
 * Nodes and command lines talk to those of the previous release, so an internal request keeps its key, its senders and
 * its bytes. A new request gets an entry in `internal-requests.json`, which may change or go once that release does not use it.
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { samplesOf } from '../src/broker/testing/internal-samples.ts'
import { ScriptedBrokers } from '../src/broker/testing/scripted-brokers.ts'
import { isForTools } from '../src/wire/internal/peer-api.ts'
import recorded from './internal-requests.json' with { type: 'json' }

test('every internal request, response and failure is encoded as recorded in internal-requests.json', async () => {
  await using broker = (await ScriptedBrokers.open(2)).node(2).broker
  const found = broker.internalHandlers.map(handler => {
    const { api } = handler
    return [api.name, { key: api.key, senders: isForTools(api) ? 'tools' : 'nodes', ...samplesOf(handler) }]
  })
  assert.deepEqual(Object.fromEntries(found), recorded)
})
