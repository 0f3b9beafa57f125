/** What the tests of links share. */
import assert from 'node:assert/strict'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import type { EngineClusterOptions } from '../../broker/testing/engine-cluster.ts'
import { errorIn } from '../../broker/testing/test-broker.ts'
import { timedCluster } from '../../broker/testing/timed-cluster.ts'
import { endOf } from '../../log/segments/scan.ts'
import { messageCodecs as codecs } from '../../platform/compute/message-codecs.ts'
import { splitBatches } from '../../services/links/copied-batches.ts'
import { linkSummaryOf } from '../../services/links/summary.ts'
import { apis } from '../../wire/api-keys.ts'
import { type BatchOptions, buildBatch } from '../../wire/build-batch.ts'
import { Copier } from '../copier.ts'
import { promote } from '../promotion.ts'
import { type Connection, RemoteCluster } from '../remote-cluster.ts'
import { describeLinks } from '../target-links.ts'
import { ModelSource, type SourceLog, sourceAddress, withoutEpoch } from './model-source.ts'

/** A source, and a node in virtual time that is to copy it. */
export async function world(set: Record<string, string> = {}, more: EngineClusterOptions = {}) {
  const node = await timedCluster(1, {
    set: { 'offsets.topic.num.partitions': '1', ...set },
    hostOf: () => 'target',
    ...more,
  })
  const { time: clock, until } = node
  const member = () => node.cluster.node(1)
  const source = new ModelSource(clock)
  const reports: string[] = []
  const copiers: Copier[] = []
  const toTarget = async (): Promise<Connection> => ({ ask: (...request) => member().ask(...request), close() {} })
  const target = new RemoteCluster({
    name: 'the target',
    bootstrap: [{ host: 'target', port: 9092 }],
    connect: toTarget,
    clock,
  })
  const copier = (fetchBytesMax = 1 << 20, hasGroup = () => true) => {
    const connect = async () => source.connect()
    const from = new RemoteCluster({ name: 'the source', bootstrap: [sourceAddress], connect, clock })
    const names = { hasTopic: () => true, hasGroup, creation: { replicationFactor: -1, configs: [] } }
    const report = (text: string) => void reports.push(text)
    copiers.push(new Copier({ source: from, target, clock, codecs, ...names, report, intervalMs: 500, fetchBytesMax }))
    return copiers.at(-1) as Copier
  }
  const topic = (name = 't') => member().engine.topicByName(name) ?? assert.fail(`there is no topic ${name}`)
  const waits: string[] = []
  const waiting = { clock, timeoutMs: 3000, onWait: (why: string) => void waits.push(why) }
  return {
    node,
    source,
    reports,
    copier,
    topic,
    target,
    waiting,
    waits,
    until,
    member,
    /** Copies until the topic has all of `log`, and kills the copier. */
    async copy(log: SourceLog, name = 't') {
      const one = copier()
      void one.run()
      await until(
        'the copy',
        () => node.partition(1, name)?.highWatermark === log.end && one.progress().every(({ lag }) => lag === 0),
      )
      await node.wait(100)
      one.close()
      await node.wait(700)
    },
    promote: () => promote(target, ['t'], waiting),
    link: async () => linkSummaryOf((await describeLinks(target, ['t']))[0] ?? assert.fail()),
    notes: () =>
      member()
        .engine.health.ownNotes()
        .map(({ code }) => code),
    /** What a consumer gets. */
    async batches(name = 't') {
      const store = node.partition(1, name)
      const found: string[] = []
      for (let from = store.logStartOffset; from < store.highWatermark; ) {
        for (const { header, bytes } of splitBatches(
          (await store.read({ from, bytesMax: 1 << 20, minOne: true })).records,
        ).batches) {
          found.push(withoutEpoch(flattenRope(bytes)))
          from = endOf(header)
        }
      }
      return found
    },
    async produce(options: BatchOptions = {}) {
      const records = ropeOf(buildBatch([{ key: 'k', value: 'local' }], { baseTimestamp: clock.nowMs(), ...options }))
      const topicData = [{ name: 't', partitionData: [{ index: 0, records }] }]
      const response = await member().ask(apis.produce, 9, {
        transactionalId: null,
        acks: -1,
        timeoutMs: 5000,
        topicData,
      })
      const result = response.responses[0]?.partitionResponses[0]
      return errorIn(result) === 'NONE' ? result?.baseOffset : errorIn(result)
    },
    async committed(groupId = 'g') {
      const { topics } = await member().ask(apis.offsetFetch, 7, { groupId, topics: null })
      return topics[0]?.partitions[0]
    },
    async [Symbol.asyncDispose]() {
      for (const one of copiers) one.close()
      await node[Symbol.asyncDispose]()
    },
  }
}

export const inTransaction = (producerId: number, baseSequence = 0) => ({
  producerId,
  producerEpoch: 5,
  baseSequence,
  transactional: true,
})
