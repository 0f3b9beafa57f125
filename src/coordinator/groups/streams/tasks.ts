/**
 * Converts streams tasks to and from the generic `Assignment` type, which maps a key to partition numbers. Here the key
 * is a role (active or standby) plus a subtopology id.
 */
import { type Assignment, assignmentOf, type HeldAssignment, indexesOf } from '../heartbeat/assignment.ts'

export type Role = 'active' | 'standby'

/** The form in which requests, responses and records list tasks. */
export interface TaskIds {
  readonly subtopologyId: string
  readonly partitions: readonly number[]
}

export const keyOf = (role: Role, subtopologyId: string): string => `${role}:${subtopologyId}`
export const roleOf = (key: string): Role => (key.startsWith('active:') ? 'active' : 'standby')
export const subtopologyOf = (key: string): string => key.slice(key.indexOf(':') + 1)

export function tasksIn(assignment: Assignment | HeldAssignment, role: Role): TaskIds[] {
  return [...assignment.keys()]
    .filter(key => roleOf(key) === role)
    .sort()
    .map(key => ({ subtopologyId: subtopologyOf(key), partitions: indexesOf(assignment.get(key) ?? new Set()) }))
}

export function taskLists(assignment: Assignment | HeldAssignment) {
  return { activeTasks: tasksIn(assignment, 'active'), standbyTasks: tasksIn(assignment, 'standby'), warmupTasks: [] }
}

export function assignmentFrom(active: readonly TaskIds[], standby: readonly TaskIds[]): Assignment {
  const keyed = (role: Role, lists: readonly TaskIds[]) =>
    lists.map(({ subtopologyId, partitions }) => [keyOf(role, subtopologyId), partitions] as const)
  return assignmentOf([...keyed('active', active), ...keyed('standby', standby)])
}
