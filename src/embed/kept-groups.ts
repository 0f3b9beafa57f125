/** Carries the groups of running consumers through a reset, so that their members need not rejoin (decision 106). */
import type { AssembledBroker } from '../assembly/broker.ts'
import type { Call } from '../broker/request/intercept.ts'
import type { GroupRecord } from '../coordinator/groups/model/group-record.ts'
import type { DescribedGroup } from '../coordinator/groups/model/requests.ts'
import { sleep } from '../io/clock.ts'
import { nodeClock } from '../platform/clock.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import { queuesOf } from '../services/queues/service.ts'
import { apis } from '../wire/api-keys.ts'
import { consumerAssignment } from '../wire/groups/consumer-protocol.ts'
import { orThrow } from './failure.ts'
import { closingOf } from './gate.ts'

type Groups = AssembledBroker['groups']
type Member = DescribedGroup['members'][number]

export interface KeptGroup {
  readonly groupId: string
  readonly topics: readonly string[]
  /** The stored members and assignments. Null for a share group, whose members have no position and can rejoin. */
  readonly records: readonly GroupRecord[] | null
}

/** Well below the five seconds that test runners give a hook. */
const startMsMax = 2000
const pollMs = 5
const entriesMax = 10_000
const memberApis = new Set<Call['api']>([
  apis.syncGroup,
  apis.heartbeat,
  apis.consumerGroupHeartbeat,
  apis.shareGroupHeartbeat,
])

export class KeptGroups {
  /** By member id, the signal of the connection that the member used last. */
  readonly #connections = new Map<string, AbortSignal>()
  /** The client ids under which a member has joined lately, each with the connections that have fetched since. */
  readonly #starting = new Map<string, Set<AbortSignal>>()

  note({ api, clientId, body, connection }: Call): void {
    if (api === apis.fetch) {
      const fetching = this.#starting.get(clientId ?? '')
      if (fetching !== undefined && fetching.size < entriesMax) fetching.add(closingOf(connection))
    } else if (memberApis.has(api)) {
      const { memberId, memberEpoch } = body as { memberId: string; memberEpoch?: number }
      for (const table of [this.#connections, this.#starting]) if (table.size >= entriesMax) table.clear()
      this.#connections.set(memberId, closingOf(connection))
      if (api === apis.syncGroup || (api === apis.consumerGroupHeartbeat && memberEpoch === 0))
        this.#starting.set(clientId ?? '', new Set())
    }
  }

  /** Call when an injected fault closes connections, which says nothing about their clients. */
  forgetConnections(): void {
    this.#connections.clear()
  }

  get mayBeStarting(): boolean {
    return this.#starting.size > 0
  }

  /**
   * Waits until new members have fetched. A client may report its start before it has looked up the end of its
   * partitions, and would then skip what the test produces first.
   */
  async started(groups: Groups): Promise<void> {
    for (const untilMs = nodeClock.monotonicMs() + startMsMax; nodeClock.monotonicMs() < untilMs; ) {
      const members = (await this.running(groups)).flatMap(({ type, members }) => (type === 'share' ? [] : members))
      const readers = members.filter(member => this.#isAlive(member) && topicsOf(member).length > 0)
      const byClient = Map.groupBy(readers, ({ clientId }) => clientId)
      if (this.#starting.entries().every(([id, { size }]) => size >= (byClient.get(id)?.length ?? 0))) break
      await sleep(nodeClock, pollMs)
    }
    this.#starting.clear()
  }

  async save(groups: Groups): Promise<KeptGroup[]> {
    const saving = (await this.running(groups)).map(async ({ groupId, type, members }) => ({
      groupId,
      topics: [...new Set(members.flatMap(topicsOf))],
      records: type === 'share' ? null : await groups.memberRecords(groupId),
    }))
    return Promise.all(saving)
  }

  /** Call when the group's topics are restored, and the members of the snapshot are dismissed. */
  async restore(groups: Groups, gateway: Gateway, { groupId, topics, records }: KeptGroup): Promise<void> {
    const existing = gateway.topics().filter(({ name }) => topics.includes(name))
    if (records === null) {
      // The start offset is fixed now, and not when a member returns.
      for (const { name } of existing) orThrow(await queuesOf(gateway).create(groupId, name))
      return
    }
    // With these offsets, a member also keeps its position through a later rebalance.
    for (const { name, partitions } of existing) {
      const commits = partitions.map(({ index, highWatermark }) => gateway.commit(groupId, name, index, highWatermark))
      for (const outcome of await Promise.all(commits)) orThrow(outcome)
    }
    const error = await groups.adoptMembers(groupId, records)
    if (error !== 'NONE') orThrow({ error, message: `The members of the group ${groupId} could not be kept.` })
    const dead = (await groups.view(groupId)).members.filter(member => !this.#isAlive(member))
    const members = dead.map(({ memberId, instanceId }) => ({ memberId, instanceId, reason: null }))
    if (members.length > 0) await groups.leave({ groupId, members })
  }

  /** The consumer groups and share groups that have a live member. */
  async running(groups: Groups): Promise<DescribedGroup[]> {
    const { groups: listed } = await groups.list()
    const joined = listed.filter(
      ({ protocolType, state }) => ['consumer', 'share'].includes(protocolType) && state !== 'Empty',
    )
    const described = await Promise.all(joined.map(({ groupId }) => groups.view(groupId)))
    return described.filter(({ members }) => members.some(member => this.#isAlive(member)))
  }

  /** A member that ended without leaving would hold its partitions through the next tests. */
  #isAlive({ memberId }: Member): boolean {
    return this.#connections.get(memberId)?.aborted !== true
  }
}

function topicsOf({ assignment }: Member): string[] {
  return (consumerAssignment(assignment) ?? []).flatMap(({ topic, partitions }) => (partitions.length > 0 ? topic : []))
}
