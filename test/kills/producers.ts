/**
 * Load from real clients, each as its users run it, with retries so patient that no kill makes them give up: kcat, kafkajs and
 * @platformatic/kafka, plain and idempotent. What they are told goes into the history.
 */
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { Producer as PlatformaticProducer, ProduceAcks, stringSerializers } from '@platformatic/kafka'
import { Partitioners } from 'kafkajs'
import type { Prng } from '../../src/base/prng.ts'
import { spawnKcat } from '../support/kcat.ts'
import { within } from '../support/waiting.ts'
import { type History, type Place, type Sent, valueFor } from './history.ts'
import { kafkajsClient } from './kafkajs-client.ts'

export interface Load {
  readonly name: string
  readonly isIdempotent: boolean
  /**
   * Sends until `stop` is called; resolves when all that was sent has its answer. `address`: of all brokers, with commas. `rests`: so
   * many times longer than usual between two sends.
   */
  run(address: string, history: History, prng: Prng, rests?: number): Run
}

export interface Run {
  stop(): void
  readonly ended: Promise<void>
  /** The client's latest error messages, if it prints any. */
  complaints?(): string
}

const drainMsMax = 60_000
/** About half a minute of them. */
const kafkajsRetries = 100
const recordsPerSendMax = 12
/** Sends of one producer underway at a time, where their order does not matter. */
const concurrentSends = 3
/** So many records a second at most from each kcat. */
const kcatRecordsPerTick = 10
const kcatTickMs = 20

/**
 * kcat sends to one partition and tells an offset for each record, not for which. An idempotent one keeps the order in which it
 * was given them; a plain one may let others pass a batch that it has to send again, also with one request at a time.
 */
export function kcatLoad(name: string, place: Place, isIdempotent: boolean): Load {
  return {
    name,
    isIdempotent,
    run(address, history, _prng, rests = 1) {
      const order = isIdempotent ? ['enable.idempotence=true'] : ['max.in.flight=1']
      const settings = [
        ...order,
        'topic.produce.offset.report=true',
        'message.timeout.ms=300000',
        'reconnect.backoff.max.ms=300',
      ]
      const flags = settings.flatMap(setting => ['-X', setting])
      const child = spawnKcat(address, ['-P', '-t', place.topic, '-p', String(place.partition), '-E', '-vvv', ...flags])
      const waiting: Sent[] = []
      let unanswered = 0
      const complaints: string[] = []
      child.stdin.on('error', () => undefined)
      child.stdout.resume()
      createInterface({ input: child.stderr }).on('line', line => {
        const offset = /Message delivered to partition \d+ \(offset (-?\d+)\)/.exec(line)?.[1]
        if (offset === undefined) complaints.push(line)
        else if (isIdempotent) history.acknowledge(waiting.shift() as Sent, Number(offset) < 0 ? null : Number(offset))
        else {
          history.tell(name, place, Number(offset))
          unanswered--
        }
      })
      let stopped = false
      const feed = async () => {
        while (!stopped) {
          for (let i = 0; i < kcatRecordsPerTick; i++) {
            const sent = history.send(name, place)
            waiting.push(sent)
            unanswered++
            if (!child.stdin.write(`${valueFor(sent)}\n`)) await once(child.stdin, 'drain')
          }
          await sleep(kcatTickMs * rests)
        }
        child.stdin.end()
      }
      const closed = new Promise<number | null>(resolve => child.on('close', resolve))
      const end = async () => {
        // After a fatal error kcat exits, which must not pass for a client that is slow.
        await Promise.race([feed().catch(() => closed), closed])
        const code = await within(drainMsMax, () => `the end of ${name} (${tail(complaints)})`, closed)
        const left = isIdempotent ? waiting.length : unanswered
        if (code !== 0 || left > 0 || !stopped) {
          throw new Error(`${name} ended with ${code}, ${left} records unanswered (${tail(complaints)})`)
        }
        // All were delivered; where is known of the idempotent ones only.
        for (const sent of waiting.splice(0)) history.acknowledge(sent, null)
      }
      const stop = () => {
        stopped = true
      }
      return { stop, ended: end(), complaints: () => `${name}: ${tail(complaints)}` }
    },
  }
}

