/** What `npm run release` builds, used as a stranger would use it: outside the checkout, without a compiler, and without Node. */
import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { unzipSync } from 'fflate'
import { version } from '../../src/platform/version.ts'
import { Cli } from '../support/cli.ts'
import { mustRun, run } from '../support/commands.ts'
import { ask } from '../support/http.ts'
import { avroOf, registryAt } from '../support/registry.ts'
import { repositoryIn } from '../support/repository.ts'
import { root } from '../support/source.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { skipWithout } from '../support/tools.ts'

const [otherArch, otherMachine] = process.arch === 'x64' ? ['arm64', 'aarch64'] : ['x64', 'x86_64']
const skip = skipWithout(`${otherMachine}-linux-gnu-gcc`) || skipWithout(`qemu-${otherMachine}`)
const programsOf = (page: string) =>
  [...readFileSync(page, 'utf8').matchAll(/```ts\n(.*?)```/gs)].map(([, text = '']) => text)

it('the release script stops early and says what to install if a C compiler or its headers are missing', async () => {
  await using dir = await tempDir()
  const target = join(dir.path, 'release')
  const release = () => run({ cwd: root, env: { PATH: dir.path } }, process.execPath, 'scripts/release.ts', target)
  const cross = `${otherMachine}-linux-gnu-gcc`
  const packages =
    process.arch === 'x64'
      ? 'gcc-aarch64-linux-gnu libc6-dev-arm64-cross'
      : 'gcc-x86-64-linux-gnu libc6-dev-amd64-cross'
  const advice = `A release needs ${cross} and its C library's headers. On Debian: apt-get install ${packages}\n`
  assert.match((await release()).output, /needs cc .* apt-get install gcc libc6-dev$/m)
  writeFileSync(join(dir.path, 'cc'), '#!/bin/sh\n', { mode: 0o755 })
  assert.deepEqual(await release(), { status: 1, output: advice })
  writeFileSync(join(dir.path, cross), '#!/bin/sh\necho stdlib.h: No such file >&2; exit 1\n', { mode: 0o755 })
  assert.deepEqual(await release(), { status: 1, output: advice })
  assert.ok(!existsSync(target))
})

it('the commands for the wheel and the jar say what is missing: `npm install`, Maven or a known platform', async () => {
  await using dir = await tempDir()
  await repositoryIn(dir.path)
  for (const script of ['wheel', 'jar', 'release']) {
    const advice = "tidelog: this checkout has no build tools yet; run 'npm install' first\n"
    assert.deepEqual(await run({ cwd: dir.path }, 'npm', 'run', '--silent', script), { status: 1, output: advice })
  }
  const jar = (...words: string[]) =>
    run(
      { cwd: root, env: { PATH: dir.path } },
      process.execPath,
      'scripts/release.ts',
      '--just=jar',
      ...words,
      dir.path,
    )
  // No compiler is on this path either.
  assert.match((await jar('--all')).output, /^The jar needs Maven and a JDK[^\n]*\n$/)
  assert.match((await jar('--only=linux-x64,mac')).output, /^Give --only with .* linux-x64,.*windows-x64\n$/)
})

