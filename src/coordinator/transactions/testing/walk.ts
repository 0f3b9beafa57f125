/**
 * A random walk of one transactional id: producers of both versions of the protocol that take it from each other, partitions that keep
 * records and markers, writes that are refused and found all the same, markers that come twice or late, coordinators that die. An oracle
 * looks at the partitions: what belongs together is committed or aborted together, as its producer was told.
 */
import assert from 'node:assert/strict'
import type { Prng } from '../../../base/prng.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { TransactionResult } from '../events.ts'
import type { EndResult, InitResult, ProducerIdentity, TopicPartition } from '../requests.ts'
import { epochMax } from '../state.ts'
import { type Mark, World } from './world.ts'

/** What a producer did between two ends. */
interface Unit {
  readonly name: string
  outcome: 'commit' | 'abort' | 'unknown'
  readonly records: { readonly place: string; fate: 'open' | 'commit' | 'abort' }[]
}

interface Producer {
  readonly version: 1 | 2
  identity: ProducerIdentity | null
  unit: Unit
  readonly added: Set<number>
  /** Asked again until the answer says more than to come again. */
  asking: { readonly send: () => void; readonly onAnswer: (answer: TransactionResult) => void; request: number } | null
}

interface StrayMark extends Mark {
  readonly coordinatorEpoch: number
}

/** What a partition knows of a producer id. */
interface Known {
  epoch: number
  coordinatorEpoch: number
  open: { readonly unit: Unit; readonly epoch: number }[]
}

const comeAgain: ReadonlySet<KafkaErrorName> = new Set([
  'CONCURRENT_TRANSACTIONS',
  'COORDINATOR_NOT_AVAILABLE',
  'NOT_COORDINATOR',
])
const places: readonly TopicPartition[] = [0, 1, 2].map(partition => ({ topic: 't', partition }))

export class Walk {
  readonly #world = new World()
  readonly #random: Prng
  readonly #partitions = places.map(() => new Map<number, Known>())
  readonly #units: Unit[] = []
  /** Requests of the second version, which may come once more at any time. */
  readonly #sent: (() => void)[] = []
  #producers: Producer[] = []
  /** Sent by coordinators that are dead. */
  #stray: StrayMark[] = []
  #incarnation = 1
  readonly history: string[] = []

  constructor(random: Prng) {
    this.#random = random
    this.#producers = [this.#newProducer()]
  }

