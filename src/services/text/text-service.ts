/**
 * Executes the commands of the text protocol through the gateway, like every other non-Kafka protocol. It knows nothing
 * of sockets: it takes a command and returns a reply, and the caller reports whether the reply was sent.
 */
import type { NodeId } from '../../base/ids.ts'
import { unreachable } from '../../base/invariant.ts'
import { accessRules, clusterResource } from '../../broker/access/api-permissions.ts'
import type { RaftStatus } from '../../cluster/raft-status.ts'
import { newTopicNameProblem, topicNameProblem } from '../../config/topic-names.ts'
import { textGroupId } from '../../coordinator/groups/model/internal-groups.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { Taken } from '../gateway/take-messages.ts'
import { helpText, type TextCommand, textRules } from './commands.ts'
import { type CursorBounds, TextCursors } from './cursors.ts'
import { PositionReader } from './fetch.ts'
import { numbersOf, storeNumbers } from './positions.ts'
import { acknowledge, later, type QueueReply, take } from './queue-commands.ts'
import { metricsOf, partitionsMax, stateOf } from './status-replies.ts'

export interface TextServiceDeps {
  /**
   * The gateway for the cursors, which all clients share. Each client is authorized before a cursor is used on its
   * behalf.
   */
  readonly gateway: Gateway
  readonly clock: Clock
  readonly nodeId: NodeId
  readonly clusterId: string
  readonly raft: () => RaftStatus
  /** Returns the `host:port` of this node's text listener. */
  readonly address: () => string
  readonly bounds?: Partial<CursorBounds>
}

export interface TextReply {
  readonly text: string
  /** A single-line form that replaces `text` on connections with line-based replies. */
  readonly line?: string
  /** Call once, with whether the reply was sent. */
  readonly settled?: (isSent: boolean) => void
  /** The replies to further commands, if `run` was given a `count`. */
  readonly more?: readonly TextReply[]
}

/** Maximum length of a group name, the same as for topic names. */
const groupNameMax = 249
/** Poll interval and limit for waiting on a topic that another client is creating. */
const registerPollMs = 10
const registerPollsMax = 200

const noName: TextReply = { text: 'ERR invalid topic name' }
const never = new AbortController().signal
const ok: TextReply = { text: 'OK' }
const empty: TextReply = { text: 'EMPTY' }

export class TextService {
  readonly #deps: TextServiceDeps
  readonly #cursors: TextCursors
  readonly #positions: PositionReader
  readonly #registering = new Map<string, Promise<TextReply>>()

  constructor(deps: TextServiceDeps) {
    this.#deps = deps
    this.#cursors = new TextCursors(deps.gateway, deps.clock, deps.bounds)
    this.#positions = new PositionReader(deps.clock, this.#cursors.readAhead)
  }

  /**
   * Executes a command. A `PUT` takes its place in the topic's order during this call, so one client's `PUT`s may run
   * concurrently. The caller decides which other commands wait for the client's earlier ones. `client` is the
   * gateway with the client's ACLs and quotas. `signal` ends the wait of a `TAKE`. `count` says how often in a
   * row the client has sent this `GET`; the reply may serve some of the others too.
   */
  async run(
    command: TextCommand,
    client = this.#deps.gateway,
    signal: AbortSignal = never,
    count = 1,
  ): Promise<TextReply> {
    const bytes = 'payload' in command ? 'producer_byte_rate' : 'consumer_byte_rate'
    // Acknowledgements are exempt from the byte quota, so that a lock does not expire while the client is throttled for
    // the bytes that it took.
    const quiet = client.quiet(command.do === 'acknowledge' ? ['request_percentage'] : ['request_percentage', bytes])
    if (quiet !== null) await quiet
    const reply = await client.timed(() => this.#run(command, client, signal, count))
    // `TAKE` is not charged here, because the queue charges for the records that it delivers.
    if (command.do !== 'take') client.charge(bytes, 'payload' in command ? command.payload.length : reply.text.length)
    for (const { text } of reply.more ?? []) client.charge(bytes, text.length)
    return reply
  }

  #run(command: TextCommand, client: Gateway, signal: AbortSignal, count: number): Promise<TextReply> | TextReply {
    switch (command.do) {
      case 'refuse':
        return { text: command.reply }
      case 'help':
        return { text: helpText }
      case 'metrics':
        return this.#metrics(client)
      case 'register':
        return this.#register(client, command.topic)
      case 'put':
        return put(client, command.topic, command.payload)
      case 'state':
        return withTopic(client, command.topic, topic => state(client, topic))
      case 'get':
      case 'skip':
        return this.#take(client, command, count)
      case 'fetch':
        return withTopic(client, command.topic, async topic => {
          const reply = await this.#positions.fetch(client, topic, command)
          return 'text' in reply ? reply : errorOf(reply, topic.name)
        })
      case 'later':
        return onQueue(command.topic, () => later(client, command))
      case 'take':
        return onQueue(command.topic, () => take(client, command, signal))
      case 'acknowledge':
        return onQueue(command.topic, () => acknowledge(client, command))
      default:
        return unreachable(command)
    }
  }

  /** Commits the positions of the records that have been sent. */
  close(): Promise<void> {
    return this.#cursors.close()
  }

