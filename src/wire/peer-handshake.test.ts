import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { describe, it } from 'node:test'
import type { DiskId, NodeId, TopicId } from '../base/ids.ts'
import { Prng } from '../base/prng.ts'
import { flattenRope, ropeOf } from '../base/rope.ts'
import { type PeerFrame, type ReceivedFrame, readPeerFrame } from './peer.ts'
import {
  AcceptorHandshake,
  DialerHandshake,
  type HandshakeOptions,
  type HandshakeStep,
  type NodeFacts,
  nonceBytes,
  type Secret,
} from './peer-handshake.ts'
import { ProtocolError } from './protocol-error.ts'

const clusterId = 'c1'.repeat(16) as TopicId
const prng = new Prng(7)

function factsOf(nodeId: number, change: Partial<NodeFacts> = {}): NodeFacts {
  const diskId = `d${nodeId}`.repeat(16) as DiskId
  const members = [1, 2, 3] as NodeId[]
  const address = { host: `node-${nodeId}.example`, port: 9093 }
  return {
    clusterId,
    nodeId: nodeId as NodeId,
    diskId,
    incarnation: 4,
    featureLevels: [1, 2],
    members,
    lostDisks: ['0d'.repeat(16) as DiskId],
    address,
    ...change,
  }
}

function secretOf(...texts: string[]): Secret {
  const sign = (message: Buffer) => texts.map(text => createHash('sha256').update(text).update(message).digest())
  return { sign, verify: (message, proofs) => sign(message).some(own => proofs.some(proof => own.equals(proof))) }
}

function introductionOf(nodeId: number, change: Partial<HandshakeOptions> = {}): HandshakeOptions {
  return {
    self: factsOf(nodeId),
    secret: null,
    nonce: prng.bytes(nonceBytes),
    judge: () => null,
    isCurrent: () => true,
    ...change,
  }
}

const sent = (frame: PeerFrame): ReceivedFrame => readPeerFrame(ropeOf(flattenRope(frame).subarray(4)))

/** What each side makes of the other. */
function meet(dialer: HandshakeOptions, acceptor: HandshakeOptions, wanted = acceptor.self.nodeId) {
  const sides = [new AcceptorHandshake(acceptor), new DialerHandshake(dialer, 'data', wanted)] as const
  const steps: (HandshakeStep | null)[] = [null, null]
  let frame: PeerFrame | null = sides[1].begin()
  for (let turn = 0; frame !== null; turn = 1 - turn) {
    const step: HandshakeStep = (sides[turn] as AcceptorHandshake).take(sent(frame))
    steps[turn] = step
    frame = step.send
  }
  return { acceptor: steps[0] as HandshakeStep, dialer: steps[1] as HandshakeStep }
}

const outcome = (step: HandshakeStep) => (step.is === 'refused' ? step.why : step.is)