  run(steps: number): void {
    for (let i = 0; i < steps; i++) {
      this.#step()
      this.#hear()
      this.history.push(...this.#world.lines.splice(0))
      this.#check()
    }
    this.#rest()
    this.#check()
    assert.deepEqual([...this.#world.waiting], [], 'every request is answered')
    for (const { name, records } of this.#units) {
      assert.ok(
        records.every(({ fate }) => fate !== 'open'),
        `${name} has an end everywhere`,
      )
    }
  }

  #step(): void {
    const roll = this.#random.between(0, 100)
    if (roll < 25 && this.#world.writing !== undefined) this.#write()
    else if (roll < 45 && this.#world.marks.length > 0) this.#mark(this.#random.pick(this.#world.marks))
    else if (roll < 80) this.#produce(this.#random.chance(0.9) ? 0 : this.#producers.length - 1)
    else if (roll < 84) this.#die()
    else if (roll < 88) this.#late()
    else if (roll < 92) this.#random.pick([...this.#sent, () => {}])()
    else if (roll < 93) this.#replace()
    else if (roll < 95) this.#exhaust()
    else this.#world.pass(this.#random.pick([10, 1_000, 5_000]))
  }

  #write(): void {
    const roll = this.#random.between(0, 10)
    if (roll < 8) this.#world.written('NONE')
    else this.#world.written('NOT_ENOUGH_REPLICAS', roll === 8)
  }

  /** The partition has it; the coordinator may not hear of that, and sends it again. */
  #mark(mark: Mark): void {
    this.#takeMarker({ ...mark, coordinatorEpoch: this.#incarnation })
    if (this.#random.chance(0.8)) this.#world.marked(mark)
  }

  #late(): void {
    const mark = this.#stray.pop()
    if (mark !== undefined) this.#takeMarker(mark)
  }

  #die(): void {
    this.#stray.push(...this.#world.marks.map(mark => ({ ...mark, coordinatorEpoch: this.#incarnation })))
    this.#incarnation++
    this.history.push(`reload as ${this.#incarnation}`)
    this.#world.reload(false)
    for (const { asking } of this.#producers) if (asking !== null) asking.request = -1
  }

  /** As if there had been many transactions. */
  #exhaust(): void {
    const { stored, transaction } = this.#world
    const isAtRest = transaction.writing === null && stored !== null && stored.state === 'Empty'
    if (!isAtRest || this.#producers.some(({ identity }) => identity?.producerId === stored.producerId)) return
    this.#world.stored = { ...stored, producerEpoch: epochMax - 1 }
    this.#die()
  }

  /** A new producer comes; the one before does not know that, and goes on for a while. */
  #replace(): void {
    this.#producers = [this.#newProducer(), this.#producers[0] as Producer]
  }

  #newProducer(): Producer {
    const version = this.#random.pick([1, 2] as const)
    return { version, identity: null, unit: this.#newUnit(), added: new Set(), asking: null }
  }

  #newUnit(): Unit {
    const unit: Unit = { name: `unit ${this.#units.length}`, outcome: 'unknown', records: [] }
    this.#units.push(unit)
    return unit
  }

