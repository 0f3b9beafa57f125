import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runLarge } from './run.ts'

test('a cluster of twelve nodes sends few messages while idle, and fails over within 3 s of a controller kill', () => {
  const { learnerFrames, leaderFrames, failoverMs } = runLarge({ seed: 1, nodes: 12, partitions: 60 })
  // A learner: 4 heartbeats, 4 renewals, 8 for clocks, and few signs of life. The leader: 30 for each voter, 8 for each learner.
  assert.ok(learnerFrames < 22, `a learner sends ${learnerFrames} frames a second`)
  assert.ok(leaderFrames < 210, `the leader sends ${leaderFrames} frames a second`)
  assert.ok(failoverMs < 3000, `the failover took ${failoverMs} ms`)
})
