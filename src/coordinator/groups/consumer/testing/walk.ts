/**
 * A random walk of one consumer group over the real record formats. Clients come, go, change their subscriptions and lose responses;
 * topics come, grow and go; writes fail, whole or in part; the log is rewritten; the coordinator crashes. No partition ever has two
 * owners, among the clients or after any prefix of the log, and when the faults end the group converges. Committed offsets survive.
 *
 * A migration begins with a classic group, mixes both protocols, and ends with the classic members alone.
 */
import assert from 'node:assert/strict'
import type { Prng } from '../../../../base/prng.ts'
import type { ConsumerGroupHeartbeatResponse } from '../../../../wire/messages/consumer-group-heartbeat.ts'
import type { Group } from '../../classic/state.ts'
import { eachPartition } from '../../heartbeat/assignment.ts'
import { isRefused, type Refused } from '../../model/membership.ts'
import type { OffsetCommitResult } from '../../model/requests.ts'
import type { ConsumerGroup } from '../protocol.ts'
import { ClassicClient } from './classic-client.ts'
import { ConsumerWorld, parse, rebalanceTimeoutMs } from './world.ts'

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
  walker.wander(steps, 0)
  walker.converge()
  walker.end()
}

export function migrationWalk(random: Prng, steps: number): void {
  const walker = new Walker(random)
  walker.formClassicGroup()
  walker.wander(random.pick([0, 5, 20, 60]), 1)
  walker.convert()
  walker.wander(steps, 0.6)
  walker.convert()
  walker.converge()
  walker.rollBack()
  walker.converge()
  walker.end()
}

class Walker {
  readonly #random: Prng
  readonly #world = new ConsumerWorld()
  #clients: Client[] = []
  #classics: ClassicClient[] = []
  /** The chance that a client that starts is a classic one. */
  #classicShare = 0
  /** The highest offset of each partition whose commit was acknowledged. */
  readonly #committed = new Map<string, number>()
  /** What each client that is not fenced owned at the last check. */
  #ownedBefore = new Map<Client | ClassicClient, ReadonlySet<string>>()
  #ids = 0
  #losesResponses = true
  #checkedRecords = 0