  async #metrics(gateway: Gateway): Promise<TextReply> {
    const refusal = gateway.refusal(textRules.metrics, clusterResource)
    if (refusal !== null) return errorOf(refusal, '')
    const { clock, nodeId, clusterId, raft, address } = this.#deps
    const topics = gateway.topics()
    const partitions = topics.reduce((sum, topic) => sum + topic.partitions.length, 0)
    const voters = await gateway.voters()
    const metrics = metricsOf(raft(), {
      nodeId,
      clusterId,
      address: address(),
      topics: topics.length,
      partitions,
      nowMs: clock.nowMs(),
      voters,
      addressOf: id => gateway.addressOf(id, 'text'),
    })
    return { text: JSON.stringify(metrics, null, 2), line: JSON.stringify(metrics) }
  }

  async #register(gateway: Gateway, name: string): Promise<TextReply> {
    if (newTopicNameProblem(name) !== null) return noName
    if (gateway.topic(name).error === 'NONE') return ok
    // Concurrent requests share a topic creation only if they have the same principal, because other principals may
    // have different permissions.
    const key = `${name} ${gateway.principal()}`
    const making = this.#registering.get(key) ?? this.#makeTopic(gateway, name)
    this.#registering.set(key, making)
    try {
      return await making
    } finally {
      this.#registering.delete(key)
    }
  }

  async #makeTopic(gateway: Gateway, name: string): Promise<TextReply> {
    const { clock } = this.#deps
    const made = await gateway.registerTopic(name)
    if (made.error === 'NONE') return ok
    if (made.error !== 'TOPIC_ALREADY_EXISTS') return errorOf(made, name)
    await gateway.find(name)
    for (let poll = 0; gateway.topic(name).error !== 'NONE'; poll++) {
      if (poll === registerPollsMax) return errorOf(made, name)
      await sleep(clock, registerPollMs)
    }
    return ok
  }

  #take(
    client: Gateway,
    command: Extract<TextCommand, { readonly do: 'get' | 'skip' }>,
    count: number,
  ): Promise<TextReply> {
    const { topic: name, group } = command
    if (group !== null && (group === '' || group.length > groupNameMax)) {
      return Promise.resolve({ text: 'ERR invalid group name' })
    }
    // This also refuses internal topics: reading the offsets topic would itself commit to it.
    if (newTopicNameProblem(name) !== null) return Promise.resolve(noName)
    return withTopic(client, name, async topic => {
      const groupId = group ?? textGroupId
      const refusal = client.refusal(accessRules.offsetCommit, groupId) ?? client.refusal(textRules.get, name)
      if (refusal !== null) return errorOf(refusal, name)
      const wanted = command.do === 'get' ? 'text' : 'no text'
      const taking = client.take(groupId, topic, wanted, count)
      if (taking === null) return takenReply(await this.#cursors.of(groupId, topic).take(topic, wanted), name)
      const replies = (await taking).map(taken => takenReply(taken, name))
      // The other commands had arrived before the cursor found nothing.
      while (replies.length < count && replies.at(-1) === empty) replies.push(empty)
      return { ...(replies[0] as TextReply), more: replies.slice(1) }
    })
  }
}

async function put(gateway: Gateway, name: string, payload: string): Promise<TextReply> {
  if (newTopicNameProblem(name) !== null) return noName
  const finding = gateway.authorized(accessRules.produce, name)
  const found = finding instanceof Promise ? await finding : finding
  if (found.error !== 'NONE') return errorOf(found, name)
  const partition = gateway.partitionFor(found.topic, null)
  const done = await gateway.shared.produce(found.topic, partition, [{ value: Buffer.from(payload) }])
  return done.error === 'NONE' ? ok : errorOf(done, name)
}

async function onQueue(topic: string, work: () => Promise<QueueReply>): Promise<TextReply> {
  if (newTopicNameProblem(topic) !== null) return noName
  const reply = await work()
  return 'text' in reply ? reply : errorOf(reply, topic)
}

async function withTopic(
  gateway: Gateway,
  name: string,
  work: (topic: Topic) => Promise<TextReply>,
): Promise<TextReply> {
  if (topicNameProblem(name) !== null) return noName
  const known = gateway.topic(name)
  const found = known.error === 'NONE' ? known : await gateway.find(name)
  return found.error === 'NONE' ? work(found.topic) : errorOf(found, name)
}

async function state(gateway: Gateway, topic: Topic): Promise<TextReply> {
  const found = await gateway.withContext('state', async ({ deps: { storage } }) => {
    // Without a controller the numbers are not stored, but no segment is deleted or merged either.
    await storeNumbers(storage, topic)
    const views = await gateway.views(topic.partitions.slice(0, partitionsMax))
    const partitions = views.map(view => {
      const own = topic.partitions[view.index]
      const isKnown = view !== own || gateway.marksHere(topic, own) !== null
      return { view, isKnown, numbering: numbersOf(storage, topic, view.index) }
    })
    return { error: 'NONE' as const, partitions }
  })
  if (found.error !== 'NONE') return errorOf(found, topic.name)
  return { text: JSON.stringify(stateOf(found.partitions, topic.partitions.length)) }
}

function takenReply(taken: Taken, topic: string): TextReply {
  switch (taken.is) {
    case 'text':
      return { text: `OK ${taken.text}`, settled: taken.settled }
    case 'passed':
      return { ...ok, settled: taken.settled }
    case 'nothing':
      return empty
    case 'no text':
      return { text: `ERR ${taken.why}` }
    case 'good':
      return { text: 'ERR value is text' }
    case 'refused':
      return errorOf(taken.refusal, topic)
    default:
      return unreachable(taken)
  }
}

/** Converts a refusal to an `ERR` reply, which is always sent as one line. */
function errorOf({ error, message }: Refused, topic: string): TextReply {
  if (error === 'UNKNOWN_TOPIC_OR_PARTITION') return { text: `ERR unknown topic ${topic}` }
  return { text: `ERR ${message}` }
}
