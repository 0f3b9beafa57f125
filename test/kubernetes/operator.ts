/** An operator's shell at a cluster of `stand-in/`, in the namespace of the manual. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { withoutPrivateNetworks } from '../operations/deploy/network.ts'
import { commandsOf } from '../operations/page.ts'
import { builtPackage } from '../support/built-package.ts'
import { run } from '../support/commands.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { skipWithout } from '../support/tools.ts'
import { eventually } from '../support/waiting.ts'

const programs = [
  'etcd',
  'kube-apiserver',
  'kube-controller-manager',
  'kube-scheduler',
  'kubectl',
  'helm',
  'openssl',
  'kcat',
]
export const skip = withoutPrivateNetworks() || skipWithout(...programs)

export const page = 'docs/kubernetes.md'
export const image = 'registry.example/tidelog:1'
export const upgrade = 'helm upgrade tidelog deploy/helm/tidelog --reuse-values'
export const tidelog = 'kubectl exec tidelog-0 -- tidelog'
export const rolledOut = 'kubectl rollout status statefulset/tidelog --timeout=4m'

export function linesUnder(title: string): string[] {
  const lines = commandsOf(page).flatMap(({ heading, command }) => (heading === title ? command : []))
  assert.notDeepEqual(lines, [], title)
  return lines
}

export class Operator {
  folder = ''
  readonly #cleanups = new AsyncDisposableStack()
  readonly #acknowledged: string[] = []

  async start(...options: string[]): Promise<void> {
    this.folder = this.#cleanups.use(await tempDir()).path
    mkdirSync(join(this.folder, 'images'))
    symlinkSync(this.#cleanups.use(await builtPackage()).path, join(this.folder, 'images/1'))
    symlinkSync(join(root, 'deploy'), join(this.folder, 'deploy'))
    const main = [process.execPath, join(import.meta.dirname, 'stand-in/main.ts'), this.folder, ...options]
    const cluster = spawn('setpriv', ['--pdeathsig', 'KILL', ...main], { stdio: ['ignore', 'pipe', 'inherit'] })
    const ended = once(cluster, 'close')
    this.#cleanups.defer(async () => void (cluster.kill('SIGKILL') && (await ended)))
    assert.match(String(await Promise.race([once(cluster.stdout, 'data'), ended])), /^ready/)
    await this.type('kubectl config set-context --current --namespace streaming')
  }

  stop(): Promise<void> {
    return this.#cleanups.disposeAsync()
  }

  /** Each line must succeed. Returns all that they print. */
  async type(...lines: string[]): Promise<string> {
    let printed = ''
    for (const line of lines) {
      const { status, output } = await this.#run(line)
      if (status !== 0) await this.#fail(`${line}: ${output}`)
      printed += output
    }
    return printed
  }

  async isRefused(line: string, why: RegExp): Promise<string> {
    const { status, output } = await this.#run(line)
    assert.notEqual(status, 0, `${line}: ${output}`)
    assert.match(output, why)
    return output
  }

  /** Repeats a line until it succeeds. */
  async until(line: string): Promise<void> {
    const succeeds = async () => (await this.#run(line)).status === 0
    await eventually(120_000, line, succeeds, 1000).catch(error => this.#fail(String(error)))
  }

  async untilLogged(text: string, ...ordinals: number[]): Promise<void> {
    for (const ordinal of ordinals) await this.until(`kubectl logs tidelog-${ordinal} | grep -F '${text}'`)
  }

  /** Returns a text that changes when a pod is replaced, or is told to stop. */
  pods(): Promise<string> {
    return this.type(`kubectl get pods -l app=tidelog -o "jsonpath={.items[*].metadata['uid','deletionTimestamp']}"`)
  }

  /** Writes to all partitions of `orders` with kcat, which trusts `ca.crt`. */
  async write(): Promise<void> {
    const values = Array.from({ length: 40 }, (_, index) => String(this.#acknowledged.length + index))
    await this.#kcat(`-P -K : -X message.timeout.ms=60000 <<<'${values.map(value => `${value}:${value}`).join('\n')}'`)
    this.#acknowledged.push(...values)
  }

  /** Keeps writing while `work` runs, and every write must succeed. */
  async writeDuring(work: Promise<unknown>): Promise<void> {
    let isDone = false
    const writeOnce = () => this.write().then(() => isDone)
    const done = work.finally(() => {
      isDone = true
    })
    await Promise.all([done, eventually(600_000, 'the end of the work', writeOnce, 500)])
  }

  /** The cluster is healthy, takes writes, and has every record that it has acknowledged. */
  async assertWhole(nodes = 3): Promise<void> {
    assert.match(await this.type(`${tidelog} cluster health --wait 2m`), new RegExp(`^healthy +${nodes} node`, 'm'))
    await this.write()
    const read = new Set((await this.#kcat('-C -eq -X fetch.wait.max.ms=10')).split('\n'))
    assert.deepEqual(
      this.#acknowledged.filter(value => !read.has(value)),
      [],
    )
  }

  #kcat(words: string): Promise<string> {
    const password = `$(kubectl get secret tidelog -o jsonpath={.data.first-user} | base64 -d | cut -d: -f2-)`
    const login = `-X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=admin -X "sasl.password=${password}"`
    const tls = '-X security.protocol=SASL_SSL -X ssl.ca.location=ca.crt'
    return this.type(
      `timeout 90 kcat -E -b tidelog.streaming.svc.cluster.local:9092 ${tls} ${login} -t orders ${words}`,
    )
  }

  #run(line: string) {
    return run({ cwd: this.folder }, './enter', 'bash', '-o', 'pipefail', '-c', line)
  }

  async #fail(what: string): Promise<never> {
    const warnings = 'kubectl events --types=Warning | tail -n 8'
    const { output } = await this.#run(`kubectl get pods -o wide; ${warnings}; tail -n 8 $(ls -t logs/*@* | head -n 4)`)
    assert.fail(`${what}\n${output}`)
  }
}
