/** What stands in `deploy/`: settings that a broker takes without a word, alerts and dashboards over metrics that there are. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { parse, parseAllDocuments } from 'yaml'
import { exitCodes } from '../src/base/errors.ts'
import { version } from '../src/platform/version.ts'
import { exporterMetrics } from '../src/server/http/exporter-metrics.ts'
import type { Metric } from '../src/server/http/metric.ts'
import { nodeMetrics } from '../src/server/http/node-metrics.ts'
import { readSettings } from '../src/server/settings/settings.ts'
import type { Settings } from '../src/server/settings/types.ts'
import { problemCodes } from '../src/wire/internal/cluster-findings.ts'
import { dockerfile, imageEnvironment } from './support/dockerfile.ts'
import { environmentOf, readManifest } from './support/manifest.ts'
import { alertRules, panels } from './support/monitoring.ts'
import { root } from './support/source.ts'

const read = (...path: string[]) => readFileSync(join(root, 'deploy', ...path), 'utf8')
const yaml = (...path: string[]) => parse(read(...path), { merge: true })

type Environment = Readonly<Record<string, string>>

/** As the image starts a broker with it. */
function settingsInImage(given: Readonly<Record<string, string | number>>): Settings {
  const texts = Object.entries(given).map(([name, value]) => [name, String(value)])
  const environment: Environment = Object.fromEntries([...imageEnvironment.map(each => each.split('=')), ...texts])
  const readFile = (path: string) =>
    path === '/etc/tidelog/tidelog.conf'
      ? Buffer.from(read('image', 'tidelog.conf'))
      : Buffer.from(`admin:${'s'.repeat(32)}`)
  const { settings, warnings } = readSettings({ flags: new Map(), environment, readFile })
  assert.deepEqual(warnings, [])
  return settings
}