  constructor(random: Prng) {
    this.#random = random
    this.#world.configure({ assignmentIntervalMs: random.pick([0, 0, 1000]) })
    this.#world.setTopic('a', 4)
    this.#world.onNews = news => {
      if (news.of === 'gone' && news.why.endsWith('timeout'))
        for (const client of this.#all) client.isFenced ||= client.memberId === news.member.memberId
      // A classic group goes on without the static members that have not joined.
      const isClassic = this.#world.whole.membership === null
      if (news.of === 'rebalanced' && isClassic)
        for (const client of this.#classics) client.isFenced ||= !(client.isWaiting && client.next === 'join')
    }
  }

  get #all(): (Client | ClassicClient)[] {
    return [...this.#clients, ...this.#classics]
  }

  wander(steps: number, classicShare: number): void {
    this.#classicShare = classicShare
    for (let step = 0; step < steps; step++) {
      this.#act()
      this.check()
    }
  }

  /** It may be left in any state of a rebalance. */
  formClassicGroup(): void {
    for (let round = this.#random.between(6, 16); round > 0; round--) {
      if (this.#classics.length < 2 || this.#random.chance(0.15)) this.#start(true)
      this.#round(1)
    }
  }

  /** A client of the new protocol joins, and the writes that follow often fail or are cut off. */
  convert(): void {
    const random = this.#random
    const world = this.#world
    if (this.#clients.length === 0) this.#start(false)
    for (let attempt = random.between(1, 3); attempt > 0; attempt--) {
      this.#beat(random.pick(this.#clients))
      for (let i = random.between(0, 2); i > 0; i--) if (this.#classics.length > 0) random.pick(this.#classics).act()
      if (random.chance(0.4)) world.written('COORDINATOR_NOT_AVAILABLE', random.between(0, 24))
      if (random.chance(0.3)) this.#rewrite()
      if (random.chance(0.4)) this.#crash()
      this.check()
    }
  }

  /** The classic members remain, and have to follow a change of the topics without any heartbeat of the new protocol. */
  rollBack(): void {
    for (const client of this.#clients) this.#stop(client)
    this.#changeTopic('a')
  }

  #act(): void {
    const random = this.#random
    const world = this.#world
    const client = this.#all.length === 0 ? null : random.pick(this.#all)
    const roll = random.between(0, 99)
    if (roll < 4 || client === null) this.#start(random.chance(this.#classicShare))
    else if (roll < 7) this.#commit(client)
    else if (roll < 58 && client instanceof ClassicClient) client.act()
    else if (roll < 44 && client instanceof Client) this.#beat(client)
    else if (roll < 58 && client instanceof Client) this.#takeOver(client)
    else if (roll < 78) world.written()
    else if (roll < 81) world.written('COORDINATOR_NOT_AVAILABLE', random.between(0, 12))
    else if (roll < 88) world.pass(random.pick([1, 200, 200, 1000, 5000, 5000, rebalanceTimeoutMs, 30_000]))
    else if (roll < 90) this.#subscribe(client)
    else if (roll < 93) this.#stop(client)
    else if (roll < 96) this.#changeTopic(random.pick(topicNames))
    else if (roll < 98) this.#rewrite()
    else this.#crash()
  }

  check(): void {
    const world = this.#world
    const active = this.#all.filter(({ isFenced }) => !isFenced)
    assertDisjoint(
      active.map(client => new Set([...client.owned, ...((client instanceof Client && client.told) || [])])),
      'among the clients',
    )
    assertDisjoint(holdings(world.group), 'at the coordinator')
    while (this.#checkedRecords < world.log.length) {
      this.#checkLoad(world.replayed(++this.#checkedRecords), `after ${this.#checkedRecords} records`)
    }
    this.#ownedBefore = new Map(active.map(client => [client, new Set(client.owned)]))
    for (const [name, offset] of this.#committed) {
      const { topicId, partition } = parse(name)
      assert.ok((world.whole.offsets.get(topicId)?.get(partition)?.offset ?? -1) >= offset, 'a committed offset stays')
    }
    // KIP-1251: whatever epoch it knows, a member can commit what it has and is to keep.
    for (const client of active) {
      const held = new Set(holdings(world.group, client.memberId)[0])
      const kept = [...client.owned].filter(partition => held.has(partition))
      const isClassic = client instanceof ClassicClient
      if (kept.length === 0 || client.isWaiting || (isClassic && client.next !== 'heartbeat')) continue
      assert.equal(
        world.group.commitError({ ...world.commitOf(client, kept), predatesMemberEpochs: isClassic }),
        'NONE',
      )
    }
  }

  #checkLoad({ membership, members }: Group, where: string): void {
    const group = membership as ConsumerGroup | null
    if (group !== null) assertDisjoint(holdings(group), where)
    for (const [{ memberId, owned, isFenced }, before] of this.#ownedBefore) {
      if (isFenced || !this.#all.some(client => client.owned === owned)) continue
      const isHeld = (one: string) =>
        group === null ? members.has(memberId) : holdings(group, memberId)[0]?.includes(one)
      assert.ok(
        [...owned].every(one => !before.has(one) || isHeld(one)),
        `a load knows the owner of each partition ${where}`,
      )
    }
  }

  converge(): void {
    const world = this.#world
    this.#losesResponses = false
    // Longer than a session, so that those that stopped without a word are gone.
    for (let round = 0; round < (this.#classicShare === 0 ? 20 : 30); round++)
      this.#round(this.#classicShare === 0 ? 4000 : 3000)
    const { group } = world
    assert.equal(world.waiting, 0, 'every request has its response')
    assert.equal(group.state, this.#all.length === 0 ? 'Empty' : 'Stable')
    assert.deepEqual([...group.members.keys()].sort(), this.#all.map(({ memberId }) => memberId).sort())
    const wantedBy = ({ names, pattern }: Client | ClassicClient) =>
      world
        .topics()
        .filter(({ name }) => names.includes(name) || (pattern !== '' && pattern.includes(name)))
        .flatMap(({ id, partitions }) => Array.from({ length: partitions.length }, (_, index) => `${id}/${index}`))
    for (const client of this.#all)
      for (const partition of client.owned) assert.ok(wantedBy(client).includes(partition), 'it owns what it wants')
    const owned = this.#all.flatMap(client => [...client.owned])
    assert.deepEqual(owned.sort(), [...new Set(this.#all.flatMap(wantedBy))].sort(), 'every partition has an owner')

    world.writeAll()
    const before = holdings(group).map(String).sort()
    const epoch = world.group.epoch
    world.reload()
    this.#round(0)
    assert.deepEqual(holdings(world.group).map(String).sort(), before, 'a failover moves nothing')
    assert.equal(world.group.epoch, epoch, 'a failover begins no rebalance')
  }

  end(): void {
    const world = this.#world
    world.pass(100_000)
    world.writeAll()
    assert.equal(world.group.keptBytes, 0)
    assert.ok(
      world.group.records().every(({ type }) => [3, 6, 16].includes(type)),
      'no record of a member is left',
    )
  }

  #round(ms: number): void {
    for (const client of this.#clients) {
      this.#takeOver(client)
      this.#beat(client)
    }
    for (const client of this.#classics) client.act()
    this.check()
    this.#world.writeAll()
    this.#world.pass(ms)
    this.check()
  }

  #start(isClassic: boolean): void {
    if ((isClassic ? this.#classics : this.#clients).length >= 6) return
    const wanted = this.#random.pick([null, null, 'x', 'y'])
    const isTaken = this.#all.some(({ instanceId }) => instanceId === wanted)
    const instanceId = isTaken ? null : wanted
    const client = isClassic ? this.#newClassic(instanceId) : new Client(`m${++this.#ids}`, instanceId)
    this.#subscribe(client)
    if (client instanceof Client) this.#clients.push(client)
    else this.#classics.push(client)
  }

  #newClassic(instanceId: string | null): ClassicClient {
    const client: ClassicClient = new ClassicClient(this.#world, {
      instanceId,
      isCooperative: this.#random.chance(0.6),
      requiresKnownMember: this.#random.chance(0.8),
      losesResponse: () => !this.#classics.includes(client) || (this.#losesResponses && this.#random.chance(0.1)),
      uuid: () => String(++this.#ids),
    })
    return client
  }

  #commit(client: Client | ClassicClient): void {
    const partitions = [...client.owned]
    const offset = ++this.#ids
    const commit = this.#world.commitOf(client, partitions, offset)
    this.#world.ask<OffsetCommitResult>(
      request => ({ do: 'commit', request, commit }),
      ({ errors }) => {
        for (const [i, partition] of partitions.entries())
          if (errors[i] === 'NONE') this.#committed.set(partition, offset)
      },
    )
  }

  #subscribe(client: Client | ClassicClient): void {
    const random = this.#random
    client.names = topicNames.filter(() => random.chance(0.6))
    if (client instanceof ClassicClient) {
      if (client.next === 'heartbeat') client.next = 'join'
      return
    }
    client.pattern = random.pick(['', '', 'a|b', 'b|c'])
    client.assignor = random.pick([null, null, 'range', 'uniform'])
    client.isFull = true
  }

  #stop(client: Client | ClassicClient): void {
    const { memberId, instanceId } = client
    this.#clients = this.#clients.filter(each => each !== client)
    this.#classics = this.#classics.filter(each => each !== client)
    if (this.#random.chance(0.3)) return
    if (client instanceof ClassicClient) {
      client.leave()
      return
    }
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
    // Classic clients know topics by name only.
    for (const { owned } of this.#classics)
      for (const partition of owned) if (!this.#world.topicById(parse(partition).topicId)) owned.delete(partition)
  }

  #rewrite(): void {
    this.#world.rewrite()
    this.check()
    if (this.#random.chance(0.5)) this.#world.moveLogStart()
  }

  #crash(): void {
    this.#world.reload(this.#random.between(0, 24))
    for (const client of this.#classics) client.disconnect()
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
