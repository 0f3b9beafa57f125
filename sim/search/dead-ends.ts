/**
 * Finds a state from which the goal cannot be reached without faults. A state is no dead end if a step without a fault
 * leads to another that is none. Only for the remaining states are the faults stopped, and a way to the goal is searched
 * depth first. The search goes through the states from the deepest on, so nearly all need a single step.
 */

export interface StateGraph {
  /** The states that steps without faults lead to. They are computed on demand, and may be new. */
  successors(state: number): Iterable<number>
  /** The state after the faults have stopped in this one. */
  withoutFaults(state: number): number
  isGoal(state: number): boolean
  /** Whether the search has reached a limit. It is asked at every step. */
  isOver(): boolean
}

/**
 * A state counts as a dead end if this many others lead to no goal. Old messages can arrive in any order, so visiting
 * all that follow a real dead end would take hours.
 */
const triedMax = 5000

export class DeadEnds {
  readonly #graph: StateGraph
  /** 1 for each state from which the goal can be reached. */
  #hasWay = new Uint8Array(0)

  constructor(graph: StateGraph) {
    this.#graph = graph
  }

  /** Returns false too if the search reaches a limit first. */
  isDeadEnd(state: number): boolean {
    for (const next of this.#graph.successors(state)) if (this.#hasWay[next] === 1) return this.#mark([state])
    const first = this.#graph.withoutFaults(state)
    const visited = new Set([first])
    const path = [state, first]
    const untried: Iterator<number>[] = []
    for (let at = first; ; ) {
      if (this.#hasWay[at] === 1 || this.#graph.isGoal(at)) return this.#mark(path)
      if (visited.size > triedMax) return true
      if (this.#graph.isOver()) return false
      untried.push(this.#graph.successors(at)[Symbol.iterator]())
      while (visited.has(at)) {
        const step = untried.at(-1)?.next()
        if (step === undefined) return true
        if (step.done !== true) at = step.value
        else {
          untried.pop()
          path.pop()
        }
      }
      visited.add(at)
      path.push(at)
    }
  }

  #mark(path: readonly number[]): false {
    const needed = Math.max(...path) + 1
    if (needed > this.#hasWay.length) this.#hasWay = new Uint8Array(this.#hasWay.buffer.transfer(2 * needed))
    for (const state of path) this.#hasWay[state] = 1
    return false
  }
}