  #produce(which: number): void {
    const producer = this.#producers[which] as Producer
    const { identity, asking, added, unit } = producer
    if (asking !== null) {
      if (asking.request === -1) this.#ask(producer, asking.send, asking.onAnswer)
      return
    }
    if (identity === null) {
      if (which === 0) this.#init(producer, null)
      return
    }
    const roll = this.#random.between(0, 10)
    const index = this.#random.between(0, places.length)
    if (roll < 4 && added.has(index)) this.#append(producer, identity, index)
    else if (roll < 7) this.#add(producer, identity, index)
    else if (roll < 9 && added.size > 0) this.#end(producer, identity, this.#random.chance(0.6))
    else if (roll === 9 && unit.records.length === 0 && added.size === 0) this.#init(producer, identity)
  }

  #init(producer: Producer, present: ProducerIdentity | null): void {
    this.#ask(
      producer,
      () => this.#world.init(present, 60_000),
      answer => {
        const { error, ...identity } = answer as InitResult
        producer.identity = error === 'NONE' ? identity : null
        this.#begin(producer)
      },
    )
  }

  #add(producer: Producer, identity: ProducerIdentity, index: number): void {
    const version = producer.version === 2 ? 2 : 0
    this.#ask(
      producer,
      () => this.#world.add(identity, [places[index] as TopicPartition], false, version),
      answer => {
        const [error] = 'errors' in answer ? answer.errors : []
        if (error === 'NONE') producer.added.add(index)
        else this.#giveUp(producer)
      },
    )
  }

  #end(producer: Producer, identity: ProducerIdentity, isCommit: boolean): void {
    const { unit } = producer
    this.#ask(
      producer,
      () => this.#world.end(identity, isCommit, producer.version === 2),
      answer => {
        const { error, ...next } = answer as EndResult
        if (error !== 'NONE') {
          this.#giveUp(producer)
          return
        }
        unit.outcome = isCommit ? 'commit' : 'abort'
        if (producer.version === 2) producer.identity = next
        this.#begin(producer)
      },
    )
  }

  #begin(producer: Producer): void {
    producer.added.clear()
    producer.unit = this.#newUnit()
  }

  /** It was fenced, or does not know how its transaction ended. */
  #giveUp(producer: Producer): void {
    producer.identity = null
    this.#begin(producer)
  }

  #ask(producer: Producer, send: () => void, onAnswer: (answer: TransactionResult) => void): void {
    producer.asking = { send, onAnswer, request: this.#world.requests + 1 }
    this.history.push(`producer ${this.#producers.indexOf(producer)} asks`)
    send()
    if (producer.version === 2) this.#sent.push(send)
  }

  #hear(): void {
    for (const producer of this.#producers) {
      const { asking } = producer
      const answer = asking === null ? undefined : this.#world.answers.get(asking.request)
      if (asking === null || answer === undefined) continue
      const error = 'errors' in answer ? answer.errors[0] : answer.error
      if (comeAgain.has(error as KafkaErrorName)) {
        asking.request = -1
        continue
      }
      producer.asking = null
      asking.onAnswer(answer)
    }
  }

  /** As a partition does it: the first record of a transaction is verified, old epochs are refused. */
  #append(producer: Producer, { producerId, producerEpoch }: ProducerIdentity, index: number): void {
    const known = this.#knownIn(index, producerId)
    if (producerEpoch < known.epoch) {
      this.#giveUp(producer)
      return
    }
    const { unit } = producer
    if (!known.open.some(({ epoch }) => epoch === producerEpoch)) {
      const { stored } = this.#world.transaction
      const isOurs = stored?.producerId === producerId && stored.producerEpoch === producerEpoch
      if (!isOurs || stored.state !== 'Ongoing' || stored.partitions.get('t')?.has(index) !== true) return
    }
    known.epoch = producerEpoch
    if (!known.open.some(each => each.unit === unit)) known.open.push({ unit, epoch: producerEpoch })
    unit.records.push({ place: String(index), fate: 'open' })
    this.history.push(`${unit.name} writes to ${index} as ${producerId}/${producerEpoch}`)
  }

  #takeMarker({ decision, place, coordinatorEpoch }: StrayMark): void {
    const known = this.#knownIn(place.partition, decision.producerId)
    const { producerEpoch, isCommit, transactionVersion } = decision
    if (coordinatorEpoch < known.coordinatorEpoch || producerEpoch < known.epoch) return
    if (transactionVersion === 2 && known.open.some(({ epoch }) => epoch >= producerEpoch)) return
    known.epoch = producerEpoch
    known.coordinatorEpoch = coordinatorEpoch
    for (const { unit } of known.open.splice(0)) {
      for (const record of unit.records) {
        if (record.place === String(place.partition) && record.fate === 'open')
          record.fate = isCommit ? 'commit' : 'abort'
      }
    }
    this.history.push(`${place.partition} has ${decision.producerId}/${producerEpoch} ${isCommit ? 'commit' : 'abort'}`)
  }

  #knownIn(index: number, producerId: number): Known {
    const partition = this.#partitions[index] as Map<number, Known>
    const known = partition.get(producerId) ?? { epoch: -1, coordinatorEpoch: -1, open: [] }
    partition.set(producerId, known)
    return known
  }

  /** Nobody produces any more, and nothing fails. */
  #rest(): void {
    for (let round = 0; round < 4; round++) {
      while (this.#world.writing !== undefined || this.#world.marks.length > 0) {
        if (this.#world.writing !== undefined) this.#world.written('NONE')
        const [mark] = this.#world.marks
        if (mark === undefined) continue
        this.#takeMarker({ ...mark, coordinatorEpoch: this.#incarnation })
        this.#world.marked(mark)
      }
      this.#hear()
      this.#world.pass(60_000)
    }
    this.history.push(...this.#world.lines)
  }

  #check(): void {
    for (const { name, outcome, records } of this.#units) {
      const fates = new Set(records.map(({ fate }) => fate))
      assert.ok(!(fates.has('commit') && fates.has('abort')), `${name} is not torn`)
      if (outcome === 'commit') assert.ok(!fates.has('abort'), `${name} was committed`)
      if (outcome === 'abort') assert.ok(!fates.has('commit'), `${name} was aborted`)
    }
  }
}
