/** The Helm chart: what it renders and refuses, and its pods as processes in a private network, beside cert-manager, a load balancer and Prometheus. */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parse } from 'yaml'
import { chart, manifests } from '../../scripts/manifests.ts'
import { builtPackage } from '../support/built-package.ts'
import { mustRun, run } from '../support/commands.ts'
import { objectsOf } from '../support/manifest.ts'
import { root } from '../support/source.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { skipWithout } from '../support/tools.ts'
import { eventually } from '../support/waiting.ts'
import { Agent } from './deploy/agent.ts'
import { issue } from './deploy/cert-manager.ts'
import { render, templateWords } from './deploy/helm.ts'
import { createSecrets } from './deploy/instructions.ts'
import { Kubernetes } from './deploy/kubernetes.ts'
import { Network, withoutPrivateNetworks } from './deploy/network.ts'
import { startPrometheus } from './deploy/prometheus.ts'
import { installed, mustRunOn, readOnly, waitMsMax } from './deploy/sandbox.ts'
import { blocksOf, commandsOf } from './page.ts'

const page = 'docs/kubernetes.md'
const set = (values: string) => ['--set', `image=tidelog,${values}`]
const typedUnder = (title: string, program: string) =>
  commandsOf(page).filter(({ heading, command }) => heading === title && command.startsWith(`${program} `))

