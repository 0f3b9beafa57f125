/** What the oracle of tiered storage excuses, and what it still refuses. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TieringOracle } from './tiering-oracle.ts'

const tiered = { 'remote.storage.enable': 'true' }
const disabled = { 'remote.storage.enable': 'false' }
const diskless = { 'tidelog.flush': 'store' }

/** One topic with one sealed segment of ten records, which is not in the store unless `segment` says so. */
function metadataOf({ configs = tiered as object, version = 1, logStartOffset = 0, segment = {} }) {
  const sealed = {
    id: 1,
    state: 'sealed',
    base: 0,
    end: 10,
    replicas: [1, 2],
    complete: [1, 2],
    ackQuorum: 2,
    archive: [],
  }
  return {
    topics: new Map([['t', { id: 't', version, configs: new Map(Object.entries(configs)) }]]),
    allPartitions: () => [{ topicId: 't', index: 0 }],
    partition: () => ({ logStartOffset, chain: [{ ...sealed, ...segment }] }),
  }
}

const uploaded = { archive: [{ base: 0, end: 10 }] }

/** The anomalies when the segment was uploaded under `configs`, and the next check finds `next`. */
function findings(configs: object, next: Parameters<typeof metadataOf>[0]): string[] {
  const found: string[] = []
  let metadata = metadataOf({ configs, segment: uploaded })
  const oracle = new TieringOracle({
    bucket: { objects: new Map(), lost: new Set() },
    process: { node: { metadata: () => metadata } },
    count() {},
    broken: (kind: string) => found.push(kind),
  } as never)
  oracle.check()
  metadata = metadataOf({ configs, ...next })
  oracle.check()
  return found
}

test('the tiering checker lets a segment leave the object store only when all of it has expired', () => {
  assert.deepEqual(findings(tiered, { logStartOffset: 10 }), [])
  assert.deepEqual(findings(tiered, { logStartOffset: 9 }), ['covered less'])
})

test('the tiering checker lets an unexpired segment leave the object store only if tiering was disabled', () => {
  assert.deepEqual(findings(tiered, { configs: disabled, version: 2 }), [])
  assert.deepEqual(findings(diskless, { configs: { 'tidelog.flush': 'sync' }, version: 2 }), [])
  assert.deepEqual(findings(tiered, { version: 3 }), [], 'disabled and enabled between two checks')
  assert.deepEqual(findings(tiered, { version: 2 }), ['covered less'])
  assert.deepEqual(findings(diskless, { configs: tiered, version: 2 }), ['covered less'])
  assert.deepEqual(findings({}, { version: 3 }), ['covered less'], 'tiered by default')
})

test('the tiering checker requires a diskless or under-replicated segment to stay in the object store', () => {
  for (const segment of [{ complete: [1] }, { journal: 1 }])
    assert.deepEqual(findings(tiered, { configs: disabled, version: 2, segment }), ['covered less'])
})

test('the tiering checker reports replicas that are deleted before the stored metadata records their upload', () => {
  const released = (more: object) => findings(tiered, { segment: { ...uploaded, replicas: [], ...more } })
  assert.deepEqual([released({ journal: 1 }), released({ sealReason: 'given up' })], [[], []])
  assert.deepEqual([released({}), released({ originId: 0 })], [['last copy'], ['last copy']])
})
