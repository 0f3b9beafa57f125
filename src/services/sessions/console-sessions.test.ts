import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { sleep } from '../../io/clock.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { type Session, SessionMap, sessionBounds, sessionIdOf } from '../../security/sessions.ts'
import type { AskNode } from '../../wire/internal/peer-api.ts'
import { ConsoleSessions } from './console-sessions.ts'

const { lifetimeMsMax, unusedMsMax, usePrecisionMs, perUserMax, sessionsMax, endedMax } = sessionBounds

/** Nodes on a network that the test can cut, slow down, and make lose requests and responses. */
class Nodes {
  readonly clock = new ManualClock()
  readonly ids: NodeId[]
  readonly prng: Prng
  readonly requests: { readonly to: NodeId; readonly json: string }[] = []
  cutOff: number | null = null
  lossRate = 0
  delayMsMax = 0
  readonly #running = new Map<number, ConsoleSessions>()
  readonly #reauthMs: number

  constructor(count: number, { seed = 1, reauthMs = 0 } = {}) {
    this.ids = Array.from({ length: count }, (_, index) => (index + 1) as NodeId)
    this.prng = new Prng(seed)
    this.#reauthMs = reauthMs
    for (const id of this.ids) this.restart(id)
  }

  at = (id: number) => this.#running.get(id) as ConsoleSessions

  begin = (id: number, user = 'ada', expiresAtMs: number | null = null) =>
    this.at(id).begin({ login: { principal: `User:${user}`, mechanism: 'OAUTHBEARER', expiresAtMs }, keysHash: null })

  isOpen = async (id: number, { secret }: { secret: string }) => {
    const found = await this.at(id).find(secret)
    return found === 'unknown' ? found : found !== null
  }

  end = async (id: number, { secret }: { secret: string }) =>
    this.at(id).end((await this.at(id).find(secret)) as Session)

  restart(id: number): void {
    const nodes = this
    const cross = async () => {
      if (this.delayMsMax > 0) await sleep(this.clock, this.prng.between(0, this.delayMsMax))
      return !this.prng.chance(this.lossRate)
    }
    const askNode: AskNode = async (to, _, body) => {
      this.requests.push({ to, json: JSON.stringify(body) })
      if (!(await cross())) return null
      const response = await this.at(to).handlers[0]!.handle(body as never, null as never)
      return (await cross()) ? (response as never) : null
    }
    const storage = {
      nodeId: id as NodeId,
      get isCutOff() {
        return nodes.cutOff === id
      },
      nodes: () => this.ids.map(nodeId => ({ nodeId, isUp: true })),
    }
    const connected = () => (this.cutOff === id ? [] : this.ids.filter(other => other !== this.cutOff))
    const onFault = assert.ifError
    this.#running.get(id)?.stop()
    this.#running.set(
      id,
      new ConsoleSessions({
        storage,
        clock: this.clock,
        random: this.prng,
        connected,
        askNode,
        reauthMs: this.#reauthMs,
        onFault,
      }),
    )
  }
}

describe("ending all of a user's console sessions", () => {
  it('takes effect on every node, also for a session that the requesting node did not know', async () => {
    const nodes = new Nodes(3)
    const known = await nodes.begin(1)
    const other = await nodes.begin(1, 'bob')
    nodes.cutOff = 3
    const unknown = await nodes.begin(3)
    nodes.cutOff = null
    assert.deepEqual(await nodes.at(1).endAllOf('User:ada'), { ended: 2, unreached: [] })
    for (const id of nodes.ids) {
      const open = [known, unknown, other].map(({ secret }) => nodes.at(id).use(sessionIdOf(secret)) !== null)
      assert.deepEqual(open, [false, false, true])
    }
    assert.equal(await nodes.isOpen(2, await nodes.begin(1)), true)
  })

  it('reports unreachable nodes, which end the sessions once they are reachable again', async () => {
    const nodes = new Nodes(3)
    const ada = await nodes.begin(1)
    nodes.cutOff = 3
    assert.deepEqual(await nodes.at(1).endAllOf('User:ada'), { ended: 1, unreached: [3] })
    nodes.lossRate = 1
    assert.deepEqual(await nodes.at(1).list(), { sessions: [], unreached: [2, 3] })
    nodes.cutOff = null
    nodes.lossRate = 0
    await nodes.clock.run(2_000)
    assert.equal(nodes.at(3).use(sessionIdOf(ada.secret)), null)
  })
})

