/**
 * The interface of a model for the search: a few deterministic nodes, the messages in flight between them, and an
 * environment. The environment holds budgets (how many crashes are left) and the history that invariants need (what has
 * been committed).
 *
 * Every function here must be pure: its result may depend only on its arguments. The engine runs each once per distinct
 * argument and reuses the result in every global state, which is what makes a search fast. Values must be plain data
 * (sim/search/plain-data.ts). To report a violation, throw with `invariant(…, 'sentence')`.
 */

export interface Model<Node, Message, Event, Note, Env> {
  readonly name: string
  /** `title` says what is searched, and `limits` what is bounded or omitted. Both are printed with the result. */
  readonly title: string
  readonly limits: readonly string[]

  readonly nodes: readonly Node[]
  readonly env: Env
  /** The messages in flight in the initial state. */
  readonly messages?: readonly Message[]

  /**
   * With `keep`, a message stays in flight forever, so it may be delivered late, out of order, any number of times, or
   * never. With `consume`, a delivery removes the message. It may still be late, out of order or missing, and up to
   * `duplicatesMax` deliveries in a run leave the message in flight. Loss needs no action in either mode: it is a
   * delivery that never happens.
   */
  readonly network: 'keep' | { readonly consume: true; readonly duplicatesMax: number }

  /** The index of the message's receiver, or null if the message is never delivered. */
  receiverOf(message: Message): number | null

  /**
   * The events that may occur at a node without a message: a write completes, a timeout fires, it crashes or restarts,
   * or a client proposes.
   */
  eventsAt(node: Node, env: Env, index: number): readonly Event[]

  /**
   * True for an event that runs before anything else wherever it is enabled. The search then explores fewer orders. Use
   * it only if the other orders are equivalent, or if the model declares them out of scope.
   */
  isUrgent?(event: Event): boolean

  /**
   * Applies one event to one node. `node` is a copy that may be modified and returned. Returns null if the event is not
   * enabled.
   */
  act(node: Node, event: Event): Step<Node, Message, Note> | null

  /**
   * Delivers one message. `node` is a copy that may be modified and returned. Returns null if the node is down or
   * ignores the message.
   */
  receive(node: Node, message: Message): Step<Node, Message, Note> | null

  /**
   * Returns the environment after a step that produced `notes`. Throws if the notes violate an invariant. `env` is a
   * copy.
   */
  observe(env: Env, notes: readonly Note[]): Env

  /**
   * True if the message can never again change its receiver or make it send, in this state or any later one, even
   * across crashes. The engine drops such a message after verifying that it has no effect in this state. Omit this
   * method when in doubt.
   */
  isSpent?(node: Node, message: Message): boolean

  /**
   * Names of properties, at any depth of a node or environment, that no step modifies in place. They are shared instead
   * of copied.
   */
  readonly shared?: ReadonlySet<string>

  /**
   * The weight of an event in a random walk, where a delivery has weight 1. Defaults to 1. An exhaustive search ignores
   * it.
   */
  likelihood?(event: Event): number

  /**
   * Returns the part of a node's state that determines equality; by default the whole state. Dropped fields must not
   * influence any behavior.
   */
  project?(node: Node): unknown

  /** Invariants of each node in each environment, of each pair of nodes, and of all nodes together. */
  checkNode?(node: Node, env: Env): void
  checkPair?(one: Node, other: Node): void
  checkAll?(nodes: readonly Node[], env: Env): void

  /** If set, a complete search also shows that no state is a dead end. */
  readonly progress?: Progress<Node, Event, Env> | undefined

  /**
   * Names notable properties of a node's state (a leader, a truncated log). They are counted, so that the result shows
   * the search's coverage.
   */
  sights?(node: Node): readonly string[]

  /** Each returns a one-line description for traces. */
  printNode(node: Node): string
  printMessage(message: Message): string
  printEvent(event: Event, index: number): string
}

/** What must stay possible in every state, once faults stop. */
export interface Progress<Node, Event, Env> {
  readonly sentence: string
  /** An event of the first node that ends the faults. The states after it must be finite in number. */
  readonly stopFaults: Event
  /** Whether a way to the goal may use this event. False for faults, and for all else that need never happen. */
  isReliable(event: Event): boolean
  isGoal(nodes: readonly Node[], env: Env): boolean
}

export interface Step<Node, Message, Note> {
  readonly node: Node
  readonly sends?: readonly Message[]
  /** What this step reports to the environment. */
  readonly notes?: readonly Note[]
}