describe('the files in deploy/', () => {
  it('make the container image store data in its volume, listen on all interfaces and advertise localhost', () => {
    const { dataDir, host, advertise } = settingsInImage({ TIDELOG_INSECURE_LISTEN: 'true' })
    assert.deepEqual([dataDir, host, advertise], ['/var/lib/tidelog', '0.0.0.0', { host: 'localhost', port: 9092 }])
  })

  it('allow no insecure access from other machines in the default container image', () => {
    assert.doesNotMatch(imageEnvironment.join() + read('image', 'tidelog.conf'), /insecure.listen|http.writes/i)
    assert.match(dockerfile.match(/^FROM .*/gm)?.at(-1) ?? '', /^FROM node:\S+$/)
  })

  it('use only HEALTHCHECK options that older Docker and Podman versions know', () => {
    const options = dockerfile.match(/^HEALTHCHECK (.*) CMD/m)?.[1]?.match(/--[a-z-]+/g) ?? []
    assert.ok(options.length > 0)
    const known = ['--interval', '--timeout', '--start-period', '--retries']
    assert.deepEqual(
      options.filter(each => !known.includes(each)),
      [],
    )
  })

  it('give each Docker Compose broker one listener for the host and one for other containers', () => {
    for (const file of ['compose.yaml', 'compose-cluster.yaml']) {
      const services = Object.entries<{ environment: Environment; ports: string[] }>(yaml(file).services)
      for (const [name, { environment, ports }] of services) {
        const { listeners, cluster } = settingsInImage(environment)
        const [published] = ports[0]!.split(':').slice(-1)
        assert.deepEqual(
          listeners?.map(({ advertise }) => advertise),
          [
            { host: 'localhost', port: Number(published) },
            { host: name, port: 19_092 },
            ...(services.length > 1 ? [{ host: 'localhost', port: 9095 }] : []),
          ],
        )
        assert.equal(cluster?.nodes.length ?? 1, services.length)
        assert.ok(ports.every(port => port.startsWith('127.0.0.1:')))
      }
    }
  })

  it('make Docker Compose build the image once, and never pull it from a registry', () => {
    for (const file of ['compose.yaml', 'compose-apply.yaml', 'compose-cluster.yaml']) {
      const services = Object.values<{ image: string; build?: string; pull_policy?: string }>(yaml(file).services)
      const [first, ...others] = services.map(({ image, build, pull_policy }) => [image, build, pull_policy])
      assert.deepEqual(first, ['tidelog', '..', 'build'], file)
      for (const other of others) assert.deepEqual(other, ['tidelog', undefined, 'never'], file)
    }
  })

  it('give each Kubernetes pod its node id, its peers and its advertised address', () => {
    const manifest = readManifest()
    for (const index of Array(manifest.statefulSet.spec.replicas).keys()) {
      const { cluster, nodeId, advertise } = settingsInImage(environmentOf(manifest, 'orders', index))
      assert.equal(nodeId?.nodeId, index)
      assert.equal(cluster?.nodes.length, 3)
      assert.deepEqual(advertise, { host: `tidelog-${index}.tidelog-nodes.orders.svc.cluster.local`, port: 9092 })
    }
  })

  it('have a listener for kubectl port-forward that requires SASL_SSL, like the main listener', () => {
    for (const file of ['tidelog.yaml', 'stateless.yaml']) {
      const environment = environmentOf(readManifest(`deploy/kubernetes/${file}`), 'orders', 1)
      const { listeners } = settingsInImage({ ...environment, TIDELOG_STORE: 's3://bucket?region=eu-west-1' })
      assert.deepEqual(
        listeners?.map(({ protocol, host, port, advertise }) => [
          protocol,
          host,
          port,
          advertise?.host,
          advertise?.port,
        ]),
        [
          ['SASL_SSL', '::', 9092, 'tidelog-1.tidelog-nodes.orders.svc.cluster.local', 9092],
          ['SASL_SSL', 'localhost', 9094, 'localhost', 9094],
        ],
      )
      assert.match(read('kubernetes', file), /tidelog certs node .* localhost /)
    }
  })

  it('make Kubernetes pods beyond the first three join the existing cluster', () => {
    const [founder, later] = [2, 3].map(
      index => settingsInImage(environmentOf(readManifest(), 'orders', index)).cluster,
    )
    assert.equal(founder?.join, undefined)
    assert.deepEqual(
      later?.join,
      founder?.nodes.map(({ address }) => address),
    )
    const address = { host: 'tidelog-3.tidelog-nodes.orders.svc.cluster.local', port: 9093 }
    assert.deepEqual(later?.nodes, [{ nodeId: 3, address }])
  })

  it('make a Kubernetes rollout wait until a restarted node has its replicas, even if that takes 12 hours', () => {
    const objects = parseAllDocuments(read('kubernetes', 'tidelog.yaml')).map(document => document.toJS())
    const [{ startupProbe, readinessProbe }] = objects.find(({ kind }) => kind === 'StatefulSet').spec.template.spec
      .containers
    assert.deepEqual([startupProbe.httpGet.path, readinessProbe.httpGet.path], ['/readyz/replicas', '/readyz'])
    assert.ok(startupProbe.periodSeconds * startupProbe.failureThreshold >= 12 * 3600)
  })

  it('change no immutable Kubernetes field that earlier releases have set', () => {
    const selector = { matchLabels: { app: 'tidelog' } }
    const fixed = { serviceName: 'tidelog-nodes', podManagementPolicy: 'Parallel', selector }
    const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '100Gi' } } }
    // Kubernetes has filled these in for earlier releases.
    const defaults = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', spec: { ...claim, volumeMode: 'Filesystem' } }
    const ofFile = {
      'tidelog.yaml': { ...fixed, volumeClaimTemplates: [{ metadata: { name: 'data' }, ...defaults }] },
      'stateless.yaml': fixed,
    }
    for (const [file, expected] of Object.entries(ofFile)) {
      const { statefulSet, services } = readManifest(`deploy/kubernetes/${file}`)
      const { replicas: _r, template: _t, ...immutable } = statefulSet.spec
      assert.deepEqual([statefulSet.metadata.name, immutable], ['tidelog', expected])
      assert.deepEqual(
        services.map(({ metadata, spec }) => `${metadata.name} ${spec.clusterIP}`),
        ['tidelog undefined', 'tidelog-nodes None'],
      )
    }
    const { metadata, spec } = yaml('kubernetes', 'link.yaml')
    assert.deepEqual([metadata.name, spec.selector], ['tidelog-link', { matchLabels: { app: 'tidelog-link' } }])
  })

  it('give the Helm chart the version of the npm package', () => {
    const chart = yaml('helm', 'tidelog', 'Chart.yaml')
    assert.deepEqual([chart.version, chart.appVersion], [version(), version()])
  })

  it("close the systemd service's folders to other accounts", () => {
    for (const unit of ['tidelog.service', 'tidelog-link.service'].map(name => read('systemd', name)))
      for (const [, name] of unit.matchAll(/^(\w+Directory)=/gm)) assert.ok(unit.includes(`\n${name}Mode=0750\n`), name)
  })

  it('keep systemd from restarting a broker after a usage, storage or config error', () => {
    const [, codes = ''] = /^RestartPreventExitStatus=(.*)$/m.exec(read('systemd', 'tidelog.service')) ?? []
    assert.deepEqual(codes.split(' ').map(Number), [exitCodes.usage, exitCodes.storage, exitCodes.config])
  })

  it('have a critical alert for each problem that makes the cluster failing', () => {
    const critical = alertRules.filter(({ labels }) => labels.severity === 'critical').map(({ expr }) => expr)
    const ownMetrics: Readonly<Record<string, string>> = {
      RECORDS_LOST: 'tidelog_cluster_partitions_with_lost_records',
      LEADER_DISK_FULL: 'tidelog_disk_full',
      LEADER_DISK_HUNG: 'tidelog_disk_hung',
    }
    const words = new Set(critical.join(' ').match(/\w+/g))
    const failing = Object.entries(problemCodes).flatMap(([code, status]) => (status === 'failing' ? code : []))
    assert.deepEqual(
      failing.filter(code => !words.has(ownMetrics[code] ?? code)),
      [],
    )
  })

  it('name an existing section of the manual in each alert, and only existing problems', () => {
    for (const { alert, expr, annotations } of alertRules) {
      const [page = '', anchor] = annotations.runbook?.split('#') ?? assert.fail(`${alert} has no runbook`)
      const headings = readFileSync(join(root, page), 'utf8').match(/(?<=^#+ ).*/gm) ?? []
      const anchors = headings.map(text =>
        text
          .toLowerCase()
          .replaceAll(/[^\w -]/g, '')
          .replaceAll(' ', '-'),
      )
      assert.ok(anchors.includes(anchor ?? ''), alert)
      for (const code of expr.match(/\b[A-Z_]{4,}\b/g) ?? []) assert.ok(code in problemCodes, `${code} in ${alert}`)
    }
  })

  it('use only existing metrics and labels in the alerts and the dashboard', () => {
    const asked = [...alertRules, ...panels.flatMap(({ targets = [] }) => targets)].map(({ expr }) => expr)
    assert.ok(asked.length > 30)
    const series = new Map([...nodeMetrics, ...exporterMetrics].flatMap(seriesOf))
    for (const expression of asked) {
      const names = expression.match(/\b(tidelog|kafka|process|nodejs)_\w+/g) ?? []
      assert.ok(names.length > 0 || expression.startsWith('up{') || expression.startsWith('sum(up{'), expression)
      const labels = new Set(['instance', 'job', 'le'])
      for (const name of names) {
        const ofSeries = series.get(name)
        assert.ok(ofSeries !== undefined, `${name} in ${expression}`)
        for (const label of ofSeries) labels.add(label)
      }
      const used = [...expression.matchAll(/by \(([^)]*)\)|\{([^}]*)\}/g)].flatMap(([, by = '', selected = '']) => [
        ...by.split(','),
        ...[...selected.matchAll(/(\w+)=/g)].map(([, label = '']) => label),
      ])
      for (const label of used.map(each => each.trim()).filter(Boolean)) {
        assert.ok(labels.has(label), `${label} in ${expression}`)
      }
    }
  })
})

function seriesOf({ name, type, labels }: Metric): (readonly [string, readonly string[]])[] {
  const names = type === 'histogram' ? ['_bucket', '_sum', '_count'].map(end => name + end) : [name]
  return names.map(each => [each, labels ?? []] as const)
}
