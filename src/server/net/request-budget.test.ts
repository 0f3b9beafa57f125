import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { type BudgetMember, RequestBudget } from './request-budget.ts'

const chunk = 64 * 1024

/** A member that takes a chunk whenever it may. */
class Member implements BudgetMember {
  isFrameArriving = false
  reads = true
  woken = 0
  lanesLost = 0
  readonly #budget: RequestBudget

  constructor(budget: RequestBudget) {
    this.#budget = budget
  }

  /** A chunk arrives; returns whether more may be read. */
  arrive(): boolean {
    this.#budget.charge(chunk)
    this.isFrameArriving = true
    return this.#budget.admits(this)
  }

  onRoom(): boolean {
    this.woken++
    return this.reads && this.#budget.admits(this)
  }

  onOverdraftExpired(): void {
    this.lanesLost++
  }
}

function budgetOf(chunks: number, members: number) {
  const clock = new ManualClock()
  const budget = new RequestBudget(chunks * chunk, clock)
  return { clock, budget, members: Array.from({ length: members }, () => new Member(budget)) }
}

describe('the memory budget for requests', () => {
  it('lets all connections read below its limit, and only one priority connection at the limit', () => {
    const { budget, members } = budgetOf(2, 3)
    assert.deepEqual(
      members.map(member => member.arrive()),
      [true, true, false],
    )
    assert.equal(members[1]!.arrive(), true)
    assert.equal(budget.waitingMembers, 1)
  })

  it('resumes paused connections as memory is freed, first those with a partly received request', () => {
    const { budget, members } = budgetOf(2, 5)
    members[0]!.arrive()
    members[0]!.arrive()
    const [, empty, ...halfway] = members
    budget.admits(empty!)
    for (const member of halfway) member.arrive()
    budget.release(4 * chunk)
    assert.deepEqual(
      members.map(member => member.woken),
      [0, 0, 1, 0, 0],
    )
    budget.release(chunk)
    assert.deepEqual(
      members.map(member => member.woken),
      [0, 0, 1, 1, 1],
    )
  })

  it('resumes the next paused connection after 50 ms if the previous one sends nothing', () => {
    const { clock, budget, members } = budgetOf(1, 3)
    members[0]!.arrive()
    budget.admits(members[1]!)
    budget.admits(members[2]!)
    budget.release(chunk)
    assert.deepEqual([members[1]!.woken, members[2]!.woken], [1, 0])
    clock.advance(50)
    assert.equal(members[2]!.woken, 1)
  })

  it('resumes the next paused connection at once if the first cannot read for another reason', () => {
    const { budget, members } = budgetOf(1, 3)
    members[0]!.arrive()
    budget.admits(members[1]!)
    budget.admits(members[2]!)
    members[1]!.reads = false
    budget.release(chunk)
    assert.deepEqual([members[1]!.woken, members[2]!.woken], [1, 1])
  })

  it("lets the next connection exceed the limit once the priority connection's request has completed", () => {
    const { budget, members } = budgetOf(1, 2)
    assert.equal(members[0]!.arrive(), true)
    assert.equal(members[1]!.arrive(), false)
    budget.endOverdraft(members[0]!)
    assert.equal(members[1]!.woken, 1)
    assert.equal(budget.admits(members[0]!), false)
  })

  it('lets the next connection exceed the limit if the priority connection takes two seconds or closes', () => {
    const { clock, budget, members } = budgetOf(1, 3)
    for (const member of members) member.arrive()
    clock.advance(2_000)
    assert.deepEqual([members[0]!.lanesLost, members[1]!.woken], [1, 1])
    budget.forget(members[1]!)
    assert.equal(members[2]!.woken, 1)
    assert.equal(budget.waitingMembers, 0)
  })

  it('leaves no timer behind when no connection waits', () => {
    const { clock, budget, members } = budgetOf(1, 2)
    for (const member of members) member.arrive()
    for (const member of members) budget.forget(member)
    budget.release(2 * chunk)
    clock.advance(50)
    assert.equal(clock.pendingTimers, 0)
  })
})
