/** `tidelog topic`, `tidelog group`, `tidelog health` and `tidelog bench` as processes, in the shapes that docs/cli.md has. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { Cli } from '../support/cli.ts'
import { GroupMember } from '../support/group-member.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

interface Served {
  readonly tidelog: Tidelog
  readonly cli: Cli
  /** Where its HTTP port is, as words for a command. */
  readonly http: readonly string[]
}

/** A broker for the tests of one group, and the command line that talks to it. */
function served(): Served {
  const at = {} as { -readonly [Name in keyof Served]: Served[Name] }
  let dir: TempDir
  before(async () => {
    dir = await tempDir()
    at.tidelog = await Tidelog.start({ dataDir: dir.path, httpPort: 0 })
    at.cli = new Cli(at.tidelog.address)
    at.http = ['--http', `127.0.0.1:${at.tidelog.httpPort}`]
  })
  after(async () => {
    await at.tidelog.kill()
    await dir[Symbol.asyncDispose]()
  })
  return at
}

async function assertRefused(cli: Cli, words: readonly string[], code: number, message: RegExp): Promise<void> {
  const ended = await cli.run(words)
  assert.equal(ended.code, code, `${words.join(' ')}: ${ended.stderr}`)
  assert.match(ended.stderr, message)
  assert.match(ended.stderr, /^tidelog: [^\n]+\n$/)
  assert.equal(ended.stdout, '')
}

