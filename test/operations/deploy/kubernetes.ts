/**
 * What Kubernetes does with a StatefulSet and its Services, as far as our chart uses them. A pod that is replaced keeps its name and
 * its volume, and gets a new address. A Service's name resolves to its ready pods, which stands in for a cluster IP.
 *
 * Probes run more often than their `periodSeconds`. That is the harder case: a rollout goes on as soon as a probe allows it.
 */
import assert from 'node:assert/strict'
import { imageArguments, imageEntrypoint } from '../../support/dockerfile.ts'
import { type Container, environmentOf, type Manifest, type Probe } from '../../support/manifest.ts'
import { eventually } from '../../support/waiting.ts'
import { Agent } from './agent.ts'
import type { Host, Network } from './network.ts'
import { inImage, readOnly, Sandbox, waitMsMax, writable } from './sandbox.ts'

const clusterDomain = 'cluster.local'
const probeEveryMs = 200
/** What OpenShift gives a pod that asks for no user. */
const assignedUser = { uid: 1_000_660_000, gid: 0 }

export interface KubernetesOptions {
  readonly network: Network
  readonly packageDir: string
  readonly manifest: Manifest
  readonly namespace: string
  /** By name, a folder with a file for each key. */
  readonly secrets: ReadonlyMap<string, string>
  /** The zone of each pod's machine, by ordinal. Without one, the pod has no such label. */
  readonly zones?: readonly string[]
}

interface Pod {
  readonly host: Host
  readonly sandbox: Sandbox
  isReady: boolean
}

export class Kubernetes {
  readonly #options: KubernetesOptions
  /** Of every pod that there ever was. */
  readonly #ordinals: number[]
  readonly #kubelet: Agent
  readonly #pods = new Map<number, Pod>()
  readonly #volumeClaims = new Map<string, string>()

  private constructor(options: KubernetesOptions) {
    this.#options = options
    const { replicas, template } = options.manifest.statefulSet.spec
    assert.equal(template.spec.containers.length, 1)
    this.#ordinals = [...Array(replicas).keys()]
    this.#kubelet = new Agent(options.network.gateway)
  }

