/** `docker compose up` and `docker run`, as far as our files use them. A key that is not simulated here fails the test. */
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import { imageArguments, imageEntrypoint, imageHealthcheck, imageVolume } from '../../support/dockerfile.ts'
import { root } from '../../support/source.ts'
import { eventually } from '../../support/waiting.ts'
import { Agent } from './agent.ts'
import type { Host, Network } from './network.ts'
import { type Confinement, type Environment, inImage, runOn, Sandbox, waitMsMax, writable } from './sandbox.ts'

export interface ComposeService {
  readonly command?: readonly string[]
  readonly environment?: Readonly<Record<string, string | number>>
  /** `ADDRESS:PORT:PORT` each. */
  readonly ports?: readonly string[]
  /** `NAME:PATH` each. */
  readonly volumes?: readonly string[]
  readonly stop_grace_period?: string
}

const simulated = ['command', 'environment', 'ports', 'volumes', 'stop_grace_period']
/** Every sandbox is confined like that; test/deploy.test.ts checks how the image is built. */
const implied = ['read_only', 'cap_drop', 'security_opt', 'image', 'build', 'pull_policy']
/** Only containers search it, so the Docker host does not know the services' names. */
const domain = 'compose.internal'

export function servicesOf(file: string, variables: Environment = {}): Readonly<Record<string, ComposeService>> {
  const text = readFileSync(join(root, file), 'utf8').replaceAll(
    /\$\{(\w+):\?\}/g,
    (_, name) => variables[name] ?? assert.fail(name),
  )
  return parse(text, { merge: true }).services
}

/** The service that a `docker run` command amounts to. */
export function serviceOfRun(command: string): ComposeService {
  const [, options = ''] =
    /^docker run (?:-d )?(?:--rm )?(?:--name \S+ )?((?:-[ep] \S+ )*)tidelog$/.exec(command) ?? assert.fail(command)
  const values = (flag: string) => [...options.matchAll(new RegExp(`${flag} (\\S+)`, 'g'))].map(([, text = '']) => text)
  return { ports: values('-p'), environment: Object.fromEntries(values('-e').map(each => each.split('='))) }
}

interface Container {
  readonly host: Host
  readonly confinement: Confinement
  readonly command: readonly string[]
  readonly graceMs: number
}

export class Docker {
  /** On the Docker host, where ports are published. */
  readonly agent: Agent
  readonly #network: Network
  readonly #containers: Container[] = []
  /** The folders of volumes that the image declares and the file does not name. */
  readonly #anonymous: string[] = []
  readonly #running = new Map<Container, Sandbox>()

  private constructor(network: Network) {
    this.#network = network
    this.agent = new Agent(network.gateway)
  }

  static async up(network: Network, packageDir: string, services: Record<string, ComposeService>): Promise<Docker> {
    const docker = new Docker(network)
    const volumes = new Map<string, string>()
    for (const [name, service] of Object.entries(services)) {
      const unknown = Object.keys(service).filter(key => !simulated.includes(key) && !implied.includes(key))
      assert.deepEqual(unknown, [], `keys of ${name} that are not simulated`)
      const mounts = (service.volumes ?? [`${name}:${imageVolume}`]).flatMap(entry => {
        const [volume = '', path = ''] = entry.split(':')
        const folder = volumes.get(volume) ?? network.folder(volume)
        volumes.set(volume, folder)
        if (service.volumes === undefined) docker.#anonymous.push(folder)
        return writable(folder, path)
      })
      const env = Object.fromEntries(Object.entries(service.environment ?? {}).map(([key, text]) => [key, `${text}`]))
      await docker.#create(name, service, inImage(packageDir, { env, mounts }))
    }
    await docker.start()
    return docker
  }

  /** Another service in the same file. */
  addHost(name: string): Promise<Host> {
    return this.#network.addHost(name, [domain])
  }

  /** Resolves when the image's health check passes in every container. */
  async start(): Promise<void> {
    for (const each of this.#containers) this.#running.set(each, new Sandbox(each.host, each.confinement, each.command))
    for (const [{ host, confinement }, sandbox] of this.#running) {
      const isHealthy = async () => {
        for (const each of this.#running.values()) each.assertRunning()
        return (await runOn(host, confinement, imageHealthcheck.split(' '))).status === 0
      }
      await eventually(waitMsMax, `a healthy ${host.name}`, isHealthy, 500).catch(error => {
        throw new Error(`${error}\n${sandbox.output}`)
      })
    }
  }

  /** All at once, as Compose does. */
  async stop(): Promise<void> {
    await Promise.all([...this.#running].map(([{ graceMs }, sandbox]) => sandbox.stop(graceMs)))
  }

  /** Kills all containers, and removes them as `docker compose rm --volumes` does. */
  async remove(): Promise<void> {
    await Promise.all([...this.#running.values()].map(sandbox => sandbox.kill()))
    for (const folder of this.#anonymous) {
      rmSync(folder, { recursive: true, maxRetries: 10 })
      mkdirSync(folder)
    }
  }

  async #create(name: string, service: ComposeService, confinement: Confinement): Promise<void> {
    const host = await this.addHost(name)
    this.#network.setName(`${name}.${domain}`, [host])
    for (const entry of service.ports ?? []) {
      const [address = '', outside, inside] = entry.split(':')
      const to = { host: host.address, port: Number(inside) }
      await this.agent.call('forward', { host: address, port: Number(outside) }, to)
    }
    const [, graceSeconds] = /^(\d+)s$/.exec(service.stop_grace_period ?? '10s') ?? assert.fail('stop_grace_period')
    const command = [...imageEntrypoint, ...(service.command ?? imageArguments)]
    this.#containers.push({ host, confinement, command, graceMs: Number(graceSeconds) * 1000 })
  }
}
