/** What macOS and Windows do differently, played on Linux. `test/windows/` runs Node's Windows build. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { type AddressInfo, createServer, type ListenOptions, Server } from 'node:net'
import { join } from 'node:path'
import { afterEach, describe, it, mock } from 'node:test'
import { emptyRope } from '../src/base/rope.ts'
import { foundingRoster, loadRoster, saveRoster } from '../src/cli/cluster/roster.ts'
import { startBroker } from '../src/index.ts'
import { nodeClock } from '../src/platform/clock.ts'
import { nodeDisk } from '../src/platform/disk/disk.ts'
import { whileHeld } from '../src/platform/disk/held-files.ts'
import { bind, isAddressInUse } from '../src/platform/sockets/bind.ts'
import { FolderJournalVolume } from '../src/platform/store/volume.ts'
import { readLabel, writeLabel } from '../src/server/data-dir/labels.ts'
import { tempDir } from './support/temp-dir.ts'

const { platform } = process
const skip = platform !== 'linux' && 'plays other systems on Linux'
const play = (value: NodeJS.Platform) => Object.defineProperty(process, 'platform', { value })
const failure = (code: string, more = {}) => Object.assign(new Error(code), { code, ...more })
const volumeAt = async (path: string, digit = '1') =>
  (await new FolderJournalVolume(path, nodeClock).open(digit.repeat(32))) ?? assert.fail()

afterEach(() => {
  play(platform)
  mock.restoreAll()
  syncBuiltinESMExports()
})

describe('a listener port on macOS or Windows', { skip }, () => {
  const portOf = (server: Server) => (server.address() as AddressInfo).port
  async function bound(host: string, port: number): Promise<number> {
    const servers = await bind({ host, port, portOption: 'port', server: () => createServer() })
    const got = portOf(servers[0]!)
    for (const server of servers) server.close()
    return got
  }

  /** Another program, beside which every bind succeeds. The next request for any port gets its port, too. */
  async function otherProgram(): Promise<Server> {
    const other = createServer(socket => socket.destroy()).listen({ host: '127.0.0.1', port: 0, reusePort: true })
    await once(other, 'listening')
    const offered = [portOf(other)]
    const { listen } = Server.prototype
    mock.method(Server.prototype, 'listen', function (this: Server, { host, port }: ListenOptions, done: () => void) {
      return listen.call(this, { host, port: port || (offered.pop() ?? 0), reusePort: true }, done)
    })
    return other
  }

  for (const [system, host] of [
    ['darwin', 'localhost'],
    ['win32', '127.0.0.1'],
  ] as const) {
    it(`counts as in use while another program listens on it, and as free afterwards (${system})`, async () => {
      await using other = await otherProgram()
      const port = portOf(other)
      play(system)
      await assert.rejects(bound(host, port), isAddressInUse)
      other.close()
      assert.equal(await bound(host, port), port)
    })

    it(`that is chosen automatically is never one that another program listens on (${system})`, async () => {
      await using other = await otherProgram()
      play(system)
      assert.notEqual(await bound(host, 0), portOf(other))
    })
  }

  it('that Windows has reserved counts as in use', async () => {
    mock.method(Server.prototype, 'listen', function (this: Server) {
      this.emit('error', failure('EACCES'))
    })
    await assert.rejects(bound('localhost', 80), error => !isAddressInUse(error) && /above 1023/.test(`${error}`))
    play('win32')
    await assert.rejects(bound('localhost', 8080), error => isAddressInUse(error) && /reserved/.test(`${error}`))
  })
})

