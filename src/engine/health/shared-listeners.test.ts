import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import type { Node } from '../../cluster/state/nodes.ts'
import { sharingFindings } from './shared-listeners.ts'

type Given = readonly [nodeId: number, host: string, more?: Partial<Node>]

function findingsOf(...nodes: readonly Given[]) {
  const usual = { isUp: true, state: 'active' } as const
  const registered = nodes.map(
    ([nodeId, host, more]) =>
      [nodeId as NodeId, { ...usual, addresses: [{ name: 'kafka', host, port: 9092 }], ...more }] as const,
  )
  const { problems, notes } = sharingFindings(new Map(registered))
  return {
    problems: problems.map(({ message }) => message).join('\n'),
    notes: notes.map(({ message }) => message).join('\n'),
  }
}

describe('the health check for brokers that advertise the same address', () => {
  it('reports nothing for brokers with their own addresses, whatever their ids and releases', () => {
    assert.deepEqual(findingsOf([1, 'a'], [sharedBrokerId, 'b']), { problems: '', notes: '' })
  })

  it('gives a note, and reports no problem, if all brokers advertise one address', () => {
    const { problems, notes } = findingsOf([1, 'lb'], [2, 'lb'], [3, 'lb', { isUp: false }])
    assert.equal(problems, '')
    assert.match(notes, /^the Kafka listener is shared at lb:9092: .* share consumers are not served/)
  })

  it('reports a problem and names the brokers if only some of them share an address', () => {
    const { problems } = findingsOf([3, 'lb'], [2, 'b'], [1, 'lb'])
    assert.match(
      problems,
      /^nodes 1 and 3 advertise the Kafka listener at lb:9092, and node 2 at another address: give all/,
    )
  })

  it('reports a node whose id equals the broker id that clients see at the shared address', () => {
    assert.match(findingsOf([1, 'lb'], [sharedBrokerId, 'lb']).problems, /node 1000000000 has the id .* cluster drain/)
  })
})