  /** Resolves when all pods are ready. */
  static async apply(options: KubernetesOptions): Promise<Kubernetes> {
    const kubernetes = new Kubernetes(options)
    const isParallel = options.manifest.statefulSet.spec.podManagementPolicy === 'Parallel'
    for (const ordinal of kubernetes.#ordinals) {
      await kubernetes.#create(ordinal)
      if (!isParallel) await kubernetes.#awaitReady(ordinal)
    }
    for (const ordinal of kubernetes.#ordinals) await kubernetes.#awaitReady(ordinal)
    return kubernetes
  }

  /** Of the pods that run now. */
  get logs(): string {
    return [...this.#pods.values()].map(({ host, sandbox }) => `--- ${host.name}\n${sandbox.output}`).join('')
  }

  /** What service discovery finds: the pods with these labels, each with the address of its port of that name. */
  discover(labels: Readonly<Record<string, string>>, port: string): { name: string; address: string }[] {
    if (!this.#selects(labels)) return []
    return [...this.#pods.values()].map(({ host }) => ({
      name: host.name,
      address: `${host.address}:${this.#portOf(port)}`,
    }))
  }

  /** A pod's host, with the search list that the kubelet gives it. */
  addHost(name: string, namespace: string): Promise<Host> {
    const search = [`${namespace}.svc.${clusterDomain}`, `svc.${clusterDomain}`, clusterDomain]
    return this.#options.network.addHost(name, search)
  }

  /** `kubectl rollout restart`: from the highest ordinal down, each pod when the one before is ready. */
  async rolloutRestart(): Promise<void> {
    for (const ordinal of this.#ordinals.toSorted((a, b) => b - a)) {
      await this.#delete(ordinal)
      await this.#create(ordinal)
      await this.#awaitReady(ordinal)
    }
  }

  /** Adds pods, and waits until they are ready. */
  async scale(replicas: number): Promise<void> {
    const added = [...Array(replicas).keys()].slice(this.#pods.size)
    this.#ordinals.push(...added)
    for (const ordinal of added) await this.#create(ordinal)
    for (const ordinal of added) await this.#awaitReady(ordinal)
  }

  /** The machines of all pods fail at once, and new pods take their places. */
  async loseAllPods(): Promise<void> {
    const lost = [...this.#pods]
    await Promise.all(lost.map(([, { host }]) => this.#options.network.removeHost(host)))
    this.#pods.clear()
    for (const [ordinal] of lost) await this.#create(ordinal)
    for (const [ordinal] of lost) await this.#awaitReady(ordinal)
  }

  /** `kubectl port-forward svc/NAME PORT` on `from`. It leads to the loopback interface of one pod. */
  async portForward(from: Host, service: string, port: number): Promise<void> {
    const { spec } = this.#options.manifest.services.find(({ metadata }) => metadata.name === service) ?? assert.fail()
    assert.ok(
      spec.ports.some(each => each.port === port),
      `the service ${service} has no port ${port}`,
    )
    const { host } = this.#pod(1)
    const local = { host: '127.0.0.1', port }
    const tunnel = { host: host.address, port: port + 20_000 }
    await new Agent(host).call('forward', tunnel, local)
    await new Agent(from).call('forward', local, tunnel)
  }

  /** The load balancer of a Service, under a DNS name. It leads to one pod. */
  async balance(service: string, dnsName: string): Promise<void> {
    const { network, manifest } = this.#options
    const { spec } = manifest.services.find(({ metadata }) => metadata.name === service) ?? assert.fail()
    assert.ok(this.#selects(spec.selector))
    const balancer = await network.addHost('balancer')
    network.setName(dnsName, [balancer])
    const agent = new Agent(balancer)
    for (const { port, targetPort = port } of spec.ports) {
      const to = { host: this.#pod(0).host.address, port: this.#portOf(targetPort) }
      await agent.call('forward', { host: balancer.address, port }, to)
    }
  }

  async #delete(ordinal: number): Promise<void> {
    const { network, manifest } = this.#options
    const { terminationGracePeriodSeconds = 30 } = manifest.statefulSet.spec.template.spec
    const pod = this.#pod(ordinal)
    assert.ok(await this.#passes(pod, this.#container.livenessProbe), `${pod.host.name} fails its liveness probe`)
    pod.isReady = false
    this.#publishNames()
    await pod.sandbox.stop(terminationGracePeriodSeconds * 1000)
    this.#pods.delete(ordinal)
    this.#publishNames()
    await network.removeHost(pod.host)
  }

  async #create(ordinal: number): Promise<void> {
    const { packageDir, manifest, namespace, zones } = this.#options
    const { metadata, spec } = manifest.statefulSet
    const { command, args, volumeMounts } = this.#container
    const host = await this.addHost(`${metadata.name}-${ordinal}`, namespace)
    const { runAsUser } = spec.template.spec.securityContext
    const confinement = inImage(packageDir, {
      ...(runAsUser === undefined ? assignedUser : { uid: runAsUser }),
      // This network has hosts files, and no DNS server to wait for.
      env: {
        ...environmentOf(manifest, namespace, ordinal, zones?.[ordinal]),
        TIDELOG_DNS_WAIT_MS: '0',
        RESOLV_MULTI: 'on',
      },
      mounts: volumeMounts.flatMap(({ name, mountPath }) => this.#mount(name, host.name, mountPath)),
    })
    const words = [...(command ?? imageEntrypoint), ...(args ?? (command === undefined ? imageArguments : []))]
    this.#pods.set(ordinal, { host, sandbox: new Sandbox(host, confinement, words), isReady: false })
    this.#publishNames()
  }

  #mount(volume: string, pod: string, path: string): string[] {
    const { network, manifest, secrets } = this.#options
    const { volumeClaimTemplates = [], template } = manifest.statefulSet.spec
    if (volumeClaimTemplates.some(({ metadata }) => metadata.name === volume)) {
      const claim = `${volume}-${pod}`
      const folder = this.#volumeClaims.get(claim) ?? network.folder(claim)
      this.#volumeClaims.set(claim, folder)
      return writable(folder, path)
    }
    const { secret, emptyDir } = template.spec.volumes.find(({ name }) => name === volume) ?? {}
    if (emptyDir !== undefined) return writable(network.folder(`${volume}-${pod}`), path)
    const secretName = secret?.secretName ?? ''
    return readOnly(secrets.get(secretName) ?? assert.fail(`the volume ${volume} has no secret`), path)
  }

  async #awaitReady(ordinal: number): Promise<void> {
    const pod = this.#pod(ordinal)
    const { startupProbe, livenessProbe, readinessProbe } = this.#container
    for (const probe of [startupProbe, livenessProbe, readinessProbe]) {
      const what = `${probe.httpGet.path} of ${pod.host.name}`
      await eventually(waitMsMax, what, () => this.#passes(pod, probe), probeEveryMs).catch(error => {
        throw new Error(`${error}\n${this.logs}`)
      })
    }
    pod.isReady = true
    this.#publishNames()
  }

  /** The kubelet asks at the pod's address, and does not verify certificates. */
  async #passes({ host }: Pod, { httpGet: { scheme = 'HTTP', port, path } }: Probe): Promise<boolean> {
    for (const { sandbox } of this.#pods.values()) sandbox.assertRunning()
    const url = `${scheme.toLowerCase()}://${host.address}:${this.#portOf(port)}${path}`
    const status = await this.#kubelet.call('get', url, { rejectUnauthorized: false })
    return status >= 200 && status < 400
  }

  #publishNames(): void {
    const { network, manifest, namespace } = this.#options
    const { metadata: set, spec: ofSet } = manifest.statefulSet
    for (const { metadata, spec } of manifest.services) {
      const pods = [...this.#pods.values()].filter(({ isReady }) => isReady || spec.publishNotReadyAddresses === true)
      const hosts = this.#selects(spec.selector) ? pods.map(({ host }) => host) : []
      const name = `${metadata.name}.${namespace}.svc.${clusterDomain}`
      network.setName(name, hosts)
      if (spec.clusterIP !== 'None' || metadata.name !== ofSet.serviceName) continue
      for (const pod of this.#ordinals.map(ordinal => `${set.name}-${ordinal}`)) {
        network.setName(
          `${pod}.${name}`,
          hosts.filter(host => host.name === pod),
        )
      }
    }
  }

  get #container(): Container {
    return this.#options.manifest.statefulSet.spec.template.spec.containers[0] as Container
  }

  #selects(selector: Readonly<Record<string, string>>): boolean {
    const { labels } = this.#options.manifest.statefulSet.spec.template.metadata
    return Object.entries(selector).every(([label, value]) => labels[label] === value)
  }

  #portOf(port: string | number): number {
    if (typeof port === 'number') return port
    return (
      this.#container.ports.find(({ name }) => name === port)?.containerPort ?? assert.fail(`no port is named ${port}`)
    )
  }

  #pod(ordinal: number): Pod {
    return this.#pods.get(ordinal) ?? assert.fail(`there is no pod ${ordinal}`)
  }
}
