import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../base/prng.ts'
import { type FrameUse, KeepAlive, keepAliveTiming, timingOf } from './keep-alive.ts'

const { aliveMs, silentMsMax, idleMs } = keepAliveTiming
const stepMs = 10

class End {
  readonly traffic = { heardAtMs: 0, spokeAtMs: 0, isPaused: false }
  readonly keepAlive: KeepAlive
  /** On their way to this end; `part` is some bytes of a large frame. */
  readonly coming: { readonly atMs: number; readonly use: FrameUse | 'part' }[] = []
  sent = 0
  gaveUpMs: number | null = null

  constructor(channel: string) {
    this.keepAlive = new KeepAlive(timingOf(keepAliveTiming, channel), 0)
  }
}

/** Both ends of one connection, in simulated time. */
class Line {
  readonly ends: readonly [End, End]
  nowMs = 0
  delayMs = 0
  isCut = false

  constructor(channel = 'control') {
    this.ends = [new End(channel), new End(channel)]
  }

  /** `takesMs`: from its first byte to its last. */
  send(from: number, use: FrameUse, takesMs = 0): void {
    const own = this.ends[from] as End
    const { coming } = this.ends[1 - from] as End
    if (use === 'message') own.keepAlive.sentMessage(this.nowMs)
    own.traffic.spokeAtMs = this.nowMs
    own.sent++
    const firstMs = Math.max(this.nowMs + this.delayMs, coming.at(-1)?.atMs ?? 0)
    for (let ms = 0; ms < takesMs; ms += 100) coming.push({ atMs: firstMs + ms, use: 'part' })
    coming.push({ atMs: firstMs + takesMs, use })
  }

  run(forMs: number): void {
    for (const untilMs = this.nowMs + forMs; this.nowMs < untilMs; ) {
      this.nowMs += stepMs
      for (const side of [0, 1]) this.#step(side)
    }
  }

  #step(side: number): void {
    const { nowMs } = this
    const end = this.ends[side] as End
    while (!this.isCut && !end.traffic.isPaused && (end.coming[0]?.atMs ?? Number.POSITIVE_INFINITY) <= nowMs) {
      const { use } = end.coming.shift() as End['coming'][number]
      end.traffic.heardAtMs = nowMs
      if (use !== 'part') end.keepAlive.received(use, nowMs)
    }
    if ((nowMs + side * 70) % aliveMs !== 0) return
    const due = end.keepAlive.due(end.traffic, nowMs)
    if (due !== null) this.send(side, due)
    if (end.keepAlive.passedLimitMs(end.traffic, nowMs) !== null) end.gaveUpMs ??= nowMs
  }
}

describe('keep-alives between nodes', () => {
  for (const [channel, frames] of [
    ['control', 24],
    ['data', 2],
  ] as const) {
    it(`send ${frames} frames in two idle minutes on a ${channel} connection`, () => {
      const line = new Line(channel)
      line.run(10_000)
      const before = line.ends[0].sent
      line.run(120_000)
      assert.deepEqual([line.ends[0].sent - before, line.ends[0].gaveUpMs], [frames, null])
    })
  }

  it('detect a dead idle connection within 1.5 s of the next message, or within 6.5 s without one', () => {
    for (let idleForMs = 10_000; idleForMs < 15_000; idleForMs += 330) {
      const data = new Line('data')
      const control = new Line('control')
      for (const line of [data, control]) {
        line.run(idleForMs)
        line.isCut = true
      }
      const cutMs = data.nowMs
      data.send(0, 'message')
      for (const line of [data, control]) line.run(10_000)
      const noticedMs = (data.ends[0].gaveUpMs ?? Number.NaN) - cutMs
      assert.ok(noticedMs >= silentMsMax && noticedMs <= silentMsMax + aliveMs, `after ${noticedMs} ms`)
      for (const { gaveUpMs } of control.ends)
        assert.ok((gaveUpMs ?? Number.NaN) - cutMs <= idleMs + silentMsMax + aliveMs)
    }
  })

  it('never disconnect a live peer, despite network delay, slow large frames or paused reads', () => {
    for (let seed = 1; seed <= 30; seed++) {
      const prng = new Prng(seed)
      const line = new Line(prng.pick(['control', 'data']))
      line.delayMs = prng.pick([0, 150, 400])
      for (let i = 0; i < 30; i++) {
        const side = prng.between(0, 1)
        const { traffic } = line.ends[1 - side] as End
        const takesMs = prng.pick([0, 0, 8000])
        traffic.isPaused = prng.chance(0.2)
        if (traffic.isPaused) line.run(aliveMs)
        line.send(side, takesMs > 0 || prng.chance(0.7) ? 'message' : 'routine', takesMs)
        line.run(takesMs + prng.pick([0, 300, 4800, 5100, 7000]))
        if (traffic.isPaused) Object.assign(traffic, { isPaused: false, heardAtMs: line.nowMs })
      }
      assert.deepEqual([line.ends[0].gaveUpMs, line.ends[1].gaveUpMs], [null, null], `seed ${seed}`)
    }
  })
})