describe('a console session', () => {
  it('can be used only with its secret, which is never sent between nodes', async () => {
    const { begin, isOpen, end, requests } = new Nodes(2)
    const ada = await begin(1)
    assert.deepEqual([await isOpen(2, ada), await isOpen(2, { secret: sessionIdOf(ada.secret) })], [true, false])
    assert.ok(await end(2, ada))
    assert.equal(await isOpen(1, ada), false)
    assert.ok(requests.some(({ json }) => json.includes(sessionIdOf(ada.secret))))
    assert.ok(!requests.some(({ json }) => json.includes(ada.secret)))
  })

  it('ends after an hour without use at any node, and after twelve hours in any case', async () => {
    const { clock, begin, isOpen } = new Nodes(2)
    const used = await begin(1)
    const unused = await begin(1)
    const stepMs = unusedMsMax - usePrecisionMs
    for (let step = 1; step * stepMs < lifetimeMsMax; step++) {
      clock.jumpWall(stepMs)
      assert.equal(await isOpen(step < 6 ? 1 : 2, used), true)
      if (step > 1) assert.equal(await isOpen(1, unused), false)
      await clock.run(1_000)
    }
    clock.jumpWall(used.expiresAtMs - clock.nowMs())
    assert.deepEqual([await isOpen(1, used), await isOpen(2, used)], [false, false])
    await clock.run(2_000)
    assert.equal(clock.pendingTimers, 0)
  })

  it('expires no later than its OAuth token, or than the reauthentication interval of Kafka clients', async () => {
    const lifetimeOf = async (reauthMs: number, tokenMs: number | null) => {
      const { clock, begin } = new Nodes(1, { reauthMs })
      return (await begin(1, 'ada', tokenMs && clock.nowMs() + tokenMs)).expiresAtMs - clock.nowMs()
    }
    assert.equal(await lifetimeOf(0, 5_000), 5_000)
    assert.equal(await lifetimeOf(3_000, 5_000), 3_000)
    assert.equal(await lifetimeOf(2 * lifetimeMsMax, null), lifetimeMsMax)
  })

  it("over the per-user limit evicts that user's least recently used session on all nodes", async () => {
    const { begin, isOpen } = new Nodes(2)
    const other = await begin(1, 'bob')
    const kept = await begin(2)
    const dropped = await begin(2)
    assert.ok(await isOpen(1, kept))
    for (let count = 2; count <= perUserMax; count++) await begin(1)
    for (const id of [1, 2])
      assert.deepEqual(await Promise.all([other, kept, dropped].map(one => isOpen(id, one))), [true, true, false])
  })

  it('is stored in a table that limits the number of both open and ended sessions', () => {
    const clock = new ManualClock()
    const map = new SessionMap(clock)
    const usedAtMs = clock.nowMs()
    const entryOf = (index: number) => ({
      id: `${index}`,
      principal: `User:${index}`,
      keysHash: '',
      expiresAtMs: usedAtMs + 1 + index,
      usedAtMs,
    })
    map.merge(Array.from({ length: sessionsMax + endedMax + 1 }, (_, index) => entryOf(index)))
    assert.equal(map.size, sessionsMax + endedMax)
    assert.deepEqual([map.has('0'), map.has('1')], [false, true])
    assert.deepEqual([map.use(`${endedMax}`), map.use(`${endedMax + 1}`)?.id], [null, `${endedMax + 1}`])
  })

  it('is copied to a restarted node, and is not sent again afterwards', async () => {
    const nodes = new Nodes(2)
    const all = await Promise.all(Array.from({ length: 450 }, (_, index) => nodes.begin(1, `user-${index}`)))
    nodes.restart(2)
    await nodes.clock.run(5_000)
    assert.ok(all.every(({ secret }) => nodes.at(2).use(sessionIdOf(secret)) !== null))
    nodes.requests.length = 0
    await nodes.clock.run(5_000)
    assert.deepEqual(
      nodes.requests.map(({ json }) => JSON.parse(json).entries.length),
      Array(10).fill(0),
    )
  })

  it('is reported as unknown, not as ended, while the nodes that may have it do not respond', async () => {
    const nodes = new Nodes(2)
    const ada = await nodes.begin(1)
    nodes.restart(2)
    nodes.lossRate = 1
    assert.deepEqual([await nodes.isOpen(1, ada), await nodes.isOpen(2, ada)], [true, 'unknown'])
    nodes.cutOff = 2
    assert.equal(await nodes.isOpen(2, ada), false)
  })

  it('is refused by a node that missed the logout, as soon as the network partition has healed', async () => {
    const nodes = new Nodes(3)
    const ada = await nodes.begin(3)
    nodes.cutOff = 3
    assert.ok(await nodes.end(1, ada))
    await nodes.clock.run(10_500)
    nodes.cutOff = null
    assert.equal(await nodes.isOpen(3, ada), false)
  })
})

/** Logins and logouts race with partitions and lost messages. Nodes restart one at a time, as in a rolling restart. */
async function walk(nodes: Nodes): Promise<void> {
  const { clock, prng, ids } = nodes
  const sessions: { secret: string; isOpen: boolean }[] = []
  nodes.delayMsMax = 200
  for (let round = 0; round < 4; round++) {
    nodes.restart(prng.pick(ids))
    nodes.lossRate = 0.3
    for (let step = 0; step < 6; step++) {
      nodes.cutOff = prng.chance(0.4) ? prng.pick(ids) : null
      const id = prng.pick(ids)
      const chosen = sessions.length > 0 && prng.chance(0.4) ? prng.pick(sessions) : null
      const found = chosen && nodes.at(id).use(sessionIdOf(chosen.secret))
      if (found)
        void nodes
          .at(id)
          .end(found)
          .then(() => Object.assign(chosen, { isOpen: false }))
      else void nodes.begin(id, `user-${step}`).then(({ secret }) => sessions.push({ secret, isOpen: true }))
      await clock.run(prng.between(0, 500))
    }
    nodes.cutOff = null
    nodes.lossRate = 0
    await clock.run(4_000)
    for (const id of ids)
      for (const { secret, isOpen } of sessions) assert.equal(nodes.at(id).use(sessionIdOf(secret)) !== null, isOpen)
  }
}

describe('the console sessions on three nodes under random faults', () => {
  const walks = async () => {
    for (let seed = 1; seed <= 20; seed++) await walk(new Nodes(3, { seed }))
  }

  it('agree on every login and logout', () => walks())

  it('disagree if a planted bug skips a change when nodes synchronize', async test => {
    const { changesAfter } = SessionMap.prototype
    test.mock.method(
      SessionMap.prototype,
      'changesAfter',
      function (this: SessionMap, change: number, countMax: number) {
        return changesAfter.call(this, change + 1, countMax)
      },
    )
    await assert.rejects(walks(), assert.AssertionError)
  })

  it('disagree if a planted bug makes a node forget ended sessions at once', async test => {
    test.mock.property(sessionBounds, 'endedMax', 0)
    await assert.rejects(walks(), assert.AssertionError)
  })
})
