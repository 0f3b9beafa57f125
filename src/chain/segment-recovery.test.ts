/** A recovery that is in progress when an operator forces the end of its segment (`cluster/losses.ts`). */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { partition, ScriptWorld } from './testing/script-world.ts'

it('a segment recovery starts over when a forced recovery changes the disk of its only replica', () => {
  const world = new ScriptWorld()
  world.addNodes(1)
  world.apply({ do: 'create', config: { replicas: 1, minInsync: 1, flush: 'sync', uncleanSeal: false } })
  world.apply({ do: 'openFirst', version: 0, next: world.placement(1, [1]) })
  world.settle()
  const facts = { records: 1, bytes: 10, crc: 0, maxTimestamp: 0, payload: null }
  const batch = { ...facts, producerId: -1, producerEpoch: -1, baseSequence: -1 }
  world.feed(1, { type: 'produce', token: 1, partition, batch, acks: 'all' })
  world.settle()

  const node = world.node(1)
  node.peer = { ...node.peer, diskId: `${node.peer.diskId}'` as typeof node.peer.diskId }
  world.restart(1, { isWiped: false, standing: 'clean' })
  const record = world.record!
  const open = record.chain[0]!
  const recover = () =>
    world.feed(1, { type: 'recover', partition, segment: open.id, next: world.placement(1, [1]), spares: [] })
  // The forced recovery is recorded before the proposal of this one, which then gets the higher epoch.
  recover()
  const forced = { ...open, state: 'sealing', recoveryEpoch: record.nextEpoch + 1, replicas: [node.peer] } as const
  world.versions.push({ ...record, version: record.version + 1, nextEpoch: record.nextEpoch + 1, chain: [forced] })
  world.settle()
  // The controller repeats its order until the segment is sealed.
  recover()
  world.settle()
  assert.deepEqual(
    world.record?.chain.map(({ state, end }) => [state, end]),
    [
      ['sealed', 1],
      ['open', null],
    ],
  )
})
