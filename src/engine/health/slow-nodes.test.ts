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

test('health blames a link only for a lag that neither CPU time nor a disk explains', () => {
  assert.deepEqual(causesOfLag(['cpu']), ['node 3 keeps stalling'])
  assert.deepEqual(causesOfLag(['disk']), ['the disk of node 3 is slow'])
  assert.deepEqual(causesOfLag([]), ['the link between node 3 and nodes 1 and 2 is slow or keeps breaking'])
})

test('health blames no link for the lag of a node that is down, whose disk may hang', () => {
  assert.deepEqual(causesOfLag([], false), [])
})

test('health notes lengthened leases, and what they mean for a downgrade', () => {
  const [note] = slownessNotes({ all: { slowdown: 1, symptoms: [] }, sick: new Set() }, metadataOf(true, 9047))
  assert.match(note?.message ?? '', /^leases last 9 s .* feature level 15/)
})