describe('a file that a virus scanner has locked', { skip }, () => {
  type Calls = Record<string, (...args: unknown[]) => unknown>

  /** Refuses every other attempt of these calls on a file below `folder`. Returns the calls that it has refused. */
  function scan(folder: string, code: string, syscalls: readonly string[]): Set<string> {
    const held = new Set<string>()
    const refused = new Set<string>()
    for (const syscall of syscalls) {
      const refuse = (owner: object, name: string, fail: (error: Error, last: unknown) => unknown) => {
        const real = (owner as Calls)[name]!
        mock.method(owner as Calls, name, (...args: unknown[]) => {
          const path = String(args[0])
          const isFile = path.startsWith(folder) && fs.statSync(path, { throwIfNoEntry: false })?.isFile()
          if (!isFile || held.delete(syscall + path)) return real(...args)
          held.add(syscall + path)
          refused.add(syscall)
          return fail(failure(code, { syscall, path }), args.at(-1))
        })
      }
      refuse(fs, syscall, (error, done) => process.nextTick(done as () => void, error))
      refuse(fs, `${syscall}Sync`, error => assert.fail(error))
      refuse(fs.promises, syscall, error => Promise.reject(error))
    }
    syncBuiltinESMExports()
    return refused
  }

  for (const [system, code, ...syscalls] of [
    ['win32', 'EPERM', 'rename', 'unlink', 'rm'],
    ['win32', 'EBUSY', 'open', 'copyFile'],
    // A folder of Windows that WSL or a container has mounted.
    ['linux', 'EACCES', 'rename'],
  ] as const) {
    it(`delays a broker without failing it (${code} from ${syscalls.join(', ')} on ${system})`, async () => {
      await using dir = await tempDir()
      // The lock needs the real platform.
      await using broker = await startBroker({ storage: { dir: dir.path } })
      play(system)
      const refused = scan(dir.path, code, syscalls)
      await broker.createTopic('t')
      await broker.produce('t', { value: 'kept' })
      await broker.reset(await broker.snapshot())
      const values: string[] = []
      for await (const { value } of broker.read('t')) values.push(String(value))
      assert.deepEqual(values, ['kept'])
      assert.deepEqual(refused, new Set(syscalls))
    })
  }

  it('delays, but does not fail, a folder-based object store and the state files of a local cluster', async () => {
    await using dir = await tempDir()
    play('win32')
    const refused = scan(dir.path, 'EPERM', ['rename', 'link', 'unlink', 'open'])
    const { store } = await volumeAt(dir.path)
    for (const onlyNew of [true, false]) assert.equal(await store.put('a/b', emptyRope, 0, onlyNew), 'stored')
    assert.equal((await store.get('a/b', { last: 1 })).size, 0)
    assert.deepEqual(await store.remove(['a/b']), [])
    assert.equal(refused.size, 4)
    await writeLabel(join(dir.path, 'label'), { id: 'x' })
    assert.equal((await readLabel(join(dir.path, 'label'), { id: '' }))?.id, 'x')
    saveRoster(dir.path, foundingRoster(3))
    mock.restoreAll()
    assert.equal(loadRoster(dir.path)?.founders, 3)
  })

  it('causes an error only after many retries, while other file errors are not retried', async () => {
    await using dir = await tempDir()
    const attemptsAt = async (error: Error) => {
      const call = mock.fn(() => Promise.reject(error))
      await assert.rejects(
        whileHeld(call, async () => {}),
        error,
      )
      return call.mock.callCount()
    }
    assert.equal(await attemptsAt(failure('EACCES', { syscall: 'open' })), 1)
    play('win32')
    assert.ok((await attemptsAt(failure('EPERM', { syscall: 'rename' }))) > 100)
    assert.equal(await attemptsAt(failure('EIO', { syscall: 'rename' })), 1)
    assert.equal(await attemptsAt(failure('EPERM', { syscall: 'unlink', path: dir.path })), 1)
    assert.equal(await attemptsAt(failure('EPERM', { syscall: 'rename', dest: dir.path })), 1)
  })
})

describe('on Windows and macOS', { skip }, () => {
  it("removing a folder that is a terminal's working directory raises no error", async () => {
    await using dir = await tempDir()
    const rmdir = mock.method(fs, 'rmdir', (_: string, done: (error: Error) => void) => done(failure('EBUSY')))
    syncBuiltinESMExports()
    await nodeDisk(dir.path).removeDirectory('topics')
    assert.equal(rmdir.mock.callCount(), 1)
    rmdir.mock.restore()
  })

  it('two nodes that open a journal volume at once get the same volume id, although one rename fails with EPERM', async () => {
    await using dir = await tempDir()
    const { rename } = fs.promises
    mock.method(fs.promises, 'rename', (from: string, to: string) =>
      rename(from, to).catch(error => Promise.reject(Object.assign(error, { code: 'EPERM' }))),
    )
    syncBuiltinESMExports()
    const [first, second] = await Promise.all([volumeAt(dir.path, '1'), volumeAt(dir.path, '2')])
    assert.equal(first.id, second.id)
  })

  /** Adds what Finder and Explorer leave, and what macOS puts beside each file on a drive without attributes. */
  function browse(folder: string): void {
    for (const { parentPath, name } of fs.readdirSync(folder, { recursive: true, withFileTypes: true })) {
      for (const added of ['.DS_Store', 'desktop.ini', 'Thumbs.db', `._${name}`])
        fs.writeFileSync(join(parentPath, added), Buffer.alloc(4096, 'attributes'))
    }
  }

  it('a folder-based object store does not list the files of Finder or Explorer as objects', async () => {
    await using dir = await tempDir()
    const { store } = await volumeAt(dir.path)
    await store.put('a/b', emptyRope, 0, true)
    browse(dir.path)
    assert.deepEqual(
      (await store.list('', '')).entries.map(({ key }) => key),
      ['a/b'],
    )
  })

  it('a broker starts although Finder or Explorer have left files in its data directory', async () => {
    await using dir = await tempDir()
    {
      await using broker = await startBroker({ storage: { dir: dir.path } })
      await broker.createTopic('t')
      await broker.produce('t', { value: 'kept' })
    }
    browse(dir.path)
    await using broker = await startBroker({ storage: { dir: dir.path } })
    const values: string[] = []
    for await (const { value } of broker.read('t')) values.push(String(value))
    assert.deepEqual(values, ['kept'])
  })
})
