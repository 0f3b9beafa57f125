import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Symptom } from '../../cluster/control/sickness.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { slownessNotes } from './slow-nodes.ts'

const metadataOf = (isUp: boolean, newMs = 0) =>
  ({ nodes: new Map([[3, { isUp }]]), leaseLength: { newMs } }) as unknown as Metadata

function causesOfLag(own: Symptom['kind'][], isUp = true): string[] {
  const lags = [1, 2].map(nodeId => ({ kind: 'lag', nodeId, peerId: 3 }))
  const symptoms = [...lags, ...own.map(kind => ({ kind, nodeId: 3, peerId: 3 }))] as Symptom[]
  const notes = slownessNotes({ all: { slowdown: 1, symptoms }, sick: new Set() }, metadataOf(isUp))
  return notes.map(({ message }) => message.split(':')[0]!)
}

test('health blames the network for a lagging node only if neither its CPU nor its disk is slow', () => {
  assert.deepEqual(causesOfLag(['cpu']), ['node 3 keeps stalling'])
  assert.deepEqual(causesOfLag(['disk']), ['the disk of node 3 is slow'])
  assert.deepEqual(causesOfLag([]), ['the link between node 3 and nodes 1 and 2 is slow or keeps breaking'])
})

test('health does not blame the network for the lag of a node that is down', () => {
  assert.deepEqual(causesOfLag([], false), [])
})

test('health reports that node leases were lengthened', () => {
  const [note] = slownessNotes({ all: { slowdown: 1, symptoms: [] }, sick: new Set() }, metadataOf(true, 9047))
  assert.match(note?.message ?? '', /^leases last 9 s while their renewals are late/)
})
