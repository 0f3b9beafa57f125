/**
 * Assigns the tasks of a streams group. A member is a thread; the members of one process share their state directory.
 *
 * - Every task is active on one member, and the members' counts of active tasks differ by one at most.
 * - Within that balance a task stays with its member, or else goes to a process that has its state.
 * - A stateful task gets the configured number of standbys, but at most one on each other process. No process has a
 *   task twice.
 */
import { invariant } from '../../../base/invariant.ts'
import { compareIds } from './topology.ts'
import type { SubtopologyTasks } from './topology-layout.ts'

/** Partition numbers by subtopology id. */
export type Tasks = ReadonlyMap<string, ReadonlySet<number>>

export interface TaskAssignment {
  readonly active: Tasks
  readonly standby: Tasks
}

interface AssignorMember {
  readonly memberId: string
  readonly processId: string
  readonly previous: TaskAssignment
}

/** One process of the application. */
interface Instance {
  readonly threads: Thread[]
  /**
   * When tasks do not divide evenly among threads: how many more threads of this process may take one extra active
   * task.
   */
  extras: number
}

interface Thread {
  readonly member: AssignorMember
  readonly instance: Instance
  readonly active: Map<string, Set<number>>
  readonly standby: Map<string, Set<number>>
  load: number
}

interface Task {
  readonly subtopologyId: string
  readonly partition: number
  readonly isStateful: boolean
  /** The threads that had the task before, by role. */
  readonly previous: { readonly active: Thread[]; readonly standby: Thread[] }
  /** The processes that have the task now, in either role. */
  readonly holders: Set<Instance>
}

export function assignTasks(
  subtopologies: ReadonlyMap<string, Pick<SubtopologyTasks, 'count' | 'isStateful'>>,
  members: readonly AssignorMember[],
  standbyReplicas: number,
): Map<string, TaskAssignment> {
  const threads = threadsOf(members)
  if (threads.length === 0) return new Map()
  const tasks = tasksOf(subtopologies, threads)
  const instances = new Set(threads.map(({ instance }) => instance))
  assignActive(tasks, threads, instances)
  assignStandby(tasks, threads, Math.min(standbyReplicas, instances.size - 1))
  return new Map(threads.map(({ member, active, standby }) => [member.memberId, { active, standby }]))
}

/**
 * Returns the first thread of each process, then the second of each, and so on. Assigning tasks in this order spreads
 * them over the processes.
 */
function threadsOf(members: readonly AssignorMember[]): Thread[] {
  const instances = new Map<string, Instance>()
  const ranks: Thread[][] = []
  for (const member of members.toSorted((a, b) => compareIds(a.memberId, b.memberId))) {
    const instance = instances.get(member.processId) ?? { threads: [], extras: 0 }
    instances.set(member.processId, instance)
    const thread = { member, instance, active: new Map(), standby: new Map(), load: 0 }
    const rank = instance.threads.push(thread) - 1
    ranks[rank] ??= []
    ranks[rank].push(thread)
  }
  return ranks.flat()
}

function tasksOf(subtopologies: Parameters<typeof assignTasks>[0], threads: readonly Thread[]): Task[] {
  const byId = new Map<string, Task[]>()
  for (const [subtopologyId, { count, isStateful }] of [...subtopologies].sort(([a], [b]) => compareIds(a, b))) {
    const task = (partition: number): Task => ({
      subtopologyId,
      partition,
      isStateful,
      previous: { active: [], standby: [] },
      holders: new Set(),
    })
    byId.set(
      subtopologyId,
      Array.from({ length: count }, (_, partition) => task(partition)),
    )
  }
  for (const thread of threads) {
    for (const role of ['active', 'standby'] as const) {
      for (const [id, partitions] of thread.member.previous[role]) {
        for (const partition of partitions) byId.get(id)?.[partition]?.previous[role].push(thread)
      }
    }
  }
  return [...byId.values()].flat()
}