describe('the handshake between nodes', () => {
  it('gives each node the identity of the other', () => {
    for (const secret of [null, secretOf('open sesame')]) {
      const { dialer, acceptor } = meet(introductionOf(3, { secret }), introductionOf(1, { secret }))
      assert.ok(dialer.is === 'agreed' && acceptor.is === 'agreed')
      assert.deepEqual(dialer.agreement, { peer: factsOf(1), channel: 'data', version: 3 })
      assert.deepEqual(acceptor.agreement, { peer: factsOf(3), channel: 'data', version: 3 })
    }
  })

  it('accepts a node that has no cluster id yet', () => {
    const empty = factsOf(2, { clusterId: null, diskId: null, incarnation: 0, lostDisks: [] })
    const { dialer } = meet(introductionOf(3), introductionOf(2, { self: empty }))
    assert.ok(dialer.is === 'agreed')
    assert.deepEqual(dialer.agreement.peer, empty)
  })

  it('reads the first message of tidelog 0.2.0, which lacks newer fields, and refuses its protocol version', () => {
    const head = Buffer.from(
      '7469646500000000c1c1c1c1c1c1c1c1c1c1c1c1c1c1c1c100000003d3d3d3d3d3d3d3d3d3d3d3d3d3d3d3d3000000000000000400010002040000000100000002000000030000210707070707070707070707070707070707070707070707070707070707070707020000000100',
      'hex',
    )
    const hello = sent(new DialerHandshake(introductionOf(3), 'data', 1 as NodeId).begin())
    const acceptor = new AcceptorHandshake(introductionOf(1))
    assert.partialDeepStrictEqual(acceptor.take({ ...hello, head }), {
      is: 'refused',
      why: 'version',
      peer: factsOf(3, { lostDisks: [], address: null }),
      versions: [0, 0],
    })
  })

  it('gives both nodes the reason for a refusal', () => {
    const a = secretOf('a')
    const b = secretOf('b')
    const old = factsOf(1, { featureLevels: [5, 6] })
    const cases: readonly [string, HandshakeOptions, HandshakeOptions, NodeId?][] = [
      ['other cluster', introductionOf(3), introductionOf(1, { judge: () => 'other cluster' })],
      ['id in use', introductionOf(3, { judge: () => 'id in use' }), introductionOf(1)],
      ['other node', introductionOf(3), introductionOf(1), 2 as NodeId],
      ['no secret', introductionOf(3, { secret: a }), introductionOf(1)],
      ['no secret', introductionOf(3), introductionOf(1, { secret: a })],
      ['wrong secret', introductionOf(3, { secret: a }), introductionOf(1, { secret: b })],
      ['version', introductionOf(3), introductionOf(1, { self: old })],
      ['not ready', introductionOf(3), introductionOf(1, { isCurrent: () => false })],
    ]
    for (const [why, dialer, acceptor, wanted] of cases) {
      const met = meet(dialer, acceptor, wanted)
      assert.deepEqual([outcome(met.dialer), outcome(met.acceptor)], [why, why])
    }
  })

  it('succeeds only if the nodes have at least one secret in common', () => {
    const cases = { 'ab a': 'agreed', 'ab b': 'agreed', 'b ab': 'agreed', 'ab cb': 'agreed', 'ab cd': 'wrong secret' }
    for (const [values, expected] of Object.entries(cases)) {
      const [one, other] = values.split(' ').map(letters => ({ secret: secretOf(...letters) }))
      const met = meet(introductionOf(3, one), introductionOf(1, other))
      assert.deepEqual([outcome(met.dialer), outcome(met.acceptor)], [expected, expected], values)
    }
  })

  it('refuses a proof of the shared secret that is replayed from another connection or sent back to its author', () => {
    const secret = secretOf('a')
    const acceptor = introductionOf(1, { secret })
    const first = new DialerHandshake(introductionOf(3, { secret }), 'control', acceptor.self.nodeId)
    const step = first.take(sent(new AcceptorHandshake(acceptor).take(sent(first.begin())).send as PeerFrame))
    const overheard = sent(step.send as PeerFrame)

    const again = new AcceptorHandshake(introductionOf(1, { secret }))
    again.take(sent(new DialerHandshake(introductionOf(3, { secret }), 'control', acceptor.self.nodeId).begin()))
    assert.equal(outcome(again.take(overheard)), 'wrong secret')
    assert.equal(outcome(first.take({ ...overheard, kind: 6 })), 'wrong secret')
  })

  it('throws only protocol errors for malformed frames', () => {
    const hello = sent(new DialerHandshake(introductionOf(3), 'ask', 1 as NodeId).begin())
    const take = (frame: ReceivedFrame) => new AcceptorHandshake(introductionOf(1)).take(frame)
    assert.equal(take(hello).is, 'under way')
    let refused = 0
    for (let i = 0; i < 5_000; i++) {
      const head = Buffer.from(hello.head)
      for (let changes = prng.between(1, 4); changes > 0; changes--) head[prng.between(0, head.length)] = prng.uint32()
      const cut = prng.chance(0.3) ? head.subarray(0, prng.between(0, head.length)) : head
      try {
        take({ ...hello, head: cut })
      } catch (error) {
        assert.ok(error instanceof ProtocolError, String(error))
        refused++
      }
    }
    assert.ok(refused > 1_000)
    assert.throws(() => take({ ...hello, kind: 4 }), ProtocolError)
  })
})