describe('a release', { skip }, () => {
  let dir: TempDir
  const built = (name: string, ending = '.tgz') => join(dir.path, 'release', `${name}-${version()}${ending}`)

  before(async () => {
    dir = await tempDir()
    const cwd = join(dir.path, 'checkout')
    await repositoryIn(cwd)
    symlinkSync(join(root, 'node_modules'), join(cwd, 'node_modules'))
    await mustRun({ cwd, timeoutMs: 900_000 }, 'npm', 'run', 'release', '--', join(dir.path, 'release'))
  })
  after(() => dir[Symbol.asyncDispose]())

  async function projectWith(name: string, ...packages: string[]) {
    const cwd = join(dir.path, name)
    mkdirSync(cwd)
    writeFileSync(join(cwd, 'package.json'), '{ "private": true }')
    await mustRun({ cwd }, 'npm', 'install', '--no-audit', '--no-fund', '--prefer-offline', ...packages)
    const node = (program: string) => {
      writeFileSync(join(cwd, 'example.mts'), program)
      return mustRun({ cwd }, process.execPath, 'example.mts')
    }
    return { cwd, node }
  }

  async function unpacked(arch: string): Promise<string> {
    await mustRun({ cwd: dir.path }, 'tar', 'xzf', built('tidelog', `-linux-${arch}.tar.gz`))
    return join(dir.path, `tidelog-${version()}-linux-${arch}`)
  }

  /** Each codec has a native package, and so have the checksums. */
  async function storesRecords({ address, httpPort }: Tidelog): Promise<void> {
    const cli = new Cli(address)
    for (const codec of ['snappy', 'lz4']) {
      await cli.text(['topic', 'create', codec, '--config', `compression.type=${codec}`])
      await cli.text(['produce', codec], 'high\n')
      assert.equal(await cli.text(['consume', codec]), 'high\n')
    }
    assert.ok((await ask(httpPort, '/metrics')).text.includes(`version="${version()}"`))
    assert.ok((await cli.text(['cluster', 'info'])).endsWith(` ${version()}\n`))
  }

  it('has a checksum for each of its files', async () => {
    const cwd = join(dir.path, 'release')
    assert.deepEqual(
      [
        (await mustRun({ cwd }, 'sha256sum', '--check', 'SHA256SUMS')).match(/: OK$/gm)?.length,
        readdirSync(cwd).length,
      ],
      [17, 18],
    )
  })

  it('has archives and wheels for macOS and Windows, each with the Node.js and the native packages of its platform', async () => {
    for (const [archive, tag, natives, magic] of [
      ['macos-x64.tar.gz', 'macosx_14_0_x86_64', 'darwin-x64', 'cffaedfe07'],
      ['macos-arm64.tar.gz', 'macosx_14_0_arm64', 'darwin-arm64', 'cffaedfe0c'],
      ['windows-x64.zip', 'win_amd64', 'win32-x64-msvc', '4d5a'],
    ] as const) {
      const filter = ({ name }: { name: string }) => /_broker\/node(\.exe)?$|^tidelog.*node_modules.*\.node$/.test(name)
      const files = unzipSync(readFileSync(built('tidelog', `-py3-none-${tag}.whl`)), { filter })
      assert.equal(Object.keys(files).filter(name => name.includes(natives)).length, 3)
      for (const [name, bytes] of Object.entries(files))
        assert.ok(Buffer.from(bytes.subarray(0, 5)).toString('hex').startsWith(magic), name)
      const list = archive.endsWith('.zip') ? ['python3', '-m', 'zipfile', '-l'] : ['tar', 'tzf']
      const names = await mustRun({ cwd: dir.path }, ...(list as [string]), built('tidelog', `-${archive}`))
      assert.match(names, /\/bin\/tidelog(\.cmd)?\s.*\/node_modules\/node-(bin-darwin|darwin|win)-\w+\/bin\/node/s)
    }
  })

  it('has a licence for each Rust crate that a native package of an archive or a wheel names', async () => {
    const licenses = readFileSync(join(await unpacked(process.arch), 'THIRD-PARTY-LICENSES.txt'), 'utf8')
    const listed = new Set(licenses.match(/(?<=^={80}\n).*/gm)?.flatMap(title => title.split(', ')))
    const wheels = readdirSync(join(dir.path, 'release')).filter(name => name.endsWith('.whl'))
    const filter = ({ name }: { name: string }) => /node_modules.*\.node$/.test(name)
    // A binary names a crate in the paths of its panic messages.
    const crate = /(?<=(?:crates\.io-\w+|rust[/\\]deps)[/\\])[\w-]+?(?=-\d+\.)/g
    for (const wheel of wheels) {
      const binaries = Object.values(unzipSync(readFileSync(join(dir.path, 'release', wheel)), { filter }))
      const named = new Set(Buffer.concat(binaries).toString('latin1').match(crate))
      assert.ok(named.has('lz4_flex'), wheel)
      assert.deepEqual(
        [...named].filter(name => !listed.has(name)),
        [],
        wheel,
      )
    }
  })

  it('has one jar with the broker and the licences for each platform', () => {
    const filter = ({ name }: { name: string }) => /\.index$|THIRD-PARTY/.test(name)
    const files = unzipSync(readFileSync(built('tidelog-junit', '.jar')), { filter })
    const text = (name: string) => Buffer.from(files[name] ?? []).toString()
    for (const [platform, natives] of Object.entries({
      'linux-x64': 'linux-x64-gnu',
      'linux-arm64': 'linux-arm64-gnu',
      'macos-x64': 'darwin-x64',
      'macos-arm64': 'darwin-arm64',
      'windows-x64': 'win32-x64-msvc',
    })) {
      assert.match(
        text(`tidelog/junit/brokers/${platform}.index`),
        new RegExp(`/snappy-${natives}/.* node(\\.exe)?$`, 'ms'),
      )
      assert.match(text(`META-INF/licenses/${platform}/THIRD-PARTY-LICENSES.txt`), /Node\.js is licensed/)
    }
  })

  it('has the Helm chart', async () => {
    const listed = await mustRun({ cwd: dir.path }, 'tar', 'tzf', built('tidelog-chart'))
    assert.match(listed, /^tidelog\/Chart\.yaml$.*^tidelog\/templates\/nodes\.yaml$/ms)
  })

  it('has packages that pass publint and attw', async () => {
    const place = await projectWith('linters', 'publint@0.3.25', '@arethetypeswrong/cli@0.18.5')
    for (const name of ['tidelog', 'tidelog-kafka', 'tidelog-queue', 'tidelog-nestjs']) {
      await mustRun({ cwd: place.cwd }, 'node_modules/.bin/publint', 'run', '--strict', built(name))
      await mustRun({ cwd: place.cwd }, 'node_modules/.bin/attw', '--no-definitely-typed', built(name))
    }
  })

  for (const source of ['the package', 'git']) {
    it(`runs the command, and the examples of the README and of Getting started, when installed from ${source}`, async () => {
      const { cwd, node } = await projectWith(
        source,
        source === 'git' ? `git+file://${dir.path}/checkout` : built('tidelog'),
      )
      const outputs = []
      const programs = ['README.md', 'docs/getting-started.md'].flatMap(page => programsOf(join(root, page)))
      for (const program of programs) outputs.push(await node(program))
      assert.match(outputs.join('|'), /^ada \{ amount: 3 \}\n\|sent Welcome!\n\|before\nafter\n$/)
      assert.equal(
        await mustRun({ cwd }, 'npx', '--loglevel=error', '--no-install', 'tidelog', '--version'),
        `${version()}\n`,
      )
      const program = join(cwd, 'node_modules/.bin/tidelog')
      await using broker = await Tidelog.start({
        under: [process.execPath],
        program,
        dataDir: join(cwd, 'data'),
        httpPort: 0,
      })
      await storesRecords(broker)
    })
  }

  it('has a queue client that needs no broker code and no native package', async () => {
    const { cwd, node } = await projectWith('queue', built('tidelog-queue'))
    assert.deepEqual(
      readdirSync(join(cwd, 'node_modules')).filter(name => name[0] !== '.'),
      ['@types', 'tidelog-queue', 'undici-types'],
    )
    await using broker = await Tidelog.start({ dataDir: join(cwd, 'data'), httpPort: 0 })
    const [program = ''] = programsOf(join(cwd, 'node_modules/tidelog-queue/README.md'))
    assert.equal(await node(program.replace('8080', String(broker.httpPort))), 'sent Welcome!\n')
    const required = ['--no-experimental-require-module', '-p', 'typeof require("tidelog-queue").connect']
    assert.equal(await mustRun({ cwd }, process.execPath, ...required), 'function\n')
  })

  it('has a Kafka client that produces and consumes without the broker, install scripts or a native package', async () => {
    const { cwd, node } = await projectWith('kafka', '--ignore-scripts', built('tidelog-kafka'))
    assert.deepEqual(
      readdirSync(join(cwd, 'node_modules')).filter(name => name[0] !== '.'),
      ['@types', 'tidelog-kafka', 'undici-types'],
    )
    await using broker = await Tidelog.start({ dataDir: join(cwd, 'data') })
    const [program = ''] = programsOf(join(cwd, 'node_modules/tidelog-kafka/README.md'))
    assert.equal(await node(program.replace('9092', String(broker.port))), 'ada owes 3\n')
    const required = ['--no-experimental-require-module', '-p', 'typeof require("tidelog-kafka").connect']
    assert.equal(await mustRun({ cwd }, process.execPath, ...required), 'function\n')
  })

  it('has an archive that runs, with native add-ons, on a machine without Node or a compiler', async () => {
    const home = await unpacked(process.arch)
    const PATH = join(dir.path, 'path')
    mkdirSync(PATH)
    for (const tool of ['find', 'readlink'])
      symlinkSync(existsSync(`/usr/bin/${tool}`) ? `/usr/bin/${tool}` : `/bin/${tool}`, join(PATH, tool))
    symlinkSync(join(home, 'bin/tidelog'), join(PATH, 'tidelog'))
    await using broker = await Tidelog.start({
      program: join(PATH, 'tidelog'),
      dataDir: join(home, 'data'),
      httpPort: 0,
      env: { PATH, XDG_CACHE_HOME: join(home, 'cache') },
    })
    await broker.logs(/native add-ons in use: [^;]*fetch threads/)
    await broker.logs(new RegExp(`"version":"${version()}"`))
    await storesRecords(broker)
    assert.equal(await registryAt(`http://127.0.0.1:${broker.httpPort}`).add('s', avroOf('a')), 1)
  })

  it(`has an archive for ${otherArch}, which runs under qemu`, async () => {
    const home = await unpacked(otherArch)
    const under = [
      `qemu-${otherMachine}`,
      '-L',
      `/usr/${otherMachine}-linux-gnu`,
      join(home, 'node_modules/.bin/node'),
    ] as const
    // The broker tests an add-on in a child process, which qemu does not emulate. So they are loaded here.
    const addOns = readdirSync(join(home, 'add-ons')).filter(name => name.includes(`-${otherArch}-`))
    const loading = `${JSON.stringify(addOns)}.filter(name => Object.getOwnPropertyNames(require('./add-ons/' + name)).length > 0).join()`
    assert.match(await mustRun({ cwd: home }, ...under, '-p', loading), /fetch-threads.*io-ring.*time-slices/)
    await using broker = await Tidelog.start({
      under,
      program: join(home, 'bin/tidelog.cjs'),
      dataDir: join(home, 'data'),
      httpPort: 0,
    })
    await storesRecords(broker)
  })
})
