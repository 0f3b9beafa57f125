/**
 * A random walk of one streams group over the real record formats. Threads of three processes come, go and lose responses; topics are
 * created, grow and are deleted; the number of standbys changes; writes fail, whole or in part; the coordinator crashes. No task is ever
 * active twice, or twice in one process, among the clients or after any prefix of the log. When the faults end, the group converges.
 */
import assert from 'node:assert/strict'
import { noTopicId } from '../../../../base/ids.ts'
import type { Prng } from '../../../../base/prng.ts'
import { brokerConfigs } from '../../../../config/configs.ts'
import { groupConfig } from '../../../../config/group-configs.ts'
import type { StreamsGroupHeartbeatRequest } from '../../../../wire/messages/streams-group-heartbeat.ts'
import { eachPartition } from '../../heartbeat/assignment.ts'
import { DrivenGroup } from '../../heartbeat/testing/driven-group.ts'
import { isRefused, type Refused } from '../../model/membership.ts'
import type { Endpoints } from '../endpoints.ts'
import { type HeartbeatResult, heartbeat } from '../heartbeat.ts'
import { newStreamsGroup, type StreamsGroup } from '../protocol.ts'
import { streamsSchemas } from '../records.ts'
import { heartbeatRefusal } from '../request-checks.ts'
import { type Role, roleOf, subtopologyOf, type TaskIds } from '../tasks.ts'
import { wordCount } from './topologies.ts'

const rebalanceTimeoutMs = 20_000
const inputs: Readonly<Record<string, string>> = { 0: 'lines', 1: 'app-words-repartition' }
const defaults = groupConfig(brokerConfigs()).streams

interface Task {
  readonly role: Role
  readonly subtopologyId: string
  readonly partition: number
}

interface Holder {
  readonly processId: string
  readonly tasks: readonly Task[]
}

/** A stream thread, as Java's client behaves: one request at a time, and its tasks only when they have changed or after an error. */
class Client {
  readonly memberId: string
  readonly processId: string
  epoch = 0
  owned: readonly Task[] = []
  /** An assignment that it has yet to take over. */
  told: readonly Task[] | null = null
  hasToReport = false
  isWaiting = false
  /** Until the coordinator has fenced it, its tasks are its own. */
  isFenced = false
  endpoints: Endpoints = { epoch: 0, list: [] }

  constructor(memberId: string, processId: string) {
    this.memberId = memberId
    this.processId = processId
  }
}

/** `plant` may put a bug into each group, to show that the walk finds it. */
export function walk(random: Prng, steps: number, plant: (group: StreamsGroup) => void = () => {}): void {
  const walker = new Walker(random, plant)
  for (let step = 0; step < steps; step++) {
    walker.act()
    walker.check()
  }
  walker.converge()
}

class Walker {
  readonly #random: Prng
  readonly #driven: DrivenGroup<StreamsGroup, HeartbeatResult>
  #config = defaults
  #topics: readonly { readonly name: string; readonly partitions: { readonly length: number } }[] = []
  #clients: Client[] = []
  #ids = 0
  #hasFaults = true
  #checkedRecords = 0

