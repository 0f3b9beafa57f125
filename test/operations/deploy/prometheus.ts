/** A real Prometheus, with the configuration that its operator makes of a PodMonitor. A field that is not simulated here fails the test. */
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { stringify } from 'yaml'
import { findTool } from '../../support/tools.ts'
import { eventually } from '../../support/waiting.ts'
import { Agent } from './agent.ts'
import type { Kubernetes } from './kubernetes.ts'
import type { Network } from './network.ts'
import { readOnly, Sandbox, waitMsMax, writable } from './sandbox.ts'

interface SecretKey {
  readonly name: string
  readonly key: string
}

interface PodMonitorSpec {
  readonly selector: { readonly matchLabels: Readonly<Record<string, string>> }
  readonly podMetricsEndpoints: readonly {
    readonly port: string
    readonly scheme: string
    readonly tlsConfig: { readonly serverName: string; readonly ca: { readonly secret: SecretKey } }
    readonly basicAuth: { readonly username: SecretKey; readonly password: SecretKey }
    readonly relabelings: readonly { readonly targetLabel: string; readonly sourceLabels?: readonly string[] }[]
  }[]
}

interface Answer {
  readonly data: { readonly result: readonly { metric: Record<string, string>; value: [number, string] }[] }
}

/** Returns a function that waits until a query has the expected values, each under its series' `instance`. */
export async function startPrometheus(
  network: Network,
  kubernetes: Kubernetes,
  secrets: ReadonlyMap<string, string>,
  { selector, podMetricsEndpoints, ...unknown }: PodMonitorSpec,
) {
  const folder = network.folder('prometheus')
  const read = ({ name, key }: SecretKey) =>
    readFileSync(join(secrets.get(name) ?? assert.fail(`there is no secret ${name}`), key), 'utf8')
  const jobs = podMetricsEndpoints.map(({ port, scheme, tlsConfig, basicAuth, relabelings, ...others }, index) => {
    const { serverName, ca, ...ofTls } = tlsConfig
    assert.deepEqual({ ...unknown, ...others, ...ofTls }, {}, 'fields that are not simulated')
    writeFileSync(join(folder, `ca-${index}`), read(ca.secret))
    return {
      job_name: `podMonitor/${index}`,
      scheme,
      tls_config: { server_name: serverName, ca_file: `/prometheus/ca-${index}` },
      basic_auth: { username: read(basicAuth.username), password: read(basicAuth.password) },
      static_configs: kubernetes
        .discover(selector.matchLabels, port)
        .map(({ name, address }) => ({ targets: [address], labels: { __meta_kubernetes_pod_name: name } })),
      relabel_configs: relabelings.map(({ targetLabel, sourceLabels, ...same }) => ({
        ...same,
        target_label: targetLabel,
        source_labels: sourceLabels,
      })),
    }
  })
  writeFileSync(join(folder, 'config'), stringify({ global: { scrape_interval: '2s' }, scrape_configs: jobs }))
  const host = await kubernetes.addHost('prometheus', 'monitoring')
  const mounts = [...readOnly(findTool('prometheus') ?? '', '/usr/bin/prometheus'), ...writable(folder, '/prometheus')]
  const options = ['--config.file=/prometheus/config', '--storage.tsdb.path=/prometheus/data']
  const server = new Sandbox(host, { uid: 1000, env: {}, mounts }, ['prometheus', ...options])
  const agent = new Agent(host)
  const get = (path: string) => agent.call('json', `http://127.0.0.1:9090/api/v1/${path}`)

  return async (query: string, expected: Readonly<Record<string, number>>): Promise<void> => {
    let found = {}
    const isExpected = async () => {
      server.assertRunning()
      const answer = (await get(`query?${new URLSearchParams({ query })}`)) as Answer | null
      const values = answer?.data.result.map(({ metric, value }) => [metric['instance'] ?? '', Number(value[1])])
      found = Object.fromEntries(values ?? [])
      return isDeepStrictEqual(found, expected)
    }
    await eventually(waitMsMax, query, isExpected, 500).catch(async error => {
      assert.fail(`${error}: ${JSON.stringify({ found, expected, targets: await get('targets') })}`)
    })
  }
}
