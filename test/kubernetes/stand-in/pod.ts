/**
 * The life of one pod: its init containers and its first container run in sandboxes, at an address that no pod had before. Probes and
 * restarts come sooner than in Kubernetes. Resource limits, liveness probes, network policies and volume ownership are left out.
 */
import { execSync } from 'node:child_process'
import { appendFileSync, existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Host } from '../../operations/deploy/network.ts'
import { inImage, readOnly, Sandbox, writable } from '../../operations/deploy/sandbox.ts'
import { imageArguments, imageEntrypoint } from '../../support/dockerfile.ts'
import { root } from '../../support/source.ts'
import type { Api, Resource } from './control-plane.ts'
import type { Subnet } from './subnets.ts'
import { syncVolume } from './volumes.ts'

export class Pod {
  readonly fullName: string
  /** The API, with paths relative to the pod's namespace. */
  readonly #api: Api
  readonly #pod: Resource
  readonly #host: Host
  readonly #deleted = Promise.withResolvers<void>()
  #graceSeconds = Number.POSITIVE_INFINITY
  #sandbox: Sandbox | undefined
  #restartCount = 0
  #reported = ''

  constructor(api: Api, pod: Resource, subnet: Subnet, number: number) {
    const { name, namespace } = pod.metadata
    const net = `pod${number}`
    const address = subnet.address(number)
    const namesDir = resolve('pods', String(number))
    this.fullName = `${namespace}/${name}`
    this.#api = (path, ...rest) => api(`/api/v1/namespaces/${namespace}/${path}`, ...rest)
    this.#pod = pod
    this.#host = { name, address, namesDir, enter: ['nsenter', `--net=/run/netns/${net}`], cleanups: [] }
    const domain = `${namespace}.svc.cluster.local`
    const own = pod.spec.subdomain ? `${pod.spec.hostname}.${pod.spec.subdomain}.${domain} ${name}` : name
    mkdirSync(namesDir, { recursive: true })
    writeFileSync(join(namesDir, 'hosts'), `127.0.0.1 localhost\n::1 localhost\n${address} ${own}\n`)
    const search = `search ${domain} svc.cluster.local cluster.local\noptions ndots:5\n`
    writeFileSync(join(namesDir, 'resolv.conf'), `nameserver ${subnet.address(1)}\n${search}`)
    execSync(`ip netns add ${net} && ip link add ${net} master bridge0 up type veth peer name eth0 netns ${net}`)
    execSync(`ip -n ${net} -batch -`, {
      input: `link set lo up\nlink set eth0 up\naddress add ${address}/${subnet.mask} dev eth0\n`,
    })
    this.#live(() => execSync(`ip link delete ${net} && ip netns delete ${net}`)).catch(console.error)
  }

  get output(): string {
    return this.#sandbox?.output ?? ''
  }

  /** Undefined unless the container runs. */
  exec(command: readonly string[]): Sandbox | undefined {
    return this.#sandbox?.isRunning ? this.#start(this.#pod.spec.containers[0], command) : undefined
  }

