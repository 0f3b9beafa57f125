/**
 * What the commands of the text protocol do, over the same door as everybody who does not speak Kafka's protocol. It knows
 * nothing of sockets: a command goes in, a reply comes out, and whoever sends it says whether it went out.
 */
import { isUtf8 } from 'node:buffer'
import type { NodeId, Offset } from '../../base/ids.ts'
import { unreachable } from '../../base/invariant.ts'
import type { RaftStatus } from '../../cluster/raft-status.ts'
import { newTopicNameProblem, topicNameProblem } from '../../config/topic-names.ts'
import { textGroupId } from '../../coordinator/groups/model/internal-groups.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import type { Door } from '../gateway/gateway.ts'
import type { Refused } from '../gateway/outcomes.ts'
import type { Taken } from '../gateway/take-messages.ts'
import { helpText, type TextCommand, textRules } from './commands.ts'
import { type CursorBounds, Cursors } from './cursors.ts'
import { acknowledge, later, type QueueReply, take } from './queue-commands.ts'
import { chainOf, metricsOf, partitionsMax, stateOf } from './status-replies.ts'

export interface TextDoorParts {
  /** The cursors', which are everybody's: it is asked for nobody who may not. */
  readonly door: Door
  readonly clock: Clock
  readonly nodeId: NodeId
  readonly clusterId: string
  readonly raft: () => RaftStatus
  /** Where this door is reached, `host:port`. */
  readonly address: () => string
  readonly bounds?: Partial<CursorBounds>
}

export interface TextReply {
  readonly text: string
  /** Where replies are lines, in the place of `text`. */
  readonly line?: string
  /** To be called once with what became of the reply. */
  readonly settled?: (isSent: boolean) => void
}

/** As long as a topic's name may be. */
const groupNameMax = 249
/** How long a topic that somebody else makes may take to be there. */
const registerPollMs = 10
const registerPollsMax = 200

const noName: TextReply = { text: 'ERR invalid topic name' }
const never = new AbortController().signal
const ok: TextReply = { text: 'OK' }
const empty: TextReply = { text: 'EMPTY' }

export class TextDoor {
  readonly #parts: TextDoorParts
  readonly #cursors: Cursors
  readonly #registering = new Map<string, Promise<TextReply>>()

  constructor(parts: TextDoorParts) {
    this.#parts = parts
    this.#cursors = new Cursors(parts.door, parts.clock, parts.bounds)
  }

  /**
   * A `PUT` has its place in the topic when this returns; so those of one client may be under way side by side. Everything else
   * waits for what its client asked before. `client` is the broker as the client may use it. `signal` ends the wait of a `TAKE`.
   */
  async run(command: TextCommand, client = this.#parts.door, signal: AbortSignal = never): Promise<TextReply> {
    const bytes = 'payload' in command ? 'producer_byte_rate' : 'consumer_byte_rate'
    // A lock must not run out while its acknowledgement waits for the bytes that were taken.
    const quiet = client.quiet(command.do === 'acknowledge' ? ['request_percentage'] : ['request_percentage', bytes])
    if (quiet !== null) await quiet
    const reply = await client.timed(() => this.#run(command, client, signal))
    // The queue charges for what it delivers.
    if (command.do !== 'take') client.charge(bytes, 'payload' in command ? command.payload.length : reply.text.length)
    return reply
  }

  #run(command: TextCommand, client: Door, signal: AbortSignal): Promise<TextReply> | TextReply {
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
        return this.#take(client, command)
      case 'fetch':
        return withTopic(client, command.topic, topic => fetch(client, topic, command))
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

  /** Commits what has been sent. */
  close(): Promise<void> {
    return this.#cursors.close()
  }

  async #metrics(door: Door): Promise<TextReply> {
    const refusal = door.refusal(textRules.metrics, clusterResource)
    if (refusal !== null) return errorOf(refusal, '')
    const { clock, nodeId, clusterId, raft, address } = this.#parts
    const topics = door.topics()
    const partitions = topics.reduce((sum, topic) => sum + topic.partitions.length, 0)
    const voters = await door.voters()
    const metrics = metricsOf(raft(), {
      nodeId,
      clusterId,
      address: address(),
      topics: topics.length,
      partitions,
      nowMs: clock.nowMs(),
      voters,
      addressOf: id => door.addressOf(id, 'text'),
    })
    return { text: JSON.stringify(metrics, null, 2), line: JSON.stringify(metrics) }
  }

