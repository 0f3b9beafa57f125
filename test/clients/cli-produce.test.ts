/** `tidelog produce` while brokers refuse its records or go away, and with files that have blank lines. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { startCluster } from '../../src/testing.ts'
import { Cli } from '../support/cli.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 60_000
const refusal = { error: 'NOT_ENOUGH_REPLICAS' } as const

it('tidelog consume follows a leader that moves before the first offset is looked up', async () => {
  await using broker = await startBroker()
  const cli = new Cli(broker.bootstrap)
  await cli.text(['topic', 'create', 't'])
  await cli.text(['produce', 't'], 'one\n')
  broker.faults.once('ListOffsets', { error: 'NOT_LEADER_OR_FOLLOWER' })
  assert.equal(await cli.text(['consume', 't']), 'one\n')
})

describe('tidelog produce', { concurrency: true }, () => {
  it('retries refused records beyond its notice, and writes them once', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    const rule = broker.faults.always('Produce', refusal)
    const sending = cli.start(['produce', 't', '--create', '-v', 'x'])
    await eventually(waitMsMax, 'the notice', () => sending.stderr !== '')
    assert.match(sending.stderr, /^nothing was acknowledged for 5 s.*\(NOT_ENOUGH_REPLICAS\)/)
    // More often than other commands retry a request.
    await eventually(waitMsMax, 'more retries', () => rule.met > 13 || sending.child.exitCode !== null)
    rule.remove()
    const { code, stderr } = await sending.ended()
    assert.equal(code, 0, stderr)
    assert.match(stderr, /\n1 record acknowledged: t \[0\] offset 0\n$/)
  })

  it('stops retrying at --delivery-timeout and at a Ctrl-C', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    const rule = broker.faults.always('Produce', refusal)
    const late = await cli.run(['produce', 't', '--create', '-v', 'x', '--delivery-timeout', '300ms'])
    assert.equal(late.code, 1)
    assert.match(late.stderr, /\(NOT_ENOUGH_REPLICAS\).*; 0 records acknowledged, nothing after that\n$/)
    const before = rule.met
    const sending = cli.start(['produce', 't', '-v', 'x', '--delivery-timeout', '1h'])
    await eventually(waitMsMax, 'a retry', () => rule.met > before + 1)
    sending.child.kill('SIGINT')
    const { code, stderr } = await sending.ended()
    assert.equal(code, 130)
    assert.match(stderr, /tidelog: interrupted; 0 records acknowledged, nothing after that\n$/)
  })

  it('outlasts the failover of the only broker that it was given', async () => {
    await using cluster = await startCluster()
    await cluster.createTopic('t')
    const leader = await cluster.writerOf('t', 0)
    const other = new Cli(cluster.broker((leader % 3) + 1).bootstrap)
    const sending = new Cli(cluster.broker(leader).bootstrap).start(['produce', 't'])
    sending.child.stdin.write('before\n')
    await eventually(waitMsMax, 'the first line', async () => (await other.text(['consume', 't'])) === 'before\n')
    await cluster.kill(leader)
    sending.child.stdin.end('after\n')
    const { code, stderr } = await sending.ended()
    assert.equal(code, 0, stderr)
    assert.equal(await other.text(['consume', 't']), 'before\nafter\n')
  })

  it('skips blank lines with --key-separator, and counts them in line numbers', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    await cli.text(['produce', 't', '--create', '-K', ':'], '\na:1\r\n\r\n \t\nb:\n\n\n')
    assert.equal(await cli.text(['consume', 't', '-f', '%k=%s\\n']), 'a=1\nb=\n')
    const { stderr } = await cli.run(['produce', 't', '-K', ':'], '\n\nno key\n')
    assert.match(stderr, /line 3 of standard input has no ':'/)
  })
})
