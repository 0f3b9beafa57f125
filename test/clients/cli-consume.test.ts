/** `tidelog consume` with transactions, beside other members, and while its broker fails or deletes records. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { it } from 'node:test'
import { connect } from '../../src/clients/kafka/node/connect.ts'
import { startBroker } from '../../src/index.ts'
import { previousRelease } from '../released/releases.ts'
import { Cli, Command } from '../support/cli.ts'
import { isHistoryMissing, programOf } from '../support/released-program.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 90_000

async function stop(command: Command): Promise<string> {
  command.child.kill('SIGINT')
  const { code, stdout, stderr } = await command.ended()
  assert.equal(code, 0, stderr)
  return stdout
}

it('consume prints aborted and open transactions only with the isolation level uncommitted, and else waits for open ones', async () => {
  await using broker = await startBroker()
  await broker.createTopic('t')
  const cli = new Cli(broker.bootstrap)
  await using kafka = connect(broker.bootstrap, { transactionalId: 'x' })
  const topic = kafka.topic('t', { codec: 'string' })
  const aborted = kafka.transaction(async tx => {
    await tx.produce(topic, { value: 'aborted' })
    throw new Error('abort')
  })
  await assert.rejects(aborted, /abort/)
  await kafka.transaction(tx => tx.produce(topic, { value: 'committed' }))
  const waiting = await kafka.transaction(async tx => {
    await tx.produce(topic, { value: 'open' })
    await topic.produce({ value: 'behind' })
    const argsOf = (flags: string) => `consume t ${flags}`.split(' ')
    for (const flags of ['--isolation uncommitted', '-g b --isolation uncommitted'])
      assert.equal(await cli.text(argsOf(flags)), 'aborted\ncommitted\nopen\nbehind\n')
    const readers = ['--isolation committed', '-g a', '--follow -n 3'].map(flags => cli.start(argsOf(flags)))
    for (const reader of readers) {
      await eventually(waitMsMax, 'the note', () => /a transaction is open at offset 4 of t-0/.test(reader.stderr))
      assert.equal(reader.stdout, 'committed\n')
    }
    const plain = await cli.start(['consume', 't']).ended()
    assert.deepEqual([plain.code, plain.stdout], [1, 'committed\n'])
    assert.match(plain.stderr, /open at offset 4 of t-0, so later records were not printed.*--isolation uncommitted/)
    return readers
  })
  for (const reader of waiting) {
    const { code, stdout } = await reader.ended()
    assert.deepEqual([code, stdout], [0, 'committed\nopen\nbehind\n'])
  }
})

it('consume --follow prints each record once through a kill of its broker, with and without a group', async () => {
  await using dir = await tempDir()
  await using first = await Tidelog.start({ dataDir: dir.path })
  const { address, port } = first
  const cli = new Cli(address)
  await cli.text(['produce', 't', '--create'], 'before\n')
  const readers = [[], ['-g', 'g']].map(flags => cli.start(['consume', 't', '--follow', ...flags]))
  await eventually(waitMsMax, 'the first record', () => readers.every(({ stdout }) => stdout !== ''))
  await first.kill()
  await using _second = await Tidelog.start({ dataDir: dir.path, port })
  await cli.text(['produce', 't'], 'after\n')
  await eventually(waitMsMax, 'the second record', () => readers.every(({ stdout }) => stdout.includes('after')))
  assert.deepEqual(await Promise.all(readers.map(stop)), ['before\nafter\n', 'before\nafter\n'])
  assert.equal(await cli.text(['consume', 't', '-g', 'g']), '')
})

it("consume --group goes on from the group's offsets when its address fails over to a copy, and without a group it fails", async () => {
  await using eastDir = await tempDir()
  await using westDir = await tempDir()
  await using copy = await Tidelog.start({ dataDir: westDir.path })
  await new Cli(copy.address).text(['produce', 't', '--create'], 'before\n')
  await new Cli(copy.address).text(['consume', 't', '-g', 'g'])
  await copy.kill()
  await using east = await Tidelog.start({ dataDir: eastDir.path })
  const cli = new Cli(east.address)
  await cli.text(['produce', 't', '--create'], 'before\n')
  const reader = cli.start(['consume', 't', '--follow', '-g', 'g'])
  const alone = cli.start(['consume', 't', '--follow'])
  await eventually(waitMsMax, 'the first record', () => reader.stdout !== '' && alone.stdout !== '')
  await east.kill()
  await using _west = await Tidelog.start({ dataDir: westDir.path, port: east.port })
  await cli.text(['produce', 't'], 'after\n')
  await eventually(waitMsMax, 'the second record', () => reader.stdout.includes('after'))
  assert.equal(await stop(reader), 'before\nafter\n')
  const { code, stdout, stderr } = await alone.ended()
  assert.deepEqual([code === 0, stdout], [false, 'before\n'])
  assert.match(stderr, /leads to another cluster/)
})

it('consume skips deleted records and says so, and a group goes on after them', async () => {
  await using broker = await startBroker()
  const cli = new Cli(broker.bootstrap)
  await cli.text(['produce', 't', '--create'], 'a\nb\nc\n')
  assert.equal(await cli.text(['consume', 't', '-g', 'g', '-n', '1']), 'a\n')
  const rule = broker.faults.always('Fetch', { error: 'NOT_LEADER_OR_FOLLOWER' })
  const reading = cli.start(['consume', 't'])
  await eventually(waitMsMax, 'a fetch', () => rule.met > 0)
  await cli.text(['topic', 'trim', 't', '--before', '2', '--yes'])
  rule.remove()
  const stderr = 't [0]: offsets 0 to 1 were deleted meanwhile\n'
  assert.deepEqual(await reading.ended(), { code: 0, stdout: 'c\n', stderr })
  assert.equal(await cli.text(['consume', 't', '-g', 'g']), 'c\n')
})

it('consume -g joins again up to three times for a last commit that came too late, and fails if it is denied', async () => {
  await using broker = await startBroker()
  const cli = new Cli(broker.bootstrap)
  await cli.text(['produce', 't', '--create'], 'a\nb\n')
  const words = ['consume', 't', '-g', 'g', '-n', '1']
  broker.faults.once('OffsetCommit', { error: 'ILLEGAL_GENERATION' })
  assert.equal(await cli.text(words), 'a\n')
  const rule = broker.faults.always('OffsetCommit', { error: 'ILLEGAL_GENERATION' })
  assert.deepEqual([(await cli.run(words)).code, rule.met], [1, 4])
  rule.remove()
  broker.faults.always('OffsetCommit', { error: 'GROUP_AUTHORIZATION_FAILED' })
  const { code, stdout, stderr } = await cli.run(words)
  assert.deepEqual({ code, stdout }, { code: 4, stdout: 'b\n' })
  assert.match(stderr, /^tidelog: commit the offsets of group g: .*\(GROUP_AUTHORIZATION_FAILED\)/)
})

for (const leader of ['that release', 'this release']) {
  it(`consume -g shares a group with that of the previous release, led by ${leader}`, {
    skip: isHistoryMissing(previousRelease),
  }, async () => {
    await using dir = await tempDir()
    await using broker = await startBroker()
    await broker.createTopic('t', { partitions: 4 })
    const cli = new Cli(broker.bootstrap)
    const words = ['consume', 't', '-g', 'g', '--follow', '-f', '%p', '-b', broker.bootstrap]
    const program = programOf(previousRelease, dir.path)
    const starts = [() => new Command(spawn(process.execPath, [program, ...words])), () => cli.start(words)]
    const members: Command[] = []
    for (const start of leader === 'that release' ? starts : starts.toReversed()) {
      members.push(start())
      await eventually(waitMsMax, 'a stable group', async () => {
        const { stdout } = await cli.run(['group', 'info', 'g', '-o', 'json'])
        const group = JSON.parse(stdout || '{}') as { state?: string; members?: unknown[] }
        return group.state === 'Stable' && group.members?.length === members.length
      })
    }
    for (const partition of [0, 1, 2, 3]) await broker.produce('t', [{ value: 'x' }], { partition })
    await broker.waitForLag('g', 0, { timeoutMs: waitMsMax })
    const shares = (await Promise.all(members.map(stop))).map(printed => [...printed].sort().join(''))
    assert.deepEqual(shares.sort(), ['01', '23'])
  })
}