describe('the Helm chart', { skip: skipWithout('helm') }, () => {
  const everything = [
    'tls.issuerRef.name=ca,zones.enabled=true,oneAddress.host=kafka.example,podMonitor.enabled=true,link.enabled=true',
    'serviceAccountName=s3,imagePullSecrets[0].name=login,nodeSelector.disk=ssd,tolerations[0].operator=Exists',
    'backup.schedule=@hourly,backup.claim=sets',
    'podLabels.team=data,podAnnotations.a=b,env[0].name=TIDELOG_LOG_LEVEL,env[0].value=debug',
  ].join()

  it('renders exactly the manifests in deploy/kubernetes', () => {
    const folder = join(root, 'deploy/kubernetes')
    const generated = manifests()
    assert.deepEqual(
      readdirSync(folder)
        .map(name => join(folder, name))
        .sort(),
      [...generated.keys()].sort(),
    )
    for (const [path, text] of generated) assert.equal(readFileSync(path, 'utf8'), text, 'run scripts/manifests.ts')
  })

  it('passes `helm lint` with default, single-node, stateless and full values', async () => {
    for (const options of [[], ...['replicas=1', 'stateless=true,store=s3://b', everything].map(set)])
      await mustRun({ cwd: root }, 'helm', 'lint', '--strict', '--kube-version', '1.35.0', chart, ...options)
  })

  it('refuses invalid values with the reason', async () => {
    const refused = {
      'image=': /set image/,
      'replicas=0': /replicas/,
      'replicas=2': /replicas must be 1, or 3 and more/,
      'replicaCount=5': /replicaCount/,
      'zones.enable=true': /enable/,
      'volume.size=100GB': /size/,
      [`name=${'n'.repeat(53)}`]: /at most 52/,
      'name=1st': /beginning with a letter/,
      'name=a.b': /cannot name the pods/,
      'stateless=true': /stateless nodes need store/,
      'store=az://container': /must begin with s3/,
      'store=azure://tide/logs?credentials=workload-identity': /needs serviceAccountName/,
      'store=s3://logs--euw1-az1--x-s3/tide': /S3 Express/,
      'stateless=true,store=s3://b,volume.storageClass=fast': /no persistent volume/,
      'backup.schedule=@hourly': /needs backup.claim/,
      'stateless=true,store=s3://b,backup.schedule=@hourly,backup.claim=sets': /no data to back up/,
      'tls.secret=a,tls.issuerRef.name=b': /either/,
      'tls.issuerRef.kind=Issuer': /issuer's name/,
      'oneAddress.host=kafka.example:9092': /without a port/,
      'oneAddress.host=192.0.2.1': /DNS name/,
      'oneAddress.http=true,oneAddress.port=8080': /cannot be 8080/,
      'podLabels.app=other': /cannot set app/,
      'config.listeners=x': /cannot set listeners/,
      'zones.enabled=true,config.broker\\.rack=a': /cannot set broker.rack/,
    }
    for (const [values, message] of Object.entries(refused)) {
      const { status, output } = await run({ cwd: root }, 'helm', ...templateWords, ...set(values))
      assert.equal(status, 1, values)
      assert.match(output, message)
    }
  })

  it('spreads pods over zones, and requires Kubernetes 1.35 for that', async () => {
    const zones = set('zones.enabled=true')
    await assert.rejects(render(...zones, '--kube-version', '1.34.2-gke.1'), /zones need Kubernetes 1\.35/)
    await render(...zones, '--kube-version', '1.35.0-gke.1')
    const { objectOf } = await render(...zones, '--kube-version', '1.28.0', '--set', 'zones.checkVersion=false')
    const { selector, template } = objectOf('StatefulSet').spec
    const spread = { topologyKey: 'topology.kubernetes.io/zone', maxSkew: 1, minDomains: 3 }
    assert.deepEqual(template.spec.topologySpreadConstraints, [
      { ...spread, whenUnsatisfiable: 'DoNotSchedule', labelSelector: selector },
    ])
  })

  it("labels the pods for Azure's workload identity only if the `store` URL asks for it", async () => {
    const labelOf = async (query: string) => {
      const { objectOf } = await render(...set(`stateless=true,serviceAccountName=a,store=azure://tide/logs${query}`))
      return objectOf('StatefulSet').spec.template.metadata.labels['azure.workload.identity/use']
    }
    assert.deepEqual([await labelOf('?credentials=workload-identity'), await labelOf('')], ['true', undefined])
  })

  it('sets no fixed user or group id on OpenShift', async () => {
    const detected = ['--api-versions', 'security.openshift.io/v1']
    const fixedIds = async (values: string, ...options: string[]) =>
      (await render(...set(`link.enabled=true,${values}`), ...options)).text.match(/(runAsUser|runAsGroup|fsGroup):/g)
        ?.length ?? 0
    assert.deepEqual([await fixedIds('openShift=auto', ...detected), await fixedIds('openShift=true')], [0, 0])
    assert.deepEqual([await fixedIds('openShift=auto'), await fixedIds('openShift=false', ...detected)], [5, 5])
  })

  it('generates no Secret under `helm template`, so its output is the same each time', async () => {
    const first = await render(...set('replicas=3'), '--no-hooks=false')
    const second = await render(...set('replicas=3'), '--no-hooks=false')
    assert.equal(first.objectOf('Secret'), undefined)
    assert.equal(first.text, second.text)
  })

  it("merges the user's `affinity` and `env` values with its own", async () => {
    const required = 'requiredDuringSchedulingIgnoredDuringExecution'
    const values = `affinity.podAntiAffinity.${required}[0].topologyKey=rack,env[0].name=TIDELOG_HOST,env[0].value=0.0.0.0`
    const { text, objectOf } = await render(...set(`onePodPerMachine=true,${values}`))
    assert.deepEqual(objectOf('StatefulSet').spec.template.spec.affinity.podAntiAffinity[required], [
      { topologyKey: 'rack' },
      { topologyKey: 'kubernetes.io/hostname', labelSelector: { matchLabels: { app: 'tidelog' } } },
    ])
    assert.equal(text.match(/TIDELOG_HOST/g)?.length, 1)
  })

  it('has the alert rules and the dashboard of deploy/, and an Ingress whose host the nodes accept', async () => {
    const { text, objectOf } = await render(
      ...set('alerts.enabled=true,dashboard.enabled=true,ingress.host=console.example'),
    )
    const source = (path: string) => parse(readFileSync(join(root, 'deploy', path), 'utf8'))
    assert.deepEqual(objectOf('PrometheusRule').spec, source('prometheus/alerts.yaml'), 'run scripts/manifests.ts')
    assert.deepEqual(
      JSON.parse(objectOf('ConfigMap').data['tidelog.json']),
      source('grafana/tidelog.json'),
      'run scripts/manifests.ts',
    )
    assert.deepEqual(objectOf('Ingress').spec.tls, [{ hosts: ['console.example'] }])
    assert.match(text, /TIDELOG_HTTP_NAMES\n.*,console.example$/m)
  })

  it('changes only the replica count when it is scaled up, so no pod restarts', async () => {
    const three = await render(...set(everything))
    const five = await render(...set(`${everything},replicas=5`))
    assert.equal(five.text.replace('replicas: 5', 'replicas: 3'), three.text)
  })

  it('uses the `name` value in every resource, even if it is long or looks like a boolean', async () => {
    for (const name of ['n'.repeat(52), 'no']) {
      const { text, manifest, objectOf } = await render(...set(`${everything},image=i,name=${name}`))
      const rest = text.replaceAll(
        /^ *#.*|\/(etc|lib)\/tidelog|(exec|name:|replacement:) tidelog\b(?!-)|command: \["tidelog"/gm,
        '',
      )
      assert.doesNotMatch(rest, /tidelog/)
      assert.deepEqual([manifest.statefulSet.metadata.name, objectOf('Certificate').spec.commonName], [name, name])
      for (const { metadata, spec } of manifest.services)
        assert.ok(metadata.name.length <= 63 && spec.selector['app'] === name)
    }
  })

  it('passes large numbers in `config` to the broker unchanged, or asks for quotes if it cannot', async () => {
    await using dir = await tempDir()
    const argumentsWith = async (config: string) => {
      writeFileSync(join(dir.path, 'values.yaml'), `{ image: tidelog, config: { ${config} } }`)
      return (
        await render('--values', join(dir.path, 'values.yaml'))
      ).manifest.statefulSet.spec.template.spec.containers[0]?.args?.join(' ')
    }
    assert.equal(
      await argumentsWith('a: 604800000, b: false, c: 0.5, d: "x,y"'),
      'start --set a=604800000 --set b=false --set c=0.5 --set d=x,y',
    )
    await assert.rejects(argumentsWith('a: 9223372036854775807'), /put the value of a in quotes/)
  })

  it("refuses a value under `apply` that Helm's YAML parser has altered, and accepts it in quotes", async () => {
    await using dir = await tempDir()
    const withApply = (apply: string) => {
      writeFileSync(join(dir.path, 'values.yaml'), `{ image: tidelog, apply: { ${apply} } }`)
      return render('--values', join(dir.path, 'values.yaml'))
    }
    const refused = {
      'users: [{ name: 004711 }]': /apply.users\[0\].name .*2505.* in quotes/,
      'topics: [{ name: a }, { name: no }]': /apply.topics\[1\].name .*false.* in quotes/,
      'acls: [{ user: a, group: [b, 1.10] }]': /apply.acls\[0\].group .*1.1.* in quotes/,
      'quotas: [{ clientId: 0x10 }]': /apply.quotas\[0\].clientId .* in quotes/,
      'topics: [{ name: a, configs: { tidelog.retention.share.groups: [on] } }]': /share.groups .* in quotes/,
      'topics: [{ name: a, configs: { retention.ms: 9223372036854775807 } }]': /retention.ms in quotes/,
    }
    for (const [apply, message] of Object.entries(refused)) await assert.rejects(withApply(apply), message)
    const apply = 'topics: [{ name: "no", partitions: 2 }], acls: [{ user: "004711", topic: ["no"], prefix: true }]'
    assert.deepEqual(parse((await withApply(apply)).objectOf('ConfigMap').data['apply.yaml']), {
      ...parse(`{ ${apply} }`),
      users: [],
      quotas: [],
    })
  })

  it('points GOOGLE_APPLICATION_CREDENTIALS at the key in its Secret', async () => {
    const { text } = await render(
      ...set('store=s3://b?endpoint=https://storage.googleapis.com&credentials=google-file'),
    )
    assert.match(text, /GOOGLE_APPLICATION_CREDENTIALS\n +value: \/etc\/tidelog\/secrets\/credentials/)
  })

  it('has Helm print the logs of hooks only with `jobs.printLogs`, because that crashes Flux', async () => {
    const policiesWith = async (values: string) =>
      (await render(...set(`apply.topics[0].name=a,${values}`), '--no-hooks=false')).text.match(/output-log-policy/g)
    assert.equal(await policiesWith('replicas=3'), null)
    assert.equal((await policiesWith('jobs.printLogs=true'))?.length, 4)
  })

  it('declares no service port as plain HTTP, and its network policy can be extended or disabled', async () => {
    const { text } = await render(...set('oneAddress.host=kafka.example,oneAddress.http=true'))
    const ports = objectsOf(text).flatMap(({ kind, spec }) => (kind === 'Service' ? spec.ports : []))
    assert.equal(ports.map(({ appProtocol }) => appProtocol).join(), 'tcp,tcp,https,tcp,tcp,tcp,tcp')
    const values = parse(blocksOf(page).find(({ heading }) => heading === 'Istio')?.text ?? '')
    const { objectOf } = await render(...set('replicas=3'), '--set-json', JSON.stringify(values))
    assert.deepEqual(objectOf('NetworkPolicy').spec.ingress.slice(2), [{ ports: [{ port: 15008, protocol: 'TCP' }] }])
    assert.equal((await render(...set('networkPolicy.enabled=false'))).objectOf('NetworkPolicy'), undefined)
    // As after an upgrade from an earlier chart with --reuse-values.
    assert.ok((await render(...set('networkPolicy=null'))).objectOf('NetworkPolicy'))
  })

  it('takes a certificate from a standard TLS Secret, for the nodes and for Prometheus', async () => {
    const { objectOf } = await render(...set('tls.secret=mine,podMonitor.enabled=true'))
    assert.equal(objectOf('Certificate'), undefined)
    assert.deepEqual(objectOf('StatefulSet').spec.template.spec.volumes.at(-1), {
      name: 'tls',
      secret: { secretName: 'mine' },
    })
    assert.deepEqual(objectOf('PodMonitor').spec.podMetricsEndpoints[0].tlsConfig.ca, {
      secret: { name: 'mine', key: 'ca.crt' },
    })
  })
})

