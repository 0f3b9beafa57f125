/**
 * A random walk of one consumer group over the real record formats. Clients come, go, change their subscriptions and lose responses;
 * topics come, grow and go; writes fail, whole or in part; the log is rewritten; the coordinator crashes. No partition ever has two
 * owners, among the clients or after any prefix of the log, and when the faults end the group converges.
 */
import assert from 'node:assert/strict'
import type { Prng } from '../../../../base/prng.ts'
import type { ConsumerGroupHeartbeatResponse } from '../../../../wire/messages/consumer-group-heartbeat.ts'
import { eachPartition } from '../../heartbeat/assignment.ts'
import { isRefused, type Refused } from '../../model/membership.ts'
import type { ConsumerGroup } from '../protocol.ts'
import { ConsumerWorld, rebalanceTimeoutMs } from './world.ts'

const topicNames = ['a', 'b', 'c']

/** One process of a consumer. It has one request under way at a time, and sends all fields after an error. */
class Client {
  readonly memberId: string
  readonly instanceId: string | null
  names: readonly string[] = []
  pattern = ''
  assignor: string | null = null
  epoch = 0
  /** As `topicId/partition`. */
  owned = new Set<string>()
  /** An assignment that it has yet to take over. */
  told: Set<string> | null = null
  isFull = true
  hasToConfirm = false
  isWaiting = false
  /** While the coordinator has not fenced it, nobody else may own what it does. */
  isFenced = false

  constructor(memberId: string, instanceId: string | null) {
    this.memberId = memberId
    this.instanceId = instanceId
  }

  /** It gives up everything, and joins again. */
  reset(): void {
    Object.assign(this, { epoch: 0, owned: new Set(), told: null, isFull: true, isFenced: false })
  }
}

export function walk(random: Prng, steps: number): void {
  const walker = new Walker(random)
  for (let step = 0; step < steps; step++) {
    walker.act()
    walker.check()
  }
  walker.converge()
}

class Walker {
  readonly #random: Prng
  readonly #world = new ConsumerWorld()
  #clients: Client[] = []
  #ids = 0
  #losesResponses = true
  #checkedRecords = 0

