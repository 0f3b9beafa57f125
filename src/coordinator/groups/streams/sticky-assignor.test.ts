import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { assignTasks, type TaskAssignment, type Tasks } from './sticky-assignor.ts'

type Assigned = ReadonlyMap<string, TaskAssignment>
type Subtopologies = Parameters<typeof assignTasks>[0]

/** A member is named `process.thread`. */
const processOf = (memberId: string) => memberId.split('.')[0]!
const names = (tasks: Tasks) => [...tasks].flatMap(([id, partitions]) => [...partitions].map(each => `${id}_${each}`))
const stateful = (count: number): Subtopologies => new Map([['0', { count, isStateful: true }]])

function assign(subtopologies: Subtopologies, ids: readonly string[], standbys: number, before: Assigned = new Map()) {
  const members = ids.map(memberId => ({
    memberId,
    processId: processOf(memberId),
    previous: before.get(memberId) ?? { active: new Map(), standby: new Map() },
  }))
  return assignTasks(subtopologies, members, standbys)
}

function ownersOf(assigned: Assigned, role: keyof TaskAssignment): Map<string, string[]> {
  const owners = new Map<string, string[]>()
  for (const [memberId, tasks] of assigned) {
    for (const task of names(tasks[role])) owners.set(task, [...(owners.get(task) ?? []), memberId])
  }
  return owners
}

function moved(before: Assigned, after: Assigned): string[] {
  const owners = ownersOf(before, 'active')
  return [...ownersOf(after, 'active')]
    .filter(([task, [owner]]) => owners.get(task)?.[0] !== owner)
    .map(([task]) => task)
}

test('the streams assignor makes each task active once, balances members, and gives no process a task twice', () => {
  const everybody = ['a', 'b', 'c', 'd'].flatMap(process => [1, 2, 3].map(thread => `${process}.${thread}`))
  for (let seed = 1; seed <= 60; seed++) {
    const random = new Prng(seed)
    let assigned: Assigned = new Map()
    for (let round = 0; round < 5; round++) {
      const subtopologies = new Map(
        ['0', '1', '2'].map(id => [id, { count: random.between(1, 9), isStateful: id !== '0' }]),
      )
      const members = everybody.filter((_, i) => i === seed % everybody.length || random.chance(0.5))
      const standbys = random.between(0, 3)
      assigned = assign(subtopologies, members, standbys, assigned)
      const active = ownersOf(assigned, 'active')
      const standby = ownersOf(assigned, 'standby')
      const copies = Math.min(standbys + 1, new Set(members.map(processOf)).size)
      const tasks = [...subtopologies].flatMap(([id, { count }]) =>
        Array.from({ length: count }, (_, i) => `${id}_${i}`),
      )
      assert.deepEqual([...active.keys()].sort(), tasks, `seed ${seed}`)
      for (const task of tasks) {
        const holders = [...active.get(task)!, ...(standby.get(task) ?? [])].map(processOf)
        const due = task.startsWith('0') ? 1 : copies
        assert.deepEqual(
          [active.get(task)!.length, holders.length, new Set(holders).size],
          [1, due, due],
          `seed ${seed}`,
        )
      }
      const counts = [...assigned.values()].map(each => names(each.active).length)
      assert.ok(Math.max(...counts) - Math.min(...counts) <= 1, `seed ${seed}`)
      assert.deepEqual(assign(subtopologies, members, standbys, assigned), assigned, `seed ${seed}`)
    }
  }
})

test('when an 11th streams instance joins, only 10 of 110 active tasks move', () => {
  const members = Array.from({ length: 11 }, (_, i) => `p${i}.1`)
  const before = assign(stateful(110), members.slice(1), 1)
  const after = assign(stateful(110), members, 1, before)
  assert.equal(moved(before, after).length, 10)
  assert.deepEqual(new Set([...after.values()].map(each => names(each.standby).length)), new Set([10]))
})

test('the tasks of a lost streams instance go to the processes that had them as standby tasks', () => {
  const members = ['a.1', 'a.2', 'b.1', 'b.2', 'c.1', 'c.2']
  const before = assign(stateful(24), members, 1)
  const after = assign(stateful(24), members.slice(2), 1, before)
  const standby = ownersOf(before, 'standby')
  const active = ownersOf(after, 'active')
  assert.equal(moved(before, after).length, 8)
  for (const task of moved(before, after)) {
    assert.equal(processOf(active.get(task)![0]!), processOf(standby.get(task)![0]!), task)
  }
})

test('the streams assignor spreads few tasks across processes, not across the threads of one process', () => {
  const before = assign(stateful(2), ['a.1', 'a.2'], 0)
  const after = assign(stateful(2), ['a.1', 'a.2', 'b.1', 'b.2'], 0, before)
  assert.deepEqual([...ownersOf(after, 'active').values()].flat().map(processOf).sort(), ['a', 'b'])
})
