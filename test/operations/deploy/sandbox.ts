/**
 * A process on a host of a private network, confined by bubblewrap as a container or a hardened service is: it is process 1, has a user id
 * other than 0 and no capabilities, and sees a read-only root with Node, a shell and what is mounted for it.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { json } from 'node:stream/consumers'
import type { Outcome } from '../../support/commands.ts'
import { imageEnvironment, imageUser } from '../../support/dockerfile.ts'
import { root } from '../../support/source.ts'
import { findTool } from '../../support/tools.ts'
import { within } from '../../support/waiting.ts'
import type { Host } from './network.ts'

/** For whatever these tests wait for, on a machine that has much to do. */
export const waitMsMax = 90_000
/** Of systemd's services, and of Node's image. */
export const systemPath = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin'

export type Environment = Readonly<Record<string, string>>

export interface Confinement {
  readonly uid: number
  /** The default is `uid`. */
  readonly gid?: number
  readonly env: Environment
  /** Options of bubblewrap, made by the functions below. */
  readonly mounts: readonly string[]
}

export const readOnly = (from: string, to: string) => ['--ro-bind', from, to]
export const writable = (from: string, to: string) => ['--bind', from, to]

/** Node, and the package that was built in `packageDir` with its command, both under npm's `prefix`. */
export function installed(packageDir: string, prefix: string): string[] {
  const home = '/opt/tidelog/node_modules/tidelog'
  return [
    ...readOnly(process.execPath, `${prefix}/bin/node`),
    ...['package.json', 'bin', 'dist', 'src', 'node_modules'].flatMap(name =>
      readOnly(join(packageDir, name), `${home}/${name}`),
    ),
    ...['--symlink', `${home}/bin/tidelog.cjs`, `${prefix}/bin/tidelog`],
  ]
}

/** A container of the Dockerfile's image. test/packages/image.test.ts checks that its build makes these files. */
export function inImage(
  packageDir: string,
  { uid = imageUser, gid = uid, env, mounts = [] }: Partial<Confinement>,
): Confinement {
  const config = readOnly(join(root, 'deploy/image/tidelog.conf'), '/etc/tidelog/tidelog.conf')
  return {
    uid,
    gid,
    env: { ...Object.fromEntries(imageEnvironment.map(each => each.split('='))), ...env },
    mounts: [...installed(packageDir, '/usr/local'), ...config, ...mounts],
  }
}

export class Sandbox {
  readonly child: ChildProcess
  /** With its exit code; 128 and the number of a signal that ended it. */
  readonly ended: Promise<number | null>
  readonly #name: string
  readonly #pid: Promise<number>
  /** Standard output and standard error. */
  output = ''

  constructor(
    host: Host,
    { uid, gid = uid, env, mounts }: Confinement,
    command: readonly string[],
    hasChannel = false,
  ) {
    const [nsenter = '', ...enter] = host.enter
    const options = [
      ...['--unshare-user', '--unshare-pid', '--unshare-uts', '--hostname', host.name, '--as-pid-1'],
      ...['--uid', String(uid), '--gid', String(gid), '--cap-drop', 'ALL', '--die-with-parent', '--info-fd', '3'],
      ...['/lib', '/lib64', '/usr/lib'].flatMap(path => ['--ro-bind-try', path, path]),
      ...[...readOnly('/usr/bin/env', '/usr/bin/env'), ...readOnly('/bin/sh', '/bin/sh')],
      ...[...readOnly(host.namesDir, '/run/names'), '--symlink', '/run/names/hosts', '/etc/hosts'],
      ...['--proc', '/proc', '--dev', '/dev', ...mounts, '--remount-ro', '/'],
    ]
    this.#name = `${command.join(' ')} on ${host.name}`
    this.child = spawn(findTool(nsenter) ?? nsenter, [...enter, findTool('bwrap') ?? '', ...options, ...command], {
      cwd: '/',
      env: { PATH: systemPath, ...env },
      stdio: ['pipe', 'pipe', 'pipe', 'pipe', hasChannel ? 'ipc' : 'ignore'],
    })
    for (const stream of [this.child.stdout, this.child.stderr]) {
      stream?.setEncoding('utf8').on('data', text => {
        this.output += text
      })
    }
    // A command may end without reading its input.
    this.child.stdin?.on('error', () => undefined)
    this.ended = once(this.child, 'close').then(([code]) => code as number | null)
    this.#pid = json(this.child.stdio[3] as Readable).then(info => (info as { 'child-pid': number })['child-pid'])
    this.#pid.catch(() => undefined)
    host.cleanups.push(() => this.kill())
  }

  get isRunning(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null
  }

  assertRunning(): void {
    assert.ok(this.isRunning, `${this.#name} ended with ${this.child.exitCode}: ${this.output}`)
  }

  /** Sends SIGTERM. The process must exit with 0 before its manager would kill it. */
  async stop(graceMs: number): Promise<void> {
    this.assertRunning()
    process.kill(await this.#pid, 'SIGTERM')
    const code = await within(graceMs, () => `the end of ${this.#name} (${this.output})`, this.ended)
    assert.equal(code, 0, `${this.#name}: ${this.output}`)
  }

  async kill(): Promise<void> {
    this.child.kill('SIGKILL')
    await this.ended
  }
}

/** Runs a command to its end. */
export async function runOn(host: Host, where: Confinement, command: readonly string[], input = ''): Promise<Outcome> {
  const sandbox = new Sandbox(host, where, command)
  sandbox.child.stdin?.end(input)
  const status = await within(waitMsMax, () => `the end of ${command.join(' ')} (${sandbox.output})`, sandbox.ended)
  return { status, output: sandbox.output }
}

export async function mustRunOn(host: Host, where: Confinement, line: string, input = ''): Promise<string> {
  const { status, output } = await runOn(host, where, ['/bin/sh', '-c', line], input)
  assert.equal(status, 0, `${line} on ${host.name}: ${output}`)
  return output
}