  constructor(random: Prng) {
    this.#random = random
    this.#world.configure({ assignmentIntervalMs: random.pick([0, 0, 1000]) })
    this.#world.setTopic('a', 4)
    this.#world.onGone = (memberId, why) => {
      const client = this.#clients.find(each => each.memberId === memberId)
      if (client !== undefined && why.endsWith('timeout')) client.isFenced = true
    }
  }

  act(): void {
    const random = this.#random
    const world = this.#world
    const client = this.#clients.length === 0 ? null : random.pick(this.#clients)
    const roll = random.between(0, 99)
    if (roll < 4 || client === null) this.#start()
    else if (roll < 44) this.#beat(client)
    else if (roll < 58) this.#takeOver(client)
    else if (roll < 78) world.written()
    else if (roll < 81) world.written('COORDINATOR_NOT_AVAILABLE', random.between(0, 12))
    else if (roll < 88) world.pass(random.pick([1, 200, 200, 1000, 5000, 5000, rebalanceTimeoutMs, 30_000]))
    else if (roll < 90) this.#subscribe(client)
    else if (roll < 93) this.#stop(client)
    else if (roll < 96) this.#changeTopic(random.pick(topicNames))
    else if (roll < 98) world.rewrite()
    else this.#crash()
  }

  check(): void {
    const world = this.#world
    const active = this.#clients.filter(({ isFenced }) => !isFenced)
    assertDisjoint(
      active.map(({ owned, told }) => new Set([...owned, ...(told ?? [])])),
      'among the clients',
    )
    assertDisjoint(holdings(world.group), 'at the coordinator')
    while (this.#checkedRecords < world.log.length) {
      assertDisjoint(holdings(world.replayed(++this.#checkedRecords)), `after ${this.#checkedRecords} records`)
    }
    // KIP-1251: whatever epoch it knows, a member can commit what it has and is to keep.
    for (const { memberId, epoch, owned, isWaiting } of active) {
      const held = new Set(holdings(world.group, memberId)[0])
      const kept = [...owned].filter(partition => held.has(partition))
      if (kept.length > 0 && !isWaiting) assert.equal(world.commitError(memberId, epoch, kept), 'NONE')
    }
  }

  converge(): void {
    const world = this.#world
    this.#losesResponses = false
    // Longer than a session, so that those that stopped without a word are gone.
    for (let round = 0; round < 20; round++) {
      for (const client of this.#clients) {
        this.#takeOver(client)
        this.#beat(client)
      }
      world.writeAll()
      world.pass(4000)
      this.check()
    }
    const { group } = world
    assert.equal(world.waiting, 0, 'every request has its response')
    assert.equal(group.state, this.#clients.length === 0 ? 'Empty' : 'Stable')
    assert.deepEqual([...group.members.keys()].sort(), this.#clients.map(({ memberId }) => memberId).sort())
    const wantedBy = ({ names, pattern }: Client) =>
      world
        .topics()
        .filter(({ name }) => names.includes(name) || (pattern !== '' && pattern.includes(name)))
        .flatMap(({ id, partitions }) => Array.from({ length: partitions.length }, (_, index) => `${id}/${index}`))
    for (const client of this.#clients)
      for (const partition of client.owned) assert.ok(wantedBy(client).includes(partition), 'it owns what it wants')
    const owned = this.#clients.flatMap(client => [...client.owned])
    assert.deepEqual(owned.sort(), [...new Set(this.#clients.flatMap(wantedBy))].sort(), 'every partition has an owner')

    world.writeAll()
    const [before, epoch] = [holdings(group).map(String).sort(), world.group.epoch]
    world.reload()
    for (const client of this.#clients) this.#beat(client)
    world.writeAll()
    assert.deepEqual(holdings(world.group).map(String).sort(), before, 'a failover moves nothing')
    assert.equal(world.group.epoch, epoch, 'a failover begins no rebalance')

    world.pass(100_000)
    world.writeAll()
    assert.equal(world.group.keptBytes, 0)
    assert.ok(
      world.group.records().every(({ type }) => [3, 6, 16].includes(type)),
      'no record of a member is left',
    )
  }

  #start(): void {
    if (this.#clients.length >= 6) return
    const wanted = this.#random.pick([null, null, 'x', 'y'])
    const isTaken = this.#clients.some(({ instanceId }) => instanceId === wanted)
    const client = new Client(`m${++this.#ids}`, isTaken ? null : wanted)
    this.#subscribe(client)
    this.#clients.push(client)
  }

  #subscribe(client: Client): void {
    const random = this.#random
    client.names = topicNames.filter(() => random.chance(0.6))
    client.pattern = random.pick(['', '', 'a|b', 'b|c'])
    client.assignor = random.pick([null, null, 'range', 'uniform'])
    client.isFull = true
  }

  #stop(client: Client): void {
    const { memberId, instanceId } = client
    this.#clients = this.#clients.filter(each => each !== client)
    if (this.#random.chance(0.3)) return
    const memberEpoch = instanceId !== null && this.#random.chance(0.7) ? -2 : -1
    this.#world.heartbeat({ memberId, instanceId, memberEpoch }, () => {})
  }

  #takeOver(client: Client): void {
    if (client.told === null) return
    Object.assign(client, { owned: client.told, told: null, hasToConfirm: true })
  }

  #beat(client: Client): void {
    if (client.isWaiting) return
    // Like real clients, it reports what it owns only when it has taken over what it was told.
    if (client.isFull || client.hasToConfirm) this.#takeOver(client)
    const { memberId, instanceId, epoch, isFull } = client
    const full = {
      rebalanceTimeoutMs,
      subscribedTopicNames: client.names,
      subscribedTopicRegex: client.pattern,
      serverAssignor: client.assignor,
    }
    const owned = isFull || client.hasToConfirm ? [...client.owned] : undefined
    Object.assign(client, { isWaiting: true, isFull: false, hasToConfirm: false })
    this.#world.heartbeat({ memberId, instanceId, memberEpoch: epoch, ...(isFull ? full : {}), owned }, response =>
      this.#receive(client, response),
    )
  }

  #receive(client: Client, response: ConsumerGroupHeartbeatResponse | Refused): void {
    client.isWaiting = false
    if (this.#losesResponses && this.#random.chance(0.15)) {
      client.isFull = true
    } else if (isRefused(response)) {
      client.isFull = true
      if (response.error === 'COORDINATOR_NOT_AVAILABLE' || response.error === 'UNRELEASED_INSTANCE_ID') return
      assert.ok(client.isFenced || !this.#clients.includes(client), `${response.error} only follows a timeout`)
      client.reset()
    } else {
      assert.ok((response.memberEpoch ?? 0) >= Math.max(client.epoch, 1), 'a member’s epoch never goes back')
      if (client.epoch === 0) client.isFenced = !this.#world.group.members.has(client.memberId)
      client.epoch = response.memberEpoch ?? 0
      const lists = response.assignment?.topicPartitions
      if (lists === undefined) return
      client.told = new Set(lists.flatMap(({ topicId, partitions }) => partitions.map(index => `${topicId}/${index}`)))
    }
  }

  #changeTopic(name: string): void {
    const count = this.#world.topicByName(name)?.partitions.length ?? 0
    this.#world.setTopic(name, count > 0 && this.#random.chance(0.4) ? 0 : count + this.#random.between(1, 3))
  }

  #crash(): void {
    this.#world.reload(this.#random.between(0, 12))
    for (const client of this.#clients) Object.assign(client, { isWaiting: false, isFull: true })
  }
}

function holdings(group: ConsumerGroup, onlyOf?: string): string[][] {
  return [...group.members.values()]
    .filter(({ memberId }) => memberId === (onlyOf ?? memberId))
    .map(({ current }) => [...eachPartition(current.assigned), ...eachPartition(current.revoking)])
    .map(partitions => partitions.map(([topicId, index]) => `${topicId}/${index}`).sort())
}

function assertDisjoint(owners: readonly Iterable<string>[], where: string): void {
  const all = owners.flatMap(partitions => [...partitions])
  assert.equal(new Set(all).size, all.length, `no partition has two owners ${where}`)
}
