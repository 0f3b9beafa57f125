/** Groups and queues in the states that the tests of their routes and screens need. */
import assert from 'node:assert/strict'
import type { Offset } from '../../src/base/ids.ts'
import type { ClusterBroker } from '../../src/embed/cluster/cluster.ts'
import { queuesOf } from '../../src/services/queues/service.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { encodeConsumerAssignment } from '../../src/wire/groups/consumer-protocol.ts'
import { GroupMember } from '../support/group-member.ts'

export const portOf = (address: string | null) => Number(address?.split(':').at(-1))

/** Record `i` has the value `job i`, and was written `i` seconds after `firstMs`. */
export async function fill(
  broker: ClusterBroker,
  topic: string,
  counts: readonly number[],
  firstMs = Date.now() - 600_000,
) {
  for (const [partition, length] of counts.entries()) {
    const records = Array.from({ length }, (_, i) => ({ value: `job ${i}`, timestampMs: firstMs + i * 1000 }))
    if (length > 0) await broker.produce(topic, records, { partition })
  }
}

export async function commit(broker: ClusterBroker, group: string, topic: string, offsets: readonly number[]) {
  for (const [partition, offset] of offsets.entries()) {
    const done = await broker.withGateway(gateway => gateway.commit(group, topic, partition, offset as Offset))
    assert.equal(done.error, 'NONE')
  }
}

/** The only member of a classic group, with those partitions. `broker` must be the group's coordinator. */
export async function join(broker: ClusterBroker, group: string, assigned: Readonly<Record<string, number[]>>) {
  const options = { group, topics: Object.keys(assigned), sessionTimeoutMs: 120_000 }
  const member = await GroupMember.connect(portOf(broker.bootstrap), options)
  assert.equal((await member.enter()).errorCode, 0)
  const assignment = encodeConsumerAssignment(
    Object.entries(assigned).map(([topic, partitions]) => ({ topic, partitions })),
  )
  const { id: memberId, generation: generationId } = member
  const body = { groupId: group, generationId, memberId, assignments: [{ memberId, assignment }] }
  assert.equal((await member.client.call(apis.syncGroup, 3, body)).errorCode, 0)
  return member
}

/** A queue with the dead jobs `dead`, and one job each that is locked, blocked, delayed and ready. */
export async function queueWithDead(
  broker: ClusterBroker,
  name: string,
  dead: readonly (string | Buffer)[],
  deadLetters = 'dlq.jobs',
) {
  const settings = { partitions: 1, deadLetters, order: 'key', lockMs: 600_000 }
  await broker.withGateway(async gateway => {
    assert.equal((await queuesOf(gateway).setup(name, { topic: name, ...settings })).error, 'NONE')
    const job = (key: string, value: string | Buffer) => ({
      key: Buffer.from(key),
      value: Buffer.from(value),
      headers: [],
    })
    const take = async (recordsMax: number) => {
      const taken = await queuesOf(gateway).take({ groupId: name, topic: name, recordsMax, waitMs: 10_000 })
      assert.ok(taken.error === 'NONE' && taken.records.length === recordsMax)
      return taken.records
    }
    await gateway.addRecords(
      name,
      dead.map((value, i) => job(`user-${i}`, value)),
    )
    const receipts = (await take(dead.length)).map(({ receipt }) => ({ receipt, type: 'reject' as const }))
    await queuesOf(gateway).acknowledge(name, name, receipts)
    await gateway.addRecords(name, [job('a', 'locked'), job('a', 'blocked')])
    await take(1)
    await gateway.addRecords(name, [{ ...job('b', 'delayed'), delayMs: 3_600_000 }, job('c', 'ready')])
    for (;;) {
      const described = await queuesOf(gateway).describe(name, name)
      if (described.error === 'NONE' && described.partitions[0]?.counts?.deadLettersWaiting === 0) return
      await new Promise(resolve => setTimeout(resolve, 10))
    }
  })
}

/** A tenant with its super user `NAME/admin`, whose password is `secret`. */
export async function addTenant(broker: ClusterBroker, name: string) {
  const added = await broker.engine.security.change({
    do: 'changeTenant',
    name,
    action: 'add',
    limits: [],
    adopts: false,
  })
  assert.equal(added.error, 'NONE')
  await broker.addUser(`${name}/admin`, 'secret')
}
