import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../base/ids.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { type ClockMessage, ClusterClock } from './cluster-clock.ts'

const hourMs = 3_600_000

/** Nodes 0, 1, 2 …, whose wall clocks are ahead by so much. */
function clusterOf(aheadMs: number[], oneWayMs = 1) {
  const time = new ManualClock()
  const ids = aheadMs.map((_, id) => id as NodeId)
  const logged: number[][] = []
  const heldMs = { askTime: 0, time: 0 }
  const clocks: ClusterClock[] = ids.map(
    nodeId =>
      new ClusterClock({
        nodeId,
        clock: {
          nowMs: () => time.nowMs() + aheadMs[nodeId]!,
          monotonicMs: () => time.monotonicMs() + 1000 * nodeId,
          setTimer: (delayMs, task) => time.setTimer(delayMs, task),
        },
        network: {
          send(to, _channel, sent) {
            const message = sent as ClockMessage
            time.setTimer(oneWayMs + heldMs[message.type], () => clocks[to]!.receive(nodeId, message))
          },
        },
        others: () => ids.filter(id => id !== nodeId),
        onSkew: ({ nodes }) => nodeId === 0 && logged.push(nodes.map(node => node.nodeId)),
      }),
  )
  return {
    time,
    clocks,
    logged,
    heldMs,
    connect(...some: number[]) {
      for (const a of some) for (const b of some) if (a !== b) clocks[a]!.gainPeer(b as NodeId)
      time.advance(2 * oneWayMs + 1500)
    },
    lose(id: number) {
      for (const other of ids) {
        clocks[other]!.losePeer(id as NodeId)
        clocks[id]!.losePeer(other)
      }
    },
    /** For each node: how many seconds its `nowMs` is ahead, and what it is good for. */
    states: () => clocks.map(clock => `${Math.round((clock.nowMs() - time.nowMs()) / 1000) + 0} ${clock.trust()}`),
  }
}

test('a node does not trust its clock until it has compared it with others, unless it is the only node', () => {
  assert.deepEqual(clusterOf([0, 0, 0]).states(), ['0 none', '0 none', '0 none'])
  assert.deepEqual(clusterOf([hourMs]).states(), ['3600 full'])
})

test('a node with a wrong clock uses the time of the majority, even with high network latency', () => {
  for (const aheadMs of [hourMs, -hourMs]) {
    const { connect, states, logged } = clusterOf([aheadMs, 0, 0], 150)
    connect(0, 1, 2)
    assert.deepEqual(states(), ['0 timeouts', '0 full', '0 full'])
    assert.deepEqual(logged, [[0]])
  }
})

test('clocks that are a few seconds apart count as agreeing, and all nodes use the same time', () => {
  const { connect, states, logged } = clusterOf([-2000, 0, 3000])
  connect(0, 1, 2)
  assert.deepEqual([states(), logged], [['0 full', '0 full', '0 full'], []])
})

test('without a majority of agreeing clocks, nodes use the clock that is furthest ahead but do not trust it', () => {
  const { connect, states } = clusterOf([0, hourMs, 0])
  connect(0, 1)
  assert.deepEqual(states().slice(0, 2), ['3600 none', '3600 none'])
  connect(0, 1, 2)
  assert.deepEqual(states(), ['0 full', '0 timeouts', '0 full'])
})

test('a node whose clock jumps gets the previously agreed time from another node, even without a majority', () => {
  const aheadMs = [0, 0, 0]
  const { connect, lose, states, time } = clusterOf(aheadMs)
  connect(0, 1, 2)
  lose(2)
  aheadMs[1] = hourMs
  time.advance(2000)
  assert.deepEqual(states().slice(0, 2), ['0 timeouts', '0 timeouts'])
})

test('a node whose clock jumps back keeps using the cluster time, and briefly does not trust it', () => {
  const aheadMs = [0, 0, 0]
  const { connect, states, time, logged } = clusterOf(aheadMs)
  connect(0, 1, 2)
  aheadMs[1] = -hourMs
  assert.equal(states()[1], '0 none')
  time.advance(2000)
  assert.equal(states()[1], '0 timeouts')
  aheadMs[1] = 0
  time.advance(2000)
  assert.deepEqual(logged, [[1], []])
})

test('when all machines wake from suspension, the cluster time moves forward at once', () => {
  const { connect, states, time } = clusterOf([0, 0, 0])
  connect(0, 1, 2)
  time.jumpWall(8 * hourMs)
  assert.deepEqual(states(), ['0 none', '0 none', '0 none'])
  time.advance(5)
  assert.deepEqual(states(), ['0 full', '0 full', '0 full'])
})

test('a node does not trust a clock comparison whose response took seconds', () => {
  const { connect, states } = clusterOf([0, 0, 0], 4000)
  connect(0, 1, 2)
  assert.deepEqual(states(), ['0 none', '0 none', '0 none'])
})

test('a network delay in one direction does not shift the cluster time', () => {
  for (const type of ['askTime', 'time'] as const) {
    const { connect, clocks, time, heldMs } = clusterOf([hourMs, 0, 5])
    connect(0, 1, 2)
    heldMs[type] = 1900
    time.advance(5000)
    for (const clock of clocks) assert.ok(Math.abs(clock.nowMs() - time.nowMs()) <= 10, type)
  }
})

test('closing the cluster clock leaves no timer', () => {
  const { connect, clocks, time } = clusterOf([0, 0])
  connect(0, 1)
  for (const clock of clocks) clock.close()
  assert.equal(time.pendingTimers, 0)
})
