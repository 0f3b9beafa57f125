/**
 * The Dockerfile, built by buildah. No registry of images is asked: the two base images are stand-ins for Node's, made
 * of Debian, this Node and npm. Containers run in a chroot and a private network, without a container runtime.
 */
import assert from 'node:assert/strict'
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { commandsOf } from '../operations/page.ts'
import { mustRun } from '../support/commands.ts'
import { dockerfile } from '../support/dockerfile.ts'
import { root } from '../support/source.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { isRoot, skipWithout } from '../support/tools.ts'
import { modules } from './testcontainers.ts'

describe('the Dockerfile', { skip: isRoot ? skipWithout('buildah', 'debootstrap', 'ip') : 'needs root' }, () => {
  let dir: TempDir
  const at = (path: string) => join(dir.path, path)
  const run = (command: string, ...words: string[]) =>
    mustRun({ cwd: dir.path, env: { BUILDAH_ISOLATION: 'chroot' }, timeoutMs: 900_000 }, command, ...words)
  const storage = () => ['--root', at('storage'), '--runroot', at('run'), '--storage-driver', 'vfs']
  const buildah = (...words: string[]) => run('buildah', ...storage(), ...words)

  async function makeBaseImages(): Promise<void> {
    const [full = '', slim = ''] = dockerfile.match(/(?<=^FROM )\S+/gm) ?? []
    const [, major, release = ''] = /^node:(\d+)-(\w+)$/.exec(full) ?? []
    assert.equal(major, process.versions.node.split('.')[0])
    // debootstrap gets its own mount namespace, so that its mounts are removed even after a failure.
    await run('unshare', '--mount', 'debootstrap', '--variant=minbase', release, 'debian')
    copyFileSync(process.execPath, at('debian/usr/local/bin/node'))
    await run('npm', 'install', '--global', '--prefix', at('debian/usr/local'), 'npm@11.19.1')
    await buildah('from', '--name', 'base', 'scratch')
    await buildah('copy', 'base', 'debian', '/')
    await buildah('config', '--env', 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin', 'base')
    await buildah('run', 'base', 'useradd', '--uid', '1000', '--create-home', 'node')
    await buildah('commit', 'base', `docker.io/library/${slim}`)
    await buildah(
      'run',
      'base',
      'sh',
      '-c',
      'apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev',
    )
    const { NODE_EXTRA_CA_CERTS: authorities } = process.env
    if (authorities) {
      await buildah('copy', 'base', authorities, '/etc/extra-ca.pem')
      await buildah('config', '--env', 'NODE_EXTRA_CA_CERTS=/etc/extra-ca.pem', 'base')
    }
    await buildah('commit', '--rm', 'base', `docker.io/library/${full}`)
  }

  before(async () => {
    dir = await tempDir()
    await makeBaseImages()
    const build = ['build', '--pull-never', '--layers', '--format', 'docker']
    await buildah(...build, '--tag', 'tidelog', root)
    await buildah(...build, '--target', 'testcontainers', '--tag', 'tidelog-test', root)
  })
  after(() => dir[Symbol.asyncDispose]())

  async function runIn(image: string, variables: Readonly<Record<string, string>>, script: string): Promise<string> {
    await buildah('from', '--pull-never', '--name', 'trial', image)
    const isolated = ['--net', '--pid', '--mount-proc', '--kill-child', 'sh', '-c', 'ip link set lo up && "$@"', 'sh']
    const environment = Object.entries(variables).flatMap(pair => ['--env', pair.join('=')])
    const container = ['run', ...environment, 'trial', 'sh', '-c', script]
    return run('unshare', ...isolated, 'buildah', ...storage(), ...container).finally(() => buildah('rm', 'trial'))
  }

  it('builds a default image that refuses to start without authentication', async () => {
    assert.match(await runIn('tidelog', {}, 'tidelog start; echo "code $?"'), /insecure.listen.*^code 78$/ims)
  })

  for (const [name, { variables, starter, awaited }] of Object.entries(modules)) {
    it(`builds a test image that works with the Testcontainers Kafka module for ${name}`, async () => {
      const { config } = JSON.parse(await buildah('inspect', '--type', 'image', 'tidelog-test')).Docker
      assert.deepEqual(config.Entrypoint ?? [], [])
      const register = `fetch("http://localhost:8080/subjects/s/versions", { method: "POST", body: JSON.stringify({ schema: JSON.stringify("int") }),
        headers: { "content-type": "application/json", "x-forwarded-for": "192.0.2.1" } }).then(({ status }) => console.log("registry", status))`
      const script = `set -e; printf '%s\\n' "$STARTER" >/tmp/start.sh; sh /tmp/start.sh >/tmp/log 2>&1 &
        timeout 60 sh -c 'until grep -qE "$AWAITED" /tmp/log; do sleep 0.1; done' || { cat /tmp/log; exit 1; }
        export TIDELOG_BROKERS=localhost:9093
        echo hello | tidelog produce tides --create; tidelog consume tides; node -e '${register}'`
      const output = await runIn(
        'tidelog-test',
        { ...variables, STARTER: starter.join('; '), AWAITED: awaited },
        script,
      )
      assert.match(output, /^hello\nregistry 200$/m)
    })
  }

  it('builds an image in which the first commands of the README and of Getting started work', async () => {
    const { config } = JSON.parse(await buildah('inspect', '--type', 'image', 'tidelog')).Docker
    const typed = ['README.md', 'docs/getting-started.md']
      .flatMap(commandsOf)
      .map(({ command }) => command.replace('bin/', ''))
    const [produce, consume, cluster] = ['produce', 'consume', 'cluster start'].map(
      verb => typed.find(line => line.includes(`tidelog ${verb}`)) ?? assert.fail(verb),
    )
    const script = `set -e; echo "user $(id -u)"
      ${[...config.Entrypoint, ...config.Cmd].join(' ')} & broker=$!
      ${config.Healthcheck.Test.slice(1).join(' ')} --wait 1m
      ${produce}; ${consume}
      echo 'topics: [{ name: orders }]' | tidelog apply -
      node -e 'fetch("http://localhost:8080").then(page => console.log("console", page.status))'
      kill $broker; wait $broker
      ${cluster} --data-dir /var/lib/tidelog/cluster & cluster=$!
      tidelog cluster health --wait 1m
      kill $cluster; wait $cluster`
    const output = await runIn('tidelog', { TIDELOG_INSECURE_LISTEN: 'true' }, script)
    for (const line of [/^user 1000$/m, /^hello$/m, /^\+ topic orders$/m, /^console 200$/m, /^healthy +3 nodes/m])
      assert.match(output, line)
  })
})