  terminate(graceSeconds: number): void {
    if (graceSeconds >= this.#graceSeconds) return
    const kill = () => this.#sandbox?.kill()
    if (this.#isWanted) this.#sandbox?.stop(graceSeconds * 1000).catch(kill)
    else setTimeout(kill, graceSeconds * 1000)
    this.#graceSeconds = graceSeconds
    this.#deleted.resolve()
  }

  get #isWanted(): boolean {
    return this.#graceSeconds === Number.POSITIVE_INFINITY
  }

  async #live(unplug: () => void): Promise<void> {
    const { metadata, spec } = this.#pod
    const isPulled = !spec.containers[0].image.endsWith(':missing')
    while (this.#isWanted && !(await this.#syncVolumes())) await this.#rest(500)
    await this.#report('Pending', { waiting: { reason: isPulled ? 'PodInitializing' : 'ErrImagePull' } })
    if (!isPulled) await this.#deleted.promise
    let exitCode = 137
    for (const container of [...(spec.initContainers ?? []), spec.containers[0]]) {
      for (; this.#isWanted; this.#restartCount++) {
        exitCode = await this.#run(container)
        if (!this.#isWanted || spec.restartPolicy === 'Never' || (exitCode === 0 && container !== spec.containers[0]))
          break
        await this.#report('Running', { waiting: { reason: 'CrashLoopBackOff' } })
        await this.#rest(Math.min(2000 * 2 ** this.#restartCount, 30_000))
      }
    }
    unplug()
    await this.#report(exitCode === 0 ? 'Succeeded' : 'Failed', { terminated: { exitCode } })
    await this.#deleted.promise
    await this.#api(`pods/${metadata.name}`, 'DELETE', { gracePeriodSeconds: 0, preconditions: { uid: metadata.uid } })
  }

  async #run(container: Resource): Promise<number> {
    const sandbox = this.#start(container)
    this.#sandbox = sandbox
    sandbox.child.stderr?.on('data', text => appendFileSync(`logs/${this.#host.name}@${this.#host.address}`, text))
    let isStarted = false
    let isReady = false
    let failures = 0
    while (sandbox.isRunning && container === this.#pod.spec.containers[0]) {
      isStarted ||= await this.#passes(container, container.startupProbe)
      failures = isStarted && (await this.#passes(container, container.readinessProbe)) ? 0 : failures + 1
      isReady = failures === 0 || (isReady && failures < container.readinessProbe.failureThreshold)
      await this.#report('Running', { running: {} }, isReady)
      if (isReady || failures % 6 === 0) await this.#syncVolumes()
      await Promise.race([sleep(isReady ? 3000 : 500), sandbox.ended])
    }
    for (const end of container === this.#pod.spec.containers[0] ? this.#host.cleanups.splice(0) : []) await end()
    return (await sandbox.ended) ?? 137
  }

  #start(container: Resource, instead?: readonly string[]): Sandbox {
    const { image, command, args = command ? [] : imageArguments, env: variables = [], volumeMounts = [] } = container
    const env: Record<string, string> = { HOME: '/home/node', HOSTNAME: this.#host.name }
    const expand = (text: string) =>
      text.replaceAll(/\$\$|\$\((\w+)\)/g, (all, name) => (name ? (env[name] ?? all) : '$'))
    for (const { name, value = '', valueFrom } of variables)
      env[name] = valueFrom ? this.#field(valueFrom.fieldRef.fieldPath) : expand(value)
    const mounts = [
      ...readOnly('/usr/bin', '/usr/bin'),
      ...readOnly(join(this.#host.namesDir, 'resolv.conf'), '/etc/resolv.conf'),
      ...volumeMounts.flatMap((mount: Resource) =>
        (mount.readOnly ? readOnly : writable)(this.#pathOf(mount), mount.mountPath),
      ),
    ]
    const tagged = resolve('images', image.split(':').at(-1))
    const words = instead ?? [...(command ?? imageEntrypoint), ...args].map(expand)
    return new Sandbox(this.#host, inImage(existsSync(tagged) ? tagged : root, { env, mounts }), words)
  }

  #field(path: string): string {
    const [, part = '', field = '', key] = /^(\w+)\.(\w+)(?:\['(.*)'\])?$/.exec(path) ?? []
    const value = this.#pod[part][field]
    return (key === undefined ? value : value?.[key]) ?? ''
  }

  #pathOf({ name }: Resource): string {
    return `${this.#host.namesDir}-${name}`
  }

  async #syncVolumes(): Promise<boolean> {
    const { volumes = [] } = this.#pod.spec
    const synced = await Promise.all(volumes.map((one: Resource) => syncVolume(this.#api, one, this.#pathOf(one))))
    return !synced.includes(false)
  }

  async #passes({ ports }: Resource, probe: Resource): Promise<boolean> {
    if (probe === undefined) return true
    const { containerPort: port } = ports.find(({ name }: Resource) => name === probe.httpGet.port)
    const signal = AbortSignal.timeout(probe.timeoutSeconds * 1000)
    const request = { host: this.#host.address, port, path: probe.httpGet.path, signal, rejectUnauthorized: false }
    return new Promise(done => {
      get({ ...request, agent: false }, response => done(response.resume().statusCode === 200)).on('error', () =>
        done(false),
      )
    })
  }

  async #report(phase: string, state: object, ready = false): Promise<void> {
    const { metadata, spec } = this.#pod
    const { name, image } = spec.containers[0]
    const containerStatuses = [{ name, image, state, ready, restartCount: this.#restartCount }]
    if (JSON.stringify(containerStatuses) === this.#reported) return
    this.#reported = JSON.stringify(containerStatuses)
    const conditions = [{ type: 'Ready', status: ready ? 'True' : 'False', lastTransitionTime: new Date() }]
    const status = {
      phase,
      conditions,
      containerStatuses,
      podIP: this.#host.address,
      podIPs: [{ ip: this.#host.address }],
    }
    await this.#api(`pods/${metadata.name}/status`, 'PATCH', { metadata: { uid: metadata.uid }, status })
  }

  #rest(ms: number): Promise<void> {
    return Promise.race([sleep(ms), this.#deleted.promise])
  }
}