export function kafkajsLoad(name: string, places: readonly Place[], isIdempotent: boolean): Load {
  return {
    name,
    isIdempotent,
    run(address, history, prng, rests = 1) {
      const kafka = kafkajsClient(address, name, kafkajsRetries)
      const newProducer = () =>
        kafka.producer({
          createPartitioner: Partitioners.DefaultPartitioner,
          ...(isIdempotent ? { idempotent: true, maxInFlightRequests: 1 } : {}),
        })
      let producer = newProducer()
      // A kill while an idempotent one asks for its id ends kafkajs's own patience. And a producer whose first
      // ApiVersions request went to a hung broker fails with "Broker not connected" for as long as that socket is open.
      const connect = async () => {
        for (let attempt = 1; ; attempt++) {
          const tried = producer
          try {
            return await tried.connect()
          } catch (error) {
            if (attempt === kafkajsRetries) throw error
            if (tried === producer) producer = newProducer()
            await tried.disconnect()
            await sleep(100)
          }
        }
      }
      const send = async (records: readonly Sent[]) => {
        const { topic, partition } = records[0] as Sent
        const messages = records.map(sent => ({ value: valueFor(sent), partition, key: String(sent.number) }))
        const used = producer
        const [answer] = await used.send({ topic, acks: -1, messages }).catch(() => [])
        if (answer !== undefined) return Number(answer.baseOffset ?? -1)
        // It may have taken one node for another, which only a new one gets out of (`handlers/produce.ts`).
        if (used === producer) {
          producer = newProducer()
          await connect()
          await used.disconnect()
        }
        return null
      }
      return sending(
        { name, places, isIdempotent, history, prng, rests },
        {
          connect,
          send,
          close: () => producer.disconnect(),
        },
      )
    },
  }
}

export function platformaticLoad(name: string, places: readonly Place[], isIdempotent: boolean): Load {
  return {
    name,
    isIdempotent,
    run(address, history, prng, rests = 1) {
      const producer = new PlatformaticProducer({
        clientId: name,
        bootstrapBrokers: address.split(','),
        serializers: stringSerializers,
        idempotent: isIdempotent,
        retries: 100_000,
        retryDelay: 100,
        connectTimeout: 2_000,
        timeout: 10_000,
      })
      const send = async (records: readonly Sent[]) => {
        const messages = records.map(sent => ({
          topic: sent.topic,
          partition: sent.partition,
          key: String(sent.number),
          value: valueFor(sent),
          headers: { from: name },
        }))
        const { offsets } = await producer.send({ messages, acks: ProduceAcks.ALL })
        return Number(offsets?.[0]?.offset ?? -1)
      }
      return sending(
        { name, places, isIdempotent, history, prng, rests },
        {
          connect: async () => undefined,
          send,
          close: () => producer.close(),
        },
      )
    },
  }
}

interface Client {
  connect(): Promise<void>
  /** The base offset, -1 for one that is not told; null where they were not acknowledged. */
  send(records: readonly Sent[]): Promise<number | null>
  close(): Promise<void>
}

interface Sending {
  readonly name: string
  readonly places: readonly Place[]
  readonly isIdempotent: boolean
  readonly history: History
  readonly prng: Prng
  readonly rests: number
}

/** Sends to one partition after the other; an idempotent producer waits for each answer, which keeps its order. */
function sending(
  { name, places, isIdempotent, history, prng, rests }: Sending,
  client: Client,
): ReturnType<Load['run']> {
  let stopped = false
  const sendOn = async () => {
    while (!stopped) {
      const place = prng.pick(places)
      const records = Array.from({ length: prng.between(1, recordsPerSendMax + 1) }, () => history.send(name, place))
      const baseOffset = await client.send(records)
      if (baseOffset === null) {
        for (const sent of records) history.giveUp(sent)
        continue
      }
      for (const [i, sent] of records.entries()) history.acknowledge(sent, baseOffset < 0 ? null : baseOffset + i)
      if (prng.chance(0.5)) await sleep(prng.between(0, 20) * rests)
    }
  }
  const run = async () => {
    await client.connect()
    await Promise.all(Array.from({ length: isIdempotent ? 1 : concurrentSends }, sendOn))
    await client.close()
  }
  const stop = () => {
    stopped = true
  }
  const ended = run().catch(error => {
    throw new Error(`${name} gave up`, { cause: error })
  })
  return { stop, ended }
}

const tail = (lines: readonly string[]) => lines.slice(-5).join(' / ')