function assignActive(tasks: readonly Task[], threads: readonly Thread[], instances: ReadonlySet<Instance>): void {
  const share = Math.floor(tasks.length / threads.length)
  let extras = tasks.length % threads.length
  for (const instance of instances) instance.extras = Math.ceil((extras * instance.threads.length) / threads.length)
  const hasRoom = ({ load, instance }: Thread) => load < share || (load === share && extras > 0 && instance.extras > 0)
  const take = (thread: Thread, task: Task) => {
    if (thread.load === share) {
      extras--
      thread.instance.extras--
    }
    thread.load++
    task.holders.add(thread.instance)
    add(thread.active, task)
  }

  // Sorted by partition, so that a member that must give up tasks gives up some of each subtopology.
  const byPartition = tasks.toSorted((a, b) => a.partition - b.partition)
  const preferences = [({ previous }: Task) => previous.active, ({ previous }: Task) => previous.standby, withState]
  for (const candidates of preferences) {
    for (const task of byPartition) {
      const thread = task.holders.size === 0 ? leastLoaded(candidates(task).filter(hasRoom)) : undefined
      if (thread !== undefined) take(thread, task)
    }
  }

  // Assign the remaining tasks round-robin. A thread that has reached its share never gets capacity again, so it leaves
  // the rotation.
  const rest = tasks.filter(task => task.holders.size === 0).reverse()
  for (let open = threads.filter(hasRoom); rest.length > 0; open = open.filter(hasRoom)) {
    invariant(open.length > 0, 'the shares of the members add up to the number of tasks')
    for (const thread of open) if (rest.length > 0 && hasRoom(thread)) take(thread, rest.pop() as Task)
  }
}

/**
 * Assigns standby tasks. Balancing stops when no single move of a standby improves it, so a second run with the same
 * input moves nothing.
 */
function assignStandby(tasks: readonly Task[], threads: readonly Thread[], replicas: number): void {
  const stateful = tasks.filter(task => task.isStateful)
  const byLoad = new ThreadsByLoad(threads)
  const standbys: { readonly task: Task; thread: Thread }[] = []
  const lacks = (task: Task) => (thread: Thread) => !task.holders.has(thread.instance)
  const choices = [
    (task: Task) => leastLoaded(task.previous.standby.filter(lacks(task))),
    (task: Task) => leastLoaded(withState(task).filter(lacks(task))),
    (task: Task) => byLoad.first(lacks(task)),
  ]
  for (const choose of choices) {
    for (const task of stateful) {
      while (task.holders.size <= replicas) {
        const thread = choose(task)
        if (thread === undefined) break
        task.holders.add(thread.instance)
        byLoad.change(thread, 1)
        standbys.push({ task, thread })
      }
    }
  }

  /** Moves standbys away from threads with more than `loadMax` tasks. False if none moved. */
  const relieve = (loadMax: number): boolean => {
    let hasMoved = false
    for (const standby of standbys) {
      const { task, thread: from } = standby
      if (from.load <= loadMax) continue
      task.holders.delete(from.instance)
      const to = byLoad.first(lacks(task)) ?? from
      if (to.load + 1 < from.load) {
        byLoad.change(from, -1)
        byLoad.change(to, 1)
        standby.thread = to
        hasMoved = true
      }
      task.holders.add(standby.thread.instance)
    }
    return hasMoved
  }
  // Move standbys off the threads with above-average load first. Otherwise a thread could give up one standby only to
  // receive another.
  relieve(Math.ceil((tasks.length + standbys.length) / threads.length))
  while (relieve(0));
  for (const { task, thread } of standbys) add(thread.standby, task)
}

/** Threads in ascending order of load. */
class ThreadsByLoad {
  readonly #threads: Thread[]
  readonly #places: Map<Thread, number>

  constructor(threads: readonly Thread[]) {
    this.#threads = threads.toSorted((a, b) => a.load - b.load)
    this.#places = new Map(this.#threads.map((thread, place) => [thread, place]))
  }

  first(isEligible: (thread: Thread) => boolean): Thread | undefined {
    return this.#threads.find(isEligible)
  }

  /**
   * Changes a thread's load by one. To keep the list sorted, the thread first swaps places with the last or the first
   * thread of equal load.
   */
  change(thread: Thread, by: 1 | -1): void {
    const from = this.#places.get(thread) as number
    const to = by === 1 ? this.#countBelow(thread.load + 1) - 1 : this.#countBelow(thread.load)
    const other = this.#threads[to] as Thread
    this.#threads[from] = other
    this.#threads[to] = thread
    this.#places.set(other, from).set(thread, to)
    thread.load += by
  }

  #countBelow(load: number): number {
    let low = 0
    let high = this.#threads.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.#threads[middle] as Thread).load < load) low = middle + 1
      else high = middle
    }
    return low
  }
}

/** The threads of the processes that had the task, and so have its state on disk. */
function withState({ previous, isStateful }: Task): Thread[] {
  return isStateful ? [...previous.active, ...previous.standby].flatMap(({ instance }) => instance.threads) : []
}

function leastLoaded(threads: readonly Thread[]): Thread | undefined {
  return threads.reduce<Thread | undefined>((best, each) => (best && best.load <= each.load ? best : each), undefined)
}

function add(tasks: Map<string, Set<number>>, { subtopologyId, partition }: Task): void {
  tasks.set(subtopologyId, (tasks.get(subtopologyId) ?? new Set<number>()).add(partition))
}
