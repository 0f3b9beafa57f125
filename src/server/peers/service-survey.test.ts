import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { nodeClock } from '../../platform/clock.ts'
import { findCluster } from './founding.ts'
import { type ResolveService, surveyService } from './service-survey.ts'
import { clusterId, PeerCluster } from './testing/peers.ts'

describe('a node with an empty disk whose --peers lists only itself', { timeout: 60_000 }, () => {
  const own = { host: 'own', isOwn: true }
  const both = async () => [own, { host: '127.0.0.1', isOwn: false }]
  let founders: PeerCluster
  let later: PeerCluster
  beforeEach(async () => {
    founders = await PeerCluster.of(1)
    later = await PeerCluster.of(2)
  })
  afterEach(() => Promise.all([founders.close(), later.close()]))

  /** Returns the founding node's decision, or else what it waits for. */
  async function outcomeWith(resolve: ResolveService) {
    const { peers } = await founders.listen(1)
    const service = { host: 'nodes', port: later.peersOf(1)[0]?.port ?? 0 }
    const waiting = new AbortController()
    const outcome = await findCluster(peers, {
      clock: nodeClock,
      survey: () => surveyService(peers, service, resolve),
      onWait: until => waiting.abort(until),
      signal: waiting.signal,
    })
    return outcome ?? waiting.signal.reason
  }

  it('joins the existing cluster of a node that it finds through --peer-service', async () => {
    await later.start(2)
    assert.deepEqual(await outcomeWith(both), { do: 'join', clusterId })
  })

  it('forms a new cluster if --peer-service resolves to no other node', async () => {
    assert.deepEqual(await outcomeWith(async () => [own]), { do: 'found' })
  })

  it('forms a new cluster if the other nodes have empty disks too', async () => {
    await later.listen(2)
    assert.deepEqual(await outcomeWith(both), { do: 'found' })
  })

  it('forms no cluster while a node of --peer-service does not respond', async () => {
    assert.match(await outcomeWith(both), /^127\.0\.0\.1:\d+ \(--peer-service\) must respond/)
  })

  it('forms no cluster while a node of --peer-service has a different cluster secret', async () => {
    await later.start(2, { secret: 'another secret, of enough bytes' })
    assert.match(await outcomeWith(both), /secret/)
  })

  it('forms no cluster while the DNS lookup of --peer-service fails', async () => {
    assert.match(await outcomeWith(() => Promise.reject(new Error('ENOTFOUND'))), /must resolve to this node too/)
  })

  it('forms no cluster while the DNS response for --peer-service lacks its own address', async () => {
    await later.listen(2)
    assert.match(await outcomeWith(async () => (await both()).slice(1)), /must resolve to this node too/)
  })
})
