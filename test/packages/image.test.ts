/**
 * The container image, without Docker: the files that `deploy/image/build` makes, started as the Dockerfile says and under what a
 * careful cluster allows: a root that cannot be written, an id of its own, no capabilities, no new ones.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { chmodSync, mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { useFastSums } from '../../src/platform/native/fast-sums.ts'
import { useHugePages } from '../../src/platform/native/huge-pages.ts'
import { withoutRing } from '../support/both-ways.ts'
import { mustRun, type Outcome, run } from '../support/commands.ts'
import { imageEnvironment, imageHealthcheck } from '../support/dockerfile.ts'
import { repositoryIn } from '../support/repository.ts'
import { root } from '../support/source.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { skipWithout } from '../support/tools.ts'

const sandbox = await run({ cwd: root }, 'bwrap', '--ro-bind', '/', '/', '--unshare-all', 'true').catch(() => null)
/** It depends on the processor. */
const hasHugePages = await useHugePages({ tell: () => undefined })
const hasFastSums = await useFastSums({ tell: () => undefined })
const skip = sandbox?.status === 0 ? skipWithout('cc') : 'bubblewrap cannot make a sandbox here'

describe('the container image', { skip }, () => {
  let dir: TempDir
  let image: string

  before(async () => {
    dir = await tempDir()
    image = join(dir.path, 'image')
    const checkout = join(dir.path, 'checkout')
    await repositoryIn(checkout)
    symlinkSync(join(root, 'node_modules'), join(checkout, 'node_modules'))
    await mustRun({ cwd: checkout }, 'deploy/image/build', image)
  })
  after(() => dir[Symbol.asyncDispose]())

  /** What keeps a process to the image's files and to what Docker would let it do. */
  function restrictions(volume: string, given: readonly string[]): string[] {
    mkdirSync(volume)
    chmodSync(volume, 0o1777)
    const links = ['bin', 'lib', 'lib64', 'sbin'].flatMap(name => ['--symlink', `usr/${name}`, `/${name}`])
    const files = ['/etc/tidelog', '/opt/tidelog'].flatMap(path => ['--ro-bind', join(image, path), path])
    const variables = ['PATH=/usr/local/bin:/usr/bin:/bin', ...imageEnvironment, ...given].flatMap(each => {
      const [name = '', value = ''] = each.split('=')
      return ['--setenv', name, value]
    })
    return [
      ...['--tmpfs', '/', '--ro-bind', '/usr', '/usr', ...links, '--proc', '/proc', '--dev', '/dev'],
      ...['--tmpfs', '/usr/local', '--ro-bind', process.execPath, '/usr/local/bin/node'],
      ...['--symlink', '/opt/tidelog/node_modules/tidelog/bin/tidelog.cjs', '/usr/local/bin/tidelog'],
      ...['--ro-bind', '/etc/hosts', '/etc/hosts', ...files, '--bind', volume, '/var/lib/tidelog'],
      ...['--remount-ro', '/', '--remount-ro', '/usr/local', '--unshare-all', '--uid', '12345', '--gid', '12345'],
      ...['--cap-drop', 'ALL', '--die-with-parent', '--as-pid-1', '--clearenv', ...variables],
    ]
  }

  const runInImage = (name: string, given: readonly string[], ...command: string[]): Promise<Outcome> =>
    run({ cwd: root }, 'bwrap', ...restrictions(join(dir.path, name), given), ...command)

  it('refuses to start without authentication by default, and says how to allow that for a trial', async () => {
    const { status, output } = await runInImage('closed', [], 'tidelog', 'start')
    assert.equal(status, 78)
    assert.match(output, /--first-user-file .* -e TIDELOG_INSECURE_LISTEN=true -p 127\.0\.0\.1:9092:9092/)
  })

  it('runs under any user id with a read-only root file system, and honours KAFKA_* variables', async () => {
    const script = `
      tidelog start 2>/dev/null & broker=$!
      until ${imageHealthcheck} 2>/dev/null; do sleep 0.1; done
      echo 'the sea is calm' | tidelog produce tides --create
      tidelog consume tides
      tidelog topic info tides -o json
      touch /here 2>/dev/null && echo the root can be written
      kill $broker; wait $broker; echo "stopped with $?"`
    const given = ['TIDELOG_INSECURE_LISTEN=true', 'KAFKA_NUM_PARTITIONS=3']
    const { output } = await runInImage('served', given, 'sh', '-c', script)
    assert.match(output, /^ready$/m)
    assert.match(output, /^the sea is calm$/m)
    assert.equal(output.match(/"partition":/g)?.length, 3, output)
    assert.match(output, /stopped with 0\n$/)
    assert.doesNotMatch(output, /can be written/)
  })

  it('has the native add-ons, and needs neither a compiler nor a cache directory for them', async () => {
    const script = `
      PATH=/usr/local/bin tidelog start 2>/dev/shm/log & broker=$!
      until grep 'native add-ons' /dev/shm/log; do kill -0 $broker || exit; sleep 0.1; done
      kill $broker; wait $broker`
    const given = ['TIDELOG_INSECURE_LISTEN=true']
    const { output } = await runInImage('tuned', given, 'sh', '-c', script)
    const used = /native add-ons in use: ([^;"]*)/.exec(output)?.[1]?.split(', ') ?? []
    const expected = [
      'time slices',
      'fetch threads',
      ...(withoutRing ? [] : ['io_uring']),
      ...(hasHugePages ? ['huge pages'] : []),
      ...(hasFastSums ? ['checksums'] : []),
    ]
    assert.deepEqual(used.toSorted(), expected.toSorted(), output)
  })

  it('shuts down gracefully on SIGTERM when it runs as process 1', async () => {
    const child = spawn(
      'bwrap',
      [
        '--info-fd',
        '3',
        ...restrictions(join(dir.path, 'alone'), ['TIDELOG_INSECURE_LISTEN=true']),
        'tidelog',
        'start',
      ],
      { stdio: ['ignore', 'pipe', 'pipe', 'pipe'] },
    )
    const ended = new Promise<number | null>(resolve => child.on('close', resolve))
    let info = ''
    child.stdio[3]?.on('data', text => {
      info += text
    })
    let log = ''
    child.stderr?.on('data', text => {
      log += text
    })
    await Promise.race([new Promise(resolve => child.stdout?.once('data', resolve)), ended])
    assert.equal(child.exitCode, null, log)
    process.kill(JSON.parse(info)['child-pid'], 'SIGTERM')
    assert.equal(await ended, 0)
    assert.match(log, /"msg":"stopped"/)
  })
})
