/**
 * A breadth-first exhaustive search over the global states of a model. It reports a violation with a shortest trace.
 *
 * A global state is a row of integers: the ids of each node's state, of the set of messages in flight and of the
 * environment, and the count of duplicated messages. Rows are stored exactly, not as hashes, so a search that completes
 * has visited every reachable state of the model.
 */
import { invariant } from '../../src/base/invariant.ts'
import { DeadEnds } from './dead-ends.ts'
import type { Model, Progress } from './model.ts'
import { IntList, RowSet } from './packed-maps.ts'
import { nothing, Transitions } from './transitions.ts'
import { sentenceOf, type Violation } from './violation.ts'

export interface SearchLimits {
  readonly statesMax: number
  readonly timeMs: number
  readonly now: () => number
}

export interface SearchResult {
  readonly model: string
  /**
   * `complete` means that every reachable state was visited. The other values name the limit that ended the search, or
   * a violation.
   */
  readonly end: 'complete' | 'states' | 'time' | 'violation'
  readonly violation: Violation | null
  readonly states: number
  /** The further states that were visited to show that none is a dead end. Null if that was not shown. */
  readonly progressStates: number | null
  readonly transitions: number
  readonly depth: number
  readonly elapsedMs: number
  /**
   * The counts of distinct node states, of distinct messages, and of core steps that were really executed rather than
   * cached.
   */
  readonly nodeStates: number
  readonly messages: number
  readonly steps: number
  /** The memory used by the integer tables, excluding the interned values and texts. */
  readonly tableBytes: number
  readonly sights: ReadonlyMap<string, number>
}

/** Limit on messages in flight. A model that exceeds it is considered unbounded. */
const messagesMax = 4096
/** Limit on nodes. An `Action` has space for this many node indexes. */
const nodesMax = 8

export function search<Node, Message, Event, Note, Env>(
  model: Model<Node, Message, Event, Note, Env>,
  limits: SearchLimits,
): SearchResult {
  return new Search(model).run(limits)
}

/** An action as one integer, so that a trace costs four bytes per state. */
type Action = number
const actAction = (index: number, event: number): Action => (event * nodesMax + index) * 2
const deliverAction = (index: number, message: number): Action => (message * nodesMax + index) * 2 + 1
const isDelivery = (action: Action): boolean => action % 2 === 1
const indexOf = (action: Action): number => Math.floor(action / 2) % nodesMax
/** The id of the action's event, or of the message that it delivers. */
const idOf = (action: Action): number => Math.floor(action / 2 / nodesMax)

const noAction: Action = -1

/** An invariant that is violated, either in a state or during an action that leaves it. */
interface Broken {
  readonly sentence: string
  readonly state: number
  readonly action: Action
  /** The urgent events that followed the action, up to the violation. */
  readonly urgent: readonly Action[]
}

/** One global state, unpacked from its row. */
class Frame {
  readonly row: Int32Array
  readonly net = new Int32Array(messagesMax)
  netLength = 0

  constructor(width: number) {
    this.row = new Int32Array(width)
  }
}

class Search<Node, Message, Event, Note, Env> {
  readonly #model: Model<Node, Message, Event, Note, Env>
  readonly #transitions: Transitions<Node, Message, Event, Note, Env>
  readonly #states = new RowSet()
  readonly #nets = new RowSet()
  readonly #parents = new IntList()
  readonly #actions = new IntList()
  readonly #nodeCount: number
  readonly #netAt: number
  readonly #envAt: number
  readonly #duplicatesAt: number
  readonly #keeps: boolean
  readonly #duplicatesMax: number
  readonly #forgets: boolean
  /** The state under construction, and a spare frame for its predecessor. */
  #next: Frame
  #spare: Frame
  /** The urgent events that followed the latest action. */
  readonly #urgent: Action[] = []
  #urgentAtBeginning: readonly Action[] = []
  #taken = 0
  /** The action being executed. */
  #action: Action = noAction
  /** The state that it leaves. */
  #loaded = -1
  #checking = false

  constructor(model: Model<Node, Message, Event, Note, Env>) {
    invariant(model.nodes.length <= nodesMax, `a model has at most ${nodesMax} nodes`)
    this.#model = model
    this.#transitions = new Transitions(model)
    this.#nodeCount = model.nodes.length
    this.#netAt = this.#nodeCount
    this.#envAt = this.#nodeCount + 1
    this.#duplicatesAt = this.#nodeCount + 2
    this.#keeps = model.network === 'keep'
    this.#duplicatesMax = model.network === 'keep' ? 0 : model.network.duplicatesMax
    this.#forgets = model.isSpent !== undefined
    this.#next = new Frame(this.#nodeCount + 3)
    this.#spare = new Frame(this.#nodeCount + 3)
  }