  async #register(door: Door, name: string): Promise<TextReply> {
    if (newTopicNameProblem(name) !== null) return noName
    if (door.topic(name).error === 'NONE') return ok
    // Others may not be allowed what one of them is.
    const key = `${name} ${door.principal()}`
    const making = this.#registering.get(key) ?? this.#makeTopic(door, name)
    this.#registering.set(key, making)
    try {
      return await making
    } finally {
      this.#registering.delete(key)
    }
  }

  async #makeTopic(door: Door, name: string): Promise<TextReply> {
    const { clock } = this.#parts
    const made = await door.registerTopic(name)
    if (made.error === 'NONE') return ok
    if (made.error !== 'TOPIC_ALREADY_EXISTS') return errorOf(made, name)
    await door.find(name)
    for (let poll = 0; door.topic(name).error !== 'NONE'; poll++) {
      if (poll === registerPollsMax) return errorOf(made, name)
      await sleep(clock, registerPollMs)
    }
    return ok
  }

  #take(client: Door, command: Extract<TextCommand, { readonly do: 'get' | 'skip' }>): Promise<TextReply> {
    const { topic: name, group } = command
    if (group !== null && (group === '' || group.length > groupNameMax)) {
      return Promise.resolve({ text: 'ERR invalid group name' })
    }
    // Reading what groups commit would be a commit, too.
    if (newTopicNameProblem(name) !== null) return Promise.resolve(noName)
    return withTopic(client, name, async topic => {
      const groupId = group ?? textGroupId
      const refusal = client.refusal(accessRules.offsetCommit, groupId) ?? client.refusal(textRules.get, name)
      if (refusal !== null) return errorOf(refusal, name)
      const wanted = command.do === 'get' ? 'text' : 'no text'
      const taken = client.take(groupId, topic, wanted) ?? this.#cursors.of(groupId, topic).take(topic, wanted)
      return takenReply(await taken, name)
    })
  }
}

async function put(door: Door, name: string, payload: string): Promise<TextReply> {
  if (newTopicNameProblem(name) !== null) return noName
  const done = await door.produce(name, null, [{ value: Buffer.from(payload) }])
  return done.error === 'NONE' ? ok : errorOf(done, name)
}

async function onQueue(topic: string, work: () => Promise<QueueReply>): Promise<TextReply> {
  if (newTopicNameProblem(topic) !== null) return noName
  const reply = await work()
  return 'text' in reply ? reply : errorOf(reply, topic)
}

async function withTopic(door: Door, name: string, work: (topic: Topic) => Promise<TextReply>): Promise<TextReply> {
  if (topicNameProblem(name) !== null) return noName
  const known = door.topic(name)
  const found = known.error === 'NONE' ? known : await door.find(name)
  return found.error === 'NONE' ? work(found.topic) : errorOf(found, name)
}

async function state(door: Door, topic: Topic): Promise<TextReply> {
  const told = await door.views(topic.partitions.slice(0, partitionsMax))
  return { text: JSON.stringify(stateOf(told, topic.partitions.length)) }
}

async function fetch(
  door: Door,
  topic: Topic,
  asked: Extract<TextCommand, { readonly do: 'fetch' }>,
): Promise<TextReply> {
  const { segment: number, offset, partition: index } = asked
  const partition = topic.partitions[index]
  if (partition === undefined) return { text: `ERR unknown partition ${index}` }
  const segment = chainOf(partition)[number - 1]
  if (segment === undefined) return { text: `ERR unknown segment ${number}` }
  const { base } = segment
  const marks = door.marksHere(topic, partition) ?? (await door.marks(topic, partition))
  if ('message' in marks) return errorOf(marks, topic.name)
  const end = () => segment.end ?? marks.highWatermark
  for (let from = Math.max(base + offset, marks.logStartOffset); from < end(); ) {
    const ask = { topic: topic.name, partition: index, from: from as Offset, bytesMax: 1, recordsMax: 1 }
    const read = await door.read(ask)
    if (read.error !== 'NONE') return errorOf(read, topic.name)
    const [record] = read.records
    if (record === undefined && read.next === from) return empty
    if (record !== undefined && record.offset < end()) return fetched(record, base)
    from = read.next
  }
  return empty
}

function fetched({ offset, value }: { readonly offset: number; readonly value: Buffer | null }, base: number) {
  if (value === null || !isUtf8(value)) return { text: 'ERR value is not text' }
  return { text: `OK ${offset + 1 - base} ${value}` }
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

/** Of one line, whatever is in it. */
function errorOf({ error, message }: Refused, topic: string): TextReply {
  if (error === 'UNKNOWN_TOPIC_OR_PARTITION') return { text: `ERR unknown topic ${topic}` }
  return { text: `ERR ${message}` }
}