  constructor(random: Prng, plant: (group: StreamsGroup) => void) {
    this.#random = random
    const assignmentIntervalMs = random.pick([0, 0, 1000])
    const initialRebalanceDelayMs = random.pick([0, 3000])
    this.#config = { ...defaults, assignmentIntervalMs, initialRebalanceDelayMs, standbyReplicas: 1 }
    this.#setTopic('lines', 4)
    const topics = {
      topics: () => this.#topics,
      topicByName: (name: string) => this.#topics.find(topic => topic.name === name),
    }
    this.#driven = new DrivenGroup(() => {
      const group = newStreamsGroup('app', { topics, config: () => this.#config })
      plant(group)
      return group
    })
    this.#driven.onGone = (memberId, why) => {
      const client = this.#clients.find(each => each.memberId === memberId)
      if (client !== undefined && why.endsWith('timeout')) client.isFenced = true
    }
  }

  act(): void {
    const random = this.#random
    const driven = this.#driven
    const client = this.#clients.length === 0 ? null : random.pick(this.#clients)
    const roll = random.between(0, 99)
    if (roll < 4 || client === null) this.#start()
    else if (roll < 48) this.#beat(client)
    else if (roll < 60) this.#takeOver(client)
    else if (roll < 83) driven.written()
    else if (roll < 85) driven.written('COORDINATOR_NOT_AVAILABLE', random.between(0, 12))
    else if (roll < 92) driven.pass(random.pick([1, 200, 1000, 1000, 5000, 5000, rebalanceTimeoutMs, 30_000]))
    else if (roll < 94) this.#stop(client)
    else if (roll < 95) this.#changeTopics()
    else if (roll < 96) this.#config = { ...this.#config, standbyReplicas: random.between(0, 2) }
    else if (roll < 98) driven.rewrite()
    else this.#crash()
  }

  check(): void {
    const driven = this.#driven
    const active = this.#clients.filter(({ isFenced }) => !isFenced)
    const clients = active.map(({ processId, owned, told }) => ({ processId, tasks: [...owned, ...(told ?? [])] }))
    assertExclusive(clients, 'among the clients')
    assertExclusive(holdersIn(driven.group), 'at the coordinator')
    while (this.#checkedRecords < driven.log.length) {
      const loaded = driven.replayed(++this.#checkedRecords)
      assertExclusive(holdersIn(loaded), `after ${this.#checkedRecords} records`)
      assert.ok(!loaded.hasMembers || loaded.protocol.topology !== null, 'a group with members has its topology')
    }
    for (const client of active.filter(({ isWaiting }) => !isWaiting)) this.#checkCommits(client)
  }

  converge(): void {
    const driven = this.#driven
    this.#hasFaults = false
    // A response that is still under way may create internal topics for the former source topic.
    driven.writeAll()
    this.#topics = []
    this.#setTopic('lines', 5)
    this.#start()
    // Longer than a session, so that the threads that stopped without leaving are gone.
    for (let round = 0; round < 20; round++) this.#round(4000)
    const { group } = driven
    assert.equal(driven.waiting, 0, 'every request has its response')
    assert.equal(group.state, 'Stable')
    assert.deepEqual([...group.members.keys()].sort(), this.#clients.map(({ memberId }) => memberId).sort())
    const byProcess = Map.groupBy(this.#clients, ({ processId }) => processId)
    const standbys = Math.min(this.#config.standbyReplicas, byProcess.size - 1)
    const due = [0, 1, 2, 3, 4].flatMap(i => [
      `active 0_${i}`,
      `active 1_${i}`,
      ...Array(standbys).fill(`standby 1_${i}`),
    ])
    assert.deepEqual(
      this.#clients.flatMap(({ owned }) => owned.map(nameOf)).sort(),
      due.sort(),
      'every task has its owners',
    )
    this.#checkEndpoints(byProcess)

    const before = { epoch: group.epoch, holders: holdersIn(group) }
    driven.reload()
    this.#round(0)
    const sorted = (holders: readonly Holder[]) => holders.map(({ tasks }) => String(tasks.map(nameOf).sort())).sort()
    assert.deepEqual(sorted(holdersIn(driven.group)), sorted(before.holders), 'a failover moves nothing')
    assert.equal(driven.group.epoch, before.epoch, 'a failover begins no rebalance')

    driven.pass(100_000)
    driven.writeAll()
    assert.ok(driven.group.keptBytes > 0, 'the topology of an empty group counts towards the bound on memory')
    const ofGroup: number[] = [streamsSchemas.epoch.type, streamsSchemas.targetEpoch.type, streamsSchemas.topology.type]
    assert.deepEqual(
      driven.group
        .records()
        .map(({ type }) => type)
        .sort(),
      ofGroup,
      'no record of a member is left',
    )
  }

  #round(ms: number): void {
    for (const client of this.#clients) {
      this.#takeOver(client)
      this.#beat(client)
    }
    this.#driven.writeAll()
    this.#driven.pass(ms)
    this.check()
  }

  /** Whatever epoch it knows, a thread can commit for the active tasks that it has and that the coordinator still lists for it. */
  #checkCommits({ memberId, epoch, owned }: Client): void {
    const { group } = this.#driven
    const held = new Set(holdersIn(group, memberId)[0]?.tasks.map(nameOf))
    const offsets = owned
      .filter(task => task.role === 'active' && held.has(nameOf(task)))
      .map(({ subtopologyId, partition }) => ({ topic: inputs[subtopologyId]!, partition }))
      .map(named => ({ ...named, topicId: noTopicId, offset: 0, leaderEpoch: -1, metadata: '' }))
    const commit = { groupId: 'app', generation: epoch, memberId, instanceId: null, offsets, retentionMs: -1 }
    if (offsets.length > 0) assert.equal(group.commitError(commit), 'NONE')
  }

  #checkEndpoints(byProcess: ReadonlyMap<string, readonly Client[]>): void {
    const due = [...byProcess].flatMap(([host, threads]) =>
      threads.flatMap(({ owned }) =>
        owned.map(task => `${host} ${task.role} ${inputs[task.subtopologyId]}-${task.partition}`),
      ),
    )
    for (const { endpoints } of this.#clients) {
      const known = endpoints.list.flatMap(({ userEndpoint: { host }, activePartitions, standbyPartitions }) =>
        Object.entries({ active: activePartitions, standby: standbyPartitions }).flatMap(([role, topics]) =>
          topics.flatMap(({ topic, partitions }) => partitions.map(index => `${host} ${role} ${topic}-${index}`)),
        ),
      )
      assert.deepEqual(known.sort(), due.sort(), 'every thread knows where each partition is')
      assert.equal(endpoints.list.length, byProcess.size, 'each instance is listed once')
    }
  }

  #start(): void {
    if (this.#clients.length < 6) this.#clients.push(new Client(`m${++this.#ids}`, this.#random.pick(['a', 'b', 'c'])))
  }

  #stop(client: Client): void {
    this.#clients = this.#clients.filter(each => each !== client)
    if (this.#random.chance(0.7)) this.#send({ memberId: client.memberId, memberEpoch: -1 }, () => {})
  }

  #takeOver(client: Client): void {
    if (client.told === null) return
    const hasChanged = String(client.told.map(nameOf).sort()) !== String(client.owned.map(nameOf).sort())
    Object.assign(client, { owned: client.told, told: null, hasToReport: client.hasToReport || hasChanged })
  }

  #beat(client: Client): void {
    if (client.isWaiting) return
    const { memberId, processId, epoch, endpoints } = client
    const reports = epoch === 0 || client.hasToReport
    if (reports) this.#takeOver(client)
    const listOf = (role: Role) =>
      client.owned
        .filter(task => task.role === role)
        .map(({ subtopologyId, partition }) => ({ subtopologyId, partitions: [partition] }))
    const join = { topology: wordCount(), processId, rebalanceTimeoutMs, userEndpoint: { host: processId, port: 1 } }
    const tasks = { activeTasks: listOf('active'), standbyTasks: listOf('standby'), warmupTasks: [] }
    Object.assign(client, { isWaiting: true, hasToReport: false })
    const fields = { memberId, memberEpoch: epoch, endpointInformationEpoch: endpoints.epoch }
    this.#send({ ...fields, ...(epoch === 0 ? join : {}), ...(reports ? tasks : {}) }, result =>
      this.#receive(client, result),
    )
  }

  #send(fields: Partial<StreamsGroupHeartbeatRequest>, onResult: (result: HeartbeatResult | Refused) => void): void {
    const request = {
      groupId: 'app',
      memberId: '',
      memberEpoch: 0,
      endpointInformationEpoch: 0,
      instanceId: null,
      rackId: null,
      rebalanceTimeoutMs: -1,
      topology: null,
      activeTasks: null,
      standbyTasks: null,
      warmupTasks: null,
      processId: null,
      userEndpoint: null,
      clientTags: null,
      taskOffsets: null,
      taskEndOffsets: null,
      shutdownApplication: false,
      ...fields,
    }
    assert.equal(heartbeatRefusal(request), null)
    const sender = { clientId: 'client', clientHost: '/192.0.2.1' }
    this.#driven.ask((group, step, pending) => heartbeat(group, step, pending, request, sender), onResult)
  }

  #receive(client: Client, result: HeartbeatResult | Refused): void {
    client.isWaiting = false
    if (isRefused(result) || (this.#hasFaults && this.#random.chance(0.15))) {
      client.hasToReport = true
      if (!isRefused(result) || result.error === 'COORDINATOR_NOT_AVAILABLE') return
      assert.ok(client.isFenced || !this.#clients.includes(client), `${result.error} only follows a timeout`)
      assert.match(result.error, /^(UNKNOWN_MEMBER_ID|FENCED_MEMBER_EPOCH)$/)
      Object.assign(client, { epoch: 0, owned: [], told: null, isFenced: false })
      return
    }
    const {
      memberEpoch = 0,
      activeTasks,
      standbyTasks,
      endpointInformationEpoch = 0,
      partitionsByUserEndpoint,
    } = result.response
    for (const { name, partitions } of result.missingTopics) {
      if (!this.#topics.some(topic => topic.name === name)) this.#setTopic(name, partitions)
    }
    assert.ok(memberEpoch >= Math.max(client.epoch, 1), 'the epoch of a member never goes back')
    if (client.epoch === 0) client.isFenced = !this.#driven.group.members.has(client.memberId)
    client.epoch = memberEpoch
    client.endpoints = { epoch: endpointInformationEpoch, list: partitionsByUserEndpoint ?? client.endpoints.list }
    if (activeTasks && standbyTasks)
      client.told = [...tasksOf('active', activeTasks), ...tasksOf('standby', standbyTasks)]
  }

  /** An operator changes the source topic, and mostly deletes the internal topics, which no longer fit. */
  #changeTopics(): void {
    if (this.#random.chance(0.8)) this.#topics = []
    this.#setTopic('lines', this.#random.between(0, 6))
  }

  /** Without partitions it is deleted. */
  #setTopic(name: string, length: number): void {
    const others = this.#topics.filter(topic => topic.name !== name)
    this.#topics = length === 0 ? others : [...others, { name, partitions: { length } }]
  }

  #crash(): void {
    this.#driven.reload(this.#random.between(0, 12))
    for (const client of this.#clients) Object.assign(client, { isWaiting: false, hasToReport: true })
  }
}

