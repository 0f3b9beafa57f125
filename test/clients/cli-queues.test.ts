/** `tidelog queue`, and `tidelog group` on share and streams groups: as real processes, against three nodes in this process. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { realPause } from '../../src/platform/real-time.ts'
import { QueueService } from '../../src/services/queues/service.ts'
import { startCluster } from '../../src/testing.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'

describe('the command line', () => {
  let cluster: Awaited<ReturnType<typeof startCluster>>
  let cli: Cli
  before(async () => {
    cluster = await startCluster({ configs: { 'offsets.topic.num.partitions': '1' } })
    cli = new Cli(cluster.broker(3).bootstrap)
  })
  after(() => cluster.close())

  it("shows a queue's job counts, retries its dead jobs, resets the queue and deletes it", async () => {
    const mail = await cluster.queue<string>('mail', {
      group: 'senders',
      partitions: 2,
      order: 'key',
      deadLetters: 'dlq.mail',
      lockMs: 600_000,
    })
    await mail.add({ key: 'ada', value: 'bad' })
    await (await mail.take({ waitMs: 30_000 }))[0]?.reject()
    await mail.add(['first', 'second', 'third'].map(value => ({ key: 'ada', value })))
    await mail.add({ value: 'later' }, { delayMs: 3_600_000 })
    assert.equal((await mail.take({ waitMs: 30_000 }))[0]?.value, 'first')

    // On a busy machine a leader's lease can lapse. The commands then rightly say that they have no counts.
    const withCounts = async (args: string[]) => {
      for (let left = 5; ; left--) {
        const { code, stdout, stderr } = await cli.run(args)
        assert.equal(code, 0, stderr)
        if (!stderr.includes('no counts of')) return stdout
        assert.ok(left > 0, stderr)
      }
    }
    const [list, info, groups, typo, consume] = await Promise.all([
      withCounts(['queue', 'list', '--json']).then(text => JSON.parse(text) as unknown),
      withCounts(['queue', 'info', 'senders']),
      cli.text(['group', 'ls']),
      cli.run(['queue', 'info', 'sender']),
      cli.run(['consume', 'mail', '-g', 'senders']),
    ])
    assert.deepEqual([consume.code, /senders belongs to a queue/.test(consume.stderr)], [1, true])
    const counts = {
      ready: 0,
      locked: 1,
      delayed: 1,
      blocked: 2,
      dead: 1,
      expired: 0,
      completed: 0,
      deadLettersWaiting: 0,
    }
    const { oldestAgeMs } = (list as [{ queues: [{ oldestAgeMs: number }] }])[0].queues[0]
    assert.ok(oldestAgeMs > 0)
    assert.deepEqual(list, [
      {
        id: 'senders',
        problem: null,
        queues: [
          {
            topic: 'mail',
            ...counts,
            oldestAgeMs,
            deadLetterProblem: null,
            isPaused: false,
            holdsLog: false,
            isMemoryFull: false,
          },
        ],
      },
    ])
    assert.match(info, /^TOPIC +PARTITION +START +READY +LOCKED +DELAYED +BLOCKED +DEAD +EXPIRED +OLDEST$/m)
    assert.match(info, /^mail +all +- +0 +1 +1 +2 +1 +0 +\w+s$/m)
    assert.match(groups, /^senders +Empty +share +share$/m)
    assert.deepEqual([typo.code, /did you mean 'senders'/.test(typo.stderr)], [5, true])

    assert.equal(await cli.text(['queue', 'retry', 'senders']), 'retried 1 record\n')
    const preview = await cli.run(['queue', 'reset', 'senders', '--to-latest'])
    assert.match(
      preview.stderr,
      /never be delivered.*\nnothing was moved; add --yes to move 2 positions of queue senders/,
    )
    const group = (await cli.json(['group', 'info', 'senders', '-o', 'json'])) as { type: string; lag: number }
    assert.deepEqual([group.type, group.lag], ['share', 5])
    await cli.text(['group', 'reset', 'senders', '--to-latest', '--yes'])
    const { ready, locked, delayed, blocked } = await mail.info()
    assert.deepEqual([ready, locked, delayed, blocked], [0, 0, 0, 0])
    await mail.close()
    await cli.text(['queue', 'rm', 'senders', '--yes'])
    assert.deepEqual(await cli.json(['group', 'ls', '-o', 'json']), [])
  })

  it('pauses a queue, lists its jobs, cancels one and retries one', async () => {
    const print = await cluster.queue<string>('print', { group: 'printers', partitions: 1, deadLetters: 'dlq.print' })
    await print.add(['jams', 'tears', 'runs'].map(value => ({ value })))
    await print.add({ value: 'later' }, { delayMs: 3_600_000 })
    for (const job of await print.take({ max: 3, waitMs: 30_000 })) if (job.value !== 'runs') await job.reject()
    while ((await print.info()).dead < 2) await realPause(20)
    assert.equal(await cli.text(['queue', 'pause', 'printers']), 'paused queue printers\n')
    const [info, locked, delayed, dead, refused, malformed] = await Promise.all([
      cli.run(['queue', 'info', 'printers']),
      ...['locked', 'delayed', 'dead'].map(state => cli.run(['queue', 'jobs', 'printers', 'print', '--state', state])),
      cli.run(['queue', 'cancel', 'printers', 'print/0/2', '--yes']),
      cli.run(['queue', 'cancel', 'printers', 'print/2', '--yes']),
    ])
    assert.match(info.stderr, /printers on print: paused/)
    assert.match(String(locked?.stdout), /^print\/0\/2 +1 +\S+Z +"runs"/m)
    assert.match(String(delayed?.stdout), /^print\/0\/3 +0 +\S+Z +"later"/m)
    assert.match(String(dead?.stdout), /^print\/0\/0 .*"jams".*\nprint\/0\/1 .*"tears"/m)
    assert.deepEqual([refused?.code, malformed?.code], [1, 2])
    assert.match(await cli.text(['queue', 'cancel', 'printers', 'print/0/3', '--yes']), /^cancelled job print\/0\/3/)
    assert.equal(await cli.text(['queue', 'retry', 'printers', '--job', 'print/0/1']), 'retried 1 record\n')
    assert.deepEqual(await print.take(), [])
    await cli.text(['queue', 'resume', 'printers'])
    assert.equal((await print.take({ waitMs: 30_000 }))[0]?.value, 'tears')
    assert.equal((await print.info()).delayed, 0)
    await print.close()
    assert.doesNotMatch((await cli.run(['queue', 'rm', 'printers'])).stderr, /paused|retention/)
    await using kept = await cluster.queue('print', { group: 'printers', keepUnfinished: true })
    await kept.pause()
    const { code, stderr } = await cli.run(['queue', 'rm', 'printers', '--yes'])
    assert.equal(code, 0)
    assert.match(stderr, /printers stays paused.*'tidelog queue resume printers'/)
    assert.match(stderr, /topic print .*--delete-config tidelog.retention.share.groups'/)
  })

  it('refuses to trim, delete or benchmark an internal topic', async () => {
    for (const args of [
      ['topic', 'trim', '__consumer_offsets', '--before', 'end', '--yes'],
      ['topic', 'rm', '__consumer_offsets'],
      ['bench', '--topic', '__consumer_offsets'],
    ]) {
      const { code, stdout, stderr } = await cli.run(args)
      assert.deepEqual([code, stdout], [4, ''], stderr)
      assert.match(stderr, /^[^\n]*__consumer_offsets is an internal topic[^\n]*\n$/)
    }
  })

  it('shows the members of share groups and streams groups', async () => {
    await cluster.createTopic('tides', { partitions: 2 })
    const leader = await cluster.writerOf('__consumer_offsets', 0)
    await using client = await KafkaClient.connect(Number(cluster.broker(leader).bootstrap.split(':')[1]))
    const member = { memberId: 'one', memberEpoch: 0 }
    const share = await client.call(apis.shareGroupHeartbeat, 1, {
      groupId: 'sharers',
      ...member,
      subscribedTopicNames: ['tides'],
    })
    assert.equal(share.errorCode, 0)
    const resources = [
      {
        resourceType: 32,
        resourceName: 'app',
        configs: [{ name: 'streams.initial.rebalance.delay.ms', configOperation: 0, value: '0' }],
      },
    ]
    await client.call(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
    const subtopology = {
      subtopologyId: '0',
      sourceTopics: ['tides'],
      sourceTopicRegex: [],
      stateChangelogTopics: [],
      repartitionSinkTopics: [],
      repartitionSourceTopics: [],
      copartitionGroups: [],
    }
    const streams = await client.call(apis.streamsGroupHeartbeat, 0, {
      groupId: 'app',
      ...member,
      rebalanceTimeoutMs: 60_000,
      processId: 'process',
      topology: { epoch: 0, subtopologies: [subtopology] },
      activeTasks: [],
      standbyTasks: [],
      warmupTasks: [],
    })
    assert.equal(streams.errorCode, 0)
    const [sharers, app, reset, retry] = await Promise.all([
      cli.text(['group', 'info', 'sharers']),
      cli.text(['group', 'info', 'app']),
      cli.run(['queue', 'reset', 'sharers', '--to-earliest']),
      cli.run(['queue', 'retry', 'app']),
    ])
    assert.match(sharers, /^sharers {2}Stable, share group, .*1 member.*\n\n.*\none .* tides:0,1\n/)
    assert.match(app, /streams group.*\n\n.*ACTIVE TASKS.*\none .* 0_0,0_1 +- +tides:0,1\n/)
    assert.match(reset.stderr, /has a member .* reset only while it is empty/)
    assert.match(retry.stderr, /app is a streams group, not a queue/)
  })

  it('prunes the configs of groups that do not exist', async () => {
    await cluster.queue('ci-live', { attempts: 2 })
    const limit = 'share.delivery.count.limit'
    const ids = ['ci-gone', 'planned']
    await Promise.all(ids.map(id => cli.text(['group', 'config', id, '--add-config', `${limit}=2`])))
    const configured = () =>
      [...ids, 'ci-live'].filter(id => cluster.broker(3).engine.node.metadata.groupConfigs.records.has(id))
    assert.equal((await cli.text(['group', 'prune', 'ci-', '-o', 'name'])).trim(), 'ci-gone')
    assert.equal(configured().length, 3)
    await cli.text(['group', 'prune', 'ci-', '--yes'])
    await cluster.broker(3).engine.catchUp()
    assert.deepEqual(configured(), ['planned', 'ci-live'])
  })
})

it('shows, cancels and retries a job by its id, and makes a delayed job ready', async () => {
  await using broker = await startBroker()
  const cli = new Cli(broker.bootstrap)
  await using queue = await broker.queue<string>('named', { partitions: 1, deadLetters: 'dlq.named' })
  await queue.add({ id: 'dead', value: 'dead' })
  await (await queue.take({ waitMs: 30_000 }))[0]?.reject()
  await queue.add(['a:b/0/1', 'unwanted', 'later'].map(id => ({ id, value: id, delayMs: 3_600_000 })))
  const [shown, missing, ...changes] = await Promise.all([
    cli.text(['queue', 'job', 'named', 'named:later']),
    cli.run(['queue', 'job', 'named', 'named:none']),
    cli.text(['queue', 'promote', 'named', 'named:a:b/0/1']),
    cli.text(['queue', 'cancel', 'named', 'named:unwanted', '--yes']),
    cli.text(['queue', 'retry', 'named', '--job', 'named:dead']),
  ])
  assert.match(shown, /^job +named\/0\/3\nstate +delayed\n.*until +\S+Z\nvalue +"later"\n$/s)
  assert.match(changes.join(''), /^promoted job .*\ncancelled job .*\nretried 1 record\n$/)
  assert.deepEqual([missing.code, await queue.get('unwanted')], [5, null])
  const ready = await cli.text(['queue', 'jobs', 'named', 'named', '--state', 'ready'])
  assert.match(ready, /ADDED.*\nnamed\/0\/0 +0 +2\S+Z +"dead".*\nnamed\/0\/1 .*\n$/)
})

it('waits in `queue ls` for a coordinator that is briefly unavailable', async t => {
  await using broker = await startBroker()
  await (await broker.queue('mail')).take({ waitMs: 1 })
  const describe = t.mock.method(QueueService.prototype, 'describe')
  describe.mock.mockImplementationOnce(async () => ({ error: 'COORDINATOR_NOT_AVAILABLE', message: 'moving' }))
  const listed = await new Cli(broker.bootstrap).json(['queue', 'ls', '--json'])
  assert.partialDeepStrictEqual(listed, [{ id: 'mail', problem: null, queues: [{ topic: 'mail' }] }])
  assert.equal(describe.mock.callCount(), 2)
})

it('fails `queue ls` and `group ls` while groups have no coordinator', async () => {
  const configs = { 'offsets.topic.num.partitions': '1', 'offsets.topic.replication.factor': '1' }
  await using cluster = await startCluster({ configs })
  await (await cluster.queue('mail')).take({ waitMs: 1 })
  const coordinator = await cluster.writerOf('__consumer_offsets', 0)
  const other = (coordinator % 3) + 1
  await cluster.kill(coordinator)
  while (
    cluster
      .broker(other)
      .engine.nodes()
      .some(({ nodeId, isUp }) => nodeId === coordinator && isUp)
  )
    await realPause(50)
  const cli = new Cli(cluster.broker(other).bootstrap)
  for (const { code, stdout, stderr } of await Promise.all([
    cli.run(['queue', 'ls', '--json']),
    cli.run(['group', 'ls']),
  ])) {
    assert.deepEqual([code, String(stdout)], [1, ''])
    assert.match(stderr, /incomplete.*__consumer_offsets without a leader \(all\)/)
  }
})

it('discards one dead job, those older than a given age, or all, but only with `--yes`', async () => {
  await using broker = await startBroker()
  const queue = await broker.queue('mail', { deadLetters: 'dlq.mail' })
  await queue.add(['a', 'b', 'c'].map(id => ({ id, value: id })))
  queue.work(job => job.reject())
  await queue.idle({ timeoutMs: 30_000 })
  const discard = (...args: string[]) => new Cli(broker.bootstrap).run(['queue', 'discard', 'mail', ...args])
  assert.match((await discard()).stderr, /add --yes to discard all dead jobs/)
  assert.equal((await discard('--older-than', '1h', '--yes')).stdout, 'discarded 0 jobs\n')
  assert.equal((await discard('--job', 'mail:b', '--yes')).stdout, 'discarded 1 job\n')
  assert.match((await discard('--job', 'mail:b', '--yes')).stderr, /has no dead job mail:b/)
  assert.equal((await discard('--yes')).stdout, 'discarded 2 jobs\n')
})
