/** What systemd does with our unit (systemd.service(5), systemd.exec(5)). A directive that is not simulated here fails the test. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { root } from '../../support/source.ts'
import { eventually } from '../../support/waiting.ts'
import { assignments } from '../page.ts'
import type { Host, Network } from './network.ts'
import { type Confinement, installed, readOnly, Sandbox, waitMsMax, writable } from './sandbox.ts'

export const unitFile = join(root, 'deploy/systemd/tidelog.service')

function readUnit(file: string) {
  const directives = [...readFileSync(file, 'utf8').matchAll(/^(\w+)=(.*)$/gm)]
  const valuesOf = (name: string) => directives.flatMap(([, key, value = '']) => (key === name ? [value] : []))
  return { directives, valuesOf, directive: (name: string, fallback = '') => valuesOf(name).at(-1) ?? fallback }
}

type Unit = ReturnType<typeof readUnit>

const simulated =
  /^(?:(?:State|Cache)Directory|Environment(?:File)?|ExecStart|TimeoutStopSec|Restart(?:Sec|PreventExitStatus)?|StartLimit(?:IntervalSec|Burst)|PrivateTmp)$/
/** Order of units, and restrictions. A sandbox has the read-only root and the missing privileges, but no filter of system calls. */
const notSimulated =
  /^(?:Description|After|Wants|RequiresMountsFor|WantedBy|User|\w+DirectoryMode|LimitNOFILE|NoNewPrivileges|Protect\w+|PrivateDevices|Restrict\w+|LockPersonality)$/

export class SystemdService {
  readonly host: Host
  /** The machine's `/etc/tidelog`, and the folders that systemd makes for the service. */
  readonly folders: Readonly<Record<'etc' | 'state' | 'cache' | 'tmp', string>>
  /** For commands that an operator types on the machine. */
  readonly shell: Confinement
  /** Of every process that has ended. */
  readonly exitCodes: (number | null)[] = []
  /** Awaited between a failure and the restart. */
  beforeRestart: () => Promise<void> = async () => {}
  readonly #unit: Unit
  readonly #processes: Sandbox[] = []
  #isWanted = false
  #hasGivenUp = false

  /** `prefix`: npm's, under which Node and the package are installed. */
  constructor(network: Network, host: Host, packageDir: string, prefix: string, file = unitFile) {
    this.#unit = readUnit(file)
    const unknown = this.#unit.directives.filter(([, key = '']) => !simulated.test(key) && !notSimulated.test(key))
    assert.deepEqual(unknown, [], 'directives that are not simulated')
    this.host = host
    const folder = (name: string) => network.folder(name)
    this.folders = { etc: folder('etc'), state: folder('state'), cache: folder('cache'), tmp: folder('tmp') }
    const mounts = [...installed(packageDir, prefix), ...readOnly(this.folders.etc, '/etc/tidelog')]
    this.shell = { uid: 1000, env: {}, mounts }
    host.cleanups.push(async () => {
      this.#isWanted = false
    })
  }

  get journal(): string {
    return this.#processes.map(({ output }) => output).join('')
  }

  /** Of the latest process. */
  get output(): string {
    return this.#processes.at(-1)?.output ?? ''
  }

  /** systemd will not start it again. */
  get hasGivenUp(): boolean {
    return this.#hasGivenUp
  }

  /** Like `systemctl start`, it does not wait for the broker. */
  start(): void {
    this.#isWanted = true
    this.#hasGivenUp = false
    this.#spawn([])
  }

  async stop(): Promise<void> {
    this.#isWanted = false
    await this.#processes.at(-1)?.stop(Number(this.#unit.directive('TimeoutStopSec', '90')) * 1000)
  }

  async crash(): Promise<void> {
    await this.#processes.at(-1)?.kill()
  }

  /** Resolves when the running process has printed its ready line. */
  async ready(): Promise<void> {
    await eventually(waitMsMax, `a ready broker on ${this.host.name}`, () => {
      assert.ok(!this.#hasGivenUp, `systemd has given up after ${this.exitCodes}: ${this.journal}`)
      const last = this.#processes.at(-1)
      return last?.isRunning === true && /^tidelog ready /m.test(last.output)
    })
  }

  #spawn(earlierStartsMs: readonly number[]): void {
    const startsMs = [...earlierStartsMs, performance.now()]
    const { directive } = this.#unit
    const confinement = this.#confinement()
    const words = directive('ExecStart')
      .split(' ')
      .flatMap(word => expand(word, confinement.env))
    const sandbox = new Sandbox(this.host, confinement, words)
    this.#processes.push(sandbox)
    sandbox.ended.then(async code => {
      this.exitCodes.push(code)
      if (!this.#isWanted) return
      await this.beforeRestart()
      await sleep(Number(directive('RestartSec', '0.1')) * 1000)
      if (!restartsAfter(this.#unit, code) || isBeyondStartLimit(this.#unit, startsMs)) this.#hasGivenUp = true
      else if (this.#isWanted) this.#spawn(startsMs)
    })
  }

  #confinement(): Confinement {
    const { directive, valuesOf } = this.#unit
    const state = `/var/lib/${directive('StateDirectory')}`
    const cache = `/var/cache/${directive('CacheDirectory')}`
    const file = directive('EnvironmentFile').replace(/^-?\/etc\/tidelog/, this.folders.etc)
    return {
      uid: 999,
      env: {
        // `useradd --system` does not create it.
        HOME: `/home/${directive('User')}`,
        ...(directive('StateDirectory') !== '' && { STATE_DIRECTORY: state }),
        CACHE_DIRECTORY: cache,
        ...assignments(valuesOf('Environment').join('\n')),
        ...(existsSync(file) && assignments(readFileSync(file, 'utf8'))),
      },
      mounts: [
        ...this.shell.mounts,
        ...(directive('StateDirectory') === '' ? [] : writable(this.folders.state, state)),
        ...writable(this.folders.cache, cache),
        ...(directive('PrivateTmp') === 'yes' ? writable(this.folders.tmp, '/tmp') : []),
      ],
    }
  }
}

/** A variable in braces is one argument, and one without is split at spaces. */
function expand(word: string, env: Confinement['env']): string[] {
  const [, whole, split] = /^\$(?:\{(\w+)\}|(\w+))$/.exec(word) ?? []
  if (split !== undefined) return env[split]?.split(' ') ?? []
  return [whole === undefined ? word : (env[whole] ?? '')]
}

function restartsAfter({ directive }: Unit, code: number | null): boolean {
  assert.equal(directive('Restart'), 'on-failure')
  return code !== 0 && !directive('RestartPreventExitStatus').split(' ').includes(String(code))
}

function isBeyondStartLimit({ directive }: Unit, startsMs: readonly number[]): boolean {
  const sinceMs = performance.now() - Number(directive('StartLimitIntervalSec', '10')) * 1000
  return startsMs.filter(ms => ms > sinceMs).length >= Number(directive('StartLimitBurst', '5'))
}