const nameOf = ({ role, subtopologyId, partition }: Task) => `${role} ${subtopologyId}_${partition}`

function tasksOf(role: Role, lists: readonly TaskIds[]): Task[] {
  return lists.flatMap(({ subtopologyId, partitions }) =>
    partitions.map(partition => ({ role, subtopologyId, partition })),
  )
}

function holdersIn(group: StreamsGroup, onlyOf?: string): Holder[] {
  return [...group.members.values()]
    .filter(({ memberId }) => memberId === (onlyOf ?? memberId))
    .map(({ details, current }) => ({
      processId: details.processId,
      tasks: [...eachPartition(current.assigned), ...eachPartition(current.revoking)].map(([key, partition]) => ({
        role: roleOf(key),
        subtopologyId: subtopologyOf(key),
        partition,
      })),
    }))
}

function assertExclusive(holders: readonly Holder[], where: string): void {
  const assertOnce = (what: string, namesOf: (holder: Holder) => string[]) => {
    const names = holders.flatMap(holder => [...new Set(namesOf(holder))])
    assert.equal(new Set(names).size, names.length, `${what} ${where}`)
  }
  assertOnce('no task is active twice', ({ tasks }) => tasks.filter(({ role }) => role === 'active').map(nameOf))
  assertOnce('no process has a task twice', ({ processId, tasks }) =>
    tasks.map(({ subtopologyId, partition }) => `${processId} ${subtopologyId}_${partition}`),
  )
}