  run({ statesMax, timeMs, now }: SearchLimits): SearchResult {
    const startedMs = now()
    let end: SearchResult['end'] = 'complete'
    let depth = 0
    let levelEnd = 1
    let broken = this.#attempt(() => this.#begin())
    const frame = new Frame(this.#next.row.length)
    for (let head = 0; head < this.#states.count && broken === null; head++) {
      if (head === levelEnd) {
        depth += 1
        levelEnd = this.#states.count
      }
      if (this.#states.count > statesMax) end = 'states'
      if ((head & 0x3ff) === 0 && now() - startedMs > timeMs) end = 'time'
      if (end !== 'complete') break
      broken = this.#attempt(() => this.#expand(head, frame))
    }
    const states = this.#states.count
    const { progress } = this.#model
    if (progress !== undefined && end === 'complete') {
      const isOver = () => {
        if (this.#states.count > statesMax) end = 'states'
        if (now() - startedMs > timeMs) end = 'time'
        return end !== 'complete'
      }
      const deadEnds = this.#deadEnds(progress, frame, isOver)
      for (let state = states - 1; state >= 0 && broken === null && end === 'complete'; state--) {
        let isDeadEnd = false
        broken = this.#attempt(() => {
          isDeadEnd = deadEnds.isDeadEnd(state)
        })
        if (isDeadEnd) broken = { sentence: progress.sentence, state, action: noAction, urgent: [] }
      }
    }
    const hasProgress = progress !== undefined && end === 'complete' && broken === null
    return {
      model: this.#model.name,
      end: broken === null ? end : 'violation',
      violation: broken === null ? null : this.#violationOf(broken),
      states,
      progressStates: hasProgress ? this.#states.count - states : null,
      transitions: this.#taken,
      depth,
      elapsedMs: now() - startedMs,
      nodeStates: this.#transitions.nodes.count,
      messages: this.#transitions.messages.count,
      steps: this.#transitions.steps,
      tableBytes: this.#tableBytes(),
      sights: this.#transitions.sights,
    }
  }

  /**
   * Runs `work` and turns any exception into a violation, whether it comes from the core or from the model's checks.
   */
  #attempt(work: () => void): Broken | null {
    const before = this.#states.count
    this.#take(noAction)
    try {
      work()
      return null
    } catch (error) {
      const sentence = sentenceOf(error)
      // If the check of a new state failed, that state is the last one stored, and its trace is complete.
      const last = this.#states.count - 1
      const isNew = last >= before && this.#checking
      if (isNew) return { sentence, state: last, action: noAction, urgent: [] }
      return { sentence, state: this.#loaded, action: this.#action, urgent: [...this.#urgent] }
    }
  }

  #tableBytes(): number {
    const rows = [this.#states, this.#nets, this.#parents, this.#actions]
    return rows.reduce((sum, table) => sum + table.bytes, this.#transitions.bytesOfMaps)
  }

  #begin(): void {
    const transitions = this.#transitions
    const { row, net } = this.#next
    for (const [index, node] of this.#model.nodes.entries()) row[index] = transitions.internNode(node)
    row[this.#envAt] = transitions.envs.intern(this.#model.env)
    const messages = (this.#model.messages ?? [])
      .map(message => transitions.internMessage(message))
      .sort((a, b) => a - b)
    for (const [at, message] of messages.entries()) net[at] = message
    row[this.#netAt] = this.#nets.intern(net, messages.length)
    this.#settle()
    this.#urgentAtBeginning = [...this.#urgent]
    this.#reach(-1)
  }

  #load(state: number, frame: Frame): void {
    this.#loaded = state
    this.#states.read(state, frame.row)
    frame.netLength = this.#nets.read(frame.row[this.#netAt]!, frame.net)
  }

  #expand(state: number, frame: Frame): void {
    this.#load(state, frame)
    for (let index = 0; index < this.#nodeCount; index++) this.#expandNode(state, frame, index)
    for (let at = 0; at < frame.netLength; at++) {
      // Equal messages are adjacent, and delivering one of them is enough.
      if (at > 0 && frame.net[at] === frame.net[at - 1]) continue
      this.#expandMessage(state, frame, at)
    }
  }

  #deadEnds(progress: Progress<Node, Event, Env>, frame: Frame, isOver: () => boolean): DeadEnds {
    const { events, nodes, envs } = this.#transitions
    const stop = events.intern(progress.stopFaults)
    return new DeadEnds({
      isOver,
      successors: state => this.#reliableSuccessors(state, frame, progress),
      withoutFaults: state => this.#after(state, frame, actAction(0, stop), -1),
      isGoal: state => {
        this.#load(state, frame)
        const all = Array.from(frame.row.subarray(0, this.#nodeCount), id => nodes.values[id]!)
        return progress.isGoal(all, envs.values[frame.row[this.#envAt]!]!)
      },
    })
  }

  /** The caller may use `frame` between two states. */
  *#reliableSuccessors(state: number, frame: Frame, progress: Progress<Node, Event, Env>): Generator<number> {
    const transitions = this.#transitions
    this.#load(state, frame)
    const row = frame.row.slice()
    for (const [at, message] of frame.net.slice(0, frame.netLength).entries()) {
      const next = this.#after(state, frame, deliverAction(transitions.receivers[message]!, message), at)
      if (next !== state) yield next
    }
    for (let index = 0; index < this.#nodeCount; index++) {
      for (const event of transitions.eventsAt(row[index]!, row[this.#envAt]!, index)) {
        if (!progress.isReliable(transitions.events.values[event]!)) continue
        const next = this.#after(state, frame, actAction(index, event), -1)
        if (next !== state) yield next
      }
    }
  }

  /** The state that one action leads to. `at` is the place of a delivered message among those in flight. */
  #after(state: number, frame: Frame, action: Action, at: number): number {
    if (this.#loaded !== state) this.#load(state, frame)
    this.#take(action)
    const id = idOf(action)
    const index = indexOf(action)
    const node = frame.row[index]!
    const outcome = isDelivery(action) ? this.#transitions.receive(node, id) : this.#transitions.act(node, id)
    return outcome === nothing ? state : this.#follow(state, frame, index, outcome, this.#keeps ? -1 : at, 0)
  }

  #take(action: Action): void {
    this.#action = action
    this.#urgent.length = 0
  }

  #expandNode(state: number, frame: Frame, index: number): void {
    const node = frame.row[index]!
    for (const event of this.#transitions.eventsAt(node, frame.row[this.#envAt]!, index)) {
      this.#take(actAction(index, event))
      const outcome = this.#transitions.act(node, event)
      if (outcome !== nothing) this.#follow(state, frame, index, outcome, -1, 0)
    }
  }

  #expandMessage(state: number, frame: Frame, at: number): void {
    const message = frame.net[at]!
    const index = this.#transitions.receivers[message]!
    this.#take(deliverAction(index, message))
    const outcome = this.#transitions.receive(frame.row[index]!, message)
    if (outcome === nothing) return
    this.#follow(state, frame, index, outcome, this.#keeps ? -1 : at, 0)
    if (frame.row[this.#duplicatesAt]! < this.#duplicatesMax) this.#follow(state, frame, index, outcome, -1, 1)
  }

  #follow(state: number, frame: Frame, index: number, outcome: number, withoutAt: number, duplicates: number): number {
    this.#taken += 1
    this.#compose(frame, index, outcome, withoutAt, duplicates)
    this.#settle()
    return this.#reach(state)
  }

  /** Applies an outcome to `frame`, and writes the resulting state into `#next`. */
  #compose(frame: Frame, index: number, outcome: number, withoutAt: number, duplicates: number): void {
    const { node, sends, notes } = this.#transitions.outcomes[outcome]!
    const { row } = this.#next
    row.set(frame.row)
    row[index] = node
    row[this.#duplicatesAt] = row[this.#duplicatesAt]! + duplicates
    if (notes !== -1) row[this.#envAt] = this.#transitions.observe(frame.row[this.#envAt]!, notes)
    if (sends.length > 0 || withoutAt >= 0 || (this.#forgets && node !== frame.row[index])) {
      this.#mergeNet(frame, index, sends, withoutAt)
    }
  }

  /**
   * Executes the urgent events of `#next` until none is left. An urgent event stands for all orders in which it could
   * occur, so the intermediate states are checked but not stored.
   */
  #settle(): void {
    this.#urgent.length = 0
    while (this.#model.isUrgent !== undefined && this.#takeUrgent()) this.#taken += 1
  }

  #takeUrgent(): boolean {
    const { row } = this.#next
    const env = row[this.#envAt]!
    for (let index = 0; index < this.#nodeCount; index++) {
      const event = this.#transitions.urgentAt(row[index]!, env, index)
      if (event < 0) continue
      this.#transitions.check(row, this.#nodeCount, env)
      this.#urgent.push(actAction(index, event))
      const outcome = this.#transitions.act(row[index]!, event)
      if (outcome === nothing) {
        this.#urgent.pop()
        continue
      }
      const before = this.#next
      before.netLength = this.#nets.read(row[this.#netAt]!, before.net)
      this.#next = this.#spare
      this.#spare = before
      this.#compose(before, index, outcome, -1, 0)
      return true
    }
    return false
  }

  /**
   * Computes the sorted messages in flight after a step: the previous ones, minus the delivered one, plus the sent
   * ones, without spent ones.
   */
  #mergeNet(frame: Frame, index: number, sends: readonly number[], withoutAt: number): void {
    const { net, row } = this.#next
    let length = 0
    let sent = 0
    const put = (message: number, isNew: boolean) => {
      if (this.#keeps && length > 0 && net[length - 1] === message) return
      if (this.#forgets) {
        const receiver = this.#transitions.receivers[message]!
        if ((isNew || receiver === index) && this.#transitions.isSpent(row[receiver]!, message)) return
      }
      net[length++] = message
    }
    for (let at = 0; at < frame.netLength; at++) {
      const message = frame.net[at]!
      while (sent < sends.length && sends[sent]! < message) put(sends[sent++]!, true)
      if (at !== withoutAt) put(message, false)
    }
    while (sent < sends.length) put(sends[sent++]!, true)
    invariant(length < messagesMax, 'a model bounds the messages in flight')
    row[this.#netAt] = this.#nets.intern(net, length)
  }

  /** Stores and checks the state in `#next`, unless it was visited before. Returns its id. */
  #reach(parent: number): number {
    const { row } = this.#next
    const before = this.#states.count
    const state = this.#states.intern(row, row.length)
    if (state !== before) return state
    this.#parents.push(parent)
    this.#actions.push(this.#action)
    this.#checking = true
    this.#transitions.check(row, this.#nodeCount, row[this.#envAt]!)
    this.#checking = false
    return state
  }

  #violationOf({ sentence, state, action, urgent }: Broken): Violation {
    const steps: (readonly Action[])[] = action === noAction ? [urgent] : [[action, ...urgent]]
    for (let at = state; at > 0; at = this.#parents.at(at)) steps.push(this.#stepInto(at))
    steps.push(this.#urgentAtBeginning)
    const trace = steps
      .reverse()
      .flat()
      .map(each => this.#print(each))
    return { sentence, trace, state: state < 0 ? [] : this.#printState(state) }
  }

  /** The action that led to a state, and the urgent events that followed it. */
  #stepInto(state: number): readonly Action[] {
    const action = this.#actions.at(state)
    const frame = new Frame(this.#next.row.length)
    this.#load(this.#parents.at(state), frame)
    const id = idOf(action)
    const index = indexOf(action)
    const node = frame.row[index]!
    const outcome = isDelivery(action) ? this.#transitions.receive(node, id) : this.#transitions.act(node, id)
    this.#compose(frame, index, outcome, isDelivery(action) && !this.#keeps ? frame.net.indexOf(id) : -1, 0)
    this.#settle()
    return [action, ...this.#urgent]
  }

  #print(action: Action): string {
    const id = idOf(action)
    return isDelivery(action)
      ? `deliver ${this.#model.printMessage(this.#transitions.messages.values[id]!)}`
      : this.#model.printEvent(this.#transitions.events.values[id]!, indexOf(action))
  }

  #printState(state: number): readonly string[] {
    const frame = new Frame(this.#next.row.length)
    this.#load(state, frame)
    const nodes = Array.from(frame.row.subarray(0, this.#nodeCount), id => this.#transitions.nodes.values[id]!)
    const messages = Array.from(frame.net.subarray(0, frame.netLength), id => this.#transitions.messages.values[id]!)
    return [
      ...nodes.map(node => this.#model.printNode(node)),
      ...messages.map(message => `in flight: ${this.#model.printMessage(message)}`),
    ]
  }
}
