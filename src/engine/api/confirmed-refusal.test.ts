import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { LeaderEpoch } from '../../base/ids.ts'
import { confirmedRefusal } from './confirmed-refusal.ts'
import type { Refused } from './storage.ts'

test('a leader that loses its partition while it confirms a refusal lets the broker resend the batch', async () => {
  const refusal: Refused = { error: 'OUT_OF_ORDER_SEQUENCE_NUMBER', message: 'expected 3' }
  const partition = { isIrreplaceable: false, leaderEpoch: 4 as LeaderEpoch }
  const node = { catchUp: () => Promise.resolve(true) }
  assert.equal(await confirmedRefusal(refusal, partition, node), refusal)

  const confirming = confirmedRefusal(refusal, partition, node)
  partition.leaderEpoch = 5 as LeaderEpoch
  const { error, mayResend } = await confirming
  assert.deepEqual({ error, mayResend }, { error: 'NOT_LEADER_OR_FOLLOWER', mayResend: true })
})
