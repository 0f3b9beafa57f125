import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Metadata } from '../../cluster/metadata.ts'
import { sizeNotes } from './metadata-size.ts'

function notesOf(partitions: number, segmentsEach: number): string[] {
  const topic = { partitions: new Array(partitions).fill({ chain: { length: segmentsEach } }) }
  return sizeNotes({ registry: new Metadata().registry, topics: new Map([['a', topic]]) as never }).map(
    ({ message }) => message.split(':')[0] as string,
  )
}

test('health notes a cluster that comes near the sizes that it is built for, and one that has passed them', () => {
  assert.deepEqual(notesOf(15_999, 10), [])
  assert.deepEqual(notesOf(16_000, 1), ['the cluster has 16000 partitions, close to the 20000 that it is built for'])
  assert.deepEqual(notesOf(1, 200_001), ['the cluster has 200001 segments, more than the 200000 that it is built for'])
})