describe('pods of the Helm chart', { skip: withoutPrivateNetworks() || skipWithout('helm', 'openssl') }, () => {
  let built: TempDir
  before(async () => {
    built = await builtPackage()
  })
  after(() => built[Symbol.asyncDispose]())

  async function install(network: Network, values: string, zones: readonly string[] = []) {
    const { namespace, secrets } = await createSecrets(network, typedUnder('Argo CD and helm template', 'kubectl'))
    const options = ['--namespace', namespace, ...set('tls.issuerRef.name=private-ca')]
    const { manifest, objectOf } = await render(...options, '--set', values)
    const issuer = network.folder('issuer')
    const volume = network.folder('tls')
    const files = network.folder('client')
    const renew = () => issue(issuer, volume, objectOf('Certificate').spec)
    await renew()
    secrets.set(objectOf('Certificate').spec.secretName, volume)
    const kubernetes = await Kubernetes.apply({ network, packageDir: built.path, manifest, namespace, secrets, zones })
    const [user = '', password = ''] = readFileSync(join(secrets.get('tidelog') ?? '', 'first-user'), 'utf8').split(':')
    writeFileSync(
      join(files, 'admin.properties'),
      `security.protocol=SASL_SSL\nssl.truststore.location=/tls/ca.crt\nsasl.username=${user}\nsasl.password=${password}\n`,
    )
    const host = await kubernetes.addHost('checkout', 'shop')
    const env = { TIDELOG_BROKERS: `tidelog.${namespace}:9092`, TIDELOG_CLIENT_CONFIG: '/client/admin.properties' }
    const mounts = [...installed(built.path, '/usr'), ...readOnly(files, '/client'), ...readOnly(volume, '/tls')]
    const type = (line: string, input = '') =>
      mustRunOn(host, { uid: 1000, env, mounts }, `cd /client && ${line}`, input)
    const login = { user, password, tls: { ca: readFileSync(join(volume, 'ca.crt'), 'utf8') } }
    return { kubernetes, secrets, objectOf, renew, files, host, type, login }
  }

  describe('with zones, a shared address and a PodMonitor, on OpenShift', () => {
    const values =
      'zones.enabled=true,oneAddress.host=kafka.example,oneAddress.port=9443,oneAddress.http=true,podMonitor.enabled=true,openShift=true,config.num\\.partitions=5'
    let network: Network
    let release: Awaited<ReturnType<typeof install>>
    before(async () => {
      network = await Network.create()
      release = await install(network, values, ['west-a', 'west-b', 'west-c', 'west-a'])
    })
    after(() => network[Symbol.asyncDispose]())

    it('use their zones as racks, and the broker configs from the Helm values', async () => {
      assert.deepEqual((await release.type('tidelog cluster info')).match(/west-./g), ['west-a', 'west-b', 'west-c'])
      assert.match(await release.type('tidelog topic create tides'), /with 5 partitions/)
    })

    it('serve the whole cluster at the shared address', async () => {
      const { kubernetes, objectOf, host, type, login } = release
      await kubernetes.balance('tidelog-external', 'kafka.example')
      const sasl = { mechanism: 'scram-sha-512' as const, username: login.user, password: login.password }
      const config = { brokers: ['kafka.example:9443'], ssl: login.tls, sasl }
      assert.deepEqual(await new Agent(host).call('brokers', config), config.brokers)
      const outside = (line: string, input = '') => type(`TIDELOG_BROKERS=kafka.example:9443 tidelog ${line}`, input)
      await outside('produce outside --create -K :', Array.from({ length: 30 }, (_, key) => `${key}:wave\n`).join(''))
      assert.equal((await outside('consume outside')).match(/wave/g)?.length, 30)
      assert.match(await outside('cluster health --wait 1m'), /^healthy +3 nodes/)
      const open = objectOf('NetworkPolicy').spec.ingress[1].ports.map(({ port }: { port: number }) => port)
      assert.deepEqual(open, [9092, 9095, 8080, 9404])
    })

    it('are scraped by Prometheus, which gives KEDA the backlog of a queue', {
      skip: skipWithout('prometheus'),
    }, async () => {
      const { kubernetes, secrets, objectOf, files, host, type, login } = release
      const heading = 'Scrape with the Prometheus operator'
      const password = 'spring-tide\n'
      writeFileSync(join(files, 'password'), password)
      const inPod = typedUnder(heading, 'kubectl').flatMap(({ command }) => command.split(' -- ')[1] ?? [])
      for (const command of inPod) await type(command)
      const created = await createSecrets(network, typedUnder(heading, 'kubectl'), { password })
      const all = new Map([...secrets, ...created.secrets])
      const awaitValues = await startPrometheus(network, kubernetes, all, objectOf('PodMonitor').spec)
      await awaitValues('up{job="tidelog"}', { 'tidelog-0': 1, 'tidelog-1': 1, 'tidelog-2': 1 })
      const scaled = parse(blocksOf(page).find(({ heading }) => heading === 'Scale workers with KEDA')?.text ?? '')
      await new Agent(host).call('startBacklog', 'https://tidelog.streaming:8080', login, 'mail', 25)
      await awaitValues('sum(tidelog_queue_locked_records) > bool 0', { '': 1 })
      await awaitValues(scaled.spec.triggers[0].metadata.query, { '': 25 })
    })

    it('reload a renewed certificate without a restart, and a new pod joins with it', async () => {
      const { kubernetes, renew, type } = release
      await renew()
      const reloads = () => kubernetes.logs.match(/the certificate was reloaded/g)?.length
      await eventually(waitMsMax, 'a reload at each node', () => reloads() === 3)
      await kubernetes.scale(4)
      assert.match(await type('tidelog cluster health --wait 1m'), /^healthy +4 nodes/)
      assert.equal(reloads(), 3)
    })
  })

  it('do not start without a zone label if zones are enabled', async () => {
    await using network = await Network.create()
    await assert.rejects(
      install(network, 'replicas=1,zones.enabled=true'),
      /ended with 78: This pod has no label topology/,
    )
  })
})
