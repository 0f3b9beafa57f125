/**
 * A broker over the real engine on a disk in memory, and a client that talks to it in whole frames: what a node does across
 * restarts, without a process. A fault of the engine or of a handler fails the test.
 */
import assert from 'node:assert/strict'
import type { AssembledBroker } from '../../assembly/broker.ts'
import { BrokerNode, type NodeOptions, openEngine } from '../../assembly/node.ts'
import { Prng } from '../../base/prng.ts'
import { sliceRope } from '../../base/rope.ts'
import { brokerConfigs, topicSettings } from '../../config/configs.ts'
import type { Engine } from '../../engine/engine.ts'
import { nodeLogSettings } from '../../engine/settings.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { MemoryDisk } from '../../io/testing/disk.ts'
import type { Api } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { connectionFor } from './shared-connection.ts'
import { noCompute, testConnection } from './test-broker.ts'

export const machineClock: Clock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  setTimer(delayMs, task) {
    const timer = setTimeout(task, delayMs)
    return { cancel: () => clearTimeout(timer) }
  },
}

/** That of a process which may be killed: nothing happens any more from then on, and no timer keeps the tests running. */
export function mortalClock(): { readonly clock: Clock; readonly end: () => void } {
  const timers = new Set<Timer>()
  let isOver = false
  const setTimer: Clock['setTimer'] = (delayMs, task) => {
    if (isOver) return { cancel: () => {} }
    const timer = machineClock.setTimer(delayMs, () => {
      timers.delete(timer)
      task()
    })
    timers.add(timer)
    const cancel = () => {
      timers.delete(timer)
      timer.cancel()
    }
    return { cancel }
  }
  const end = () => {
    isOver = true
    for (const timer of timers) timer.cancel()
  }
  return { clock: { ...machineClock, setTimer }, end }
}

export interface TestNode extends AsyncDisposable {
  readonly engine: Engine
  readonly broker: AssembledBroker
  ask<A extends Api>(api: A, version: number, body: Draft<A['request']>): Promise<Body<A['response']>>
}

export interface TestNodeOptions {
  /** Broker configs, as `--set name=value`. */
  readonly set?: Record<string, string>
  readonly clock?: Clock
  readonly compute?: Compute
  readonly cacheBytes?: number
}

export const testLogSettings = nodeLogSettings({
  journalBytes: 64 << 20,
  cacheBytes: 16 << 20,
  openFilesMax: 100,
  acceptDataLoss: false,
})

let starts = 0

/** A broker on what the disk holds. */
export async function startNode(disk: MemoryDisk, options: TestNodeOptions = {}): Promise<TestNode> {
  const { set = {}, clock = machineClock, compute = noCompute, cacheBytes = testLogSettings.cacheBytes } = options
  const configs = brokerConfigs(set)
  const random = new Prng(++starts)
  const fail = (error: unknown) => assert.fail(error as Error)
  const forNode: NodeOptions = {
    io: { disk, clock, random, compute },
    configs,
    settings: {
      log: { ...testLogSettings, cacheBytes, wipesMemory: true },
      retentionCheckMs: 60_000,
      producerIdExpirationMs: configs.settings.producerIdExpirationMs,
      topicSettings: overrides => topicSettings(configs, overrides),
    },
    hooks: { report: () => {} },
    onFatal: fail,
    broker: { onFault: fail },
  }
  const node = new BrokerNode(await openEngine(forNode), forNode)
  const { engine, broker } = node
  return {
    engine,
    broker,
    async ask(api, version, body) {
      const whole = encodeRequest(api, version, { correlationId: 1, clientId: 'c' }, body)
      const connection = connectionFor(testConnection, api)
      const answer = await broker.handle(sliceRope(whole, frameLengthBytes, whole.length), connection)
      assert.ok(answer)
      return decodeResponse(api, version, sliceRope(answer, frameLengthBytes, answer.length)).body
    },
    [Symbol.asyncDispose]: () => node.close(),
  }
}