// Side by side, each with a broker of its own: most of the time goes into starting commands.
describe('the command line', { concurrency: 2 }, () => {
  describe('topics and groups', { concurrency: 1 }, () => {
    const at = served()

    it('creates, lists, describes and configures a topic', async () => {
      const create = [
        'topic',
        'create',
        'tides',
        '--partitions',
        '2',
        '--replication-factor',
        '1',
        '--config',
        'retention.ms=60000',
      ]
      assert.deepEqual(await at.cli.run(create), {
        code: 0,
        stdout: '',
        stderr: 'topic tides created with 2 partitions\n',
      })
      await at.cli.text(['produce', 'tides', '-q', '-p', '1', '-v', 'v{{.Count}}', '--count', '10'])
      const [list, info, names, again] = await Promise.all([
        at.cli.json(['topic', 'ls', '-o', 'json']),
        at.cli.json(['topic', 'info', 'tides', '-o', 'json']) as Promise<{ id: string; partitions: unknown[] }>,
        at.cli.text(['topic', 'ls', '-o', 'name', '--internal']),
        at.cli.run([...create, '--if-not-exists', '--brokers', at.tidelog.address]),
      ])
      assert.deepEqual(list, [{ name: 'tides', partitions: 2, replicationFactor: 1, records: 10, internal: false }])
      assert.equal(names, 'tides\n')
      assert.equal(
        await at.cli.text(['kafka-topics', '--bootstrap-server', at.tidelog.address, '--list']),
        await at.cli.text(['topic', 'ls']),
      )
      assert.deepEqual(again, { code: 0, stdout: '', stderr: 'topic tides exists already; it was left as it is\n' })
      const { id, partitions, ...rest } = info
      assert.match(id, /^[0-9a-f-]{36}$/)
      assert.deepEqual(rest, { name: 'tides', internal: false, configs: { 'retention.ms': '60000' } })
      assert.deepEqual(partitions[1], {
        partition: 1,
        leader: 1,
        leaderEpoch: 0,
        replicas: [1],
        inSyncReplicas: [1],
        start: 0,
        end: 10,
        records: 10,
      })
      await at.cli.text([
        'topic',
        'config',
        'tides',
        '--add-config',
        'segment.bytes=1048576',
        '--delete-config',
        'retention.ms',
      ])
      const configs = (await at.cli.json(['topic', 'config', 'tides', '-o', 'json'])) as {
        name: string
        source: string
      }[]
      assert.deepEqual(
        configs.filter(({ source }) => source === 'topic'),
        [{ name: 'segment.bytes', value: '1048576', source: 'topic', readOnly: false }],
      )
    })

    it('topic segments draws the segment chain of each partition', async () => {
      const [drawn, told] = await Promise.all([
        at.cli.text(['topic', 'segments', 'tides', ...at.http]),
        at.cli.json(['topic', 'segments', 'tides', ...at.http, '-o', 'json']) as Promise<{
          partitions: { segments: object[] }[]
        }>,
      ])
      assert.match(
        drawn,
        /^tides {2}2 partitions; .*\n\npartition 0 {3}1 segment, 0 B\n\[1@\d+ 0\.\. 0 B>\n\npartition 1 {3}1 segment, /,
      )
      assert.equal(told.partitions.length, 2)
      assert.ok(told.partitions[1]?.segments[0] !== undefined && 'sealReason' in told.partitions[1].segments[0])
    })

    it('group seek previews the new offsets, and commits them only with --yes', async () => {
      await at.cli.text(['consume', 'tides', '-g', 'harbour', '-n', '4'])
      const list = await at.cli.json(['group', 'ls', '-o', 'json'])
      assert.deepEqual(list, [{ id: 'harbour', state: 'Empty', protocolType: 'consumer', type: 'classic' }])
      const shown = await at.cli.run(['group', 'seek', 'harbour', '--shift-by', '-3'])
      assert.equal(shown.code, 0)
      assert.equal(shown.stdout, 'TOPIC  PARTITION  NOW  THEN  DIFFERENCE\ntides          1    4     1          -3\n')
      assert.equal(shown.stderr, 'nothing was moved; add --yes to move 1 position of group harbour\n')
      const position = async () => {
        const { offsets, lag } = (await at.cli.json(['group', 'info', 'harbour', '-o', 'json'])) as {
          offsets: object[]
          lag: number
        }
        return { offsets, lag }
      }
      const moved = (offset: number) => ({
        topic: 'tides',
        partition: 1,
        offset,
        metadata: '',
        end: 10,
        lag: 10 - offset,
      })
      const empty = { topic: 'tides', partition: 0, offset: 0, metadata: '', end: 0, lag: 0 }
      assert.deepEqual(await position(), { offsets: [moved(4)], lag: 6 })
      const moves = await at.cli.json(['group', 'seek', 'harbour', '--to-offset', '99', '--yes', '-o', 'json'])
      assert.deepEqual(moves, [
        { topic: 'tides', partition: 0, offset: null, newOffset: 0, difference: null },
        { topic: 'tides', partition: 1, offset: 4, newOffset: 10, difference: 6 },
      ])
      assert.deepEqual(await position(), { offsets: [empty, moved(10)], lag: 0 })
      await at.cli.text(['group', 'seek', 'harbour', '--by-duration', '1h', '--topic', 'tides:1', '--yes'])
      assert.deepEqual(await position(), { offsets: [empty, moved(0)], lag: 10 })
    })

    it('group info shows an unknown lag for a group without committed offsets', async () => {
      // It sends no heartbeats, and commands take their time to start.
      const options = { group: 'newcomer', topics: ['tides'], sessionTimeoutMs: 120_000 }
      await using member = await GroupMember.connect(at.tidelog.port, options)
      await member.enter()
      const { lag } = (await at.cli.json(['group', 'info', 'newcomer', '-o', 'json'])) as { lag: number | null }
      assert.equal(lag, null)
      assert.match(await at.cli.text(['group', 'info', 'newcomer']), /^newcomer .*, 1 member, lag -\n/)
      await member.leave()
      await at.cli.text(['group', 'rm', 'newcomer', '--yes'])
    })

    it('group seek and group rm refuse a group that has members', async () => {
      const member = at.cli.start(['consume', 'tides', '-g', 'busy', '--follow'])
      member.child.stdin.end()
      while (!member.stdout.includes('v10')) await new Promise(resolve => member.child.stdout.once('data', resolve))
      await Promise.all([
        assertRefused(
          at.cli,
          ['group', 'seek', 'busy', '--to-latest', '--yes'],
          1,
          /group busy has a member \(tidelog-cli at 127\.0\.0\.1\); stop them/,
        ),
        assertRefused(at.cli, ['group', 'rm', 'busy', '--yes'], 1, /has a member .* then delete/),
      ])
      member.child.kill('SIGTERM')
      assert.equal((await member.ended()).code, 0)
    })

    it('topic trim, topic rm and group rm delete only with --yes', async () => {
      await assertRefused(
        at.cli,
        ['topic', 'trim', 'tides', '--before', '11', '--yes'],
        2,
        /partition 0 of tides ends at 0, before 11/,
      )
      const trim = await at.cli.run(['topic', 'trim', 'tides', '--before', '-3'])
      assert.match(trim.stderr, /^nothing was deleted; add --yes to delete 7 records of tides\n$/)
      assert.match(trim.stdout, /^PARTITION {2}START {2}NEW START {2}DELETED\n {8}0 .*\n {8}1 {6}0 {10}7 {8}7\n$/)
      const trimmed = await at.cli.run(['topic', 'trim', 'tides', '--before', '-3', '--yes'])
      assert.match(trimmed.stderr, /deleted 7 records\n$/)
      assert.equal(await at.cli.text(['consume', 'tides', '-n', '1']), 'v8\n')
      assert.match((await at.cli.run(['group', 'rm', 'harbour', 'busy'])).stderr, /nothing was deleted/)
      await at.cli.text(['group', 'rm', 'harbour', 'busy', '--yes'])
      assert.equal(await at.cli.text(['group', 'ls', '-o', 'name']), '')
      assert.match(
        (await at.cli.run(['topic', 'rm', 'tides'])).stderr,
        /nothing was deleted; add --yes to delete tides/,
      )
      assert.equal(
        await at.cli.text(['topic', 'rm', 'tides', '--yes']),
        'NAME   PARTITIONS  RECORDS\ntides           2        3\n',
      )
      assert.equal(await at.cli.text(['topic', 'ls', '-o', 'name']), '')
    })
  })

  describe('topics, the cluster and errors', { concurrency: 1 }, () => {
    const at = served()

    it('topic --alter adds partitions, and refuses to remove any', async () => {
      await at.cli.text(['topic', 'create', 'small'])
      const grow = (count: string) => at.cli.run(['topic', '--alter', '--topic', 'small', '--partitions', count])
      assert.deepEqual(await grow('3'), { code: 0, stdout: '', stderr: 'topic small: 3 partitions instead of 1\n' })
      assert.equal((await at.cli.text(['topic', 'info', 'small', '-o', 'name'])).split('\n').length, 4)
      assert.match((await grow('2')).stderr, /INVALID_PARTITIONS/)
      await at.cli.text(['topic', 'rm', 'small', '--yes'])
    })

    it('bench measures producing, consuming and latency, and then deletes its topic', async () => {
      const words = ['bench', '--records', '2000', '--duration', '1s', '--rate', '50', '-o', 'json']
      const { results } = (await at.cli.json(words)) as {
        results: { part: string; records: number; latencyMs: { p99: number } | null }[]
      }
      assert.deepEqual(
        results.map(({ part, records }) => [part, records]),
        [
          ['producer', 2000],
          ['consumer', 2000],
          ['latency', 50],
        ],
      )
      assert.ok(results[2]!.latencyMs!.p99 > 0)
      assert.equal(await at.cli.text(['topic', 'ls', '-o', 'name']), '')
    })

    it('cluster health reports one healthy node, and fails if min.insync.replicas cannot be met', async () => {
      assert.match(
        await at.cli.text(['cluster', 'info']),
        /^healthy {2}1 node, .*\nfeature level 19\n\nNODE .*\n +1 {2}up +leader /,
      )
      assert.equal(await at.cli.text(['cluster', 'health', '-o', 'name']), 'healthy\n')
      const strict = ['topic', 'create', 'strict', '--config', 'min.insync.replicas=2']
      assert.equal((await at.cli.run(strict)).code, 0)
      const { code, stdout, stderr } = await at.cli.run(['cluster', 'health'])
      assert.equal(code, 6)
      assert.match(
        stdout,
        /^failing .*\n- 1 partition has fewer .*\n\nTOPIC .*\nstrict .* min\.insync\.replicas is 2\n$/s,
      )
      assert.match(
        stderr,
        /^tidelog: the cluster is failing: 1 partition has fewer in-sync replicas .*; --wait 30s .*\n$/,
      )
      await at.cli.run(['topic', 'rm', 'strict', '--yes'])
    })

    it('health reports a ready broker, and exits with 3 if nothing listens at the address', async () => {
      assert.equal(await at.cli.text(['health', ...at.http]), 'ready\n')
      // The broker says itself where its HTTP port is.
      assert.equal(await at.cli.text(['health']), 'ready\n')
      await assertRefused(at.cli, ['health', '--http', '127.0.0.1:1025'], 3, /nothing is listening .*--http HOST:PORT/)
    })

    it('an error is one line that says what is wrong and what to do', async () => {
      const nobody = new Cli('127.0.0.1:1')
      const noKafka = createServer(socket => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n')).listen(0, '127.0.0.1')
      await once(noKafka, 'listening')
      const { port } = noKafka.address() as { port: number }
      try {
        await Promise.all([
          assertRefused(
            nobody,
            ['topic', 'ls'],
            3,
            /no broker listens at 127\.0\.0\.1:1; give .* --brokers .* tidelog start if/,
          ),
          assertRefused(at.cli, ['topic', 'ls', '-b', `127.0.0.1:${port}`], 3, /does not respond like a Kafka broker/),
          assertRefused(at.cli, ['topic', 'ls', '-b', 'host:port'], 2, /'host:port' is not HOST:PORT/),
          assertRefused(at.cli, ['topic', 'info', 'none'], 5, /there is no topic 'none'/),
          assertRefused(at.cli, ['topic', 'segments', 'none', ...at.http], 5, /there is no topic 'none'/),
          assertRefused(at.cli, ['group', 'info', 'none'], 5, /there is no group 'none'/),
          assertRefused(at.cli, ['topic', 'create', 'a/b'], 1, /INVALID_TOPIC_EXCEPTION/),
          assertRefused(
            at.cli,
            ['topic', 'create', 'x', '--config', 'retention.sm=1'],
            1,
            /did you mean retention\.ms\?/,
          ),
          assertRefused(at.cli, ['topic', 'create', 'x', '--partitions', '0'], 2, /whole number from 1/),
          assertRefused(at.cli, ['topic', 'create', 'x', '--partitons', '1'], 2, /Did you mean --partitions\?/),
          assertRefused(at.cli, ['topic', 'lst'], 2, /Did you mean one of list, ls\?/),
          assertRefused(at.cli, ['gruop', 'ls'], 2, /Did you mean group\?/),
          assertRefused(at.cli, ['group', 'seek', 'x'], 2, /say where to/),
          assertRefused(at.cli, ['topic', 'ls', '-o', 'xml'], 2, /Allowed choices are table, json, yaml, name/),
        ])
      } finally {
        noKafka.close()
      }
    })
  })
})
